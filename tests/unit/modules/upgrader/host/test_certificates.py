"""Which certificates a host reports for each target."""

import contextlib
import subprocess
import sys
import time

import pytest

from modules.upgrader.host.kubernetes.certificates import find_certificates
from tests.support.samples.certificates import (
    DAY,
    NOW,
    PKI,
    control_plane_leaves,
    embedding,
    host_with,
    kubeconfig,
    lay_control_plane,
    pair,
    write,
)

K3S = "var/lib/rancher/k3s"
ROTATED = "var/lib/kubelet/pki/kubelet-client-current.pem"


def days_left(root, preset, pid=1):
    certificates = find_certificates(host_with(root, preset), pid)
    return {each.renewal: each.ends and round((each.ends - NOW) / DAY) for each in certificates}


@contextlib.contextmanager
def running(*arguments):
    with subprocess.Popen([sys.executable, "-c", "input()", *arguments], stdin=subprocess.PIPE) as process:
        yield process
        process.kill()


@pytest.mark.parametrize("pki", [PKI, "srv/pki"])
@pytest.mark.parametrize("preset", ["kubernetes", "kubelet"])
def test_control_plane_reports_its_first_certificate_and_not_the_self_signed_one(tmp_path, preset, pki):
    lay_control_plane(tmp_path, 200, pki)
    write(tmp_path, "etc/kubernetes/scheduler.conf", embedding(50))
    write(tmp_path, "etc/kubernetes/kubelet.conf", kubeconfig(client_certificate=f"/{ROTATED}"))
    write(tmp_path, ROTATED, b"".join(reversed(pair(100))))
    write(tmp_path, "var/lib/kubelet/pki/kubelet.crt", pair(-30)[0])

    assert days_left(tmp_path, preset) == {"kubeadm": 50, "kubelet": 100, "authority": 3000}


@pytest.mark.parametrize(("key", "renewals"), [("ca", {"external"}), ("etcd/ca", {"external", "kubeadm"})])
def test_certificate_without_its_cas_key_is_external(tmp_path, key, renewals):
    lay_control_plane(tmp_path, 20)
    (tmp_path / PKI / f"{key}.key").unlink()

    assert days_left(tmp_path, "kubernetes").keys() == {"authority", *renewals}


@pytest.mark.parametrize(("has_member", "renewals"), [(True, {"kubeadm"}), (False, {"kubeadm", "external"})])
def test_certificates_of_an_external_etcd_are_external_even_with_their_cas_key(tmp_path, has_member, renewals):
    lay_control_plane(tmp_path, 20)
    api_server = b"spec: {containers: [{command: [kube-apiserver, '--etcd-servers=https://192.0.2.9:2379']}]}"
    write(tmp_path, "etc/kubernetes/manifests/kube-apiserver.yaml", api_server)
    if has_member:
        write(tmp_path, "etc/kubernetes/manifests/etcd.yaml", b"spec: {}")

    assert days_left(tmp_path, "kubernetes").keys() == {"authority", *renewals}


@pytest.mark.parametrize(("value", "expected"), [("", True), ("=true", True), ("=false", False)])
def test_flag_that_rotates_the_serving_certificate_may_have_a_value(tmp_path, value, expected):
    write(tmp_path, "var/lib/kubelet/pki/kubelet-server-current.pem", pair(10)[0])

    with running(f"--rotate-server-certificates{value}") as kubelet:
        assert ("kubelet" in days_left(tmp_path, "kubelet", kubelet.pid)) == expected


def test_renewal_counts_only_once_the_scheduler_has_restarted(tmp_path):
    lay_control_plane(tmp_path, 20)
    flag = f"--kubeconfig={tmp_path}/etc/kubernetes/scheduler.conf"

    with running(flag):
        assert days_left(tmp_path, "kubernetes")["kubeadm"] == 20
        time.sleep(0.1)  # A process's start is known to a hundredth of a second.
        for place, content in control_plane_leaves(365).items():
            write(tmp_path, place, content)
        assert days_left(tmp_path, "kubernetes")["kubeadm"] == 20
    time.sleep(0.1)
    with running(flag):
        assert days_left(tmp_path, "kubernetes")["kubeadm"] == 365


@pytest.mark.parametrize("content", [b"", b"users: 7", kubeconfig(client_certificate="/gone"), embedding(9)[:-900]])
def test_damaged_kubeconfig_is_unknown(tmp_path, content):
    write(tmp_path, "etc/kubernetes/kubelet.conf", content)

    assert days_left(tmp_path, "kubelet") == {"unknown": 0}


def test_kubelet_without_a_certificate_reports_none(tmp_path):
    assert days_left(tmp_path, "kubelet") == {}
    write(tmp_path, "etc/kubernetes/kubelet.conf", kubeconfig(token="none"))
    assert days_left(tmp_path, "kubelet") == {}


def test_kubelets_flags_and_settings_say_which_files_it_uses(tmp_path):
    write(tmp_path, "srv/kubeconfig", embedding(40))
    write(tmp_path, "srv/pki/kubelet-server-current.pem", pair(10)[0])

    with running("--kubeconfig", "/srv/kubeconfig", "--cert-dir=/srv/pki") as kubelet:
        assert days_left(tmp_path, "kubelet", kubelet.pid) == {"kubelet": 40}
        write(tmp_path, "var/lib/kubelet/config.yaml", b"serverTLSBootstrap: true")
        assert days_left(tmp_path, "kubelet", kubelet.pid) == {"kubelet": 10}


def test_former_servers_files_and_unused_ones_are_left_out(tmp_path):
    write(tmp_path, f"{K3S}/agent/client-kubelet.crt", pair(300)[0])
    write(tmp_path, f"{K3S}/server/tls/client-scheduler.crt", pair(5)[0])
    write(tmp_path, f"{K3S}/server/tls/kube-scheduler/kube-scheduler.crt", pair(-9)[0])

    assert days_left(tmp_path, "k3s") == {"restart": 5}
    assert days_left(tmp_path, "k3s-agent") == {"restart": 300}
    assert days_left(tmp_path, "k3s", pid=0) == {"restart": 300}


@pytest.mark.parametrize(("left", "age", "days"), [(300, 65, 365), (20, 0, 365), (300, 1500, 1800)])
def test_certificate_with_the_beginning_of_its_ca_lasts_a_year_or_since_it_was_written(tmp_path, left, age, days):
    write(tmp_path, "var/lib/rancher/rke2/agent/client-ca.crt", pair(650, 3650)[0])
    write(tmp_path, "var/lib/rancher/rke2/agent/client-kubelet.crt", pair(left, 3000 + left)[0], age)

    (certificate,) = find_certificates(host_with(tmp_path, "rke2-agent"), 1)

    assert certificate.ends - certificate.begins == days * DAY


def test_edgecore_reports_the_file_of_its_settings_even_with_a_date_after_2050(tmp_path):
    write(tmp_path, "etc/kubeedge/certs/server.crt", pair(30)[0])
    write(tmp_path, "srv/edge.crt", pair(20000, 20001)[0])
    assert days_left(tmp_path, "edgecore") == {"edgecore": 30}

    write(tmp_path, "etc/kubeedge/config/edgecore.yaml", b"modules: {edgeHub: {tlsCertFile: /srv/edge.crt}}")
    assert days_left(tmp_path, "edgecore") == {"edgecore": 20000}


def test_reading_them_loads_no_library_for_certificates():
    script = "import sys, modules.upgrader.agent.inventory; assert 'cryptography' not in sys.modules"

    subprocess.run([sys.executable, "-c", script], check=True)

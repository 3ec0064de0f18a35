"""A reboot that renews certificates, also when kubeadm fails and when the power does."""

import contextlib
import shutil
import subprocess
import sys
import time
from types import SimpleNamespace

import pytest

from beehive.api.objects.kind_specs import Reboot
from beehive.environment import rfc3339
from modules.upgrader.attempt import components
from modules.upgrader.host.execution.external import Finished
from modules.upgrader.host.kubernetes import certificates
from modules.upgrader.host.kubernetes.copies import _is_pair
from modules.upgrader.kinds.reboot import kind, renewal
from tests.support.fakes.cut_disk import RecordingFiles, lay
from tests.support.samples.certificates import (
    DAY,
    NOW,
    PKI,
    control_plane_leaves,
    host_with,
    lay_control_plane,
    pair,
    write,
)
from tests.support.upgrader.renewals import RenewingHost, WentDown

RENEWS = 'echo "$@" > arguments; cp -r new/. .'
FAILS = f": > {PKI}/apiserver.key; truncate -s -40 etc/kubernetes/scheduler.conf; echo 'error: no space'; exit 1"
SCHEDULER = "etc/kubernetes/scheduler.conf"
K3S_CERTIFICATE = "var/lib/rancher/k3s/agent/client-kubelet.crt"


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch):
    monkeypatch.setattr(renewal, "TIMEOUT", 30)
    monkeypatch.setattr(components, "TIMEOUT", 30)
    monkeypatch.setattr("modules.upgrader.host.files.Files.sync_all", lambda _self: None)


def control_plane(root, kubeadm, days_left=60, pki=PKI):
    lay_control_plane(root, days_left, pki)
    for place, content in control_plane_leaves(365, pki).items():
        write(root / "new", place, content)
    return RenewingHost.create(root, kubeadm=kubeadm)


def first(root, preset="kubernetes"):
    return certificates.find_renewable(host_with(root, preset))


def contents(root):
    return {path: path.read_bytes() for path in (root / "etc/kubernetes").rglob("*") if path.is_file()}


@contextlib.contextmanager
def scheduler(root):
    argv = [sys.executable, "-c", "input()", f"--kubeconfig={root}/etc/kubernetes/scheduler.conf"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE) as process:
        yield
        process.kill()


def is_renewed_by(host, **work):
    task = SimpleNamespace(spec=SimpleNamespace(work=Reboot(**work)))
    return kind._renews(SimpleNamespace(host=host, task=task, now=time.time))


@pytest.mark.parametrize(
    ("days_left", "work", "renews"),
    [
        (80, {"if_required": True, "renew_certificates": True}, True),
        (81, {"if_required": True, "renew_certificates": True}, False),
        (300, {"renew_certificates": True}, True),
        (10, {"if_required": True}, False),
        (10, {}, False),
    ],
)
def test_host_renews_only_if_asked_and_by_default_in_the_last_80_days(tmp_path, days_left, work, renews):
    assert is_renewed_by(control_plane(tmp_path, RENEWS, days_left), **work) is renews


def test_host_with_an_external_ca_is_not_rebooted_for_it(tmp_path):
    host = control_plane(tmp_path, RENEWS)
    (tmp_path / PKI / "ca.key").unlink()

    assert not is_renewed_by(host, if_required=True, renew_certificates=True)


@pytest.mark.parametrize("pki", [PKI, "srv/pki"])
def test_kubeadm_renews_and_then_the_host_reboots(tmp_path, pki):
    host = control_plane(tmp_path, RENEWS, pki=pki)
    old_end = rfc3339(first(tmp_path).ends)

    result = host.renew()

    assert result.ok
    assert f"replace your copies of admin.conf, k3s.yaml or rke2.yaml before {old_end}" in result.reason
    assert result.reason.startswith("the certificates were renewed")
    assert host.reboots == 1
    assert (tmp_path / "arguments").read_text() == f"certs renew all --cert-dir=/{pki}\n"
    assert first(tmp_path).ends == NOW + 365 * DAY
    assert not list(tmp_path.glob("etc/kubeedge/**/*.key"))


@pytest.mark.parametrize(
    ("after_boot", "code"), [("restarts", ""), ("stays", "RebootFailed"), ("ends", "RebootFailed")]
)
def test_success_needs_each_component_to_run_with_its_new_certificate(tmp_path, monkeypatch, after_boot, code):
    host = control_plane(tmp_path, f"sleep 0.1; {RENEWS}")

    def at_boot():
        monkeypatch.setattr(components, "TIMEOUT", 1 if code else 30)
        if after_boot != "stays":
            running.close()
        if after_boot == "restarts":
            time.sleep(0.1)
            running.enter_context(scheduler(tmp_path))

    with contextlib.ExitStack() as running:
        running.enter_context(scheduler(tmp_path))
        result = host.renew(at_boot)

    assert result.code == code


@pytest.mark.parametrize(
    ("ran", "returns", "code"), [(True, True, ""), (True, False, "RebootFailed"), (False, False, "")]
)
def test_plain_reboot_waits_for_the_components_that_ran_before(tmp_path, monkeypatch, ran, returns, code):
    monkeypatch.setattr(RenewingHost, "renews", False)
    monkeypatch.setattr(components, "TIMEOUT", 1 if code else 30)
    host = control_plane(tmp_path, RENEWS)

    def at_boot():
        running.close()
        if returns:
            running.enter_context(scheduler(tmp_path))

    with contextlib.ExitStack() as running:
        if ran:
            running.enter_context(scheduler(tmp_path))
        result = host.renew(at_boot)

    assert result.code == code
    assert ("kube-scheduler ran before the reboot" in result.reason) == bool(code)
    assert not (tmp_path / "arguments").exists()


def test_backup_that_runs_before_the_reboot_is_no_component(tmp_path, monkeypatch):
    host = control_plane(tmp_path, RENEWS)
    argv = [sys.executable, "-c", "input()", f"--cert={tmp_path}/{PKI}/etcd/healthcheck-client.crt"]

    with subprocess.Popen(argv, stdin=subprocess.PIPE) as etcdctl:

        def at_boot():
            monkeypatch.setattr(components, "TIMEOUT", 1)
            etcdctl.kill()

        result = host.renew(at_boot)

    assert result.ok


@pytest.mark.parametrize(("preset", "reminds"), [("k3s", True), ("k3s-agent", False)])
def test_only_a_k3s_server_reminds_of_the_copies_of_its_kubeconfig(tmp_path, preset, reminds):
    write(tmp_path, K3S_CERTIFICATE, pair(60)[0])
    host = RenewingHost.create(tmp_path, preset)

    result = host.renew(lambda: write(tmp_path, K3S_CERTIFICATE, pair(365)[0]))

    assert (result.ok, "k3s.yaml" in result.reason) == (True, reminds)


def test_failure_of_kubeadm_leaves_the_files_whole_and_is_not_tried_again(tmp_path):
    host = control_plane(tmp_path, FAILS)
    before = contents(tmp_path)

    result = host.renew()

    assert result.code == "RenewalFailed"
    assert "no space" in result.reason
    assert host.reboots == 0
    assert contents(tmp_path) == before
    assert first(tmp_path).is_tried
    assert not is_renewed_by(host, if_required=True, renew_certificates=True)


def test_failure_of_kubeadm_does_not_hold_up_a_pending_reboot(tmp_path):
    host = control_plane(tmp_path, FAILS)
    write(tmp_path, "run/reboot-required", b"")

    result = host.renew()

    assert result.code == "NotRenewed"
    assert "no space" in result.reason
    assert host.reboots == 1


def test_one_certificate_that_stays_old_is_no_success(tmp_path):
    host = control_plane(tmp_path, f"rm new/etc/kubernetes/scheduler.conf; {RENEWS}")

    result = host.renew()

    assert result.code == "NotRenewed"
    assert "scheduler.conf expires" in result.reason


@pytest.mark.parametrize(("days_left", "code"), [(365, ""), (60, "NotRenewed"), (70, "NotRenewed")])
def test_k3s_must_have_renewed_at_its_start(tmp_path, days_left, code):
    write(tmp_path, K3S_CERTIFICATE, pair(60)[0])
    host = RenewingHost.create(tmp_path, "k3s-agent", kubeadm="touch ran")

    result = host.renew(lambda: write(tmp_path, K3S_CERTIFICATE, pair(days_left)[0]))

    assert result.code == code
    assert first(tmp_path, "k3s-agent").is_tried is bool(code)
    assert not (tmp_path / "ran").exists()


# ---- power cuts -----------------------------------------------------------------------------------------------------


def assert_usable(root, leaves):
    for place in leaves:
        path = root / place
        if path.suffix == ".crt":
            assert _is_pair(path, path.with_suffix(".key")), place
        elif path.suffix == ".conf":
            assert path.read_bytes() in leaves[place], place


def record_renewal(root, monkeypatch, new):
    """Run a renewal on a recording disk. Like kubeadm, the stand-in overwrites each file and syncs nothing."""
    disk = RecordingFiles(root)

    def run_kubeadm(*_arguments):
        for place, content in new.items():
            path = write(root, place, content)
            number = disk._names[disk._name(path)]
            disk._change(f"write {path.name}", content=(number, content))
            disk._content[number] = content
        return Finished(0, "")

    with monkeypatch.context() as patched:
        patched.setattr(renewal.RootShell, "run", run_kubeadm)
        with pytest.raises(WentDown):
            RenewingHost(root, files=disk).run_keadm()
    return disk


@pytest.mark.parametrize(
    "is_complete", [False, pytest.param(True, marks=[pytest.mark.exhaustive, pytest.mark.timeout(1800)])]
)
def test_any_power_cut_leaves_usable_files_at_boot_and_ends_with_new_ones(tmp_path, monkeypatch, is_complete):
    """The host has one certificate with its key, and one kubeconfig, as kubeadm treats all others alike."""
    root = tmp_path / "host"
    control_plane(root, f"cp -r {tmp_path}/new/. .")
    (root / "new").rename(tmp_path / "new")
    new = {}
    for place in control_plane_leaves(1):
        if "/apiserver." in place or "scheduler." in place:
            new[place] = (tmp_path / "new" / place).read_bytes()
        else:
            (root / place).unlink()
            (tmp_path / "new" / place).unlink()
    whole = {place: ((root / place).read_bytes(), content) for place, content in new.items()}
    for name in ("etcd/ca", "front-proxy-ca"):
        for path in (root / PKI).glob(f"{name}.*"):
            path.unlink()
    cuts = {frozenset(cut.tree.items()): cut for cut in record_renewal(root, monkeypatch, new).cuts(4)}.values()
    torn = [cut for cut in cuts if cut.tree[SCHEDULER][1] not in whole[SCHEDULER]]
    assert torn

    for cut in cuts if is_complete else torn[:: len(torn) // 4]:
        shutil.rmtree(root)
        lay(cut.tree, root)
        host = RenewingHost(root)
        host.boot_up()
        assert_usable(root, whole)
        assert host.renew().ok, cut.after
        assert {place: (root / place).read_bytes() for place in new} == new, cut.after
        assert not list(root.glob("etc/kubeedge/**/*.key")), cut.after

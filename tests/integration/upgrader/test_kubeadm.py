"""The preset `kubernetes` on a host in a directory, with the real kubeadm's files, a real etcd and a real kubelet."""

import hashlib
import io
import json
import re
from argparse import Namespace

import pytest
import yaml
from msgspec.structs import replace

from beehive.environment import rfc3339
from beehive.errors import RejectedError
from modules.upgrader.agent.inventory import Describer
from modules.upgrader.attempt.hosts import Hosts
from modules.upgrader.config import Hook, Hooks, NamedTarget
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import new_kubelet
from modules.upgrader.host.kubernetes.etcd import write_snapshot
from modules.upgrader.host.program.version_probe import version_of
from modules.upgrader.host.services.invocation import Invocation
from modules.upgrader.keadm import dry_run, enabling
from modules.upgrader.kinds.kubeadm.check import version_problem
from modules.upgrader.kinds.kubeadm.commands import run
from modules.upgrader.presets import PRESETS
from modules.upgrader.targets import Targets, enabled_file, load_enabled
from modules.upgrader.versions.datastore_copies import remember_copies, remove_copies
from tests.support.fakes.peers import alone
from tests.support.manual.docs import blocks
from tests.support.samples.certificates import DAY, NOW, embedding, write
from tests.support.servers.build import build, kubernetes
from tests.support.servers.etcd import EtcdCluster
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.driver import done, upgrader
from tests.support.upgrader.kubeadm import API_SERVER, CONFIG, FLAGS, IMAGE, NEW, OLD, OLD_FLAGS, KubeadmHost, rehearse

SPEC = {"version": NEW, "image": IMAGE}
ADMIN_CONF = "etc/kubernetes/admin.conf"
BACKUP = "etc/kubeedge/targets/kubernetes/control-plane"


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    cluster = EtcdCluster.started(tmp_path_factory.mktemp("etcd"), size=1)
    yield cluster
    cluster.remove()


@pytest.fixture
def server(tmp_path, etcd):
    yield (host := KubeadmHost(tmp_path / "host", etcd))
    host.end()


@pytest.fixture
def worker(tmp_path):
    yield (host := KubeadmHost(tmp_path / "host"))
    host.end()


async def upgrade(host, attempt=0):
    """Run the steps until one fails, and return the last result."""
    async with alone(upgrader(host)) as peers:
        for step in ("Check", "BackUp", "Upgrade"):
            if not (ended := await done(peers, step, attempt=attempt, **SPEC)).ok:
                break
            assert step != "Check" or ended.wait_seconds > 0
    return ended


def reported(host):
    (target,) = Describer(Hosts(host.config)).describe().targets
    return target


async def test_failed_apply_halts_and_a_retry_repeats_it_although_the_cluster_has_the_version(server):
    server.write("mishap", f"rm {API_SERVER}; echo 'error: no add-on' >&2; exit 1")
    ended = await upgrade(server)
    assert (ended.ok, ended.code) == (False, "ControlPlaneHalted"), ended
    assert ended.reason.endswith(f'"error: no add-on"; API server {OLD}, kubelet {OLD}; fix the cause, then retry')
    assert (server.versions(), server.read(FLAGS), reported(server).unfinished) == ({OLD}, OLD_FLAGS, NEW)
    snapshot = (server.root / BACKUP / "etcd.db").read_bytes()
    assert hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:]
    taken = (server.root / BACKUP / "etcd.db").stat().st_mtime_ns

    server.write("mishap", "")
    assert (ended := await upgrade(server, attempt=1)).ok, ended
    assert server.commands() == ["plan", "plan", "apply", "apply"]
    assert server.read("commands").splitlines()[-1].count(f" --patches={server.root}/etc/kubernetes/patches ") == 1
    assert server.read("preflights").startswith(f"upgrade apply phase preflight {NEW} --yes")
    target = reported(server)
    assert (server.versions(), target.version, target.control_plane, target.unfinished) == ({NEW}, NEW, True, "")
    assert (server.root / BACKUP / "etcd.db").stat().st_mtime_ns == taken
    assert OLD in server.read(f"{BACKUP}/{API_SERVER}")


async def test_later_control_plane_keeps_its_new_pods_when_its_kubelet_fails(server):
    server.generate("control-plane all", https_proxy="http://proxy.example:3128")
    server.record_version(NEW)
    server.write(f"broken-{NEW}", "")
    ended = await upgrade(server)
    assert (ended.code, server.commands(), server.runs()) == ("ControlPlaneHalted", ["node"], OLD), ended
    assert f"API server {NEW}, kubelet {OLD}" in ended.reason
    assert "https_proxy=http://proxy.example:3128" in server.read("environment").splitlines()


async def test_killed_keadm_repairs_what_kubeadm_left_and_repeats_the_command(server):
    key = "etc/kubernetes/pki/etcd/healthcheck-client.key"
    before = server.read(key)
    server.write("mishap", f"rm mishap {API_SERVER}; : > {CONFIG}; echo half > {key}; kill -9 $PPID; sleep 600")
    assert (ended := await upgrade(server)).ok, ended
    assert server.commands()[-2:] == ["apply", "apply"]
    assert (NEW in server.read(API_SERVER), "maxPods" in server.read(CONFIG), server.read(key)) == (True, True, before)


async def test_verified_upgrade_removes_the_copies_of_etcd_that_our_earlier_upgrades_have_left(server):
    def copies():
        return sorted(path.parent.name.rpartition("-")[2] for path in server.root.glob("etc/kubernetes/tmp/*/db"))

    def leaving(name):
        directory = f"etc/kubernetes/tmp/kubeadm-backup-etcd-{name}"
        return f"mkdir -p {directory}; echo data > {directory}/db"

    server.write("etc/kubernetes/tmp/kubeadm-backup-etcd-admin/db", "from a run by hand")
    remember_copies(server.host, [server.write("etc/kubernetes/tmp/kubeadm-backup-etcd-earlier/db", "x").parent], OLD)

    server.write("mishap", f"{leaving('halted')}; exit 1")
    assert not (await upgrade(server)).ok
    assert copies() == ["admin", "earlier", "halted"]

    server.write("second", leaving("last"))
    server.write("mishap", f"{leaving('killed')}; mv second mishap; kill -9 $PPID; sleep 600")
    assert (ended := await upgrade(server, attempt=1)).ok, ended
    wait_until(lambda: copies() == ["admin", "halted", "killed", "last"], "keadm has cleaned up after its result", 30)

    remove_copies(server.host, lambda _, version: version != NEW)  # as the next upgrade does
    assert copies() == ["admin"]


async def test_edits_are_shown_and_patches_are_no_edits(server):
    server.write(CONFIG, server.read(CONFIG) + "podPidsLimit: 77\n")
    pod = yaml.safe_load(server.read(API_SERVER))
    command = pod["spec"]["containers"][0]["command"]
    command[command.index("--allow-privileged=true")] = "--audit-log-path=/audit"
    server.write(API_SERVER, yaml.safe_dump(pod))
    ended = await upgrade(server)
    assert (ended.step, ended.code, server.commands()) == ("Check", "CheckFailed", [])
    assert ended.log == (
        "kube-apiserver.yaml has spec.containers[kube-apiserver].command: --audit-log-path=/audit",
        "kube-apiserver.yaml lacks spec.containers[kube-apiserver].command: --allow-privileged=true",
        "config.yaml has podPidsLimit: 77",
    ), ended


async def test_copy_of_a_manifest_is_refused_but_other_files_are_not(server):
    copy = server.write(f"{API_SERVER}.bak", server.read(API_SERVER))
    server.write("etc/kubernetes/manifests/.kube-apiserver.yaml.swp", server.read(API_SERVER))
    server.write("etc/kubernetes/manifests/vip.yaml", server.read(API_SERVER).replace("kube-apiserver", "kube-vip"))

    ended = await upgrade(server)

    assert (ended.code, server.commands()) == ("CheckFailed", [])
    assert ended.reason.endswith("manifests: kube-apiserver.yaml.bak"), ended
    copy.unlink()
    assert (ended := await upgrade(server, attempt=1)).ok, ended


async def test_patch_that_holds_a_component_at_its_version_is_refused(server):
    image = f"registry.k8s.io/kube-scheduler:{OLD}"
    patch = {"spec": {"containers": [{"name": "kube-scheduler", "image": image}]}}
    server.write("etc/kubernetes/patches/kube-scheduler.yaml", yaml.safe_dump(patch))

    ended = await upgrade(server)

    assert (ended.code, server.commands()) == ("CheckFailed", [])
    assert f"keeps kube-scheduler at {image}; remove the image from that patch" in ended.reason


async def test_component_that_still_runs_its_old_image_halts_the_upgrade(server):
    directory = "etc/kubernetes/manifests"
    server.write("mishap", f"cp {API_SERVER} old; sed -i s/{OLD}/{NEW}/ {directory}/*; mv old {API_SERVER}.old; exit")

    ended = await upgrade(server)

    assert (ended.ok, ended.code) == (False, "ControlPlaneHalted"), ended
    assert "may run a copy of a manifest" in ended.reason
    assert reported(server).unfinished == NEW


@pytest.mark.parametrize("is_renewed", [True, pytest.param(False, marks=pytest.mark.exhaustive)])
async def test_upgrade_that_renews_admin_conf_says_when_its_copies_expire(server, is_renewed):
    write(server.root, ADMIN_CONF, embedding(days_left=40))
    write(server.root, "after", embedding(days_left=365 if is_renewed else 40))
    server.write("mishap", f"cp after {ADMIN_CONF}")

    ended = await upgrade(server)

    reminder = f"replace your copies of admin.conf, k3s.yaml or rke2.yaml before {rfc3339(NOW + 40 * DAY)}"
    assert ended.ok, ended
    assert [remark.text() for remark in ended.remarks if remark.code == "OldAdminConf"] == [reminder] * is_renewed


async def test_worker_waits_for_the_control_plane_and_rolls_back_whole(worker):
    assert (await upgrade(worker)).reason == f"the control plane is at {OLD}; upgrade its nodes to {NEW} first"
    worker.record_version(NEW)
    worker.write(f"broken-{NEW}", "")
    ended = await upgrade(worker, attempt=1)
    assert (ended.code, worker.commands()) == ("RolledBack", ["node"]), ended
    assert (worker.versions(), worker.runs(), worker.read(FLAGS)) == ({OLD}, OLD, OLD_FLAGS)


def test_rehearsal_before_the_control_plane_leaves_out_only_the_preflight_of_a_worker(worker, monkeypatch):
    monkeypatch.setattr(new_kubelet, "next_invocation", lambda _: Invocation((f"--config=/{CONFIG}",)))
    unchecked = ["kubeadm's preflight of a worker needs the upgraded control plane"]
    assert rehearse(worker) == ([], unchecked)

    worker.write(CONFIG, worker.read(CONFIG).replace("maxPods: 50", "maxPods: 200"))
    (obstacle,), _ = rehearse(worker)
    assert obstacle.endswith("put it into kubeadm's ConfigMap or patches: config.yaml has maxPods: 200")

    (worker.root / "etc/kubernetes/patches/kubeletconfiguration.json").unlink()
    run(("sh", "-ec", blocks("kubeadm.md", "What is checked")[0].replace("/etc/", f"{worker.root}/etc/")))
    assert rehearse(worker) == ([], unchecked)

    for place in (CONFIG, "etc/kubernetes/patches/kubeletconfiguration-pods.yaml"):
        worker.write(place, worker.read(place) + "featureGates: {Gone: true}\n")
    (obstacle,), _ = rehearse(worker)
    assert obstacle.startswith("the new kubelet would not start: unrecognized feature gate: Gone")
    assert not worker.read("preflights")


def test_file_that_only_lacks_settings_of_the_config_map_is_refused_with_the_command_that_applies_them(worker):
    settings = json.loads(json.loads(worker.read("cluster/kubelet-config"))["data"]["kubelet"])
    settings |= {"providerID": "long" * 100, "shutdownGracePeriod": "30s"}
    worker.write("cluster/kubelet-config", json.dumps({"data": {"kubelet": json.dumps(settings)}}))
    command = "run `kubeadm upgrade node phase kubelet-config --patches=/etc/kubernetes/patches`"

    (obstacle,), _ = rehearse(worker)
    assert command in obstacle

    worker.write(CONFIG, worker.read(CONFIG) + "podPidsLimit: 77\n")
    (obstacle,), _ = rehearse(worker)
    assert obstacle.startswith("kubeadm would overwrite an edit; undo it"), "the command would overwrite it too"


def test_rehearsal_reports_once_what_both_the_plan_and_the_preflight_find(server):
    def failing():
        return [re.sub(r".* add (\w+) to .*", r"\1", obstacle) for obstacle in rehearse(server)[0]]

    server.layout.etc.mkdir()
    server.write("failing/plan", "CoreDNSUnsupportedPlugins CoreDNSMigration")
    server.write("failing/apply", "CoreDNSUnsupportedPlugins CoreDNSMigration")
    assert failing() == ["CoreDNSUnsupportedPlugins"]

    server.write("failing/apply", "CoreDNSUnsupportedPlugins CoreDNSMigration ImagePull")
    assert failing() == ["CoreDNSUnsupportedPlugins", "ImagePull"]


@pytest.mark.parametrize("code", [1, 75])
async def test_hook_that_refuses_the_repetition_of_an_interrupted_kubeadm_rolls_the_worker_back(tmp_path, code):
    hook = Hook(run=("sh", "-c", f"mkdir {tmp_path}/asked || exit {code}"))
    worker = KubeadmHost(tmp_path / "host", hooks=Hooks(before_stop=(hook,)))
    try:
        worker.record_version(NEW)
        worker.write("mishap", "rm mishap; kill -9 $PPID; sleep 600")
        ended = await upgrade(worker)
        assert (ended.code, worker.commands(), worker.read(FLAGS)) == ("RolledBack", ["node"], OLD_FLAGS), ended
        assert "nothing was changed" not in ended.reason
    finally:
        worker.end()


def test_error_that_only_introduces_a_list_is_explained_by_its_first_item():
    printed = "error: the version argument is invalid due to these errors:\n\n\t- Unable to fetch\n\nCan be bypassed"
    with pytest.raises(RejectedError, match='"Unable to fetch"'):
        run(("sh", "-c", 'echo "$1"; exit 1', "kubeadm", printed))


def of_kubelet(host):
    entry = NamedTarget(allow=(IMAGE,), format="any", start=("{executable}",))
    return Host(Targets(replace(host.config, targets={"kubelet": entry})).settings("kubelet"))


def test_real_kubelet_names_the_flag_that_it_rejects(worker, monkeypatch):
    def check(host, *flags):
        monkeypatch.setattr(new_kubelet, "next_invocation", lambda _: Invocation(("--config=/missing", *flags)))
        new_kubelet.check_kubelet(host, build(kubernetes("kubelet")))

    check(worker.host, "--v=2")
    with pytest.raises(
        RejectedError, match=r"would not start: unknown flag: --network-plugin; correct that in kubelet"
    ):
        check(worker.host, "--network-plugin=cni")
    with pytest.raises(RejectedError, match=r"--network-plugin; .*target kubernetes, which runs kubeadm upgrade"):
        check(of_kubelet(worker), "--network-plugin=cni")


def test_dry_runs_name_kubeadm(worker):
    assert "target kubernetes, which runs kubeadm upgrade" in dry_run.upgrade(of_kubelet(worker), NEW, IMAGE, "")[0]
    assert "run kubeadm upgrade node, and replace kubeadm and kubectl" in dry_run.upgrade(worker.host, NEW, IMAGE, "")


def test_preset_is_detected_only_under_kubeadm_and_read_as_earlier_releases_stored_it(worker):
    worker.write("etc/systemd/system/multi-user.target.wants/kubelet.service", "")
    enabling.command(Namespace(detect=True, allow=[], quiet=True), worker.config)
    assert load_enabled(worker.config)["kubernetes"] == NamedTarget()
    earlier = {"kubernetes": {"executable": PRESETS["kubernetes"].executable}}
    enabled_file(worker.config).write_text(yaml.safe_dump({"upgrader": {"targets": earlier}}))
    assert load_enabled(worker.config)["kubernetes"] == NamedTarget()
    (worker.root / FLAGS).unlink()
    assert enabling.detect_presets(worker.config) == ["kubelet", "beehive"]


@pytest.mark.parametrize("name", ["kubeadm", "kubectl"])
def test_real_programs_report_their_versions_in_the_sandbox(name):
    assert version_of(build(kubernetes(name)), 60) == NEW


@pytest.mark.parametrize(
    ("wanted", "cluster", "api_server", "problem"),
    [
        ("v1.35.0", OLD, OLD, "cannot skip a minor version; upgrade to v1.34 before"),
        ("v1.35.0", NEW, OLD, "cannot skip a minor version"),
        (OLD, NEW, OLD, "never rolled back"),
        (NEW, "stable", OLD, "set it to the version that runs"),
    ],
)
def test_versions_that_a_control_plane_refuses(wanted, cluster, api_server, problem):
    assert problem in version_problem(wanted, cluster, api_server)


@pytest.mark.parametrize("lines", [[], [b'{"result": {"blob": "AAAA"}}'], [b'{"error": {"message": "no leader"}}']])
def test_incomplete_snapshot_is_refused(lines):
    with pytest.raises(ValueError, match=r"incomplete|no leader"):
        write_snapshot(lines, io.BytesIO())


@pytest.mark.parametrize(
    ("flags", "is_refused"),
    [
        ("--rotate-server-certificates --v=1", True),
        ("--v=1 --rotate-server-certificates", True),
        ("--rotate-server-certificates=true --node-ip 192.0.2.9", False),
    ],
)
def test_flag_that_kubeadm_would_damage_is_refused(worker, flags, is_refused):
    worker.write(FLAGS, f'KUBELET_KUBEADM_ARGS="{flags}"\n')

    obstacles, _ = rehearse(worker)

    assert ["write --rotate-server-certificates=true" in one for one in obstacles] == [True] * is_refused

"""Tests the single file, the tarball and its install script, and their images on a systemd host without Python."""

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from beehive_demo.cluster import Cluster, running
from tests.compat.released import LATER
from tests.support.hosts.edge import EDGECORE, NEW, OLD
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.root import HostsError
from tests.support.hosts.self_upgrade import TARGET
from tests.support.hosts.shipped import AGENT, TREE, Bare, ProcessObserver, running_keadms
from tests.support.servers.buildah import Buildah
from tests.support.servers.images import installation_package
from tests.support.servers.registry import Registry
from tests.support.servers.shipped import TOP, edge_file, released_edge_file, released_tarball, tarball
from tests.support.servers.standins import Variant, edgecore, standin
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(900)  # After a source change, the first test runs the build.
REPOSITORY = "kubeedge/installation-package"
UNPACK = f"mkdir {TREE} && tar xf beehive-*.tar.gz -C {TREE} --strip-components=1"
INSTALL = f"{TREE}/install.sh"
FILE = "./beehive-edge-* edge"
Make = Callable[..., Bare]


@pytest.fixture
def bare(forge: HostFactory) -> Iterator[Make]:
    """Yield a factory for booted hosts with an artefact in /root, which are removed after the test."""
    made: list[Bare] = []

    def make(*, packed: Callable[[], Path] | None = tarball, kubeedge: bool = True) -> Bare:
        host = Bare(forge.machine(), edgecore(OLD) if kubeedge else None, packed() if packed else None)
        made.append(host)
        if packed is released_tarball:  # Its default admin port is EdgeCore's.
            host.machine.path("/etc/beehive").mkdir()
            shutil.copy(TOP / "configs/edge.yaml", host.machine.path("/etc/beehive"))
        host.machine.boot()
        assert host.machine.try_run("/usr/bin/python3", "--version").returncode != 0
        return host

    yield make
    for host in made:
        host.machine.remove()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    (tmp_path / "cluster").mkdir()
    with running(tmp_path / "cluster") as cluster:
        yield cluster


@pytest.fixture
def registry(tmp_path: Path) -> Iterator[Registry]:
    (tmp_path / "registry").mkdir()
    server = Registry.started(tmp_path / "registry")
    yield server
    server.remove()


def joining(host: Bare, cluster: Cluster, token: str, installer: str = INSTALL) -> str:
    """Write the token to a file, forward the cloud's ports, and return the command that installs and joins."""
    (host.machine.root / "root/join.token").write_text(f"{token}\n")
    cloud = cluster.cloud
    for port in (cloud.https_port, cloud.websocket_port):
        host.network.forward(f"127.0.0.1:{port}")
    return (
        f"{installer} --cloud https://127.0.0.1:{cloud.https_port} --hub 127.0.0.1:{cloud.websocket_port} "
        "--token-file join.token --node edge-7"
    )


@pytest.mark.exhaustive
def test_install_joins_is_idempotent_and_survives_a_reboot(bare: Make, cluster: Cluster) -> None:
    host, token = bare(), cluster.cloud.join_token()
    line = joining(host, cluster, token)
    with ProcessObserver().looking() as seen:
        code, output = host.try_script(f"{UNPACK} && {line}")
    assert code == 0, output
    assert "edge-7 has joined" in output
    assert "the agent is running" in output
    assert [one for one in seen.lines if b"edge\0install\0--cloud" in one], "the onlooker saw how it joined"
    assert not [one for one in seen.lines | seen.environments if token.encode() in one]
    for unit in (AGENT, "beehive-recover.service"):
        assert host.machine.run("systemctl", "is-enabled", unit) == "enabled\n"
    wait_until(host.is_connected, "the agent has its session", 60, seen=host.explain)

    before, process = host.listing(), host.machine.show(AGENT, "MainPID", "InvocationID", "NRestarts")
    code, output = host.try_script(line)
    assert code == 0, output
    assert "is already installed" in output
    assert "has already joined" in output
    assert host.listing() == before
    assert host.machine.show(AGENT, "MainPID", "InvocationID", "NRestarts") == process

    assert token not in host.machine.try_run("journalctl", "--no-pager", "-q").stdout
    files = [path for place in ("etc", "var/lib/beehive") for path in (host.machine.root / place).rglob("*")]
    assert not [path for path in files if path.is_file() and token.encode() in path.read_bytes()]

    host.machine.shut_down()
    host.machine.boot()
    wait_until(lambda: host.state(AGENT) == "active" and host.is_connected(), "it is back", 60, seen=host.explain)


@pytest.mark.exhaustive
def test_upgrade_works_on_a_host_without_kubeedge(bare: Make, cluster: Cluster, registry: Registry) -> None:
    """The staged binary is probed inside the agent's hardened unit, and the running one inside keadm's unit."""
    host, image = bare(kubeedge=False), f"{registry.address}/{REPOSITORY}"
    registry.push(REPOSITORY, NEW, installation_package(standin(NEW)))
    host.put_in_place(standin(OLD))
    host.machine.path("/etc/systemd/system/other.service").write_text(f"[Service]\nExecStart={EDGECORE}\n")
    assert not host.layout.etc.exists()
    code, output = host.try_script(f"{UNPACK} && {joining(host, cluster, cluster.cloud.join_token())}")
    assert code == 0, output + host.explain()
    target = {"service": "other", "config": "", "database": ""}
    images = {"allow": [image], "insecureHosts": [registry.address]}
    host.owner_allows({"soak": "1s", "target": target, "images": images})
    host.machine.run("systemctl", "restart", "other", AGENT)
    wait_until(host.is_connected, "the agent has its session", 60, seen=host.explain)
    cluster.add_node("edge-7", OLD)
    cluster.create_job("north", {"version": NEW, "image": image, "nodeNames": ["edge-7"]})
    wait_until(lambda: ended(cluster), "the job ends", 120, seen=host.explain)
    assert ended(cluster) == [("edge-7", "Successful")], f"{cluster.job('north').status}\n{host.explain()}"
    assert host.starts() == [OLD, NEW]


@pytest.mark.exhaustive
def test_default_admin_port_leaves_10350_to_edgecore(bare: Make, cluster: Cluster) -> None:
    """The first release installed settings without an admin port, and the installer never overwrites them."""
    host = bare()
    host.machine.run("systemctl", "stop", "edgecore")  # Let the agent bind first.
    host.layout.config.write_text("kind: EdgeCore\n")
    host.machine.path("/etc/beehive").mkdir()
    host.machine.path("/etc/beehive/edge.yaml").write_text('edgehub:\n  servers: ["cloud.example:10000"]\n')
    code, output = host.try_script(f"{UNPACK} && {joining(host, cluster, cluster.cloud.join_token())}")
    assert code == 0, output
    wait_until(host.is_connected, "the agent has its session", 60, seen=host.explain)
    host.machine.run("systemctl", "start", "edgecore")
    assert host.running() == OLD, host.explain()
    host.machine.run("beehive", "ready", "--config", "/etc/beehive/edge.yaml")


@pytest.mark.exhaustive
def test_install_starts_a_staged_version_and_keeps_the_previous_one(bare: Make) -> None:
    host, lib = bare(), "/usr/local/lib/beehive"
    agents = f"readlink /proc/$(systemctl show --property MainPID --value {AGENT})/exe"

    def install(version: str, *words: str) -> str:
        """Install the tarball as this version, and return the path of the running agent's executable."""
        other = f"cd {TREE}; echo {version} > VERSION; sed -i '/  VERSION$/d' SHA256SUMS"
        code, output = host.try_script(f"{other}; ./install.sh {' '.join(words)}")
        assert code == 0, output
        return host.machine.run("/bin/sh", "-c", agents).strip()

    def trees() -> set[str]:
        return {path.name for path in host.machine.path(lib).iterdir() if path.is_dir() and not path.is_symlink()}

    assert host.try_script(UNPACK)[0] == 0
    assert install("9.9.1") == f"{lib}/9.9.1/beehive"
    for version in ("9.9.2", "9.9.3"):
        assert install(version, "--no-start") == f"{lib}/9.9.1/beehive"
        assert "9.9.1" in trees(), "the agent runs it"
    assert install("9.9.3") == f"{lib}/9.9.3/beehive"
    before, kept = host.machine.show(AGENT, "InvocationID"), trees()
    assert kept >= {"9.9.2", "9.9.3"}
    assert install("9.9.3") == f"{lib}/9.9.3/beehive"
    assert (host.machine.show(AGENT, "InvocationID"), trees()) == (before, kept)


@pytest.mark.exhaustive
def test_secret_in_a_journal_or_log_fails_the_test(forge: HostFactory) -> None:
    token = "of-a-cloud." + "s" * 30
    for place in ("systemd-cat echo", "mkdir -p /var/log/kubeedge; tee /var/log/kubeedge/keadm.log <<<"):
        machine = forge.machine()
        machine.boot()
        machine.run("/bin/bash", "-c", f"echo {token} > /root/join.token; {place} 'joins by {token}'")
        machine.run("journalctl", "--sync")
        with pytest.raises(HostsError, match=r"holds the secret of .*/root/join\.token"):
            machine.remove()


@pytest.mark.exhaustive
def test_installation_survives_an_immediate_power_loss(bare: Make) -> None:
    host = bare()
    code, output = host.try_script(f"{UNPACK} && {TREE}/install.sh")
    assert code == 0, output
    assert "the agent is running" in output
    host.machine.pull_the_plug()
    host.machine.boot()
    wait_until(lambda: host.state(AGENT) == "active", "the agent runs", 60, seen=host.explain)
    assert host.machine.path("/etc/beehive/edge.yaml").read_bytes()
    assert host.machine.run("systemctl", "is-enabled", "beehive-recover.service").strip() == "enabled"


@pytest.mark.exhaustive
def test_install_can_be_retried_after_a_wrong_token(bare: Make, cluster: Cluster) -> None:
    host, token = bare(), cluster.cloud.join_token()
    line = joining(host, cluster, f"{token[:-4]}AAAA")
    code, output = host.try_script(f"{UNPACK} && {line}")
    assert code == 1, output
    assert "the program is installed, but this host has not joined. Run this again." in output
    assert "Traceback" not in output
    assert host.state(AGENT) == "inactive"
    code, output = host.try_script(joining(host, cluster, token))
    assert code == 0, output
    wait_until(host.is_connected, "the agent has its session", 60, seen=host.explain)


def upgrade_edgecore(host: Bare, cluster: Cluster, registry: Registry) -> None:
    """Have a job upgrade EdgeCore on a host that has joined, and wait until keadm has ended."""
    registry.push(REPOSITORY, NEW, installation_package(edgecore(NEW)))
    image = f"{registry.address}/{REPOSITORY}"
    host.owner_allows({"soak": "1s", "images": {"allow": [image], "insecureHosts": [registry.address]}})
    host.machine.run("systemctl", "restart", AGENT)
    wait_until(host.is_connected, "the agent has its session", 60, seen=host.explain)
    cluster.add_node("edge-7", OLD)
    cluster.create_job("north", {"version": NEW, "image": image, "nodeNames": ["edge-7"]})
    wait_until(lambda: ended(cluster), "the job ends", 120, seen=host.explain)
    assert ended(cluster) == [("edge-7", "Successful")], host.explain()
    assert host.running() == NEW
    wait_until(lambda: not running_keadms(host), "the tool has ended, too", 60, seen=host.explain)


@pytest.mark.exhaustive
def test_released_host_moves_to_the_file_with_identity_and_backups(
    bare: Make, cluster: Cluster, registry: Registry
) -> None:
    host = bare(packed=released_tarball)
    host.machine.run("systemctl", "stop", "edgecore")  # The released agent would start a second one to ask its version.
    host.put_in_place(standin(OLD))
    host.machine.run("systemctl", "start", "edgecore")
    code, output = host.try_script(f"{UNPACK} && {joining(host, cluster, cluster.cloud.join_token())}")
    assert code == 0, output
    host.owner_allows({"soak": "1s"})
    host.machine.run("beehive", "keadm", "backup", "edge")

    def kept() -> dict[Path, bytes]:
        places = (host.machine.path("/etc/beehive/pki"), host.layout.backups)
        return {path: path.read_bytes() for place in places for path in place.rglob("*") if path.is_file()}

    before = kept()
    assert {"node.pem", "edgecore"} <= {path.name for path in before}
    assert host.try_script(f"rm -r {TREE} beehive-*.tar.gz")[0] == 0
    shutil.copy(edge_file(), host.machine.path("/root"))
    code, output = host.try_script(f"{FILE} install")
    assert (code, "has not joined" in output) == (0, False), output
    assert kept() == before
    assert "Beehive for edge hosts" in host.machine.try_run("beehive", "--mode", "cloud").stderr
    upgrade_edgecore(host, cluster, registry)
    code, output = host.try_script("beehive keadm rollback edge")
    assert (code, host.running()) == (0, OLD), output


def test_file_installs_a_host_that_a_job_upgrades_and_uninstall_keeps_backups(
    bare: Make, cluster: Cluster, registry: Registry
) -> None:
    host = bare(packed=edge_file)
    host.machine.run("mount", "-t", "tmpfs", "-o", "noexec,nosuid,nodev", "tmpfs", "/tmp")
    line = joining(host, cluster, cluster.cloud.join_token(), f"{FILE} install")
    code, output = host.try_script(line)
    assert code == 0, output
    agent = host.machine.show(AGENT, "MainPID")["MainPID"]
    assert host.machine.run("readlink", f"/proc/{agent}/exe").startswith("/usr/local/lib/beehive/")
    upgrade_edgecore(host, cluster, registry)
    assert host.starts() == [OLD, NEW], "no version query started a second EdgeCore"

    kept = sorted(path.name for path in host.layout.backups.iterdir())
    assert OLD in kept
    code, output = host.try_script("beehive edge uninstall")
    assert code == 0, output
    assert sorted(path.name for path in host.layout.backups.iterdir()) == kept
    assert host.machine.path("/etc/beehive/pki/node.pem").exists()
    assert not host.machine.path("/usr/local/lib/beehive").exists()
    assert host.machine.try_run("systemctl", "cat", AGENT).returncode != 0
    assert host.running() == NEW, "the agent of Kubernetes goes on"

    code, output = host.try_script(line)
    assert code == 0, output
    assert "has already joined" in output
    wait_until(host.is_connected, "it has its session again", 60, seen=host.explain)


def ended(cluster: Cluster) -> list[tuple[str, str]]:
    """Return each node's name and phase once the job has ended, and an empty list until then."""
    status = cluster.job("north").status
    if status.phase not in ("Completed", "Failure"):
        return []
    return [(entry.node_name, entry.phase) for entry in status.node_status or ()]


@pytest.mark.exhaustive
def test_install_and_uninstall_are_blocked_during_an_upgrade(bare: Make) -> None:
    host = bare()
    code, output = host.try_script(f"{UNPACK} && {TREE}/install.sh")
    assert code == 0, output
    assert "this host has not joined a cloud yet" in output
    tool = "[Service]\nExecStart=\nExecStart=/bin/sleep infinity\n"
    drop_in = host.machine.path("/etc/systemd/system/beehive-tool@.service.d/busy.conf")
    drop_in.parent.mkdir()
    drop_in.write_text(tool)
    host.machine.run("systemctl", "daemon-reload")
    host.machine.run("systemctl", "start", "beehive-tool@6b1f2c34-0.service")
    before = host.listing()
    for script in (f"echo 9.9.9 > {TREE}/VERSION; {TREE}/install.sh", f"{TREE}/uninstall.sh"):
        code, output = host.try_script(script)
        assert (code, "beehive-tool@6b1f2c34-0.service is upgrading this host" in output) == (3, True), output
    assert host.listing() == before


@pytest.fixture(scope="module")
def buildah(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Buildah]:
    made = Buildah(tmp_path_factory.mktemp("images"))
    yield made
    made.remove()


_COPY = """
mkdir -p "$1/tmp/usr/local/bin"
mount --bind "$2" "$1/tmp/usr/local/bin"
exec chroot "$1" /bin/sh -c 'sleep 0 && cp /usr/local/bin/keadm /tmp/usr/local/bin/keadm'
"""
_AS_ITS_CHILD = """[Service]
ExecReload=/bin/sh -c 'setsid /usr/local/bin/keadm upgrade edge --force --toVersion {version} --image {image} \
>>/tmp/keadm.log 2>&1 &'
"""


class RealEdgeCore:
    """A reproduction of the steps that KubeEdge's EdgeCore performs with an installation package."""

    def __init__(self, host: Bare, buildah: Buildah, registry: Registry) -> None:
        self._host, self._buildah, self._registry = host, buildah, registry
        self.image = f"{registry.address}/{REPOSITORY}"
        host.owner_allows({"soak": "1s", "images": {"allow": [self.image], "insecureHosts": [registry.address]}})

    def publish(self, version: str, program: Path) -> None:
        """Push Beehive's installation package, with this EdgeCore binary added, to the registry."""
        self._buildah.with_file("package", program, "/usr/local/bin/edgecore", f"package-{version}")
        self._buildah.push(f"package-{version}", f"{self.image}:{version}")

    def copy_keadm(self, version: str) -> None:
        """Copy keadm to the host with the image's own shell, in a container that mounts the host's directory."""
        root = self._buildah.mount(f"package-{version}")
        inside = ("unshare", "--mount", "--propagation=private", "/bin/sh", "-euc", _COPY, "sh")
        subprocess.run([*inside, root, self._host.machine.path("/usr/local/bin")], check=True, capture_output=True)

    def upgrade(self, version: str) -> None:
        """Run keadm as a child of the EdgeCore service that survives the stop of its unit, and wait for it."""
        drop_in = self._host.machine.path("/etc/systemd/system/edgecore.service.d/reload.conf")
        drop_in.parent.mkdir(exist_ok=True)
        drop_in.write_text(_AS_ITS_CHILD.format(version=version, image=self.image))
        self._host.layout.report.unlink(missing_ok=True)
        self._host.machine.run("systemctl", "daemon-reload")
        self._host.machine.run("systemctl", "reload", "edgecore")
        wait_until(self._host.layout.report.exists, "keadm reports", 120, seen=self.log)
        wait_until(lambda: not self._host.layout.lock.exists(), "keadm ends", 120, seen=self.log)

    def log(self) -> str:
        return self._host.machine.try_run("cat", "/tmp/keadm.log").stdout + self._host.explain()


@pytest.mark.exhaustive
def test_edgecore_can_use_the_packaged_single_file_keadm(bare: Make, buildah: Buildah, registry: Registry) -> None:
    """The host has no Beehive installation, units or Python."""
    host = bare(packed=None)
    buildah.build(buildah.context(), "package", "--target", "installation-package")
    peer = RealEdgeCore(host, buildah, registry)
    peer.publish(NEW, edgecore(NEW))
    peer.copy_keadm(NEW)
    installed = {path.name for path in host.machine.path("/usr/local/bin").iterdir()}
    assert installed == {"edgecore", "keadm"}
    peer.upgrade(NEW)
    assert host.report() == {"event": "Upgrade", "success": True, "fromVersion": OLD, "toVersion": NEW}, peer.log()
    wait_until(lambda: host.running() == NEW, "the new version runs", 30, seen=host.explain)
    assert host.starts() == [OLD, NEW]

    bad = "v1.24.0"
    peer.publish(bad, standin(bad, Variant.CRASHING))
    peer.upgrade(bad)
    report = host.report()
    assert (report["event"], report["success"], report["toVersion"]) == ("Rollback", True, NEW), peer.log()
    assert "nil pointer" in report["errorMessage"]
    wait_until(lambda: host.running() == NEW, "the new version runs", 30, seen=host.explain)

    back = host.machine.try_run("/usr/local/bin/keadm", "rollback", "edge", "--historical-version", OLD, timeout=120)
    assert back.returncode == 0, back.stderr + peer.log()
    assert host.running() == OLD
    assert not host.layout.lock.exists()
    wait_until(lambda: not host.try_script("ls -A /tmp | grep beehive-")[1], "its unpacked files are removed", 60)


PACKAGED = "/usr/local/lib/beehive/package/beehive"
ITSELF = {**TARGET, "imagePath": PACKAGED}
"""The agent as the default target, as release 0.1.0 documented it. The cluster test uses the preset instead."""


def as_version(buildah: Buildah, source: str, version: str, directory: Path) -> str:
    """Build an image whose metadata declares this version, and return its name.

    `source` is a target of the Dockerfile.
    """
    buildah.build(buildah.context(), source, "--target", source)
    (metadata,) = (buildah.mount(source) / PACKAGED.lstrip("/")).glob("lib/beehive-*.dist-info/METADATA")
    text = re.sub(r"^Version: .*$", f"Version: {version}", metadata.read_text(), count=1, flags=re.MULTILINE)
    (directory / "METADATA").write_text(text)
    place = f"{PACKAGED}/lib/{metadata.parent.name}/METADATA"
    buildah.with_file(source, directory / "METADATA", place, f"{source}-{version}")
    return f"{source}-{version}"


@pytest.mark.parametrize(
    ("packed", "source"),
    [
        (edge_file, "agent"),
        pytest.param(edge_file, "installation-package", marks=pytest.mark.exhaustive),
        pytest.param(lambda: released_edge_file(LATER[-1]), "agent", id="latest release"),
    ],
)
@pytest.mark.exhaustive
def test_beehive_upgrades_itself_from_an_image_and_goes_back(
    bare: Make, buildah: Buildah, cluster: Cluster, registry: Registry, tmp_path: Path, packed: Callable[[], Path],
    source: str,
) -> None:  # fmt: skip
    old, image = packed().name.split("-")[-3], f"{registry.address}/beehive/installation-package"
    (tmp_path / "image").mkdir()
    buildah.push(as_version(buildah, source, "9.9.9", tmp_path / "image"), f"{image}:v9.9.9")
    host, installer = bare(packed=packed), f"{FILE} install"
    code, output = host.try_script(joining(host, cluster, cluster.cloud.join_token(), installer))
    assert code == 0, output + host.explain()
    images = {"allow": [image], "insecureHosts": [registry.address]}
    host.owner_allows({"soak": "1s", "images": images, "target": ITSELF, "limits": {"reserveBytes": 2**20}})
    host.machine.run("systemctl", "restart", AGENT)
    wait_until(host.is_connected, "the agent has its session", 60, seen=host.explain)
    host.machine.run("rm", "-rf", TREE)  # The disk is small.

    cluster.add_node("edge-7", f"v{old}")
    cluster.create_job("north", {"version": "v9.9.9", "image": image, "nodeNames": ["edge-7"]})
    wait_until(lambda: ended(cluster), "the job ends", 180, seen=host.explain)
    assert ended(cluster) == [("edge-7", "Successful")], f"{cluster.job('north').status}\n{host.explain()}"
    assert host.machine.run("beehive", "--version") == "9.9.9\n"
    wait_until(lambda: not running_keadms(host), "the tool has ended, too", 60, seen=host.explain)
    lib = host.machine.path("/usr/local/lib/beehive")
    assert (lib / "current").readlink() == (lib / "tool").readlink()
    wait_until(host.is_connected, "the new agent has its session", 60, seen=host.explain)

    code, output = host.try_script("beehive keadm rollback edge")
    assert code == 0, output + host.explain()
    assert host.machine.run("beehive", "--version") == f"{old}\n"
    wait_until(host.is_connected, "the old agent has its session again", 60, seen=host.explain)
    host.machine.run("rm", "-r", "/etc/kubeedge/upgrade")
    code, output = host.try_script(installer)
    assert code == 0, output
    assert host.machine.run("beehive", "--version") == f"{old}\n"
    assert (lib / "tool").resolve() == (lib / "current").resolve()

"""The parts of `install: package` that need no package manager. tests/e2e/hosts/test_packages.py has the rest."""

import json

import pytest

from beehive import config as configuration
from beehive.errors import ConfigError, RejectedError
from modules.upgrader.config import Config, Target
from modules.upgrader.host.files import Files
from modules.upgrader.host.host import Host
from modules.upgrader.host.system.ownership import owner_of
from modules.upgrader.kinds.packages import rpm, target
from modules.upgrader.kinds.packages.model import Package, builds_of, is_of_version
from modules.upgrader.kinds.packages.store import Store, Transaction


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr("subprocess.Popen", lambda *_, **__: pytest.fail("a simulated host ran a command"))
    monkeypatch.setattr("os.sync", lambda: None)
    broker = Target(name="broker", executable="/usr/bin/broker", install="package", config="", database="")
    return Host(Config(root=str(tmp_path), service_manager="process", target=broker))


@pytest.mark.parametrize(
    ("package", "version", "matches"),
    [
        ("1.30.4-1.1", "v1.30.4", True),
        ("1.30.4", "1.30.4", True),
        ("2:1.30.4-150500.1.1", "v1.30.4", True),
        ("1.30.4+dfsg1-2", "v1.30.4", True),
        ("1.30.4~rc.1-1", "v1.30.4-rc.1", True),
        ("1.30.4~rke2r1-0.el9", "v1.30.4+rke2r1", True),
        ("1.30.4~rc.1-1", "v1.30.4", False),
        ("1.30.4~rc.1", "v1.30.4", False),
        ("1.30.40-1", "v1.30.4", False),
        ("1.30.4-1", "v1.30.4-rc.1", False),
    ],
)
def test_package_version_matches_the_jobs(package, version, matches):
    assert is_of_version(package, version) == matches


def test_newest_revision_is_chosen():
    assert builds_of("a", "v1.0.0", ["1.1.0-1", "1.0.0-2", "1.0.0-1"], "here")[0] == Package("a", "1.0.0-2")


@pytest.mark.parametrize(
    "candidate", ["2.1.0-rc1", "2.1.0-RC.1", "2.1.0-0.1.beta2.el9", "1:2.1.0-1~alpha", "2.1.0-dev"]
)
def test_prerelease_in_the_revision_is_not_the_release(candidate):
    releases = ["2.1.0-r1", "2.1.0-1devuan1", "2.1.0-1~bpo12+1", "2.1.0"]
    assert [one.version for one in builds_of("a", "v2.1.0", [candidate, *releases], "here")] == releases
    with pytest.raises(RejectedError, match="No package a of"):
        builds_of("a", "v2.1.0", [candidate], "here")


def test_prerelease_can_be_asked_for():
    assert builds_of("a", "v2.1.0-rc1", ["2.1.0-rc1", "2.1.0"], "here") == [Package("a", "2.1.0-rc1")]


def test_simulated_host_never_runs_a_package_manager(host):
    assert owner_of(host) == ""
    with pytest.raises(RejectedError, match="install: package needs a real host"):
        target.check_target(host, 1)


@pytest.mark.parametrize("name", ["--purge", "broker-", "broker=1.0", "two words", "./broker.deb", "broker*", ""])
def test_only_plain_package_names_are_accepted(name):
    source = configuration.Source("edge.yaml", json.dumps({"upgrader": {"target": {"packages": [name]}}}))
    with pytest.raises(ConfigError, match="is not a package's name"):
        configuration.load({"upgrader": Config}, source)


def test_files_are_kept_while_a_backup_or_another_target_needs_them(host, tmp_path):
    store = Store(Files(), host.layout.package_store)
    needed = {"broker@v2.0.0@v3.0.0", "broker@v3.0.0@v5.0.0", "broker@v3.0.0@v5.0.0@part", "other@v1.0.0@v2.0.0"}
    names = {"broker@v1.0.0@v2.0.0", "broker@v3.0.0@v4.0.0", *needed}
    with store.using():
        for name in names:
            (tmp_path / "a.deb").write_text(name)
            store.save(Transaction(name=name, install=(store.add(Package(name, "1"), tmp_path / "a.deb"),)))
            store.baseline(name).take({}, set())
    host.layout.backup("v2.0.0").mkdir(parents=True)
    (host.layout.backup("v2.0.0") / "manifest.json").write_text("{}")
    target.prune(host, "v3.0.0", "broker@v3.0.0@v5.0.0")
    assert {file.read_text() for file in host.layout.package_store.glob("files/*")} == needed
    assert {path.name for path in host.layout.package_store.glob("baselines/*")} == needed

    damaged = Package("other@v1.0.0@v2.0.0", "1")
    store.path(store.find(damaged)).write_text("damaged")
    assert store.find(damaged) is None


@pytest.mark.usefixtures("host")
def test_edited_file_is_put_back_after_a_failed_run(tmp_path):
    path = tmp_path / "broker.conf"
    path.write_text("edited")

    def run():
        with rpm.preserve_files(tmp_path / "edited", lambda: [path]):
            path.write_text("default")
            raise RejectedError("rpm failed")

    with pytest.raises(RejectedError):
        run()
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {
        "broker.conf": "edited",
        "broker.conf.rpmnew": "default",
    }

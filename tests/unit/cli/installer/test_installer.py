"""The installer on a minimal package and a directory as the root: what it writes, and what it leaves alone.

tests/integration/packaging and tests/e2e/hosts/test_tarball.py run it on whole hosts.
"""

import os
import re
from fnmatch import fnmatch
from pathlib import Path

import pytest

from beehive.errors import RejectedError
from beehive_cli.installer import host as installer_host
from beehive_cli.installer import versions
from beehive_cli.installer.install import place_files
from beehive_cli.installer.layout import Layout
from beehive_cli.installer.package import Package, own_package
from beehive_cli.installer.uninstall import uninstall
from beehive_cli.installer.units import adapted, systemd_version
from modules.upgrader.attempt.inspection import lock_host
from modules.upgrader.attempt.record import save_record
from modules.upgrader.host.files import Files
from modules.upgrader.keadm.attempts import run_attempt
from shipping.packing import checksums
from tests import TOP
from tests.support.fakes.memory_host import MemoryHost
from tests.support.upgrader.broker import put

TARGET = "/usr/local/lib/beehive/current/beehive"
NAMES = {"beehive", "kubectl-beehive", "kubectl-nuj", "kubectl_complete-beehive", "kubectl_complete-nuj"}
UNITS = sorted((TOP / "configs/systemd").iterdir())
IN_239 = """
    After Before CapabilityBoundingSet ConfigurationDirectory ConfigurationDirectoryMode Description Documentation
    Environment ExecStart ExecStartPre KillMode LockPersonality MemoryDenyWriteExecute NoNewPrivileges NotifyAccess
    OOMScoreAdjust OnFailure PrivateDevices PrivateMounts PrivateTmp ProtectControlGroups ProtectHome
    ProtectKernelModules ProtectKernelTunables ProtectSystem ReadWritePaths RequiresMountsFor Restart
    RestartPreventExitStatus RestartSec RestrictAddressFamilies RestrictNamespaces RestrictRealtime RuntimeDirectory
    RuntimeDirectoryMode RuntimeDirectoryPreserve StartLimitBurst StartLimitIntervalSec StateDirectory
    StateDirectoryMode SuccessExitStatus SystemCallArchitectures SystemCallErrorNumber SystemCallFilter TimeoutStartSec
    TimeoutStopSec Type UMask WantedBy Wants WatchdogSec
"""
"""Directives that the manual pages of systemd's tag v239 describe. Look another one up there before you add it."""
VALUES_IN_239 = {
    "Type": {"simple", "forking", "oneshot", "dbus", "notify", "idle"},
    "SystemCallFilter": {"@system-service", "@privileged", "@resources", "@setuid"},
}


def package(directory: Path, version: str = "1.2.3", program: str = "#!/bin/sh") -> Package:
    texts = {"VERSION": version, "beehive/beehive": program, "uninstall.sh": "#!/bin/sh", "edge.yaml": "edgehub: {}",
             "units/beehive-edge.service": "[Service]\nProtectClock=yes"}  # fmt: skip
    for name, text in texts.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(f"{text}\n")
    (directory / "beehive/beehive").chmod(0o700)
    (directory / "SHA256SUMS").write_text(checksums([directory / name for name in texts], directory))
    return Package(directory)


@pytest.fixture
def layout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Layout:
    monkeypatch.setattr(os, "sync", lambda: None)  # These would wait for all that other tests have written.
    monkeypatch.setattr(versions, "_sync_file_system", lambda _: None)
    return Layout(tmp_path / "root")


def links(layout: Layout) -> dict[str, str]:
    return {path.name: str(path.readlink()) for path in layout.bin.iterdir() if path.is_symlink()}


def test_every_command_links_to_the_current_version(tmp_path: Path, layout: Layout) -> None:
    assert place_files(Files(), layout, package(tmp_path / "one"))
    assert links(layout) == dict.fromkeys(NAMES, TARGET)
    assert [str((layout.lib / name).readlink()) for name in ("current", "tool")] == ["1.2.3", "1.2.3"]
    assert not place_files(Files(), layout, package(tmp_path / "again"))


def test_another_build_of_the_same_version_is_installed_beside_it(tmp_path: Path, layout: Layout) -> None:
    def install(program: str) -> tuple[bool, list[str]]:
        changed = place_files(Files(), layout, package(tmp_path / program, program=program))
        assert layout.program.read_text() == (layout.lib / "tool/beehive").read_text() == f"{program}\n"
        trees = (path for path in layout.lib.iterdir() if path.is_dir() and not path.is_symlink())
        return changed, sorted((path / "beehive").read_text().strip() for path in trees)

    assert install("one") == (True, ["one"])
    assert install("two") == (True, ["one", "two"])
    assert install("two") == (False, ["one", "two"])
    assert install("one") == (True, ["one", "two"])
    assert install("two") == (True, ["one", "two"])
    assert install("three") == (True, ["three", "two"])
    assert install("three") == (False, ["three", "two"]), "also now that no directory has the plain version's name"
    layout.program.write_text("damaged")
    assert install("three") == (True, ["three", "two"])


def test_files_of_the_administrator_survive_installations_and_the_removal(tmp_path: Path, layout: Layout) -> None:
    theirs = [put(layout.lib / name) for name in ("hooks/drain", "my-build/beehive")]
    theirs.append(put(layout.units / "beehive-recover.service.d/before-vpn.conf", "[Unit]\nBefore=wg0.service\n"))
    ours = put(theirs[-1].with_name("before-app.conf"), "[Unit]\nBefore=app.service\nAfter=srv.mount\n")
    for version in ("1.0.0", "1.1.0", "1.2.0"):
        place_files(Files(), layout, package(tmp_path / version, version))
    uninstall(layout, purge=False)
    assert [path for path in (*theirs, ours) if path.exists()] == theirs
    assert sorted(os.listdir(layout.lib)) == ["hooks", "my-build"]


def test_modes_do_not_depend_on_the_umask(tmp_path: Path, layout: Layout) -> None:
    before = os.umask(0o077)
    try:
        place_files(Files(), layout, package(tmp_path / "one"))
    finally:
        os.umask(before)
    paths = (layout.lib.parent, layout.program.parent, layout.program, layout.etc, layout.settings)
    assert [path.stat().st_mode & 0o777 for path in paths] == [0o755, 0o755, 0o755, 0o700, 0o600]


@pytest.mark.parametrize("name", sorted(NAMES))
def test_foreign_link_aborts_the_install_without_changes(tmp_path: Path, layout: Layout, name: str) -> None:
    layout.bin.mkdir(parents=True)
    (layout.bin / name).symlink_to("/opt/theirs")
    with pytest.raises(RejectedError, match=f"bin/{name} was not installed by Beehive"):
        place_files(Files(), layout, package(tmp_path / "one"))
    assert links(layout) == {name: "/opt/theirs"}
    assert not layout.lib.parent.exists()
    uninstall(layout, purge=False)
    assert links(layout) == {name: "/opt/theirs"}


def test_damaged_package_is_rejected(tmp_path: Path, layout: Layout) -> None:
    damaged = package(tmp_path / "one")
    (damaged.tree / "beehive").write_text("#!/bin/sh\necho evil\n")
    with pytest.raises(RejectedError, match=r"^beehive/beehive: this tarball is damaged"):
        place_files(Files(), layout, damaged)
    assert not layout.root.exists()


def test_program_from_pip_says_which_artefact_installs(layout: Layout) -> None:
    with pytest.raises(RejectedError, match="from the file beehive-edge-VERSION-linux-ARCH"):
        own_package(layout)


@pytest.mark.parametrize("unit", UNITS, ids=lambda unit: unit.name)
def test_units_for_systemd_239_have_only_what_it_documents(unit: Path) -> None:
    settings = re.findall(r"(?m)^(\w+)=(.*)$", adapted(unit.read_text(), 239))
    assert "ExecStart" in dict(settings)
    assert {name for name, _ in settings} <= set(IN_239.split())
    for name, value in settings:
        if name in VALUES_IN_239:
            assert set(value.removeprefix("~").split()) <= VALUES_IN_239[name]


@pytest.mark.parametrize("version", [249, 252, None])
def test_newer_or_unknown_systemd_gets_every_directive(version: int | None) -> None:
    assert [unit.name for unit in UNITS if adapted(unit.read_text(), version) != unit.read_text()] == []


@pytest.mark.parametrize(
    ("library", "version"),
    [
        ("usr/lib/systemd/libsystemd-shared-239.so", 239),
        ("lib/systemd/libsystemd-shared-245.so", 245),
        ("usr/lib/aarch64-linux-gnu/systemd/libsystemd-shared-252.so", 252),
        ("usr/lib64/systemd/libsystemd-shared-257.9-2.fc42.so", 257),
        ("usr/lib/other.so", None),
    ],
)
def test_units_are_installed_for_the_systemd_below_the_root(
    tmp_path: Path, layout: Layout, library: str, version: int | None
) -> None:
    (layout.root / library).parent.mkdir(parents=True)
    (layout.root / library).touch()
    assert systemd_version(layout.root) == version
    place_files(Files(), layout, package(tmp_path / "one"))
    last = (layout.units / "beehive-edge.service").read_text().splitlines()[-1]
    assert last == ("# Needs systemd 245: ProtectClock=yes" if version == 239 else "ProtectClock=yes")


def test_uninstall_changes_nothing_while_an_upgrade_is_running_or_unfinished(tmp_path, layout, monkeypatch):
    place_files(Files(), layout, package(tmp_path / "one"))
    units = {}

    def systemctl(verb, *arguments, **_):
        if verb == "list-units":
            return "".join(
                f"{name} loaded\n" for name in units if any(fnmatch(name, argument) for argument in arguments)
            )
        return units[arguments[-1]] if verb == "show" else ""

    monkeypatch.setattr(installer_host, "has_running_systemd", lambda _: True)
    monkeypatch.setattr(installer_host, "systemctl", systemctl)
    for name, state in (
        ("beehive-recover.service", "ActiveState=activating"),
        ("beehive-recover-again.service", "ActiveState=activating\nSubState=auto-restart"),
        ("beehive-tool@6b1f-0.service", "ActiveState=inactive\nJob=17"),
    ):
        units[name] = state
        with pytest.raises(installer_host.UpgradingError, match=name):
            uninstall(layout, purge=False)
        units[name] = "ActiveState=failed"
    edge = MemoryHost(layout.root)
    with lock_host(edge, "Recover"), pytest.raises(installer_host.UpgradingError, match="step Recover"):
        uninstall(layout, purge=False)
    save_record(edge.files, edge.layout, "6b1f-0", edge.record())
    with pytest.raises(installer_host.UpgradingError, match="beehive keadm recover edge"):
        uninstall(layout, purge=False)
    assert layout.program.exists()
    run_attempt(edge, edge.plan())
    uninstall(layout, purge=False)
    assert not layout.program.exists()

"""Tests that `--dry-run` describes every step and changes no content, name, mode or timestamp on the host."""

import hashlib
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Plan, Record, save_record
from modules.upgrader.host.lock import Holder, take_lock
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.upgrader.keadm import keadm, settings

Make = Callable[..., EdgeHost]
UPGRADE = ("upgrade", "edge", "--toVersion", NEW)


def everything(root: Path) -> dict[str, tuple[int, int, str]]:
    """Return the mode, modification time and content digest of every path."""
    found = {}
    for path in [root, *root.rglob("*")]:
        about = path.lstat()
        content = hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else ""
        found[str(path)] = (about.st_mode, about.st_mtime_ns, content)
    return found


def rehearse(host: EdgeHost, *arguments: str) -> int:
    settings(host)
    before = everything(host.root)
    try:
        return main_without_settings(host, *arguments)
    finally:
        assert everything(host.root) == before
        assert host.starts()[-1:] == [host.runs()]


def main_without_settings(host: EdgeHost, *arguments: str) -> int:
    from modules.upgrader.keadm import main  # noqa: PLC0415

    return main([*arguments, "--dry-run", "--settings", str(host.root / "edge.yaml")])


def test_upgrade_steps_are_listed(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge()
    marker = host.root.with_name("ran")
    assert rehearse(host, *UPGRADE, "--pre-run", "/bin/false", "--post-run", str(marker)) == 0
    output = capsys.readouterr().out.splitlines()
    assert output[0] == "Nothing is changed (--dry-run). This would be done:"
    details = "\n".join(output[1:])
    for part in (
        f"fetch docker.io/kubeedge/installation-package:{NEW} from Layout ",
        f"save {OLD}: 0.0 MB to {host.layout.backup(OLD)}",
        "stop edgecore\n",
        f"replace {host.layout.executable} with {NEW}",
        "start edgecore, which must stay up for 0.1 s without a restart",
        f"if any step fails, restore {OLD}",
    ):
        assert part in details
    assert host.starts() == [OLD]


def test_backup_and_rollback_steps_are_listed(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge()
    assert rehearse(host, "backup", "edge") == 0
    assert f"save {OLD}: 0.0 MB to {host.layout.backup(OLD)}" in capsys.readouterr().out
    assert keadm(host, *UPGRADE, "--force") == 0
    assert host.layout.config
    host.layout.config.write_text("edited\n")
    capsys.readouterr()
    assert rehearse(host, "rollback", "edge") == 0
    assert "edgecore.db" not in capsys.readouterr().out
    assert rehearse(host, "rollback", "edge", "--restore-data") == 0
    output = capsys.readouterr().out
    origins = "/usr/local/bin/edgecore, /etc/kubeedge/config/edgecore.yaml, /var/lib/kubeedge/edgecore.db"
    assert f"restore from {host.layout.backup(OLD)}: {origins}" in output
    assert f"save {NEW}: 0.0 MB to {host.layout.backup(NEW)}" in output
    assert f"if any step fails, restore {NEW}" in output
    assert host.runs() == NEW


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        ((*UPGRADE[:3], "v1.24.0"), 1, "v1.24.0"),
        ((*UPGRADE, "--image", "evil/image"), 1, "does not allow images"),
        ((*UPGRADE, "--image-digest", "abc"), 1, "is not a digest"),
        (("rollback", "edge"), 1, "nothing to roll back to"),
        (("rollback", "edge", "--historical-version", "v1.0.0"), 1, "There is no backup of v1.0.0"),
    ],
)
def test_precondition_errors_are_reported(
    edge: Make, capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], code: int, message: str
) -> None:
    assert rehearse(edge(), *arguments) == code
    assert message in capsys.readouterr().err


def test_installed_version_needs_no_steps(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    assert rehearse(edge(), "upgrade", "edge", "--toVersion", OLD) == 0
    assert f"edgecore is already at {OLD}: nothing to do" in capsys.readouterr().out


def test_locked_host_exits_with_code_3(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge()
    host.layout.etc.mkdir(exist_ok=True)
    for action in (UPGRADE, ("rollback", "edge", "--historical-version", OLD), ("backup", "edge")):
        with take_lock(host.layout.lock, Holder(job="north", attempt=1, pid=4021, step="Upgrade")):
            assert rehearse(host, *action) == 3
    assert "job north, attempt 1, pid 4021, step Upgrade" in capsys.readouterr().err


def test_interrupted_attempts_are_listed(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge()
    plan = Plan(uid="a", from_version=OLD, to_version=NEW, old_digest="", new_digest="", backup=OLD)
    for key, one in (("a-0", plan), ("b-1", msgspec.structs.replace(plan, job="north", uid="b", attempt=1))):
        save_record(host.host.files, host.layout, key, Record(plan=one, phase=Phase.SWAP))
    assert rehearse(host, *UPGRADE) == 0
    output = capsys.readouterr().out
    assert "first finish what was interrupted in swap: job north, attempt 1" in output
    assert "first finish what was interrupted in swap: started manually" in output


@pytest.mark.parametrize("rehearsed", [True, False])
def test_full_disk_error_lists_the_required_space(
    edge: Make, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, rehearsed: bool
) -> None:
    """A manual upgrade checks for space as a job does. The database counts three times."""
    monkeypatch.setattr("modules.clients.linux.resources.disk_free", lambda _: 10 * 1024 * 1024)
    host = edge(program(NEW))
    assert host.layout.database
    host.layout.database.write_text("7".ljust(3 << 20))
    before = host.layout.etc.exists() and sorted(host.layout.etc.iterdir())
    assert (rehearse(host, *UPGRADE) if rehearsed else keadm(host, *UPGRADE, "--force")) == 1
    stderr = capsys.readouterr().err
    assert f"disk: 10.0 MiB free on {host.layout.etc}, 73.0 MiB needed: " in stderr
    assert "image 0.0, backup 3.0, program 0.0, database 6.0, reserve 64.0" in stderr
    if rehearsed:
        assert before == (host.layout.etc.exists() and sorted(host.layout.etc.iterdir()))
    assert not host.layout.upgrade(NEW).exists()


def test_request_is_not_run_under_dry_run(edge, capsys):
    assert rehearse(edge(), "upgrade", "edge", "--request", "request.json") == 2
    assert "--dry-run cannot be used with --request" in capsys.readouterr().err

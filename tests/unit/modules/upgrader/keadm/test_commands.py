"""Tests keadm's command line on a host simulated in a directory."""

import io
import re
import sys
from collections.abc import Callable
from unittest import mock

import pytest

from beehive.messages.host import Waiting
from modules.upgrader.attempt.confirmation import wait_for
from modules.upgrader.attempt.result import AttemptResult
from modules.upgrader.host.lock import Holder, take_lock
from modules.upgrader.host.services.service import Service
from modules.upgrader.keadm import main
from modules.upgrader.keadm.commands import _print_result
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.upgrader.keadm import keadm, settings

GOOD, CRASHING = program(NEW), program(NEW, suits="9")
Make = Callable[..., EdgeHost]


def test_manual_upgrade_and_rollback(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge(GOOD)
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 0
    assert "edgecore is upgraded: v1.22.0 → v1.23.0." in capsys.readouterr().out
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 0
    assert "nothing to do" in capsys.readouterr().out
    assert host.starts() == [OLD, NEW]
    assert keadm(host, "rollback", "edge") == 0
    assert host.report() == {"event": "Rollback", "success": True, "fromVersion": NEW, "toVersion": OLD}
    assert host.starts() == [OLD, NEW, OLD]
    assert host.runs() == OLD


def test_crashing_version_exits_with_1_and_the_reason(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge(CRASHING)
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 1
    stderr = capsys.readouterr().err
    assert "Rolled back; edgecore v1.22.0 is running again. v1.23.0 exited with code 1 after" in stderr
    assert '"cannot open database: schema 7"' in stderr
    assert "Traceback" not in stderr


@pytest.mark.parametrize(
    ("manner", "reason"),
    [
        (
            "sleep 0.1; echo 'token=hunter2 out of luck'; exit 4",
            r'exited with code 4 after 0\.[1-9] s: "token=\[removed\]',
        ),
        ("kill -SEGV $$", "was killed by SIGSEGV"),
    ],
)
def test_report_describes_the_failure(edge: Make, manner: str, reason: str) -> None:
    host = edge(program(NEW, manner=manner))
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 1
    assert re.search(reason, str(host.report()["errorMessage"]))
    assert host.runs() == OLD


def test_version_killed_during_the_soak_is_rolled_back(edge: Make) -> None:
    host = edge(
        program(NEW, manner="trap '' TERM; (sleep 0.3; kill -9 $$) & while :; do sleep 60 & wait $!; done"), soak=0.1
    )
    soaked = host.root / "edge.yaml"
    settings(host)
    soaked.write_text(soaked.read_text().replace("soak: 100ms", "soak: 2s"))
    assert main(["upgrade", "edge", "--toVersion", NEW, "--force", "--settings", str(soaked)]) == 1
    assert "was killed by SIGKILL" in str(host.report()["errorMessage"])
    assert host.runs() == OLD


def test_binary_with_the_wrong_version_changes_nothing(edge: Make) -> None:
    host = edge(program(NEW, reported_version="v9.9.9"))
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 1
    assert "reports version v9.9.9, not v1.23.0" in str(host.report()["errorMessage"])
    assert host.starts() == [OLD]
    assert not host.layout.backups.exists()


def test_busy_host_exits_with_3_and_keeps_the_report(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    """KubeEdge's keadm overwrites the running command's report in this case. Beehive's must not."""
    host = edge(GOOD)
    host.layout.etc.mkdir(exist_ok=True)
    host.layout.report.write_text("the running one's")
    for action in (("upgrade", "edge", "--toVersion", NEW, "--force"), ("rollback", "edge"), ("backup", "edge")):
        with take_lock(host.layout.lock, Holder(job="north", attempt=1, pid=4021, step="Upgrade")):
            assert keadm(host, *action) == 3
    assert (
        "Another operation is running on this host: job north, attempt 1, pid 4021, step Upgrade"
        in capsys.readouterr().err
    )
    assert host.layout.report.read_text() == "the running one's"
    assert host.starts() == [OLD]


@pytest.mark.parametrize(
    ("answer", "code", "starts"), [("y\n", 0, [OLD, NEW]), ("", 2, [OLD]), ("\n", 2, [OLD]), ("no\n", 2, [OLD])]
)
def test_upgrade_asks_for_confirmation(
    edge: Make, monkeypatch: pytest.MonkeyPatch, answer: str, code: int, starts: list[str]
) -> None:
    host = edge(GOOD)
    monkeypatch.setattr(sys, "stdin", io.StringIO(answer))
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW) == code
    assert host.starts() == starts
    assert host.layout.report.exists() == (starts != [OLD]), "an answer of no leaves lock and report untouched"


def test_yes_answers_the_question(edge: Make) -> None:
    host = edge(GOOD)
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--yes") == 0
    assert host.starts() == [OLD, NEW]


def test_backup_uses_kubeedges_layout_and_report(edge: Make) -> None:
    host = edge()
    assert keadm(host, "backup", "edge") == 0
    assert host.report() == {"event": "Backup", "success": True, "fromVersion": "", "toVersion": OLD}
    assert (host.layout.backup(OLD) / "edgecore").read_bytes() == program(OLD)
    assert (host.layout.backup(OLD) / "edgecore.yaml").exists()
    assert (host.layout.backup(OLD) / "edgecore.db").exists()


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("upgrade", "edge"), 2, "Specify the version"),
        (("upgrade", "edge", "--toVersion", "1.23", "--force"), 1, "'1.23' is not a version"),
        (("upgrade", "edge", "--toVersion", "latest", "--force"), 1, "'latest' is not a version"),
        (("upgrade", "edge", "--toVersion", "../../v1.2.3", "--force"), 1, "is not a version"),
        (("upgrade", "edge", "--toVersion", "v1.24.0", "--force"), 1, "v1.24.0"),
        (("upgrade", "cloud"), 2, "invalid choice"),
        (("upgrade", "edge", "--frobnicate"), 2, "unrecognized arguments"),
        (("rollback", "edge"), 1, "nothing to roll back to"),
        (("rollback", "edge", "--historical-version", "v1.0.0"), 1, "There is no backup of v1.0.0"),
        (("upgrade", "edge", "--toVersion", NEW, "--force", "--image", "evil/image"), 1, "does not allow images"),
        (("upgrade", "edge", "--toVersion", NEW, "--force", "--image-digest", "abc"), 1, "is not a digest"),
        (("upgrade", "edge", "--toVersion", NEW, "--force", "--pre-run", "/bin/false"), 1, "exited with code 1"),
        (("upgrade", "edge", "--request", "/nowhere"), 78, "cannot be read"),
        (("ctl", "confirm"), 1, "there are no valid upgrade tasks to execute"),
        (("--help",), 0, ""),
    ],
)
def test_bad_input_gives_an_error_without_a_traceback(
    edge: Make, capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], code: int, message: str
) -> None:
    host = edge()
    given = arguments if arguments == ("--help",) else (*arguments, "--settings", settings(host))
    assert main(list(given)) == code
    output = capsys.readouterr()
    assert message in output.err
    assert "Traceback" not in output.err
    assert host.starts() == [OLD], "nothing was touched"


def test_all_invalid_settings_are_reported(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge()
    path = host.root / "bad.yaml"
    path.write_text("upgrader:\n  soak: 1\n  rooot: /x\n")
    assert main(["backup", "edge", "--settings", str(path)]) == 78
    stderr = capsys.readouterr().err
    assert "2 problems" in stderr
    assert "upgrader.soak" in stderr
    assert "did you mean root" in stderr


def test_hooks_run_before_and_after_the_upgrade(edge: Make) -> None:
    host = edge(GOOD)
    diary = host.root / "diary"
    for name in ("pre", "post"):
        script = host.root / name
        script.write_text(f"#!/bin/sh\necho {name} $({host.layout.executable} --version) >> {diary}\n")
        script.chmod(0o755)
    arguments = ("--pre-run", str(host.root / "pre"), "--post-run", str(host.root / "post"))
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force", *arguments) == 0
    assert diary.read_text().splitlines() == [f"pre KubeEdge {OLD}", f"post KubeEdge {NEW}"]


def test_failed_rollback_report_explains_the_state(edge: Make) -> None:
    """The old version fails too, so the report must name the installed version and a repair command."""
    broken = program(OLD, manner='if [ -e "$state/broken" ]; then echo no luck; exit 5; fi')
    host = edge(program(NEW, manner='touch "$state/broken"; exit 1'))
    host.host.services.stop(Service("edgecore"))
    host.install(broken)
    host.start()
    assert keadm(host, "upgrade", "edge", "--toVersion", NEW, "--force") == 1
    report = host.report()
    assert (report["event"], report["success"]) == ("Rollback", False)
    error_message = str(report["errorMessage"])
    assert "rollback failed: v1.22.0 exited with code 5" in error_message
    assert error_message.endswith("on disk: v1.22.0; to fix: restart edgecore"), "all is back already"
    assert host.layout.executable.read_bytes() == broken, "the old program is back, whole"


def test_confirm_after_a_rejection_fails(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge()
    wait_for(host.host.files, host.layout, Waiting(job="north", uid="6b1f", attempt=0, version=NEW, since=0))
    assert keadm(host, "ctl", "reject") == 0
    assert keadm(host, "ctl", "confirm") == 1
    output = capsys.readouterr()
    assert "Confirmed" not in output.out
    assert "job north was already rejected" in output.err


def test_refusal_is_not_called_a_rollback(capsys) -> None:
    reason = "a file is in the way; nothing was changed"
    assert (
        _print_result(AttemptResult("RollBack", True, reason=reason), mock.Mock(), mock.Mock(ended_unchanged=True)) == 1
    )
    assert capsys.readouterr().err == f"{reason}\n"

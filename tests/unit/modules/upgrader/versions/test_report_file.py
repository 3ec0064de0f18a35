"""The output of keadm and of the pre-upgrade check: the report file, results and error messages."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from beehive.errors import RejectedError
from beehive.messages.host import AttemptResult
from modules.upgrader.attempt.phases import Phase
from modules.upgrader.attempt.record import Plan, Record
from modules.upgrader.attempt.result import result_of
from modules.upgrader.config import Config, Limits, from_json, to_json
from modules.upgrader.host.health.checks import (
    DiskSpace,
    check_disk_space,
    check_items,
    check_load,
    check_tool,
    check_version,
)
from modules.upgrader.host.lock import Holder
from modules.upgrader.host.names import attempt_key, checked_name, unit_key
from modules.upgrader.host.services.service import Status, describe_exit
from modules.upgrader.host.services.systemctl_show import read_status
from modules.upgrader.redaction import MAX_REASON, sanitised, with_last_log_line, without_secrets
from modules.upgrader.versions.report_file import encode, report, report_of
from tests.vectors import KUBEEDGE

# ---- the report file ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("vector", "ours"),
    [
        ("file_upgrade_report_backup_ok.json", report("Backup", "", "v1.22.1")),
        ("file_upgrade_report_upgrade_ok.json", report("Upgrade", "v1.22.1", "v1.23.1")),
        (
            "file_upgrade_report_upgrade_failed.json",
            report("Upgrade", "v1.22.1", "v1.23.1", "failed to stop edgecore, err: boom"),
        ),
        ("file_upgrade_report_rollback_ok.json", report("Rollback", "v1.23.1", "v1.22.1")),
        (
            "file_upgrade_report_occupied.json",
            report("Upgrade", "unknown", "v1.23.1", "the mutually exclusive command is being executed"),
        ),
    ],
)
def test_report_file_matches_kubeedge_exactly(vector: str, ours: object) -> None:
    theirs = (KUBEEDGE / vector).read_bytes()
    assert msgspec.json.encode(ours) == theirs


ORDER = Plan(
    uid="6b1f",
    from_version="v1.22.1",
    to_version="v1.23.1",
    old_digest="sha256:a",
    new_digest="sha256:b",
    backup="v1.22.1",
)


def test_successful_upgrade_is_reported_like_kubeedge() -> None:
    result = result_of(Record(plan=ORDER, phase=Phase.DONE), "v1.23.1")
    assert result == AttemptResult("Upgrade", True, "", "", "v1.22.1", "v1.23.1")
    assert encode(report_of(ORDER, result)) == (KUBEEDGE / "file_upgrade_report_upgrade_ok.json").read_bytes()


def test_rolled_back_upgrade_is_reported_as_a_rollback() -> None:
    """A failed `Upgrade` would make an upstream EdgeCore start a second rollback."""
    result = result_of(Record(plan=ORDER, phase=Phase.ROLLED_BACK, reason="it crashed"), "v1.22.1")
    assert (result.step, result.ok, result.code) == ("RollBack", True, "RolledBack")
    assert (result.from_version, result.to_version) == ("v1.22.1", "v1.22.1"), "what was there, what is there"
    assert msgspec.to_builtins(report_of(ORDER, result)) == {
        "event": "Rollback",
        "success": True,
        "fromVersion": "v1.23.1",
        "toVersion": "v1.22.1",
        "errorMessage": "it crashed",
    }


def test_failed_rollback_reason_fits_256_characters() -> None:
    record = Record(plan=ORDER, phase=Phase.ROLLBACK_FAILED, reason="x" * 300, rollback_error="y" * 300)
    result = result_of(record, "")
    assert len(result.reason) <= MAX_REASON
    assert result.reason.endswith(
        "on disk: unknown version; to fix: beehive keadm rollback edge --historical-version v1.22.1"
    )
    assert report_of(ORDER, result).success is False


# ---- reasons --------------------------------------------------------------------------------------------------------


def test_crash_reason_includes_the_last_log_line() -> None:
    status = Status(exit_code=1, lasted=0.3)
    log = ["starting", "panic: x", "cannot open database: schema 9", ""]
    message = with_last_log_line(f"v1.23.0 {describe_exit(status)}", log)
    assert message == 'v1.23.0 exited with code 1 after 0.3 s: "cannot open database: schema 9"'
    assert with_last_log_line("v1.23.0 stopped", []) == "v1.23.0 stopped"


@pytest.mark.parametrize(
    ("text", "gone", "stays"),
    [
        ("login failed: password=hunter2 user=bob", "hunter2", "user=bob"),
        ('config {"token": "abc.def", "port": 1}', "abc.def", '"port": 1'),
        ("Authorization: Bearer abcdef.ghi-jkl", "abcdef.ghi-jkl", "Authorization"),
        ("sent header Authorization: Basic dXNlcjpwYXNz", "dXNlcjpwYXNz", "sent header"),
        ("dial https://bob:hunter2@registry.example/v2/", "hunter2", "registry.example"),
        ("run edgecore --token=hunter2 --port 1", "hunter2", "--port 1"),
        ("run edgecore --token hunter2 --port 1", "hunter2", "--port 1"),
        ("jwt eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJ4In0.sig-nature here", "sig-nature", "here"),
        ("AWS_SECRET_ACCESS_KEY=hunter2 set", "hunter2", "set"),
        ("-----BEGIN PRIVATE KEY----- MIIEvQ", "MIIEvQ", ""),
    ],
)
def test_secrets_are_redacted(text: str, gone: str, stays: str) -> None:
    cleaned = without_secrets(text)
    assert gone not in cleaned
    assert stays in cleaned


@pytest.mark.parametrize(
    "text", ["cannot open database: schema 9", "disk: 91 % used", "token bucket is empty", "v1.23.0"]
)
def test_ordinary_text_is_not_redacted(text: str) -> None:
    assert sanitised(text) == text


@given(st.text(max_size=600), st.lists(st.text(max_size=300), max_size=4))
def test_reason_is_one_short_printable_line(text: str, log: list[str]) -> None:
    for message in (sanitised(text), with_last_log_line(text, log)):
        assert len(message) <= MAX_REASON
        assert "\n" not in message
        assert "\x1b" not in message
        message.encode()


# ---- the check ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("installed", "wanted", "downgrade", "code"),
    [
        ("v1.22.0", "v1.23.0", False, None),
        ("v1.23.0", "v1.23.0", False, "AlreadyAtVersion"),
        ("v1.23.0", "1.23.0", True, "AlreadyAtVersion"),
        ("v1.24.0", "v1.23.0", False, "Newer"),
        ("v1.24.0", "v1.23.0", True, None),
        ("v1.23.0-acme.5", "v1.23.0", False, None),  # vendor suffixes have no reliable order
    ],
)
def test_version_check(installed: str, wanted: str, downgrade: bool, code: str | None) -> None:
    failure = check_version(installed, wanted, allow_downgrade=downgrade)
    assert (failure.code if failure else None) == code


def test_only_usage_above_the_limit_fails() -> None:
    assert check_load({"cpu": 80.0, "mem": 79.9}, Limits()) is None
    failure = check_load({"cpu": 91.04, "mem": 10.0, "disk /var": 99.0}, Limits())
    assert failure
    assert failure.reason == "cpu: 91.0 % used, 80 % allowed; disk /var: 99.0 % used, 80 % allowed"


def test_unknown_check_item_or_tool_fails() -> None:
    assert check_items(("cpu", "gpu"))
    assert check_items(("cpu", "mem", "disk")) is None
    assert check_tool("keadm") is None
    assert check_tool("") is not None
    assert "'rm -rf'" in (check_tool("rm -rf") or pytest.fail("taken")).reason


def test_disk_space_error_lists_what_is_needed() -> None:
    gib = 1024**3
    needs = {"image": int(0.4 * gib), "backup": int(0.9 * gib), "program": int(0.1 * gib), "reserve": int(0.6 * gib)}
    failure = check_disk_space([DiskSpace("/etc/kubeedge", int(1.2 * gib), needs)])
    assert failure
    assert failure.reason == (
        "disk: 1.2 GiB free on /etc/kubeedge, 2.0 GiB needed: image 0.4, backup 0.9, program 0.1, reserve 0.6"
    )
    assert check_disk_space([DiskSpace("/etc/kubeedge", 3 * gib, needs)]) is None


# ---- names, settings, systemd ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "a\0b", "-rf", ".hidden", "a..b", "a b", "a\n", "ä", "a" * 101])
def test_unsafe_file_names_are_rejected(name: str) -> None:
    with pytest.raises(RejectedError, match="is not a valid file name"):
        checked_name(name)


def test_attempt_has_a_full_key_and_a_short_unit_name() -> None:
    uid = "6b1f2c34-0000-4000-8000-000000000000"
    assert attempt_key(uid, 2) == f"{uid}-2"
    assert unit_key(uid, 2) == "6b1f2c34-2"
    with pytest.raises(RejectedError):
        unit_key("../../x", 0)


def test_settings_round_trip_through_a_request() -> None:
    config = Config(root="/srv/host", tool=("keadm",))
    assert from_json(to_json(config)) == config


def test_lock_holder_description() -> None:
    assert (
        Holder(step="Upgrade", pid=7, since=10.0).describe(15.0)
        == "a manual command, pid 7, step Upgrade, running for 5 s"
    )


SHOWN = """ActiveState={active}
SubState={sub}
MainPID={pid}
NRestarts={restarts}
ExecMainCode={code}
ExecMainStatus={status}
ExecMainStartTimestampMonotonic=5000000
ExecMainExitTimestampMonotonic={end}
InvocationID=3f2a
"""


@pytest.mark.parametrize(
    ("text", "status"),
    [
        (
            SHOWN.format(active="active", sub="running", pid=812, restarts=0, code=0, status=0, end=0),
            Status(active=True, pid=812, run="3f2a"),
        ),
        (
            SHOWN.format(active="failed", sub="failed", pid=0, restarts=0, code=1, status=1, end=5300000),
            Status(exit_code=1, lasted=0.3, run="3f2a"),
        ),
        (
            SHOWN.format(active="failed", sub="failed", pid=0, restarts=2, code=2, status=9, end=7000000),
            Status(restarts=2, signal=9, lasted=2.0, run="3f2a"),
        ),
        (  # waiting to restart, so the last exit status applies
            SHOWN.format(active="activating", sub="auto-restart", pid=0, restarts=3, code=1, status=1, end=5100000),
            Status(active=True, restarts=3, exit_code=1, lasted=0.1, run="3f2a"),
        ),
        (  # the same from systemd 254 on, while the start is queued
            SHOWN.format(
                active="activating", sub="auto-restart-queued", pid=0, restarts=3, code=2, status=9, end=5100000
            ),
            Status(active=True, restarts=3, signal=9, lasted=0.1, run="3f2a"),
        ),
        (  # the next run has started, so the previous exit status does not apply
            SHOWN.format(active="activating", sub="start", pid=813, restarts=3, code=1, status=1, end=5100000),
            Status(active=True, pid=813, restarts=3, lasted=0.1, run="3f2a"),
        ),
        ("ActiveState=inactive\nMainPID=[not set]\nNRestarts=", Status()),
        ("", Status()),
    ],
)
def test_systemctl_show_output_is_parsed(text: str, status: Status) -> None:
    assert read_status(text) == status

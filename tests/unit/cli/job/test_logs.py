"""`beehive job logs` builds a job's history from its status and Beehive's Events."""

import json

from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import Rollback
from beehive.environment import rfc3339
from beehive_cli.job.logs import Event, Line, ObjectReference, foreign_writer_warning, lines
from tests.support.console.jobs import job_with
from tests.support.fakes.jobs import START, an_entry, result

FLOW = (result("Check", at=START + 20), result("Upgrade", ok=False, reason="exited with code 1", at=START + 30))
BAD = an_entry(
    "a", "Failure", reason_code="RolledBack", reason="rolled back", action_flow=FLOW, since=rfc3339(START + 40)
)
JOB = job_with(BAD, an_entry("b", "Pending"))


def event(uid: str, kind: str, name: str, reason: str, message: str, at: float, count: int = 1) -> Event:
    about = ObjectReference(kind=kind, name=name, uid=uid)
    return Event(
        involved_object=about, reason=reason, message=message, last_timestamp=rfc3339(at), count=count, type="Warning"
    )


EVENTS = (
    event("uid-north", "NodeUpgradeJob", "north", "NodeFailed", "a: rolled back", START + 41, count=2),
    event("uid-other", "NodeUpgradeJob", "other", "NodeFailed", "x: rolled back", START + 41),
    event("node-a", "Node", "a", "UpgradeStarted", "job north: to v1.23.0", START + 10),
    event("node-a", "Node", "a", "UpgradeStarted", "job north: to v1.21.0", START - 900),
    event("node-a", "Node", "a", "UpgradeStarted", "job north-2: to v1.24.0", START + 10),
)


def test_history_is_ordered_and_limited_to_job() -> None:
    assert [(one.who, one.level, one.what) for one in lines(JOB, EVENTS)] == [
        ("a", "WARN", "started: to v1.23.0"),
        ("a", "INFO", "Check done"),
        ("a", "WARN", "Upgrade failed: exited with code 1"),
        ("a", "WARN", "Failure: rolled back"),
        ("north", "WARN", "NodeFailed: a: rolled back (x2)"),
    ]


def test_node_filter() -> None:
    assert {one.who for one in lines(JOB, EVENTS, "a")} == {"a"}
    assert lines(JOB, EVENTS, "b") == []


def test_line_as_text_and_json() -> None:
    line = Line(rfc3339(START), "WARN", "a", "Upgrade failed: x")
    assert line.text() == f"{rfc3339(START)}  WARN  a  Upgrade failed: x"
    assert json.loads(line.json()) == {"time": rfc3339(START), "level": "WARN", "who": "a", "what": "Upgrade failed: x"}


def test_foreign_writer_warning_lasts_ten_minutes() -> None:
    note = "cloudcore also writes the status of job north; switch it off"
    events = [
        event("uid-north", "NodeUpgradeJob", "north", "AnotherController", note, START),
        event("uid-other", "NodeUpgradeJob", "other", "AnotherController", "no", START + 50),
    ]
    assert foreign_writer_warning(JOB, events, START + 599) == ["", f"Warning: {note}."]
    assert foreign_writer_warning(JOB, events, START + 601) == []
    assert foreign_writer_warning(JOB, EVENTS, START) == []


def test_rollback_is_not_called_an_upgrade():
    rollback = replace(JOB, spec=replace(JOB.spec, rollback=Rollback()))
    events = [event("uid-north", "NodeUpgradeJob", "north", "NodesUpgraded", "a", START)]
    assert [lines(job, events)[0].what for job in (JOB, rollback)] == ["NodesUpgraded: a", "NodesRolledBack: a"]

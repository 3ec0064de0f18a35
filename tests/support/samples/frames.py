"""Sample messages and frames for the tests of the wire codec."""

from typing import Any

from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import ActionResult
from beehive.messages.tasks import (
    LeaseRequest,
    TaskReport,
    Upstream,
)
from tests.vectors import KUBEEDGE

UID = "11111111-1111-4111-8111-111111111111"
NOW = 1767225600.001
ALL = sorted(path.stem for path in KUBEEDGE.glob("ws_*.json"))


def frame(name: str) -> bytes:
    return (KUBEEDGE / f"{name}.json").read_bytes()


def report(**changed: Any) -> TaskReport:
    values: dict[str, Any] = {"job": "job-1", "uid": UID, "attempt": 0, "revision": 1, "action": "Check"} | changed
    return TaskReport(**values)


FULL = report(
    revision=5,
    action="RollBack",
    results=(
        ActionResult(action="Check", status="True", time="2026-01-01T00:00:01Z"),
        ActionResult(action="Upgrade", status="False", reason="exit code 1: <a> & \u2028", time="2026-01-01T00:00:02Z"),
        ActionResult(action="RollBack", status="True", time="2026-01-01T00:00:05Z"),
    ),
    final=True,
    code="RolledBack",
    reason="rolled back",
    from_version="v1.23.1",
    to_version="v1.22.1",
)
UP: list[Upstream] = [report(), FULL, LeaseRequest(job="job-1", uid=UID, attempt=1, action="Upgrade")]
TASK_RESOURCE = b"operations.kubeedge.io/v1alpha2/nodeupgradejob/job-1/node/edge-a"
NAMES = st.from_regex(r"[a-z0-9]([-a-z0-9]{0,20}[a-z0-9])?", fullmatch=True)
UIDS = st.from_regex(r"[A-Za-z0-9][A-Za-z0-9-]{0,63}", fullmatch=True)
TEXTS = st.text(st.characters(exclude_categories=["Cs"]), max_size=60)
RESULTS = st.builds(ActionResult, action=TEXTS, status=st.sampled_from(("True", "False")), reason=TEXTS, time=TEXTS)
REPORTS = st.builds(
    TaskReport, job=NAMES, uid=UIDS, attempt=st.integers(0, 2**31 - 1), revision=st.integers(0, 2**62), action=TEXTS,
    results=st.lists(RESULTS, max_size=5).map(tuple), final=st.booleans(), code=TEXTS, reason=TEXTS,
    from_version=TEXTS, to_version=TEXTS, wait_seconds=st.floats(0, 1e9),
)  # fmt: skip

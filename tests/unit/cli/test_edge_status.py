"""The output of `beehive edge status` for a healthy host and for each problem that it can show."""

import msgspec
import pytest

from beehive.api.objects.kind_specs import ConfigUpdate, Pull, Reboot
from beehive.messages.attempts import Attempts, CurrentAttempt
from beehive.messages.host import HostState, LastAttempt, Waiting
from beehive.messages.uplink import Link
from beehive_cli.edge.status import HostStatus, lines
from modules.taskmanager.edge.reports import summarize
from tests.support.taskmanager import edge_logic as edge

NOW = 1_764_540_000.0
NODE = HostState(
    service="edgecore", active=True, pid=812, version="v1.22.0", digest="sha256:3f01" + "0" * 56 + "99c1",
    last=LastAttempt(
        event="Upgrade", from_version="v1.21.0", to_version="v1.22.0", result="upgrade_success",
        at=NOW - 86400, seconds=48,
    ),
)  # fmt: skip
LINK = Link(
    True, NOW - 3 * 3600, "wss://cloud.example:10000", 0, "", "edge-7", NOW + 212.5 * 86400,
    joined=NOW - 41.2 * 86400, latency=0.0123,
)  # fmt: skip
GOOD = HostStatus(agent="0.1.0", trouble="", node=NODE, attempts=Attempts(), link=LINK)
IN_HAND = CurrentAttempt(job="north", uid="u", attempt=1, version="v1.23.0", step="Upgrade", from_version="v1.22.0")


def shown(**changes: object) -> str:
    return "\n".join(lines(msgspec.structs.replace(GOOD, **changes), NOW))


def test_idle_host_output() -> None:
    assert shown() == (
        "node        edge-7          joined 41 days ago, certificate valid for 212 days\n"
        "cloud       connected       wss://cloud.example:10000, for 3h, 12 ms\n"
        "version     v1.22.0         edgecore.service active, pid 812, digest sha256:3f01…99c1\n"
        "upgrade     none\n"
        "last        v1.21.0 → v1.22.0, upgrade_success, 2025-11-29 22:00 UTC, 48s\n"
        "reports     0 waiting"
    )


def test_pending_confirmation_shows_commands_and_expiry() -> None:
    asked = Waiting(job="north", uid="u", attempt=1, version="v1.23.0", since=NOW - 360)
    in_hand = msgspec.structs.replace(IN_HAND, step="WaitingConfirmation", owner_left=54 * 60.0)
    text = shown(node=msgspec.structs.replace(NODE, waiting=asked), attempts=Attempts(in_hand))
    assert "upgrade     waiting for you: job north wants v1.23.0 (asked 6m ago, expires in 54m)\n" in text
    assert '            beehive edge confirm north      or      beehive edge reject north --reason "…"\n' in text


def test_running_and_waiting_upgrade_output() -> None:
    assert "upgrade     job north, attempt 1: v1.22.0 → v1.23.0, in Upgrade\n" in shown(attempts=Attempts(IN_HAND))
    asking = msgspec.structs.replace(IN_HAND, begun=False, reason="its lease ended")
    assert "v1.23.0, before Upgrade; its lease ended\n" in shown(attempts=Attempts(asking))
    by_hand = msgspec.structs.replace(NODE, holder="somebody on this host, pid 4021, step Upgrade, since 12 s")
    assert "upgrade     in progress: somebody on this host, pid 4021" in shown(node=by_hand)


def test_problems_are_shown_in_their_rows() -> None:
    lost = Link(False, NOW - 60, "", 2, "the cloud cannot be reached: refused", "edge-7", NOW + 3600)
    text = shown(link=lost, attempts=Attempts(fault="attempt.json is not a valid record"))
    assert "cloud       not connected   the cloud cannot be reached: refused (for 1m)\n" in text
    assert "node        edge-7          certificate expires in 1h\n" in text
    assert "reports     2 waiting\n" in text
    assert text.endswith("journal     attempt.json is not a valid record")
    expired = msgspec.structs.replace(LINK, certificate_ends=NOW - 7200)
    assert "certificate expired 2h ago; join again with a token: beehive edge join" in shown(link=expired)
    unwritten = msgspec.structs.replace(LINK, joined=0.0, latency=0.0)
    assert "node        edge-7          certificate valid for 212 days\n" in shown(link=unwritten)
    assert "wss://cloud.example:10000, for 3h\n" in shown(link=unwritten), "no ping was answered yet"
    near = msgspec.structs.replace(LINK, joined=NOW - 7200, certificate_ends=NOW + 1.5 * 86400, latency=0.0001)
    assert "joined 2h ago, certificate valid for 1 day\n" in shown(link=near)
    assert "for 3h, 1 ms\n" in shown(link=near)
    ahead = msgspec.structs.replace(LINK, joined=NOW + 9e8)
    assert "joined" not in shown(link=ahead), "a clock in 1970 says nothing about days"
    stranger = Link(False, 0.0, "", 0, "there is no identity")
    assert "node        has not joined  beehive edge join --cloud" in shown(link=stranger)
    silent = HostState(service="edgecore")
    assert "version     no answer       edgecore.service not active\n" in shown(node=silent)
    assert NODE.last
    rolled = msgspec.structs.replace(NODE.last, result="upgrade_failed_rollback_success", reason="it crashed")
    assert "upgrade_failed_rollback_success, 2025-11-29 22:00 UTC, 48s: it crashed\n" in shown(
        node=msgspec.structs.replace(NODE, last=rolled)
    )


def test_first_line_reports_missing_agent() -> None:
    text = shown(agent="", trouble="cannot connect to /x")
    assert text.startswith("agent       not running     cannot connect to /x; showing its records on disk\n")


@pytest.mark.parametrize(
    ("work", "text"),
    [
        (Pull(images=("shop:v1",)), "pull shop:v1"),
        (ConfigUpdate(update_fields={"token": "secret"}), "update token"),
        (Reboot(), "reboot the host"),
    ],
)
def test_task_of_another_kind_is_not_called_an_upgrade(work, text):
    record, replace = edge.play(*edge.TO_UPGRADE).record, msgspec.structs.replace
    attempt = replace(record.attempt, spec=replace(record.attempt.spec, version="", work=work))
    attempts = summarize(replace(record, attempt=attempt), edge.NOW)
    assert f"task        job {attempt.job}, attempt 1: {text}, in progress\n" in shown(attempts=attempts)
    node = replace(NODE, waiting=Waiting(job="north", uid="u", attempt=1, version="", since=NOW))
    assert "task        waiting for you: job north" in shown(attempts=attempts, node=node)

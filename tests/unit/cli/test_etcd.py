"""The output of `beehive etcd status`, and the health check behind its exit code."""

import json

import msgspec
import pytest

from beehive.environment import rfc3339
from beehive.errors import RejectedError
from beehive_cli.etcd.status import fetch, format_age, healthy, lines, read, stale
from modules.etcdmanager.decide.learners import LearnerClock
from modules.etcdmanager.decide.members import Memory, Unresponsive
from modules.etcdmanager.publish.report import KEY
from modules.informer.config import Config as ApiConfig
from tests.support.console.etcd import report_of
from tests.support.etcd.members import DEAD, NODES, NOW, THREE, WELL, answer, member

AT = 1_767_225_600.0


def test_healthy_cluster_output() -> None:
    one = report_of()
    assert healthy(one, NOW + 3)
    assert lines(one, NOW + 3) == [
        "CLUSTER   3 voters   quorum 2 of 3   leader m-1   term 2   as of 3 s ago (observer the holder of the Lease)",
        "NODE      MEMBER  ROLE    VOTER  LAG  DB     WHY",
        "server-1  m-1     leader  True   0    41 MB",
        "server-2  m-2     voter   True   0    41 MB",
        "server-3  m-3     voter   True   0    41 MB",
        "May a node go down now?  Yes, one of them: 3 of 3 voters respond, 2 are needed.",
        "May a member be added?   Yes.",
    ]


def test_unhealthy_cluster_output() -> None:
    members = (*THREE, member(4, learner=True), member(9, name="ghost"))
    behind = answer(4, learner=True, index=-4_900)
    alarm = answer(2, errors=("memberID:77 alarm:NOSPACE ",))
    nodes = {**NODES, "server-4": "m-4", "server-5": "m-5"}
    memory = Memory(
        silent={3: Unresponsive(2, NOW - 47)},
        last_seen={3: NOW - 47},
        clocks={4: LearnerClock("m-4", 0, 100, NOW - 40)},
    )
    one = report_of(
        members, {**WELL, 2: alarm, 3: DEAD, 4: behind, 9: answer(9)}, nodes, memory=memory,
        problems=("nonsense: nonsense is not a client URL of etcd",),
    )  # fmt: skip
    assert not healthy(one, NOW)
    output = lines(one, NOW)
    assert output[0].startswith("CLUSTER   4 voters, 1 learner   quorum 3 of 4   leader m-1   term 2   as of 0 s ago")
    table = [" ".join(line.split()) for line in output[2:8]]
    assert table == [
        "server-1 m-1 leader True 0 41 MB",
        "server-2 m-2 voter True 0 41 MB",
        "server-3 m-3 voter False - - Unhealthy: did not respond in 2 s (3 probes); last seen 47 s ago",
        "server-4 m-4 learner False 5,000 41 MB catching up, 5,000 entries behind; last made progress 40 s ago",
        "server-5 m-5 - False - - NotAMember: Node is not a member of the etcd cluster",
        "- ghost voter - 0 41 MB orphan: no Node claims this member",
    ]
    assert output[8:] == [
        "Alarm: NOSPACE of 4d, a removed member; it remains until disarmed",
        "Error: nonsense: nonsense is not a client URL of etcd",
        "Needs a person: etcd is not healthy. Repair the cause; for a server that is lost, use beehive etcd remove.",
        "May a node go down now?  No: etcd takes no writes while the alarm NOSPACE is raised.",
        "May a member be added?   No: m-4 is still a learner; members join one at a time.",
    ]


def test_observing_is_not_an_error() -> None:
    one = report_of(observing="K3s manages the members")
    assert (healthy(one, NOW), lines(one, NOW)[5]) == (True, "Beehive only observes: K3s manages the members.")


def test_selector_that_matches_no_node_is_named() -> None:
    output = lines(report_of(THREE, WELL, {}, node_selector={"a": "b"}), NOW)
    assert "Error: no Node has the labels a=b; set etcdmanager.distribution or nodeSelector" in output


def test_output_without_leader() -> None:
    one = report_of(THREE, {n: answer(n, leads=0) for n in (1, 2, 3)})
    assert not healthy(one, NOW)
    output = lines(one, NOW)
    assert "no leader" in output[0]
    assert [" ".join(line.split())[:52] for line in output[2:5]] == [
        f"server-{n} m-{n} voter Unknown 0 41 MB LeaderMissing: no" for n in (1, 2, 3)
    ]


def test_old_report_is_stale() -> None:
    one = report_of()
    assert stale(one, NOW + 55) is None
    assert "this report is 56 s old" in stale(one, NOW + 56)
    assert not healthy(one, NOW + 56)
    assert "May a node go down now?  Unknown, because the report is stale." in lines(one, NOW + 56)
    released = msgspec.structs.replace(one, nodes=None, heartbeat=300)
    assert (stale(released, NOW + 345), healthy(released, NOW + 346)) == (None, False)
    assert stale(msgspec.structs.replace(one, as_of="yesterday"), NOW).startswith("ObserverStale")


def test_control_characters_in_member_names_are_replaced() -> None:
    members = (member(1), member(2, name="\x1b[2J\n\u202eevil"))
    output = lines(report_of(members, {1: answer(1), 2: answer(2)}), NOW)
    assert all(line.isprintable() for line in output)
    assert any("?[2J??evil" in line for line in output)


def test_report_round_trips_through_config_map() -> None:
    one = report_of()
    body = json.dumps({"data": {KEY: msgspec.json.encode(one).decode()}}).encode()
    assert read(body, "a/b") == one


@pytest.mark.parametrize(
    ("body", "text"),
    [
        (b"{}", "ConfigMap a/b has no report yet; set the chart value etcd.distribution"),
        (b'{"data":{}}', "has no report yet"),
        (b"garbage", "ConfigMap a/b contains no valid etcd report: "),
        (json.dumps({"data": {KEY: "{}"}}).encode(), "ConfigMap a/b contains no valid etcd report: "),
        (json.dumps({"data": {KEY: "[" * 100_000}}).encode(), "ConfigMap a/b contains no valid etcd report: "),
    ],
)
def test_config_map_without_valid_report_is_rejected(body: bytes, text: str) -> None:
    with pytest.raises(RejectedError) as refused:
        read(body, "a/b")
    assert text in refused.value.reason


async def test_fetch_requires_report_setting() -> None:
    with pytest.raises(RejectedError, match=r"etcdmanager\.report is empty"):
        await fetch(ApiConfig(), "")


@pytest.mark.parametrize(
    ("seconds", "text"), [(3, "3 s"), (119, "119 s"), (120, "2m"), (7_200, "2h"), (float("inf"), "a long time")]
)
def test_duration_format(seconds: float, text: str) -> None:
    assert format_age(seconds) == text


def test_report_time_is_absolute() -> None:
    assert report_of(now=AT).as_of == rfc3339(AT)

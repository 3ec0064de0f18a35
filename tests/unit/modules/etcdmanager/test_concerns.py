"""What an observer's report says needs a person, and the removals that a command requests."""

import asyncio

import pytest
from msgspec.structs import replace

from beehive.api.objects.etcd import Turn, decode_turn
from beehive.environment import rfc3339
from beehive.errors import RejectedError
from beehive.messages.kubernetes import LeadershipChanged
from beehive_cli.etcd.changes import find_member, preview_removal
from beehive_cli.etcd.status import lines, problems_of
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.members import mismatches
from modules.etcdmanager.module import EtcdManager
from modules.etcdmanager.publish.concerns import dated
from tests.support.console.etcd import report_of
from tests.support.etcd.members import DEAD, NOW, THREE, WELL, answer, evaluated, member, observed
from tests.support.etcd.nodes import FakeInformer, node
from tests.support.etcd.scripted_cluster import cluster
from tests.support.fakes.peers import alone

__all__ = ["cluster"]


def topics(report, turn=None, now=NOW):
    return [problem.topic for problem in problems_of(report, turn, now)]


async def observe(informer, environment, seconds):
    """Run a new observer for this long."""
    async with alone(EtcdManager(Config(endpoints=("http://x:1",)), environment), environment=environment) as peers:
        informer.behind(peers)
        peers.publish(LeadershipChanged(until=1e12))
        await asyncio.sleep(seconds)


def informer_of(*numbers):
    return FakeInformer(*(node(f"server-{number}", f"m-{number}") for number in numbers))


@pytest.mark.virtual_time
async def test_one_dead_voter_of_five_needs_a_person(environment, cluster):
    cluster.add(4)
    cluster.add(5)
    cluster.probes[5] = DEAD
    informer = informer_of(1, 2, 3, 4, 5)

    await observe(informer, environment, 40)

    (problem,) = problems_of(informer.report, None, environment.now())
    assert problem.title == "etcd is not healthy"
    assert problem.hosts == ("server-5",)


@pytest.mark.parametrize(
    ("change", "is_explained"),
    [
        ({}, True),
        ({"node": "server-2"}, False),
        ({"unassigned": rfc3339(NOW)}, False),
        ({"since": rfc3339(NOW + 1)}, False),
    ],
)
def test_only_its_own_restart_explains_a_silent_member(change, is_explained):
    report = dated(report_of(THREE, {**WELL, 3: DEAD}), None)
    turn = replace(Turn(since=rfc3339(NOW - 30), node="server-3", uid="u"), **change)

    assert topics(report, turn) == ([] if is_explained else ["EtcdUnhealthy"])


@pytest.mark.parametrize(("size", "quota", "warns"), [(79, 100, False), (80, 100, True), (92, 0, False)])
def test_database_near_its_quota_warns_and_closes_no_gate(size, quota, warns):
    report = report_of(THREE, {**WELL, 2: replace(answer(2), db_size=size, quota=quota)})

    assert ("server-2: its database uses" in "".join(lines(report, NOW))) == warns
    assert report.critical_nodes == ()


def test_voter_that_has_missed_heartbeats_needs_a_person_only_if_that_lasts():
    def doubtful(now):
        report = report_of(now=now)
        first, *others = report.members
        return replace(report, members=(replace(first, is_doubtful=True, why="it misses heartbeats"), *others))

    after_a_restart = dated(doubtful(NOW), None)

    assert topics(after_a_restart) == []
    assert topics(dated(doubtful(NOW + 60), after_a_restart), now=NOW + 60) == ["EtcdUnhealthy"]


def test_certificate_stays_a_problem_when_the_report_becomes_stale():
    report = replace(report_of(), warnings=("the peer certificate of m-1 expires in two days",))

    assert topics(report) == ["EtcdCertificate"]
    assert topics(report, now=NOW + 60) == ["EtcdUnknown", "EtcdCertificate"]


def test_turn_needs_a_person_once_it_has_outlasted_its_work():
    turn = Turn(since=rfc3339(NOW - 9000), node="a", uid="u")

    assert topics(None, turn) == []
    assert topics(None, replace(turn, unassigned=rfc3339(NOW - 599))) == []
    assert topics(None, replace(turn, unassigned=rfc3339(NOW - 600))) == ["EtcdTurn"]
    assert topics(None, decode_turn("{")) == ["EtcdTurn"]


def test_learner_needs_a_person_only_if_it_stays_one():
    members = (*THREE, member(4, learner=True, urls=(), name=""))
    first = dated(report_of(members), None)

    later = dated(report_of(members, now=NOW + 600), first)

    assert topics(first) == []
    assert topics(later, now=NOW + 600) == ["EtcdLearner"]


@pytest.mark.virtual_time
async def test_unsafe_removal_by_id_waits_is_reported_across_observers_and_follows_the_repair(environment, cluster):
    informer = informer_of(1, 2, 3)
    informer.data["remove-2"] = "m-2"
    cluster.probes[3] = DEAD

    await observe(informer, environment, 400)
    assert "EtcdRemoval" not in topics(informer.report, now=environment.now())
    await observe(informer, environment, 400)
    assert "EtcdRemoval" in topics(informer.report, now=environment.now())

    del cluster.probes[3]
    await observe(informer, environment, 60)
    assert sorted(cluster.members) == [1, 3]
    assert informer.data == {}


def test_disagreement_about_a_role_closes_the_gate_at_once_and_is_reported_the_second_time():
    disputed = observed(probes={**WELL, 3: answer(3, learner=True)})

    first = evaluated(disputed, evaluated(observed()).memory)
    second = evaluated(disputed, first.memory)

    assert mismatches(first) == {}
    assert first.quorum.critical == ("server-1", "server-2")
    assert list(mismatches(second)) == ["server-3"]


@pytest.mark.parametrize(
    ("report", "name", "why"),
    [
        (report_of(), "m-9", "No member is called"),
        (report_of((*THREE, member(4, name="m-3"))), "m-3", "Several members"),
        (report_of(now=NOW - 60), "m-3", "ObserverStale"),
        (report_of(observing="K3s manages the members"), "3", "kubectl delete node server-3"),
        (report_of(THREE, {**WELL, 3: DEAD}), "server-2", "1 of the 2 remaining voters"),
    ],
)
def test_command_says_why_it_requests_no_removal(report, name, why):
    with pytest.raises(RejectedError, match=why):
        preview_removal(report, find_member(report, name), NOW)

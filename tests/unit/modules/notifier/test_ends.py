"""A problem is resolved only by what was asked for, and is told again when it spreads to another host."""

import asyncio

import pytest
from msgspec.structs import replace

from beehive.api.attention import find_problems
from beehive.api.node import HISTORY
from beehive.api.noderollout import UID_LABEL
from beehive.api.nodeupgradejob import JobStatus
from beehive.environment import rfc3339
from modules.notifier.notices import about_problems
from modules.notifier.record import Receiver
from tests.support.fakes.jobs import NEW, OLD, START, an_entry, with_status
from tests.support.notifier.harness import FAILURE, MINUTE, NotifierHarness, in_virtual_time
from tests.support.samples.attention import (
    CRASHED,
    DAY,
    HOUR,
    OFF,
    THEN,
    UP,
    completed,
    ended,
    host,
    job,
    objects_of,
    reboot,
    rollout,
    topics,
    with_readiness,
)

LATER = rfc3339(START + MINUTE)


def told(directory, *states):
    """Give each state to a new leader, and return the messages of each, as a mapping from title to type."""
    cluster = NotifierHarness(directory)
    messages = []

    async def scenario():
        for state in states:
            vars(cluster).update(state)
            count = len(cluster.titles)
            async with cluster.leader():
                await asyncio.sleep(MINUTE)
            messages.append(dict(zip(cluster.titles[count:], cluster.types[count:], strict=True)))

    in_virtual_time(scenario)
    return messages


@pytest.mark.parametrize(("nodes", "word"), [([host()], "Resolved"), ([], "Deleted")])
def test_lost_host_outlasts_a_retry_that_skips_it_and_the_jobs_deletion(tmp_path, nodes, word):
    lost, retried, deleted, last = told(
        tmp_path,
        {"jobs": [reboot("Unknown", "TimedOut")], "nodes": [host(health=OFF, left=-HOUR)]},
        {"jobs": [reboot("Skipped", "NotConnected")]},
        {"jobs": []},
        {"nodes": nodes},
    )
    assert "Host a has not returned" in lost
    assert sorted(retried.values()) == ["info", "warning"]
    assert not deleted
    assert list(last) == [f"{word}: Host a has not returned"]


@pytest.mark.parametrize("first", [ended("Successful"), ended("Unknown", "TimedOut")])
def test_attempt_that_changed_nothing_hides_no_broken_host(first):
    repair = ended("Failure", "CheckFailed", LATER, name="repair")
    assert "a Broken" in topics(HOUR, first, repair, hosts=[host(health=CRASHED)])
    assert "a Broken" not in topics(HOUR, repair, hosts=[host(health=CRASHED)])


@pytest.mark.parametrize("record", [None, {"result": "Failed", "reason": "CheckFailed: no image"}])
def test_history_shows_the_change_without_its_job(record):
    hosts = [host("a", CRASHED, version=NEW, record=record), host("b", OFF, version=NEW, left=0)]
    for node in hosts:
        node.metadata.annotations[HISTORY] = f"{OLD}->{NEW}"
    assert topics(9 * DAY, hosts=hosts) == ["a Broken"]


FAILED = ended("Failure", "CheckFailed")


@pytest.mark.parametrize(
    ("jobs", "word"),
    [
        ([], "Deleted"),
        ([job()], "Replaced"),
        ([FAILED, ended("Failure", "CheckFailed", LATER, name="second")], "Replaced"),
        ([FAILED, ended("Successful", "", LATER, name="second", version=OLD)], "Replaced"),
        ([FAILED, ended("Successful", "", LATER, name="second")], "Resolved"),
        ([ended("Successful")], "Resolved"),
    ],
)
def test_failed_job_is_resolved_only_by_what_it_asked_for(tmp_path, jobs, word):
    _, messages = told(tmp_path, {"jobs": [FAILED], "nodes": [host()]}, {"jobs": jobs})
    assert messages[f"{word}: Job north has failed"] == ("success" if word == "Resolved" else "info")


def test_new_revision_resolves_nothing(tmp_path):
    stalled = rollout(progress_time=rfc3339(START - HOUR))
    _, messages = told(tmp_path, {"rollout": stalled}, {"rollout": rollout(revision=2)})
    assert messages == {f"Replaced: {NEW} is held up": "info"}


def test_problem_is_told_again_when_it_gains_a_host_but_not_when_it_loses_one(tmp_path):
    work = completed(behind=1, progress_time=rfc3339(START - HOUR), spec={"selector": {}})
    states = ({"rollout": work, "nodes": list(map(host, names))} for names in ("a", "ab", "b", "ab"))
    title = f"{NEW} has left hosts behind"
    assert [title in messages for messages in told(tmp_path, *states)] == [True, True, False, False]


def test_wait_for_a_confirmation_is_a_problem_of_the_job_or_its_owner():
    waiting = job(an_entry(reason_code="WaitingConfirmation"), name="job")
    assert topics(MINUTE, waiting) == []
    assert topics(6 * MINUTE, waiting) == ["job AwaitingConfirmation"]
    owned = replace(waiting, metadata=replace(waiting.metadata, labels={UID_LABEL: "north"}))
    assert topics(6 * MINUTE, owned, rollout()) == ["north AwaitingConfirmation"]


def test_tolerated_failure_is_no_success(tmp_path):
    tolerated = with_status(FAILED, replace(FAILED.status, phase="Completed"))
    assert told(tmp_path, {"jobs": [tolerated], "nodes": [host()]}) == [{"Job north has completed": "warning"}]


def test_failure_says_that_its_rollback_is_under_way():
    failed = rollout(phase="RollingBack", failure=FAILURE, waiting="its next job has not started")
    (problem,) = find_problems(objects_of(failed), START)
    assert problem.cause == "stage all failed: a failed; it is rolling back"


@pytest.mark.parametrize("work", [ended("Successful"), reboot("Successful")], ids=["upgrade", "reboot"])
@pytest.mark.parametrize(
    ("node", "expected"),
    [
        (host(health=CRASHED), ["a Broken"]),
        (with_readiness(host(), "False", MINUTE), ["a Broken"]),
        (host(left=MINUTE), ["a Lost"]),
        (host(left=2 * HOUR), []),
        (host(health=OFF, left=MINUTE), []),
        (host(), []),
    ],
)
def test_host_is_watched_after_every_change(work, node, expected):
    assert topics(12 * HOUR, work, hosts=[node]) == expected


def test_last_change_is_named():
    objects = objects_of(ended("Successful"), reboot("Successful", "", LATER), hosts=[host(health=CRASHED)])
    assert "job nrj/north" in find_problems(objects, START + HOUR)[0].cause


def test_host_that_is_told_beside_another_is_remembered_at_once(tmp_path):
    cluster = NotifierHarness(tmp_path)
    cluster.nodes = [host(health=OFF, left=-HOUR), host("b", CRASHED, record={"result": "Succeeded"})]

    async def scenario():
        async with cluster.leader():
            for cluster.jobs in ([reboot("Unknown", "TimedOut")], [], []):
                await asyncio.sleep(40)

    in_virtual_time(scenario)
    assert [title for title in cluster.titles if "broken" in title] == ["Host b is broken", "2 hosts are broken"]


@pytest.mark.parametrize(("broken", "beginning"), [("b", "Host b is broken: "), ("ab", "2 hosts are broken: New: b. ")])
def test_new_hosts_are_listed_unless_the_title_names_the_host(broken, beginning):
    def message_about(names):
        hosts = [host(name, CRASHED, record={"result": "Succeeded"}) for name in names]
        problems = find_problems(objects_of(hosts=hosts), START + HOUR)
        return next(about_problems(problems, problems))

    receiver = Receiver(added=0)
    receiver.note_sent(message_about("a"), START)
    notice = receiver.with_new_hosts(message_about(broken))
    text = f"{notice.title}: {notice.cause}"
    assert text.startswith(beginning)
    assert "New:" not in text.removeprefix(beginning)


@pytest.mark.parametrize(
    ("code", "type_"), [(None, "warning"), ("NotConnected", "warning"), ("AlreadyAtVersion", "success")]
)
def test_job_that_has_served_no_node_is_no_success(tmp_path, code, type_):
    work = ended("Skipped", code) if code else with_status(FAILED, JobStatus(phase="Completed", completion_time=THEN))
    assert told(tmp_path, {"jobs": [work], "nodes": [host()]}) == [{"Job north has completed": type_}]


def test_problem_that_keeps_returning_is_resolved_only_after_a_calm_hour(tmp_path):
    states = [{"nodes": [host(health=health, record={"result": "Succeeded"})]} for health in (CRASHED, UP)]
    messages = told(tmp_path, *states * 15, *[{}] * 22)
    assert [title for titles in messages for title in titles] == ["Host a is broken", "Resolved: Host a is broken"] * 2
    assert not any(messages[3:48])

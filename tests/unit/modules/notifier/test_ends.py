"""A problem is resolved only by what was asked for, and is told again when it spreads to another host."""

import asyncio

import pytest
from msgspec.structs import replace

from beehive.api.nodes.node import HISTORY
from beehive.api.nodes.stray_agents import decode_strays
from beehive.api.objects.meta import Condition
from beehive.api.objects.noderollout import UID_LABEL, Failure
from beehive.api.objects.nodeupgradejob import JobStatus
from beehive.api.objects.waits import line_of, wait_of
from beehive.environment import rfc3339
from modules.notifier import notices
from modules.rules.attention import find_problems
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
    recorded,
    rollout,
    topics,
    with_readiness,
)

LATER = rfc3339(START + MINUTE)


def told(directory, *states, url="chat", minutes=13):
    """Give each state to a new leader for some minutes, and return the messages of each, with their types by title."""
    cluster = NotifierHarness(directory, urls=(url,))
    cluster.received[url] = cluster.titles
    messages = []

    async def scenario():
        for state in states:
            vars(cluster).update(state)
            count = len(cluster.titles)
            async with cluster.leader():
                await asyncio.sleep((minutes - 2) * MINUTE)
            messages.append(dict(zip(cluster.titles[count:], cluster.types[count:], strict=True)))

    in_virtual_time(scenario)
    return messages


@pytest.mark.parametrize(("nodes", "ends"), [([host()], ["Resolved: Host a has not returned"]), ([], [])])
def test_lost_host_outlasts_a_retry_that_skips_it_and_the_jobs_deletion(tmp_path, nodes, ends):
    failed = reboot("Unknown", "TimedOut")
    lost, retried, deleted, last = told(
        tmp_path,
        {"jobs": [failed], "nodes": [recorded(host(health=OFF, left=-HOUR), failed)]},
        {"jobs": [reboot("Skipped", "NotConnected")]},
        {"jobs": []},
        {"nodes": nodes},
    )
    assert "Host a has not returned" in lost
    assert retried == {"Job nrj/north has completed": "warning"}
    assert not deleted
    assert list(last) == ends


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
    assert topics(2 * DAY, hosts=hosts) == ["a Broken"]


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
    states = ({"jobs": [FAILED], "nodes": [host()]}, {"jobs": jobs})

    _, messages = told(tmp_path, *states)
    _, alerts = told(tmp_path, *states, url="opsgenie://key")

    ends = [title for title in messages if title.endswith(": Job north has failed")]
    assert ends == ["Resolved: Job north has failed"] * (word == "Resolved")
    assert alerts[f"{word}: Job north has failed"] == ("success" if word == "Resolved" else "info")


def test_new_revision_resolves_nothing(tmp_path):
    stalled = rollout(progress_time=rfc3339(START - HOUR))
    _, messages = told(tmp_path, {"rollout": stalled}, {"rollout": rollout(revision=2)})
    assert messages == {}


def test_problem_is_told_again_when_it_gains_a_host_but_not_when_it_loses_one(tmp_path):
    work = completed(behind=1, progress_time=rfc3339(START - HOUR), spec={"selector": {}})
    states = ({"rollout": work, "nodes": list(map(host, names))} for names in ("a", "ab", "b", "ab"))
    title = f"{NEW} has left hosts behind"
    assert [title in messages for messages in told(tmp_path, *states, minutes=65)] == [True, True, False, False]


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
    assert topics(12 * HOUR, work, hosts=[node, host("b")]) == expected


def test_last_change_is_named():
    objects = objects_of(ended("Successful"), reboot("Successful", "", LATER), hosts=[host(health=CRASHED)])
    assert "job nrj/north" in find_problems(objects, START + HOUR)[0].cause


def test_lost_host_is_told_beside_a_broken_one(tmp_path):
    cluster = NotifierHarness(tmp_path)
    cluster.nodes = [host(health=OFF, left=-HOUR), host("b", CRASHED, record={"result": "Succeeded"})]

    async def scenario():
        async with cluster.leader():
            cluster.nodes[0] = recorded(cluster.nodes[0], reboot("Unknown", "TimedOut"))
            await asyncio.sleep(HOUR)

    in_virtual_time(scenario)
    assert [title for title in cluster.titles if "broken" in title] == ["Host b is broken", "2 hosts are broken"]


@pytest.mark.parametrize(
    ("code", "type_"), [(None, "warning"), ("NotConnected", "warning"), ("AlreadyAtVersion", "success")]
)
def test_job_that_has_served_no_node_is_no_success(tmp_path, code, type_):
    work = ended("Skipped", code) if code else with_status(FAILED, JobStatus(phase="Completed", completion_time=THEN))
    state = {"jobs": [work], "nodes": [host(left=-MINUTE), host("b")]}
    assert told(tmp_path, state) == [{"Job north has completed": type_}]


def test_problem_that_keeps_returning_is_resolved_only_after_a_calm_hour(tmp_path):
    states = [{"nodes": [host(health=health, record={"result": "Succeeded"})]} for health in (CRASHED, UP)]
    messages = told(tmp_path, *states * 4, *[{}] * 5)
    assert [title for titles in messages for title in titles] == ["Host a is broken", "Resolved: Host a is broken"] * 2
    assert not any(messages[3:11])


def test_agents_that_are_away_are_a_warning_of_their_own(tmp_path):
    away = [host(name, left=-3 * DAY, ready=True) for name in "ab"]
    broken = host("c", CRASHED, record={"result": "Succeeded"})

    begun, ended = told(tmp_path, {"nodes": [*away, broken]}, {"nodes": [host("a"), host("b"), broken]})

    assert begun == {"Host c is broken": "failure", "2 hosts have lost their agents": "warning"}
    assert ended == {"Resolved: 2 hosts have lost their agents": "success"}


@pytest.mark.parametrize("gets_node", [True, False], ids=["it gets a Node", "it only leaves"])
def test_agent_without_a_node_is_told_after_ten_minutes_and_once_by_all_leaders(tmp_path, gets_node):
    cluster = NotifierHarness(tmp_path)
    cluster.nodes, cluster.agents = [host("a")], ["a", "short"]

    async def scenario():
        async with cluster.leader():
            await asyncio.sleep(7 * MINUTE)
            assert cluster.titles == []
            await asyncio.sleep(3 * MINUTE)
        async with cluster.leader():
            assert [stray.name for stray in decode_strays(cluster.config_map)] == ["short"]
            if gets_node:
                cluster.nodes = [host("a"), host("short")]
            else:
                cluster.agents = ["a"]
            await asyncio.sleep(13 * MINUTE)

    in_virtual_time(scenario)
    assert cluster.titles == ["Agent short has no Node", *["Resolved: Agent short has no Node"] * gets_node]
    assert decode_strays(cluster.config_map) == []


def test_approval_is_not_reported_back(tmp_path):
    asked, approved = told(tmp_path, {"rollout": rollout(phase="AwaitingApproval")}, {"rollout": completed()})

    assert list(asked) == [f"{NEW} awaits approval"]
    assert not [title for title in approved if "approval" in title]


def test_aborted_job_has_not_failed(tmp_path):
    assert told(tmp_path, {"jobs": [ended("Failure", "CheckFailed", abort=True)], "nodes": [host()]}) == [{}]


def test_undo_resolves_nothing_while_its_hosts_still_run_the_release(tmp_path):
    failure = Failure(stage="all", reason="Undone", message="an undo was requested", roll_back=True, undone=True)
    hosts = [host("a", replace(UP, harm="exit", harm_repeats=True), version=NEW, record={"result": "Succeeded"})]
    undoing = completed(phase="RollingBack", failure=failure)

    warned, begun = told(tmp_path, {"rollout": completed(), "nodes": hosts}, {"rollout": undoing})

    assert f"{NEW} has made hosts unsteady" in warned
    assert f"{NEW} is being undone" in begun
    assert not [title for title in begun if title.startswith("Resolved")]
    assert topics(0, undoing, hosts=hosts) == ["a Unsteady"]


def test_missed_host_is_no_longer_called_offline_while_it_goes_back():
    failure = Failure(stage="all", reason="Undone", message="an undo was requested", roll_back=True, undone=True)
    reported = Condition(
        type="NeedsAttention", status="True", reason="HostsBehind", message="a: offline", last_transition_time=THEN
    )

    (problem,) = find_problems(
        objects_of(completed(phase="RollingBack", failure=failure, conditions=(reported,))), START
    )

    assert "offline" not in problem.cause


UNDONE = Failure(stage="all", reason="Undone", message="an undo was requested", roll_back=True, undone=True)


def undone_except(code, *names):
    waits = (wait_of(code, "it has not gone back", names),)
    return completed(phase="Failed", failure=UNDONE, reason="RollbackIncomplete", waits=waits, waiting=line_of(waits))


@pytest.mark.parametrize(
    ("left", "complaints"),
    [(0, []), (-2 * DAY, ["was not undone on all hosts", "Resolved: was not undone on all hosts"])],
    ids=["off as usual", "overdue"],
)
def test_last_word_about_an_undo_that_has_missed_an_offline_host_is_its_completion(tmp_path, left, complaints):
    undoing = completed(phase="RollingBack", failure=UNDONE, progress_time=rfc3339(START + HOUR))
    hosts = [host(health=OFF, left=left), host("b")]
    states = (undoing, undone_except("Offline", "a"), undoing, completed(phase="RolledBack", failure=UNDONE))

    messages = told(tmp_path, *({"rollout": state, "nodes": hosts} for state in states))

    titles = [title.replace(f"{NEW} ", "") for titles in messages for title in titles if "begun" not in title]
    assert [title for title in titles if "not undone" in title] == complaints
    assert [title for title in titles if "not undone" not in title] == [
        "is being undone",
        "was undone in part",
        "was undone",
    ]


@pytest.mark.parametrize(("rolled_back", "text"), [(1, "All hosts have gone back."), (0, "No host had to go back.")])
def test_end_of_an_undo_says_whether_it_has_changed_a_host(rolled_back, text):
    rollout = completed(phase="RolledBack", failure=UNDONE, rolled_back=rolled_back)

    *_, end = notices._about_undo(rollout, "Rollout north", "")

    assert end.cause == text


def test_beginning_of_an_undo_speaks_of_no_version_because_it_may_be_a_setting():
    (begun,) = notices._about_undo(completed(phase="RollingBack", failure=UNDONE), "Rollout north", "")

    assert begun.cause == "Its hosts return to what they had before."


def test_undo_names_an_overdue_host_among_many_that_are_off_as_usual():
    record = {"result": "Succeeded", "runs": NEW}
    hosts = [host(name, OFF, version=NEW, left=2 * HOUR, record=record) for name in "abcd"]
    hosts += [host("e", version=NEW, left=2 * HOUR, record=record), host("f")]

    (problem,) = find_problems(objects_of(undone_except("Offline", *"abcde"), hosts=hosts), START + 3 * HOUR)

    assert problem.hosts == ("e",)
    assert "beehive rollout undo" not in problem.remedy + problem.command


def test_undo_complains_of_a_failed_host_even_in_its_night():
    hosts = [host(health=OFF, left=0), host("b")]

    assert topics(HOUR, undone_except("NodesNotReturned", "a"), hosts=hosts) == ["north HostsBehind"]


def test_failure_after_the_completion_is_resolved_by_a_retry(tmp_path):
    states = (completed(attempt=1), completed(attempt=1, phase="Failed", failure=FAILURE), completed(attempt=2))

    *_, failed, retried = told(tmp_path, *({"rollout": state} for state in states))

    assert list(failed) == [f"{NEW} has failed"]
    assert list(retried) == [f"Resolved: {NEW} has failed"]

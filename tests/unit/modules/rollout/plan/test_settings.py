"""A ConfigRollout brings settings to hosts in stages, and takes back only what has not passed."""

from random import Random

import msgspec
import pytest

from beehive.api.objects.kind_specs import summary_of
from beehive_cli.job.listing import change_of
from beehive_cli.job.manifests import validate_text as validate
from beehive_cli.rollout import actions, render
from modules.rules import attention
from modules.rules.attention.model import Objects
from tests.support.fakes.jobs import NEW
from tests.support.rollouts.settings import CRASHES, MISTYPED, WRONG_TYPE, SettingsSimulation

HOUR = 3601
ALL = ["edge-00", "edge-01", "edge-02", "edge-03"]
HALVES = [{"name": "first", "size": 2}, {"name": "rest"}]


def started(fields, **spec):
    sim = SettingsSimulation(len(ALL))
    sim.configure(fields, **spec)
    sim.run()
    return sim


def completed(fields):
    sim = started(fields)
    sim.run(HOUR)
    assert sim.status.phase == "Completed"
    return sim


def test_one_canary_soaks_and_late_hosts_catch_up():
    sim = SettingsSimulation(len(ALL))
    sim.leave("edge-03", shuts_down=True)
    sim.configure({"a": "1"})
    sim.run()
    assert (sim.status.reason, len(sim.having("a"))) == ("Soaking", 1)

    sim.run(HOUR)
    assert (sim.status.phase, sim.having("a")) == ("Completed", ALL[:3])

    sim.come_back("edge-03")
    sim.add_node("new")
    sim.run(HOUR)
    assert (sim.status.done, sim.having("a"), set(sim.restarts.values())) == ("5/5", [*ALL, "new"], {1})
    assert "Ready" in sim.conditions()


def test_value_that_crashes_later_stops_at_the_canary_and_an_undo_takes_it_back():
    sim = started({"a": CRASHES})
    sim.run(HOUR)
    assert (sim.status.phase, sim.status.failure.reason, len(sim.having("a"))) == ("Failed", "NodesUnhealthy", 1)

    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    assert (sim.status.phase, sim.having("a")) == ("RolledBack", [])


def test_rollback_on_failure_keeps_what_has_passed():
    sim = completed({"a": "1"})
    sim.configure({"a": CRASHES}, onFailure="RollBack")
    sim.run()
    sim.run(HOUR)
    assert (sim.status.phase, sim.having("a", "1")) == ("RolledBack", ALL)


@pytest.mark.parametrize("fields", [{MISTYPED: "1"}, {"a": WRONG_TYPE}], ids=["field", "type"])
def test_mistyped_field_or_value_of_the_wrong_type_is_tried_on_one_host_only(fields):
    sim = SettingsSimulation(30)
    sim.configure(fields, template={"failureTolerate": "10%"})
    sim.run(HOUR)
    assert (sim.status.phase, len(sim.started)) == ("Failed", 1)
    assert "beehive job describe cuj/north-r1-1-canary" in sim.status.failure.message
    assert (sim.restarts, WRONG_TYPE in repr((sim.nodes, sim.public, sim.status))) == ({}, False)


def test_host_that_has_the_values_is_not_restarted_and_is_no_canary():
    sim = SettingsSimulation(len(ALL))
    for name in ALL[:3]:
        sim.edit_by_hand(name, "a", "1")
    sim.configure({"a": "1"})
    sim.run()
    assert (sim.status.reason, sim.status.stages[0].upgraded, sim.restarts) == ("Soaking", 1, {"edge-03": 1})

    sim.run(HOUR)
    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    assert (sim.status.phase, sim.having("a")) == ("RolledBack", ALL[:3])


def test_stage_whose_hosts_all_had_the_values_waits_unless_no_host_is_left():
    sim = SettingsSimulation(2)
    sim.set_label("edge-00", "canary", "true")
    sim.edit_by_hand("edge-00", "a", "1")
    sim.configure({"a": "1"}, stages=[{"name": "c", "selector": {"matchLabels": {"canary": "true"}}}, {"name": "rest"}])
    sim.run()
    sim.run(HOUR)
    assert ("proves nothing" in sim.status.waiting, sim.restarts) == (True, {})

    sim.edit_by_hand("edge-01", "a", "1")
    sim.configure({"a": "1"})
    sim.run()
    assert (sim.status.phase, sim.status.done, sim.restarts) == ("Completed", "2/2", {})


def test_revert_takes_back_a_field_that_has_not_passed_and_restarts_no_other_host():
    sim = completed({"a": "1"})
    sim.configure({"a": "1", "b": CRASHES})
    sim.run()
    sim.run(HOUR)
    (canary,) = sim.having("b")

    sim.configure({"a": "1"})
    sim.run()

    assert (sim.status.phase, sim.having("b"), sim.having("a")) == ("Completed", [], ALL)
    assert sim.restarts == {name: 3 if name == canary else 1 for name in ALL}
    (taking_back,) = (job for job in sim.jobs.values() if job.spec.is_rollback)
    assert change_of(taking_back) == f"take back {taking_back.spec.rollback.job}"
    assert summary_of(taking_back.spec) == f"the settings of {taking_back.spec.rollback.job}"

    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    assert sim.having("a") == ALL, "the revert has not brought this field, so its undo leaves it on every host"


def test_field_that_is_removed_after_it_has_passed_stays():
    sim = completed({"a": "1", "b": "2"})
    sim.configure({"a": "1"})
    sim.run()
    assert (sim.status.phase, sim.having("b"), set(sim.restarts.values())) == ("Completed", ALL, {1})


def test_further_field_takes_nothing_back_and_an_undo_takes_off_both_revisions():
    sim = started({"a": "1"}, stages=HALVES)
    first = sim.having("a")
    sim.configure({"a": "1", "b": "2"}, stages=[{"name": "first", "size": 3}, {"name": "rest"}])
    sim.run()
    assert set(first) <= set(sim.having("a"))
    assert set(first) & set(sim.having("b"))

    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    assert (sim.status.phase, sim.having("a"), sim.having("b")) == ("RolledBack", [], [])


def test_host_that_is_off_during_a_revert_loses_the_field_on_its_return():
    sim = started({"a": "1", "b": "2"})
    (canary,) = sim.having("b")
    sim.leave(canary, shuts_down=True)
    sim.configure({"a": "1"})
    sim.run()
    sim.run(HOUR)
    assert (len(sim.having("a")), sim.having("b"), "Ready" in sim.conditions()) == (4, [canary], False)

    sim.come_back(canary)
    sim.run(HOUR)
    assert (sim.status.phase, sim.having("a"), sim.having("b")) == ("Completed", ALL, [])


def test_change_by_hand_is_left_alone_until_a_retry():
    sim = completed({"a": "1"})
    sim.edit_by_hand("edge-02", "a", "7")
    sim.run(HOUR)
    assert (sim.status.changed_by_hand, sim.having("a", "7")) == (1, ["edge-02"])
    assert sim.status.waiting.endswith("left alone; try these settings again: beehive rollout retry north")
    assert "(1 changed since)" in "".join(render.overview(sim.rollout, sim.now, None))

    sim.configure({"a": "1", "b": "2"})
    sim.run()
    sim.run(HOUR)
    assert (sim.status.phase, sim.status.changed_by_hand, sim.having("a", "7")) == ("Completed", 1, ["edge-02"])
    assert len(sim.having("b")) == 3

    sim.annotate(actions.retry(sim.rollout))
    sim.run()
    assert (sim.status.done, sim.having("a", "1")) == ("4/4", ALL)


def test_canary_that_is_reverted_by_hand_does_not_pass():
    sim = started({"a": "1"})
    sim.edit_by_hand(sim.having("a")[0], "a", "0")
    sim.run(HOUR)
    assert (sim.status.phase, sim.status.reason, sim.having("a", "1")) == ("Failed", "NodesChangedByHand", [])


def test_reinstalled_host_gets_the_settings_again():
    sim = completed({"a": "1"})
    sim.reinstall("edge-01")
    sim.run(HOUR)
    assert (sim.having("a"), sim.status.done) == (ALL, "4/4")


@pytest.mark.parametrize(("field", "conflicts"), [("a.c", 0), ("a.b", 4), ("a", 4), ('a["b"]', 4), ("a.bb", 0)])
def test_older_rollout_keeps_a_node_only_for_the_same_field(field, conflicts):
    sim = completed({"a.b": "1"})
    sim.configure({field: "2"}, "south")
    sim.run()
    sim.run(HOUR)
    status = sim.rollouts["south"].status
    assert (status.conflicts, len(sim.having(field, "2")), sim.status.done) == (conflicts, 4 - conflicts, "4/4")
    assert ("which sets the same field" in status.waiting) == bool(conflicts)


def test_failure_is_laid_to_the_later_change():
    sim = SettingsSimulation(2)
    sim.set_label("edge-00", "canary", "true")
    stages = [{"name": "c", "selector": {"matchLabels": {"canary": "true"}}}, {"name": "rest"}]
    sim.apply("release", plain=True, stages=stages)
    sim.run()
    sim.configure({"a": CRASHES}, stages=stages)
    sim.run()
    sim.run(60)
    assert (sim.status.phase, sim.rollouts["release"].status.phase) == ("Failed", "Progressing")

    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    sim.run(2 * HOUR)
    assert (sim.rollouts["release"].status.phase, sim.versions()) == ("Completed", {NEW: 2})


def test_release_that_follows_settings_gets_the_blame():
    sim = SettingsSimulation(2)
    sim.set_label("edge-00", "canary", "true")
    stages = [{"name": "c", "selector": {"matchLabels": {"canary": "true"}}}, {"name": "rest"}]
    sim.configure({"a": "1"}, stages=stages)
    sim.run()
    sim.apply("release", plain=True, stages=stages)
    sim.run()
    sim.hosts["edge-00"].program().crash(sim.now, restarts=True)
    sim.run(HOUR)
    assert (sim.status.phase, sim.rollouts["release"].status.phase) == ("Progressing", "Failed")
    assert sim.having("a") == ["edge-00"]


def test_agent_of_the_previous_release_is_left_out():
    sim = SettingsSimulation(1)
    sim.add_node("old", agent="v0.9.0")
    sim.configure({"a": "1"})
    sim.run()
    sim.run(HOUR)
    assert (sim.having("a"), "upgrade its agent" in sim.status.waiting) == (["edge-00"], True)


def test_no_value_reaches_a_node_or_an_event():
    sim = completed({"a": "s3cret-1"})
    sim.edit_by_hand("edge-01", "a", "s3cret-2")
    sim.annotate(actions.undo(sim.rollout))
    sim.run()
    assert (sim.status.reason, sim.having("a")) == ("RollbackIncomplete", ["edge-01"])
    assert b"s3cret" not in msgspec.json.encode((sim.nodes, sim.public, sim.status))
    assert sim.status.version != completed_as("south", {"a": "s3cret-1"})


def completed_as(name, fields):
    sim = SettingsSimulation(1)
    sim.configure(fields, name)
    sim.run()
    return sim.rollouts[name].status.version


@pytest.mark.parametrize("seed", range(8))
def test_generated_edits_leave_each_host_with_the_last_values_and_only_what_had_reached_all(seed):
    """The judge looks only at the hosts' files, and at whether the rollout has said that it is Ready."""
    random = Random(seed)
    sim = SettingsSimulation(5)
    passed, fields = set(), {}
    for _ in range(10):
        action = random.choice(["edit", "edit", "bad", "wait", "wait", "leave", "return", "join"])
        name = random.choice(sorted(sim.hosts))
        if action in ("edit", "bad") or not fields:
            fields = {key: random.choice("12") for key in random.sample("abcd", random.randint(1, 2))}
            fields |= {random.choice("abcd"): CRASHES} if action == "bad" else {}
            sim.configure(fields)
        elif action == "leave" and name in sim.online and not sim.files[name].keys() - passed:
            sim.leave(name, shuts_down=True)
        elif action == "return" and name not in sim.online:
            sim.come_back(name)
        elif action == "join":
            sim.add_node(f"new-{len(sim.hosts)}")
        before = {host for host, file in sim.files.items() if CRASHES in file.values()}
        sim.run()
        sim.run(HOUR if action == "wait" else 60)
        passed |= fields.keys() if not sim.status.stage else set()
        assert len({host for host, file in sim.files.items() if CRASHES in file.values()} - before) <= 1

    sim.configure({"z": "1"})
    for name in sim.hosts.keys() - sim.online:
        sim.come_back(name)
    for _ in range(3):
        sim.run(HOUR)

    assert (sim.status.phase, sim.having("z")) == ("Completed", sorted(sim.hosts))
    assert all(file.keys() <= {"z", *passed} and CRASHES not in file.values() for file in sim.files.values())


def problems_of(sim):
    objects = Objects(nodes=sim.nodes, jobs=list(sim.jobs.values()), rollouts=list(sim.rollouts.values()))
    return attention.find_problems(objects, sim.now)


def test_failed_settings_need_a_person_who_is_told_the_host_and_the_undo():
    sim = started({"a": CRASHES})
    sim.run(HOUR)
    (problem,) = (problem for problem in problems_of(sim) if problem.kind == "ConfigRollout")
    assert "beehive rollout undo north" in problem.remedy
    assert f"runs on {sim.having('a')[0]}" in problem.remedy
    assert CRASHES not in repr(problems_of(sim))
    assert problems_of(completed({"a": "1"})) == []


def test_validate_checks_a_manifest_of_settings():
    text = """
apiVersion: beehive.kubeedge.io/v1alpha1
kind: ConfigRollout
metadata: {name: tune}
spec:
  selector: {}
  template: {updateFields: {a.b: "1"}}
"""
    assert (validate(text).problems, validate(text).rollouts) == ((), 1)
    assert [problem.path for problem in validate(text.replace("{a.b: ", "{}, version: {a: ")).problems] == [
        "spec.template.version"
    ]
    assert not validate(text.replace('{a.b: "1"}', "{}")).problems
    assert validate(text.replace('updateFields: {a.b: "1"}', "")).problems


@pytest.mark.parametrize("value", ["1", CRASHES])
def test_events_do_not_call_an_update_an_upgrade(value):
    sim = SettingsSimulation(2)
    sim.configure({"a.b": value}, stages=[{"name": "all", "soakSeconds": 60}])
    for _ in range(3):
        sim.run(60)
    said = " ".join(sim.public)
    assert ("after their update" if value == CRASHES else "2 updated") in said
    assert "upgrad" not in said

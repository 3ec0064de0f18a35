"""Properties of the rollout rules. The simulation checks concurrency, windows, budgets and tolerance at every start."""

import contextlib
import os
from collections import Counter, defaultdict

from hypothesis import assume, example, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from beehive.api.nodes.node import version_of
from beehive.api.objects import noderollout as api
from beehive.api.objects.rollout_stages import stages_of
from beehive.api.values.tolerance import tolerance
from beehive.errors import RejectedError
from beehive_cli.rollout import actions, plan
from modules.rollout.plan.jobs import ratio
from modules.rollout.plan.nodes.spread import ShuffledNodes, Spread, place_of
from tests.support.fakes.jobs import NEW, OLD
from tests.support.rollouts.simulation import RolloutSimulation, job_size
from tests.support.samples.noderollouts import REST, decoded, manifest

EXAMPLES = 400 if os.environ.get("TESTS_RANDOM_EXAMPLES") == "1" else 40
NODES = st.lists(
    st.fixed_dictionaries(
        {
            "architecture": st.sampled_from(["amd64", "arm64"]),
            "site": st.sampled_from("abcd"),
            "ring": st.sampled_from("012"),
        }
    ),
    min_size=3,
    max_size=14,
)
SCOPES = st.one_of(
    st.fixed_dictionaries({"size": st.integers(1, 4)}),
    st.just({"size": "percent"}),
    st.fixed_dictionaries(
        {"selector": st.sampled_from([{"matchLabels": {"ring": "0"}}, {"matchLabels": {"site": "a"}}])},
        optional={"size": st.integers(1, 2)},
    ),
)
GATES = st.fixed_dictionaries({}, optional={"soakSeconds": st.just(5), "approval": st.just("Manual")})
TEMPLATES = st.fixed_dictionaries(
    {"concurrency": st.integers(1, 5), "failureTolerate": st.sampled_from(["0", "25%", "100%"])},
    optional={
        "windows": st.just([{"start": f"{hour:02}:00", "end": f"{hour:02}:30"} for hour in range(0, 24, 2)]),
        "disruptionBudget": st.just({"groupBy": ["site"], "maxUnavailable": 1}),
    },
)
NODE = st.integers(0, 13)
EVENTS = st.one_of(
    st.tuples(st.just("turns"), st.integers(1, 8)),
    st.tuples(st.sampled_from(["crash", "stale"]), st.integers(0, 2)),
    st.tuples(st.sampled_from(["offline", "flap", "fail", "slow", "relabel", "join"]), NODE),
    st.tuples(st.sampled_from(["approve", "retry", "undo", "suspend", "edit", "wait", "jobs"]), st.just(0)),
)


@st.composite
def specs(draw, templates=TEMPLATES):
    stages = []
    for index, scope in enumerate(draw(st.lists(SCOPES, max_size=3))):
        size = {"size": f"{20 * (index + 1)}%"} if scope.get("size") == "percent" else {}
        stages.append({"name": f"stage-{index}", **scope, **size, **draw(GATES)})
    more = {"onFailure": draw(st.sampled_from(["Halt", "RollBack"])), "historyLimit": draw(st.sampled_from([0, 10]))}
    return {"template": draw(templates), "stages": [*stages, REST], **more}


def simulation(nodes):
    """Return a simulation with these nodes. One of them matches each selector, so that no stage must wait."""
    sim = RolloutSimulation()
    for number, node in enumerate([*nodes, {"ring": "0", "site": "a"}]):
        sim.add_node(f"edge-{number:02}", **node)
    return sim


def approve_all(sim):
    for stage in stages_of(sim.rollout):
        with contextlib.suppress(RejectedError):
            sim.annotate(actions.approve(sim.rollout, stage.name))


def happen(sim, kind, number):
    name = sorted(sim.nodes)[number % len(sim.nodes)]
    match kind:
        case "turns":
            for _ in range(number):
                sim.turn()
        case "jobs":
            sim.manage_jobs()
        case "crash":
            sim.reconcile(writes=number)
        case "stale":  # a job was created, but its response was lost and no cache has it yet
            before = list(sim.jobs.values())
            sim.reconcile()
            if len(sim.jobs) > len(before):
                sim.reconcile(
                    jobs=[job for job in sim.jobs.values() if job.metadata.name != sim.created[-1].metadata.name]
                )
        case "offline":
            sim.online ^= {name}
        case "fail":
            sim.failing ^= {name}
        case "slow":
            sim.slow ^= {name}
        case "flap":
            sim.set_ready(name, False)
            sim.turn()
            sim.set_ready(name, True)
        case "relabel":
            sim.set_label(name, "ring", str(number % 3))
        case "join":
            sim.add_node(f"joiner-{len(sim.nodes)}", site="a", ring="0")
        case "approve":
            approve_all(sim)
        case "retry" | "undo":
            with contextlib.suppress(RejectedError):
                sim.annotate(getattr(actions, kind)(sim.rollout))
        case "suspend":
            sim.edit(suspend=not sim.rollout.spec.suspend)
        case "edit":
            sim.edit(template=replace(sim.rollout.spec.template, version=f"v1.23.{sim.rollout.metadata.generation}"))
        case "wait":
            sim.now += 1500


def open_window(sim):
    sim.now += 7200 - sim.now % 7200


@settings(max_examples=EXAMPLES)
@given(NODES, specs(), st.lists(EVENTS, min_size=10, max_size=40))
@example([], {"stages": [REST]}, [("slow", 0), ("turns", 5), ("edit", 0), ("turns", 5)])
def test_no_node_is_started_twice_whatever_happens(nodes, spec, happenings):
    sim = simulation(nodes)
    open_window(sim)
    with job_size(3):
        sim.apply(**spec)
        for kind, number in happenings:
            happen(sim, kind, number)
            sim.turn()
        sim.slow = set()
        sim.run()
    starts = Counter((one.node, one.revision, one.attempt, one.stage == api.ROLLBACK_STAGE) for one in sim.started)
    assert [key for key, count in starts.items() if count > 1] == []
    status = sim.status
    assert status.updated + status.in_progress + status.pending + status.failed + status.skipped == len(sim.nodes)


@settings(max_examples=EXAMPLES)
@given(NODES, specs(), st.lists(EVENTS, min_size=5, max_size=25))
@example(
    [{"site": "a", "ring": "0"}],
    {"stages": [{"name": "first", "size": 1}, {"name": "ring", "selector": {"matchLabels": {"ring": "0"}}}, REST]},
    [],
)
def test_every_node_reaches_the_version_once_all_is_well(nodes, spec, happenings):
    sim = simulation(nodes)
    with job_size(3):
        sim.apply(**spec)
        for kind, number in happenings:
            happen(sim, kind, number)
            sim.turn()
        sim.slow, sim.failing, sim.online = set(), set(), set(sim.nodes)
        sim.add_node("spare", site="a", ring="0")
        sim.add_node("unclaimed", site="d", ring="2")  # A first stage waits if later selectors claim every node.
        sim.edit(suspend=False)
        for _ in range(4):
            open_window(sim)
            sim.run()
            happen(sim, "retry", 0)
            sim.turn()
            approve_all(sim)
        sim.run()
    assert sim.status.phase == "Completed", sim.status.waiting
    assert set(map(version_of, sim.nodes.values())) == {sim.rollout.spec.template.version}


@settings(max_examples=EXAMPLES)
@given(
    NODES,
    specs(),
    st.lists(st.tuples(st.sampled_from(["crash", "stale"]), st.integers(0, 2)), min_size=40, max_size=40),
)
def test_crash_after_any_write_gives_the_stages_that_plan_showed(nodes, spec, crashes):
    sim = simulation(nodes)
    open_window(sim)
    with job_size(3):
        expected = plan.preview(decoded(manifest(**spec)), plan.Cluster([], [], dict(sim.nodes)), sim.now)
        assume(not any("will wait" in warning for warning in plan.warnings(expected)))
        sim.apply(**spec)
        for kind, number in crashes:
            happen(sim, kind, number)
            approve_all(sim)
            sim.manage_jobs()
            sim.finish_hosts()
            sim.now += 1
        sim.turn()
        approve_all(sim)
        sim.run()
    assigned = defaultdict(list)
    for job in sim.created:
        assigned[job.metadata.labels[api.STAGE_LABEL]] += job.spec.node_names
    assert assigned == {share.stage.name: names for share, names in expected.stages if names}
    assert (sim.status.phase, sim.versions()) == ("Completed", {NEW: len(sim.nodes)})


def test_plan_warns_of_a_stage_whose_nodes_all_belong_to_a_later_one():
    sim = simulation([{"architecture": "amd64", "site": "a", "ring": "0"}] * 3)
    stages = [{"name": "first", "size": 1}, {"name": "ring", "selector": {"matchLabels": {"ring": "0"}}}, REST]
    expected = plan.preview(decoded(manifest(stages=stages)), plan.Cluster([], [], dict(sim.nodes)), sim.now)
    assert "stage first will wait, because the selectors of later stages take all nodes" in plan.warnings(expected)


@settings(max_examples=EXAMPLES)
@given(NODES, specs(), st.sets(NODE, min_size=1))
def test_stage_never_exceeds_its_tolerance_by_more_than_its_nodes_in_flight(nodes, spec, failing):
    sim = simulation(nodes)
    sim.failing = {f"edge-{number:02}" for number in failing}
    open_window(sim)
    with job_size(3):
        sim.apply(**spec)
        sim.turn()
        approve_all(sim)
        sim.run()
    template = sim.rollout.spec.template
    for row in sim.status.stages:
        failed, tolerated = (
            len(sim.failing & set(sim.started_in(row.name))),
            tolerance(template.failure_tolerate).max_failures(row.total),
        )
        assert failed <= tolerated + (0 if row.phase == "Passed" else template.concurrency)
    if sim.status.phase == "RolledBack":
        assert sim.versions() == {OLD: len(sim.nodes)}


@given(NODES, st.randoms(use_true_random=False))
def test_spread_is_deterministic_and_covers_architectures_and_groups_first(nodes, random):
    known = simulation(nodes).nodes
    places = {name: place_of(node, ["site"]) for name, node in known.items()}

    def spread(names, taken=()):
        pool = ShuffledNodes("north")
        for name in names:
            pool.add(name, places[name])
        for name in taken:
            pool.remove(name, places[name])
        return list(Spread(Counter(map(places.get, taken)), pool.by_architecture, ()).take([pool]))

    order, cut = spread(known), random.randint(0, len(known))
    assert order == spread(random.sample(list(known), len(known)))
    assert spread(known, taken=order[:cut]) == order[cut:], "the split into jobs changes nothing"
    assert sorted(order) == sorted(known)
    architectures = [known[name].status.node_info.architecture for name in order]
    assert set(architectures[: len(set(architectures))]) == set(architectures)
    alike = [name for name in known if known[name].status.node_info.architecture == "amd64"]
    sites = [known[name].metadata.labels["site"] for name in spread(alike)]
    assert set(sites[: len(set(sites))]) == set(sites)


@given(st.integers(0, 600), st.integers(1, 500))
def test_ratio_tolerates_exactly_so_many_failures(failures, total):
    assert tolerance(ratio(failures, total)).max_failures(total) == min(failures, total)

"""No node starts outside its window or over a disruption budget, whatever the other jobs and Nodes do."""

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from beehive.api.objects.nodeupgradejob import DisruptionBudget, Verification, Window
from beehive.environment import rfc3339
from modules.rules.windows import window_state
from tests.support.fakes.jobs import START, a_job, a_node, fleet, phases, success
from tests.support.taskmanager.planning import planned, settled, written

PER_SITE = DisruptionBudget(group_by=("site",))
LATER = (Window(start=rfc3339(START + 7200)[11:16], end=rfc3339(START + 10800)[11:16]),)


def sites(**by_name):
    """Build Nodes from `name="site"`. A site that ends with `!` is a Node that is not Ready."""
    return {
        name: a_node(name, ready=not site.endswith("!"), labels={"site": site.rstrip("!")} if site.rstrip("!") else {})
        for name, site in by_name.items()
    }


def running(job):
    return [name for name, phase in phases(job.status).items() if phase == "InProgress"]


def test_one_node_per_site_is_in_progress():
    nodes = sites(a1="a", a2="a", b1="b", b2="b", x="", y="")
    job = settled(a_job(*nodes, concurrency=9, disruption_budget=PER_SITE), nodes=nodes)
    assert running(job) == ["a1", "b1", "x"]
    assert "a2: the disruption budget of site=a is used by a1 (in progress)" in job.status.waiting
    assert "y: the disruption budget of !site is used by x" in job.status.waiting
    assert running(settled(job, nodes=nodes, node_reports={"a1": success()})) == ["a2", "b1", "x"]


def test_nodes_outside_the_job_use_the_budget():
    nodes = sites(a1="a", a2="a!", b1="b", b2="b", c1="c")
    other = settled(a_job("b2", name="other", created=START - 60), nodes=nodes)
    job = settled(a_job("a1", "b1", "c1", concurrency=9, disruption_budget=PER_SITE), other, nodes=nodes)
    assert running(job) == ["c1"]
    assert "a1: the disruption budget of site=a is used by a2 (not Ready)" in job.status.waiting


def test_site_whose_nodes_are_all_broken_can_be_repaired():
    nodes = sites(a1="a!", a2="a!")
    assert running(settled(a_job(*nodes, allow_not_ready=True, disruption_budget=PER_SITE), nodes=nodes)) == ["a1"]


def test_node_that_is_offline_outside_the_window_is_not_skipped():
    job = settled(a_job("a", windows=LATER), nodes=sites(a=""), online=fleet())
    assert phases(job.status) == {"a": "Pending"}


def test_job_that_waits_for_its_window_does_not_hold_up_a_newer_one():
    nodes = sites(a="")
    weekend = settled(a_job("a", name="weekend", created=START - 60, windows=LATER), nodes=nodes)
    assert running(settled(a_job("a"), weekend, nodes=nodes)) == ["a"]


def test_node_without_its_zone_label_says_so():
    job = settled(a_job("a", windows=(Window(start="00:00", end="24:00", time_zone_label="zone"),)), nodes=sites(a=""))
    assert job.status.waiting == "a: its label zone is missing; set it to a zone such as Europe.Berlin"


NAMES = tuple("abcdefg")


@given(
    st.fixed_dictionaries(dict.fromkeys(NAMES, st.sampled_from(["x", "y", ""]))),
    st.integers(1, 2),
    st.lists(st.tuples(st.integers(0, 5000), st.sets(st.sampled_from(NAMES), max_size=2)), min_size=4, max_size=12),
)
def test_every_start_is_inside_the_window_and_within_the_budget(site_of, limit, steps):
    windows = (Window(start=rfc3339(START + 1800)[11:16], end=rfc3339(START + 4 * 3600)[11:16]),)
    rules = {"disruption_budget": DisruptionBudget(group_by=("site",), max_unavailable=limit), "windows": windows}
    common = {"concurrency": 9, "on_offline": "Wait", "timeout_seconds": 10**6, "verify": Verification(node="None")}
    jobs, at = [a_job(*NAMES[:4], **rules, **common), a_job(*NAMES[3:], name="south", **rules, **common)], 0
    for seconds, broken in steps:
        at += seconds
        nodes = sites(**{name: site + "!" * (name in broken) for name, site in site_of.items()})
        reports = {job.metadata.uid: {one: (success(),) for one in running(job)[:1]} for job in jobs}
        found, before = planned(*jobs, nodes=nodes, at=at, reports=reports), [running(job) for job in jobs]
        jobs = [written(job, found) for job in jobs]
        unavailable = Counter(site_of[name] for name in {*broken, *running(jobs[0]), *running(jobs[1])})
        started = {name for job, old in zip(jobs, before, strict=True) for name in running(job) if name not in old}
        assert all(unavailable[site_of[name]] <= limit for name in started)
        assert window_state(windows, None, START + at).is_open or not (started or found.start)

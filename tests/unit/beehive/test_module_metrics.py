"""Module metrics and their Prometheus exposition."""

from typing import Any, ClassVar

from beehive.environment import Environment
from beehive.module_metrics import COUNTER, GAUGE, HISTOGRAM, Metric, ModuleMetrics
from beehive.runtime.metrics import exposition
from beehive.runtime.supervisor import Supervisor
from tests.support.core.messages import pair

JOBS = Metric("beehive_some_jobs", GAUGE, "Jobs", ("phase",))
CALLS = Metric("beehive_some_calls", COUNTER, "Calls", ("verb", "code"))
STEP = Metric("beehive_some_seconds", HISTOGRAM, "Seconds", ("step",), (1.0, 10.0))


def exposed(*modules: Any) -> list[str]:
    _, __, bus = pair()
    supervisor = Supervisor(bus, Environment())
    for name, module in zip(("owner", "caller"), modules, strict=False):
        supervisor.add(name, lambda: None)  # type: ignore[arg-type, return-value]
        supervisor.runners[-1].module = module
    return exposition(supervisor)[1].decode().splitlines()


class Numbered:
    def __init__(self, *metrics: Metric) -> None:
        self.metrics = ModuleMetrics(*metrics)


def test_gauges_counters_and_histograms_are_exposed_with_their_labels() -> None:
    module = Numbered(JOBS, CALLS, STEP)
    module.metrics.set(JOBS, 3, "Init")
    module.metrics.set(JOBS, 2, "Init")
    module.metrics.add(CALLS, "get", "200")
    module.metrics.add(CALLS, "get", "200", by=2)
    for seconds in (0.5, 1.0, 9, 11):
        module.metrics.observe(STEP, seconds, "Check")
    lines = exposed(module)
    assert 'beehive_some_jobs{phase="Init"} 2.0' in lines
    assert 'beehive_some_calls_total{code="200",verb="get"} 3.0' in lines
    assert [line for line in lines if line.startswith("beehive_some_seconds")] == [
        'beehive_some_seconds_bucket{le="1.0",step="Check"} 2.0',
        'beehive_some_seconds_bucket{le="10.0",step="Check"} 3.0',
        'beehive_some_seconds_bucket{le="+Inf",step="Check"} 4.0',
        'beehive_some_seconds_count{step="Check"} 4.0',
        'beehive_some_seconds_sum{step="Check"} 21.5',
    ]


def test_derived_metric_is_computed_at_each_scrape() -> None:
    module, ages = Numbered(JOBS), [1.0]
    module.metrics.derived(JOBS, lambda: {("Init",): ages[0]})
    assert 'beehive_some_jobs{phase="Init"} 1.0' in exposed(module)
    ages[0] = 5.0
    assert 'beehive_some_jobs{phase="Init"} 5.0' in exposed(module)


def test_family_shared_by_two_modules_is_exposed_once() -> None:
    one, two = Numbered(JOBS), Numbered(JOBS)
    one.metrics.set(JOBS, 1, "Init")
    two.metrics.set(JOBS, 2, "Completed")
    lines = exposed(one, two)
    assert lines.count("# TYPE beehive_some_jobs gauge") == 1
    assert {'beehive_some_jobs{phase="Init"} 1.0', 'beehive_some_jobs{phase="Completed"} 2.0'} <= set(lines)


def test_plain_counters_are_exposed_by_name() -> None:
    class Counting:
        counters: ClassVar = {"passes": 7}

    assert 'beehive_counted_total{module="owner",what="passes"} 7.0' in exposed(Counting())


def test_build_info_is_exposed() -> None:
    assert any(line.startswith("beehive_build_info{python=") and line.endswith(" 1.0") for line in exposed())

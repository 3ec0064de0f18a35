"""Renders `/metrics`: the core's own metrics, read from the inboxes at scrape time, and those of each module.

A module offers its metrics in the attribute `metrics` (a `ModuleMetrics`), and simple named counts in `counters`.
prometheus-client is imported at the first scrape, so that an edge agent starts without it.
"""

import platform
import time
from collections.abc import Callable, Iterable, Iterator
from importlib.metadata import PackageNotFoundError, version
from typing import Any

from beehive.module_metrics import COUNTER, GAUGE, HISTOGRAM, HistogramSeries, Labels, Metric, ModuleMetrics, Values
from beehive.runtime.supervisor import ModuleRunner, Supervisor
from beehive.runtime.watchdog import Watchdog

_MODULE = ("module",)
_OF_MODULE: dict[Metric, Callable[[ModuleRunner], float]] = {
    Metric("beehive_inbox_depth", GAUGE, "Messages waiting in a module's inbox", _MODULE): (
        lambda runner: len(runner.endpoint.inbox.queue)
    ),
    Metric("beehive_inbox_waiting", GAUGE, "Senders waiting for space in a module's inbox", _MODULE): (
        lambda runner: runner.endpoint.inbox.statistics().waiting
    ),
    Metric(
        "beehive_module_ready", GAUGE, "1 while the module is ready; `/readyz?verbose` says why it is not", _MODULE
    ): lambda runner: 0 if runner.endpoint.waits_for else 1,
    Metric("beehive_messages_taken", COUNTER, "Messages that a module received", _MODULE): (
        lambda runner: runner.endpoint.inbox.taken
    ),
    Metric("beehive_messages_stale", COUNTER, "Requests skipped because the requester had stopped waiting", _MODULE): (
        lambda runner: runner.endpoint.inbox.stale
    ),
    Metric(
        "beehive_events_missed", COUNTER, "Events dropped because an inbox was full; the module then resyncs", _MODULE
    ): lambda runner: runner.endpoint.inbox.missed,
    Metric("beehive_module_failures", COUNTER, "Failures of a module", _MODULE): lambda runner: runner.failed,
    Metric("beehive_module_restarts", COUNTER, "Restarts of a module", _MODULE): lambda runner: runner.restarts,
}
_OLDEST = Metric(
    "beehive_inbox_oldest_seconds",
    GAUGE,
    "Age of the oldest queued message; low by up to a second in the cloud and up to a minute at the edge",
    _MODULE,
)
_OF_LOOP: dict[Metric, Callable[[Watchdog], float]] = {
    Metric("beehive_loop_delay_seconds", GAUGE, "How late the event loop's last timer fired"): lambda watchdog: (
        watchdog.delay
    ),
    Metric("beehive_loop_stalls", COUNTER, "Stalls of the event loop"): lambda watchdog: watchdog.stalls,
    Metric("beehive_loop_stalled_seconds", COUNTER, "Total duration of those stalls"): lambda watchdog: (
        watchdog.stalled
    ),
}
_BUILD = Metric("beehive_build_info", GAUGE, "Always 1; the labels give the versions", ("version", "python"))
_COUNTED = Metric(
    "beehive_counted",
    COUNTER,
    "A module's internal counters; each series appears with its first event",
    ("module", "what"),
)

CORE_METRICS: tuple[Metric, ...] = (_BUILD, *_OF_MODULE, _OLDEST, *_OF_LOOP, _COUNTED)
"""The metrics that every process exports, whatever its modules."""


class Collector:
    """A prometheus-client collector that reads the state of a supervisor and its modules."""

    def __init__(self, supervisor: Supervisor, watchdog: Watchdog | None = None) -> None:
        self._supervisor = supervisor
        self._watchdog = watchdog

    def collect(self) -> Iterator[Any]:
        """Yield all metric families. prometheus-client calls this at each scrape."""
        yield _family(_BUILD, {(_version(), platform.python_version()): 1})
        runners = tuple(self._supervisor.runners)
        for metric, read in _OF_MODULE.items():
            yield _family(metric, {(runner.name,): read(runner) for runner in runners})
        if self._watchdog:
            ages = self._watchdog.ages.oldest(time.monotonic())
            yield _family(_OLDEST, {(name,): age for name, age in ages.items()})
            for metric, seen in _OF_LOOP.items():
                yield _family(metric, {(): seen(self._watchdog)})
        yield _family(_COUNTED, dict(_counted(runners)))
        module_metrics = (getattr(runner.module, "metrics", None) for runner in runners)
        yield from _own([own for own in module_metrics if isinstance(own, ModuleMetrics)])


def _counted(runners: Iterable[ModuleRunner]) -> Iterator[tuple[Labels, float]]:
    for runner in runners:
        for counter, number in dict(getattr(runner.module, "counters", {})).items():
            yield (runner.name, str(counter)), number


def _own(modules: Iterable[ModuleMetrics]) -> Iterator[Any]:
    """Yield the modules' metrics. A family that several modules export, such as certificate expiry, is merged."""
    numbers: dict[Metric, dict[Labels, float]] = {}
    histograms: dict[Metric, dict[Labels, HistogramSeries]] = {}
    for own in modules:
        for metric in own.metrics:
            if metric.kind == HISTOGRAM:
                histograms.setdefault(metric, {}).update(own.histograms(metric))
            else:
                numbers.setdefault(metric, {}).update(own.numbers(metric))
    yield from (_family(metric, values) for metric, values in numbers.items())
    yield from (_histogram(metric, series) for metric, series in histograms.items())


def _family(metric: Metric, values: Values) -> Any:
    from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily  # noqa: PLC0415

    kind = CounterMetricFamily if metric.kind == COUNTER else GaugeMetricFamily
    family = kind(metric.name, f"{metric.text}.", labels=metric.labels)
    for labels, value in values.items():
        family.add_metric(labels, value)
    return family


def _histogram(metric: Metric, series: dict[Labels, HistogramSeries]) -> Any:
    from prometheus_client.core import HistogramMetricFamily  # noqa: PLC0415

    family = HistogramMetricFamily(metric.name, f"{metric.text}.", labels=metric.labels)
    for labels, histogram in series.items():
        family.add_metric(labels, histogram.buckets, histogram.sum)
    return family


def _version() -> str:
    try:
        return version("beehive")
    except PackageNotFoundError:
        return "unknown"


def exposition(supervisor: Supervisor, watchdog: Watchdog | None = None) -> tuple[str, bytes]:
    """Return the content type and the body of `/metrics`."""
    from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, ProcessCollector, generate_latest  # noqa: PLC0415

    registry = CollectorRegistry()
    registry.register(Collector(supervisor, watchdog))
    ProcessCollector(registry=registry)
    return CONTENT_TYPE_LATEST, generate_latest(registry)

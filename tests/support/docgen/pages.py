"""Generate the reference pages from the code. `make docs` writes them.

A test fails if a committed page differs from the generated one.
"""

import importlib
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from beehive.api.objects.reasons import REASONS
from beehive.api.objects.remarks.codes import RemarkCode
from beehive.module import ModuleSpec
from beehive.module_metrics import COUNTER, HISTOGRAM, Metric
from beehive.runtime.metrics import CORE_METRICS
from beehive.runtime.process import sections
from beehive_cli.inspect import routes
from tests.support.docgen import (
    chart,
    commands,
    crd_reference,
    events,
    platforms,
    settings,
    state_machine,
    turn_table,
)

_METRICS = """\
# Metrics

Every process, including the edge agent, serves Prometheus metrics at `/metrics` on its admin port (`runtime.admin`).
Durations are in seconds. No metric is labelled by node. The standard `process_*` metrics are exported too.
[Alerts](../run/alerts.md) has a runbook for each alert in
`configs/prometheus/alerts.yaml`, and `configs/grafana/beehive.json` is a dashboard. `make docs` generates this page
from the code, and a test compares it with what a real Prometheus scrapes.
"""
_COUNTED = """
## `beehive_counted_total{what=…}`

These counters are for debugging, and their names may change. cloudhub: `sessions`, `replaced`, `frames_in`,
`frames_out`, `certificates`, `cut_slow`, `cut_mute`, `cut_expired`, `cut_revoked`, `throttled`, `undeliverable`,
`refused_frames`, `about_another_node`. edgehub: `dial_failures`, `renewals`, `renewal_failures`, `superseded`.
etcdmanager: `passes`, `passes_failed`, `conditions_written`. admission: responses by HTTP status.
"""
_REASONS = """\
# Reason codes

Each entry of a job's `status.nodeStatus` has a phase and a reason code. Pending, InProgress and Successful entries may
have no code. `beehive job describe NAME` shows each node's message, and `beehive job retry NAME` retries.
`make docs` generates this page from the code.

| Code | Phase | Meaning | What to do |
|---|---|---|---|
"""


def metrics(registry: Sequence[ModuleSpec]) -> str:
    """Return the text of docs/reference/metrics.md."""
    parts = [_METRICS, "\n## Every process\n", *_table(CORE_METRICS)]
    everywhere = [one for spec in registry for one in declared(spec)]
    shared = list({one.name: one for one in everywhere if everywhere.count(one) > 1}.values())
    parts += ["\n## Several modules\n", *_table(shared)]
    for spec in registry:
        found = [one for one in declared(spec) if one not in shared]
        if found:
            parts += [f"\n## {spec.name} ({'cloud' if spec.cloud or spec.hub else 'edge'})\n", *_table(found)]
    return "\n".join(parts) + "\n" + _COUNTED


_METRIC_MODULES = {"taskmanager": "modules.taskmanager.cloud.metrics"}
"""The Python module that declares a module's metrics, where it is not the package's top-level `metrics.py`."""


def declared(spec: ModuleSpec) -> tuple[Metric, ...]:
    """Return a module's metrics from `ALL` in its `metrics.py`, or none if it has no such file."""
    try:
        found: tuple[Metric, ...] = importlib.import_module(
            _METRIC_MODULES.get(spec.name, f"modules.{spec.name}.metrics")
        ).ALL
    except ModuleNotFoundError:
        return ()
    return found


def names(metric: Metric) -> tuple[str, ...]:
    """Return the series names that a scrape shows for a metric family."""
    if metric.kind == HISTOGRAM:
        return tuple(f"{metric.name}_{part}" for part in ("bucket", "sum", "count"))
    return (f"{metric.name}_total" if metric.kind == COUNTER else metric.name,)


def _table(found: Sequence[Metric]) -> Iterator[str]:
    yield "| Metric | Kind | Labels | Meaning |"
    yield "|---|---|---|---|"
    for one in found:
        labels = ", ".join(f"`{label}`" for label in one.labels)
        shown = one.name if one.kind == HISTOGRAM else names(one)[0]
        yield f"| `{shown}` | {one.kind} | {labels} | {one.text} |"


def reasons() -> str:
    """Return the text of docs/reference/reasons.md."""
    lines = []
    for code, one in sorted(REASONS.items()):
        remedy = one.remedy.format(job="NAME", node="NODE").replace("run `beehive job retry NAME`", "retry")
        lines.append(f"| `{code}` | {one.phase} | {one.meaning} | {remedy} |")
    of_rollouts = Path(__file__).with_name("rollout_reasons.md").read_text()
    return _REASONS + "\n".join(lines) + "\n\n" + _remarks() + "\n" + of_rollouts


def _remarks() -> str:
    rows = (
        f"| `{code}` | {'yes' if code.warns else 'no'} | {code.meaning[0].upper()}{code.meaning[1:]}. |\n"
        for code in sorted(RemarkCode)
    )
    return Path(__file__).with_name("remarks.md").read_text() + "".join(rows)


def pages(registry: Sequence[ModuleSpec]) -> dict[str, str]:
    """Return the text of each generated page, keyed by its path in docs/."""
    return {
        "reference/nodeupgradejob.md": crd_reference.page(),
        "reference/nodeupgradejob-v1alpha1.md": crd_reference.v1alpha1_page(),
        "reference/noderollout.md": crd_reference.rollout_page(),
        "reference/noderebootpolicy.md": crd_reference.policy_page(),
        "reference/commands.md": commands.page(),
        "design/etcd-turn.md": turn_table.page(),
        "design/host-state-machine.md": state_machine.page(),
        "reference/events.md": events.page(
            {mode: routes.declared(registry, mode) for mode in ("cloud", "hub", "edge")}
        ),
        "reference/metrics.md": metrics(registry),
        "guarantees/platforms.md": platforms.page(),
        "images/performance.svg": chart.picture(),
        "reference/reasons.md": reasons(),
        "reference/settings.md": settings.page(sections(registry)),
    }


if __name__ == "__main__":
    from modules.registry import MODULES

    for name, text in pages(MODULES).items():
        Path(sys.argv[1], name).write_text(text, encoding="utf-8")

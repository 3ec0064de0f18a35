"""Generate docs/design/host-state-machine.md from the tables of the host's state machine."""

from modules.upgrader.attempt.phases import TERMINAL, Phase
from modules.upgrader.attempt.transitions import ROLLBACK, UPGRADE, WORK, Effect, Result

_INTRODUCTION = """\
# The host's state machine

`make docs` generates this page from `modules/upgrader/attempt/transitions.py`.
[Host upgrades](host-upgrades.md#the-state-machine) gives the reasons.

A host replaces data only in `undo-restore`. Each diagram shows what can follow a phase that has ended.
The table below it has the conditions, and also says where an interrupted keadm resumes.
The first row that matches decides.
"""
_FAILURES = {Result.FAILED, Result.HOOK_FAILED, Result.BLOCKED}


def page():
    """Return the text of the page."""
    lines = [_INTRODUCTION]
    for title, table in (("An upgrade or a configuration update", UPGRADE), ("A requested rollback", ROLLBACK)):
        lines += [f"## {title}", "", *_diagram(table), "", *_table(table), ""]
    lines += ["## Phases that do other work", "", "| Phase | Condition | The phase does |", "|---|---|---|"]
    lines += [f"| {_phases(row.phases)} | {row.when.value} | {row.work.value} |" for row in WORK]
    return "\n".join(lines) + "\n"


def _diagram(table):
    labels = {}
    for phase in Phase:
        for result, label in ((Result.OK, "ok"), (Result.FAILED, "failed"), (Result.HOOK_FAILED, "failed")):
            for row in _possible_rows(table, phase, result):
                labels.setdefault((phase, row.following), {})[label] = None
    yield "```mermaid"
    yield "flowchart TD"
    for (phase, following), results in labels.items():
        arrow = "-->" if "ok" in results else "-.->"
        yield f"    {_node(phase)} {arrow}|{' or '.join(results)}| {_node(following)}"
    yield "```"


def _possible_rows(table, phase, result):
    """Yield the rows for this result up to the first that has no condition."""
    for row in table:
        if phase in row.phases and result in row.results:
            yield row
            if not (row.when or row.unless):
                return


def _node(phase):
    return f"{phase.name}([{phase.value}])" if phase in TERMINAL else f"{phase.name}[{phase.value}]"


def _table(table):
    yield "| Phase | Result | If | Unless | Next | Effect |"
    yield "|---|---|---|---|---|---|"
    for row in table:
        results = row.results - {Result.HOOK_FAILED, Result.BLOCKED} if row.results >= _FAILURES else row.results
        cells = (
            _phases(row.phases),
            ", or ".join(result.value for result in Result if result in results),
            ", and ".join(fact.value for fact in row.when),
            ", or ".join(fact.value for fact in row.unless),
            f"`{row.following.value}`" if row.following else "the same",
            "" if row.effect is Effect.NONE else row.effect.value,
        )
        yield f"| {' | '.join(cells)} |"


def _phases(phases):
    if phases == set(Phase):
        return "any"
    return ", ".join(f"`{phase.value}`" for phase in Phase if phase in phases)

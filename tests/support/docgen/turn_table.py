"""Generate docs/design/etcd-turn.md by giving the real `step` of etcd's turn each event in each state."""

from msgspec.structs import replace

from beehive.api.objects.etcd import Turn, decode_turn, encode_turn
from beehive.environment import rfc3339
from modules.rules import etcd_turn
from modules.rules.etcd_turn import Phase

_INTRODUCTION = """\
# The states of etcd's turn

`make docs` generates this page by running `step` of `modules/rules/etcd_turn.py`.
[etcd](etcd.md#the-turn) gives the reasons.

The server `a` is the holder, if there is one, and `b` is another server. All members respond, and no job has
`allowQuorumLoss`. The [reference](../reference/etcd-checks.md#exceptions-to-the-turn) has the exceptions.
"Next" is the state after the controller's
next pass, once that has written the record. An event that has no row for a state changes nothing and lets no host go
on. The start of `b` is such an event in every state but `Free`.
"""
A = etcd_turn.Attempt("north", "uid", "a", 1)
B = etcd_turn.Attempt("south", "other", "b", 1)
_NOW = 100.0
_OLD_PROBE = etcd_turn.Probe(began_at=1.0, valid_until=1000.0, members=("a", "b"))
_NEW_PROBE = replace(_OLD_PROBE, began_at=_NOW + 1)
_HELD = Turn(since=rfc3339(1), node="a", job="north", uid="uid", attempt=1)
_LEFT = encode_turn(replace(_HELD, unassigned=rfc3339(2)))
_FREE = etcd_turn.TurnState(problem=None, probe=_OLD_PROBE, has_seen_jobs=True)
_STATES = (
    replace(_FREE, problem="no response"),
    _FREE,
    replace(_FREE, stored=encode_turn(_HELD), assigned=(A,)),
    replace(_FREE, stored=encode_turn(_HELD), assigned=(A,), may_stop=(A,)),
    replace(_FREE, stored=_LEFT, may_stop=(A,)),
    replace(_FREE, stored=_LEFT, result_at=2.0),
    replace(_FREE, stored=encode_turn(Turn(since=rfc3339(1), member="c"))),
    replace(_FREE, stored="{"),
)
_ACTIONS = {
    etcd_turn.Send(must_ask=True): "send it; the host must ask",
    etcd_turn.Send(must_ask=False): "send it; **the host may stop**",
    etcd_turn.Grant(): "grant it; **the host may stop**",
    etcd_turn.AskHost(A): "ask the host",
}


def _jobs(state, **changes):
    return replace(etcd_turn.JobsObserved(now=_NOW, probe=state.probe, assigned=state.assigned), **changes)


def _events(state):
    """Yield the description of each event that can happen in this state, with the events that make it up."""
    if state.problem:
        yield "The record is read, and is empty.", [etcd_turn.RecordRead(now=_NOW, stored="", wanted="")]
        yield "The record names an earlier leader's `a`.", [etcd_turn.RecordRead(now=_NOW, stored=_LEFT, wanted="")]
        return
    asks = etcd_turn.PermissionRequested(attempt=A, asked_at=_NOW)
    probed = _jobs(state, probe=_NEW_PROBE)
    if A in state.assigned:
        yield "The start of `a` is due.", [etcd_turn.CommandDue(attempt=A)]
        yield "The start of `a` is due, and its agent cannot ask.", [etcd_turn.CommandDue(attempt=A, can_ask=False)]
        yield "`a` asks, and no probe has begun since.", [asks]
        yield "`a` asks, and a later probe can spare it.", [probed, asks]
        yield (
            "`a` asks, and a later probe cannot spare it.",
            [probed, replace(asks, server=etcd_turn.Server(objection="no"))],
        )
        yield "`a` times out or is requeued, or its job is deleted.", [_jobs(state, assigned=())]
    else:
        yield "A job assigns `a`.", [_jobs(state, assigned=(A,))]
        yield "`a` asks.", [asks] if state.holder else []
    if state.holder:
        for report in etcd_turn.Report:
            yield f"`a` reports that the attempt {report.value}.", [etcd_turn.HostReported(attempt=A, report=report)]
    yield "A new probe arrives.", [probed]
    yield (
        "The start of `b` is due.",
        [_jobs(state, assigned=(*state.assigned, B)), etcd_turn.CommandDue(attempt=B)] if state.stored else [],
    )
    yield "An observer wants to remove a member.", [etcd_turn.RemovalDue(now=_NOW, member="c")]
    yield "A probe has shown the removal's result.", [etcd_turn.RemovalsSeen(_NOW)]
    if state.stored and not state.assigned:
        yield "A person ends the turn.", [etcd_turn.RecordRead(now=_NOW, stored="", wanted=state.stored)]


def _apply(state, event, done):
    state, actions = etcd_turn.step(state, event)
    for action in actions:
        if not isinstance(action, etcd_turn.Swap):
            done.append(_ACTIONS.get(action, "refuse it"))
        elif action.old == state.stored != action.new:
            done.append(_describe_write(action))
            state, _ = etcd_turn.step(state, etcd_turn.RecordRead(now=_NOW, stored=action.new, wanted=action.new))
    return state


def _describe_write(swap):
    record = decode_turn(swap.new)
    if record is None:
        return "delete the record"
    return "mark the record as unassigned" if record.unassigned else "store the holder"


def _outcome(state, events):
    done = []
    for event in events:
        state = _apply(state, event, done)
    state = _apply(state, _jobs(state), done)
    state = _apply(state, etcd_turn.PassEnded(now=_NOW), done)
    return state.phase, done


def page():
    """Return the text of the page."""
    assert [state.phase for state in _STATES] == list(Phase)
    rows = []
    arrows = {}
    for state in _STATES:
        unchanged = _outcome(state, [])
        for text, events in _events(state):
            following, done = _outcome(state, events)
            if (following, done) != unchanged:
                rows.append(f"| `{state.phase.value}` | {text} | `{following.value}` | {'; '.join(done)} |")
            if following is not state.phase:
                arrows[f"    {state.phase.value} --> {following.value}"] = None
    diagram = ["```mermaid", "flowchart TD", *arrows, "```"]
    return (
        "\n".join([_INTRODUCTION, *diagram, "", "| State | Event | Next | Action |", "|---|---|---|---|", *rows]) + "\n"
    )

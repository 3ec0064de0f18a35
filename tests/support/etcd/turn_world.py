"""Three servers, their jobs and an observer around the real `step` of etcd's turn and the planner's real gates.

A `World` is immutable, and `moves` yields everything that can happen next. The judge is `_stop` and `_remove`, which
know only what the members really do. Time has three values, so that the number of worlds is finite: before the latest
probe, that probe, and after it.

The model takes for granted that a host's messages keep their order, that a command reaches a connected host at once,
that a job's status is stored with the report that changes it, that the controller has the next probe before a removal's
turn ends, and that a person is slower than the response to a write.

It also lets a report of progress arrive together with the message that waits just before it, and with any response to a
cancel that waits before it. Without that, it finds the limit for older agents that `docs/design/etcd.md` names.
"""

from functools import cache
from types import SimpleNamespace
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.objects.etcd import Concern, ConcernCode, EtcdState, Turn, decode_turn
from beehive.api.objects.nodeupgradejob import NodeEntry
from beehive.environment import rfc3339
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.tasks import TaskReport
from modules.rules import etcd_turn
from modules.rules.attention.etcd import judge
from modules.rules.attention.model import Topic
from modules.taskmanager import codes
from modules.taskmanager.cloud.features.etcd import rules
from modules.taskmanager.cloud.rules.model import ALLOW
from tests.support.fakes.jobs import a_job, nodes

SERVERS = ("a", "b", "c")
BEFORE, PROBED, NOW = 1.0, 5.0, 10.0
_NODES = nodes(*SERVERS)
_IN_PROGRESS = ("in progress", "to roll back", "to roll back, probed")
_REPORTS = {
    "success": {"final": True, "action": "Upgrade"},
    "failure": {"final": True, "action": "RollBack", "code": codes.NODE_UNHEALTHY},
    "progress": {"action": "Check"},
    "free": {"action": ""},
    "busy": {"action": "", "code": codes.BUSY},
    "deferred": {"action": "", "code": codes.BUSY, "wait_seconds": 60},
}


class ViolationError(Exception):
    """Beehive has done what it must never do."""


class Entry(NamedTuple):
    attempt: etcd_turn.Attempt
    phase: str = "new"
    last_command: str = ""


class Message(NamedTuple):
    attempt: etcd_turn.Attempt
    kind: str
    """A key of `_REPORTS`, or `request`."""
    is_repeated: bool = False


class Host(NamedTuple):
    is_old: bool = False
    member: str = "up"
    """It is `stopped` by a job, `dead` by itself, `removed` or `up`."""
    is_connected: bool = True
    attempt: etcd_turn.Attempt | None = None
    step: str = ""
    """It is `preparing`, `asking`, `stopping` or `restarting`."""
    must_ask: bool = False
    is_rollback: bool = False
    results: frozenset = frozenset()
    outbox: tuple = ()
    request: tuple | None = None
    """The attempt and the time of the request that the controller holds for it."""
    is_repair: bool = False
    """Whether the last probe before its command or its permission had found its member down."""
    is_surprised: bool = False
    """Whether another member has died after the probe for this host's permission, which the gate cannot see."""


class World(NamedTuple):
    faults_left: int
    entries: tuple
    hosts: tuple
    state: etcd_turn.TurnState = etcd_turn.TurnState()
    record: str = ""
    swap: etcd_turn.Swap | None = None
    response: str | None = None
    stray: etcd_turn.Swap | None = None
    """A write for which nobody waits any more. It may still arrive, until another write has changed the ConfigMap."""
    probed: tuple = ("up",) * len(SERVERS)
    is_probe_stale: bool = False
    has_probe_news: bool = False
    """Whether the observer has found a record of which the controller knew nothing."""
    is_removing: bool = False


def first_world(jobs, old_agents, faults):
    entries = (Entry(etcd_turn.Attempt(job, f"uid-{job}", node, 1)) for job, names in jobs.items() for node in names)
    return World(faults, tuple(entries), tuple(Host(is_old=name in old_agents) for name in SERVERS))


def is_settled(world):
    """Return whether the turn is free with no server at work, or a person is told of a fault that has not ended.

    That fault is a holder that is cut off, or a dead member, for which a rollback waits.
    """
    dead = (name for name, host in zip(SERVERS, world.hosts, strict=True) if host.member == "dead")
    if any(_is_death_told(name, world.record) for name in dead):
        return True
    if not world.record:
        return not any(entry.phase in _IN_PROGRESS for entry in world.entries)
    record = decode_turn(world.record)
    return bool(record.node) and not _host(world, record.node).is_connected and _is_person_told(record)


@cache
def _is_person_told(record):
    return any(problem.topic == Topic.ETCD_TURN for problem in judge(EtcdState(turn=record), {}, NOW + 3600))


@cache
def _is_death_told(name, record):
    concerns = (Concern(ConcernCode.UNHEALTHY, name, "connection refused", NOW),)
    state = EtcdState(turn=decode_turn(record), concerns=concerns, valid_until=NOW + 7200)
    return any(problem.topic == Topic.ETCD_UNHEALTHY for problem in judge(state, {}, NOW + 3600))


def _host(world, name):
    return world.hosts[SERVERS.index(name)]


def _with_host(world, name, **changes):
    index = SERVERS.index(name)
    return world._replace(
        hosts=(*world.hosts[:index], world.hosts[index]._replace(**changes), *world.hosts[index + 1 :])
    )


def _entry(world, attempt):
    return next((entry for entry in world.entries if entry.attempt == attempt and entry.phase != "deleted"), None)


def _with_entry(world, of, **changes):
    return world._replace(entries=tuple(e._replace(**changes) if e.attempt == of else e for e in world.entries))


def _swap(world, swap):
    return world._replace(record=swap.new, stray=None) if world.record == swap.old else world


# ---- the judge ------------------------------------------------------------------------------------------------------


def _stop(world, name):
    """Stop a member. The manual excepts a repair, and a death that an older agent or the last probe cannot know of."""
    host = _host(world, name)
    if host.member != "up":
        return _with_host(world, name, step="restarting")
    for other_name, other in zip(SERVERS, world.hosts, strict=True):
        is_repair = host.is_repair or other.is_repair
        is_unforeseeable = other.member == "dead" and (host.is_old or host.is_surprised)
        if other.member != "up" and not (is_repair or is_unforeseeable):
            raise ViolationError(f"{name} stops while {other_name} is {other.member}")
    return _with_host(world, name, step="restarting", member="stopped", is_surprised=False)


def _remove(world):
    for name, host in zip(SERVERS[:-1], world.hosts, strict=False):
        if host.member == "stopped" and not host.is_repair:
            raise ViolationError(f"{SERVERS[-1]} is removed while {name} is stopped")
    return _with_host(world, SERVERS[-1], member="removed")._replace(is_removing=False)


# ---- hosts ----------------------------------------------------------------------------------------------------------


def _post(world, message):
    """Queue a message, unless it repeats a recent one. Progress after any other message is news of another start."""
    outbox = _host(world, message.attempt.node).outbox
    recent = outbox[-1:] if message.kind == "progress" else outbox[-2:]
    is_queued = any(queued[:2] == message[:2] for queued in recent)
    return world if is_queued else _with_host(world, message.attempt.node, outbox=(*outbox, message))


def _end(world, name, kind):
    host = _host(world, name)
    results = host.results
    if kind in ("success", "failure"):
        results = frozenset({**dict(results), host.attempt: kind}.items())
    idle = {"attempt": None, "step": "", "must_ask": False, "is_rollback": False}
    return _post(
        _with_host(world, name, results=results, request=None, is_repair=False, is_surprised=False, **idle),
        Message(host.attempt, kind),
    )


def _give_up(world, name):
    return _end(world, name, "failure" if _host(world, name).is_rollback else "deferred")


def _command(world, attempt, must_ask, is_rollback):
    host = _host(world, attempt.node)
    result = dict(host.results).get(attempt)
    is_repair = world.probed[SERVERS.index(attempt.node)] != "up"
    if host.attempt == attempt and host.step == "preparing":
        return _with_host(world, attempt.node, must_ask=must_ask, is_repair=is_repair)
    if host.attempt == attempt:
        return world
    if result == "failure" or (result and not is_rollback):
        return _post(world, Message(attempt, result))
    if host.attempt:
        return _post(world, Message(attempt, "busy"))
    if host.outbox:  # Otherwise it arrives at once, and tells nothing new.
        world = _post(world, Message(attempt, "progress"))
    step = "stopping" if is_rollback and not must_ask else "preparing"
    world = _with_host(world, attempt.node, is_repair=is_repair)
    return _with_host(world, attempt.node, attempt=attempt, step=step, must_ask=must_ask, is_rollback=is_rollback)


def _cancel(world, attempt):
    host = _host(world, attempt.node)
    if not host.is_connected:
        return world
    if host.attempt != attempt:
        return _post(world, Message(attempt, dict(host.results).get(attempt, "free")))
    return _end(world, attempt.node, "free") if host.step == "preparing" and not host.is_rollback else world


def _host_moves(world, name, host):
    if host.step == "preparing" and host.must_ask:
        yield f"{name} asks", _post(_with_host(world, name, step="asking"), Message(host.attempt, "request"))
    elif host.step == "preparing":
        yield f"{name} begins its change", _with_host(world, name, step="stopping")
    elif host.step == "asking" and not (host.is_connected and (host.request or host.outbox)):
        yield f"{name} gets no response", _give_up(world, name)
    elif host.step == "restarting":
        restarted = _with_host(world, name, member="removed" if host.member == "removed" else "up")
        yield f"{name} is back", _end(restarted, name, "failure" if host.is_rollback else "success")


# ---- the controller -------------------------------------------------------------------------------------------------


@cache
def _job(name):
    return a_job(name=name)


@cache
def _verdict(members, is_stale, has_news):
    voters = sum(member != "removed" for member in members)
    up = [name for name, member in zip(SERVERS, members, strict=True) if member == "up"]
    return QuorumEvaluated(
        critical_nodes=tuple(up) if len(up) - 1 <= voters // 2 else (),
        nodes=SERVERS,
        silent_nodes=tuple(name for name in SERVERS if name not in up),
        voters=voters,
        observed_at=PROBED,
        valid_until=NOW if is_stale else NOW + 1,
        state=EtcdState(turn=Turn(since="") if has_news else None),
    )


_probe_of = cache(rules.probe_of)


@cache
def _server(attempt, verdict):
    return rules.server_of(attempt.node, _job(attempt.job).spec, _NODES, verdict, NOW)


@cache
def _may_assign(attempt, state, verdict):
    facts = rules.facts_of(state, verdict, NOW)
    taken = {assigned.node: SimpleNamespace(disrupts=True) for assigned in state.assigned}
    context = SimpleNamespace(nodes=_NODES, now=NOW, taken=taken, facts=lambda _: facts)
    entry = NodeEntry(node_name=attempt.node, phase="Pending", attempt=attempt.number, since=rfc3339(BEFORE))
    gates = (rules.one_etcd_node_at_a_time, rules.keeps_etcd_quorum)
    return attempt.node not in taken and all(gate(_job(attempt.job), entry, context) is ALLOW for gate in gates)


@cache
def _report_event(message, phase):
    attempt = message.attempt
    revision = 1 if message.is_repeated else 2
    fields = _REPORTS[message.kind]
    report = TaskReport(job=attempt.job, uid=attempt.uid, attempt=attempt.number, revision=revision, **fields)
    code = codes.ROLLBACK_REQUESTED if phase in _IN_PROGRESS[1:] else ""
    entry = NodeEntry(node_name=attempt.node, phase="InProgress", revision=1, reason_code=code) if phase else None
    return rules.report_of(attempt, report, entry)


class Model:
    """The moves of all worlds. `step` is the real function, or one with a fault that a test has put in."""

    def __init__(self, step=etcd_turn.step):
        self._cached_step = cache(step)

    def _step(self, world, event):
        state, actions = self._cached_step(world.state, event)
        return (world if state is world.state else world._replace(state=state)), actions

    def moves(self, world):
        """Yield each event's name, the world after it or a violation, and whether the event is sure to come."""
        for name, after in self._ordinary(world):
            yield name, after, True
        for name, after in self._possible(world):
            yield name, after, False
        if world.faults_left:
            for name, after in self._faults(world._replace(faults_left=world.faults_left - 1)):
                yield f"FAULT: {name}", after, False

    def _ordinary(self, world):
        yield from self._passes(world)
        yield from self._record_moves(world)
        if world.is_removing:
            yield f"the observer removes {SERVERS[-1]}", _judged(_remove, world)
        else:
            yield "a probe", self._probe(world)
        for name, host in zip(SERVERS, world.hosts, strict=True):
            yield from _host_moves(world, name, host)
            if host.step == "stopping":
                yield f"{name} stops", _judged(_stop, world, name)
            if host.outbox and host.is_connected:
                yield f"{name}'s {host.outbox[0].kind} arrives", self._deliver(world, name)
        for entry in world.entries:
            if entry.phase in _IN_PROGRESS and self._is_silent(world, entry):
                yield from self._timeouts(world, entry)

    def _is_silent(self, world, entry):
        """Return whether the entry's host has nothing more to say by itself, so that its deadline is sure to pass."""
        host = _host(world, entry.attempt.node)
        return not host.is_connected or (entry.last_command and host.attempt != entry.attempt and not host.outbox)

    def _timeouts(self, world, entry):
        phase = "timed out" if entry.phase == "in progress" else "done"
        yield f"{entry.attempt.node} times out", _with_entry(world, entry.attempt, phase=phase, last_command="")
        if entry.phase == "in progress" and not _host(world, entry.attempt.node).is_connected:
            yield (
                f"{entry.attempt.node} is requeued",
                _with_entry(world, entry.attempt, phase="pending", last_command=""),
            )

    def _possible(self, world):
        for entry in world.entries:
            if entry.phase == "timed out" and entry.attempt.number == 1:
                retry = entry.attempt._replace(number=2)
                yield f"{retry.node} is retried", _with_entry(world, entry.attempt, attempt=retry, phase="pending")
        for name, host in zip(SERVERS, world.hosts, strict=True):
            if not host.is_connected:
                entries = (e._replace(last_command="") if e.attempt.node == name else e for e in world.entries)
                yield f"{name} reconnects", _with_host(world, name, is_connected=True)._replace(entries=tuple(entries))
            if host.member == "dead":
                yield f"{name}'s member returns", _with_host(world, name, member="up")
        if world.stray:
            yield "the lost write arrives", _swap(world, world.stray)._replace(stray=None)

    def _passes(self, world):
        """Yield the controller's pass, with each assignment that its planner might make."""
        verdict = _verdict(world.probed, world.is_probe_stale, world.has_probe_news)
        assigned = tuple(entry.attempt for entry in world.entries if entry.phase in _IN_PROGRESS)
        finished = tuple(entry.attempt for entry in world.entries if entry.phase == "reported")
        event = etcd_turn.JobsObserved(now=NOW, probe=_probe_of(verdict), assigned=assigned, finished=finished)
        world, actions = self._step(world, event)
        planned = world.state
        for action in actions:
            world = _with_entry(world, action.attempt, last_command="")
        for attempt in assigned:
            world = self._dispatch(world, _entry(world, attempt), verdict)
        world, should_read = self._end_pass(world)
        world = self._respond(world, verdict)
        world = world._replace(state=replace(world.state, probe=etcd_turn.Probe()))  # The next pass replaces it first.

        yield "a pass", world
        if should_read and (world.state.problem or world.record != world.state.stored):
            read = etcd_turn.RecordRead(now=NOW, stored=world.record, wanted=world.state.stored)
            yield "a pass that reads the record", self._step(world, read)[0]
        first_new = next((entry.attempt for entry in world.entries if entry.phase == "new"), None)  # Others are alike.
        for attempt, phase, last_command in world.entries:
            if (phase == "pending" or attempt == first_new) and _may_assign(attempt, planned, verdict):
                yield f"a pass that assigns {attempt.node}", _with_entry(world, attempt, phase="in progress")
            is_stuck = phase == "in progress" and etcd_turn.lacks_turn(planned, attempt, _server(attempt, verdict))
            if is_stuck and not last_command:
                yield f"a pass that requeues {attempt.node}", _with_entry(world, attempt, phase="pending")

    def _dispatch(self, world, entry, verdict):
        attempt = entry.attempt
        host = _host(world, attempt.node)
        is_rollback = entry.phase != "in progress"
        is_withdrawn = not is_rollback and rules.endangers_quorum(_job(attempt.job), attempt.node, {}, verdict)
        command = "cancel" if is_withdrawn else "start"
        if entry.last_command == command or not host.is_connected:
            return world
        if is_withdrawn:
            return _cancel(_with_entry(world, attempt, last_command=command), attempt)
        since = {"to roll back": NOW, "to roll back, probed": BEFORE}.get(entry.phase)
        server = _server(attempt, verdict)
        event = etcd_turn.CommandDue(attempt=attempt, server=server, can_ask=not host.is_old, rollback_since=since)
        world, actions = self._step(world, event)
        for action in actions:
            world = _command(_with_entry(world, attempt, last_command=command), attempt, action.must_ask, is_rollback)
        return world

    def _end_pass(self, world):
        holder = world.state.holder
        is_ready = holder is None or _host(world, holder.node).member != "stopped"
        world, actions = self._step(world, etcd_turn.PassEnded(now=NOW, is_holder_ready=is_ready))
        should_read = False
        for action in actions:
            if isinstance(action, etcd_turn.AskHost):
                world = _cancel(world, action.attempt)
            elif world.swap is None:
                should_read = action.old == action.new
                world = world if should_read else world._replace(swap=action)
        return world, should_read

    def _respond(self, world, verdict):
        for name, host in zip(SERVERS, world.hosts, strict=True):
            if host.request is None:
                continue
            attempt, asked_at = host.request
            event = etcd_turn.PermissionRequested(attempt=attempt, asked_at=asked_at, server=_server(attempt, verdict))
            world, actions = self._step(world, event)
            for action in actions:
                world = _with_host(world, name, request=None)
                if host.is_connected and (host.attempt, host.step) == (attempt, "asking"):
                    is_granted = isinstance(action, etcd_turn.Grant)
                    world = _with_host(world, name, is_repair=name in verdict.silent_nodes)
                    world = _with_host(world, name, step="stopping") if is_granted else _give_up(world, name)
        return world

    def _deliver(self, world, name, is_unhealthy=False):
        first, *rest = (message.kind for message in _host(world, name).outbox)
        world = self._deliver_one(world, name, is_unhealthy)
        if "progress" in (rest if first == "free" else rest[:1]):
            for _ in range(rest.index("progress") + 1):
                world = self._deliver_one(world, name, False)
        return world

    def _deliver_one(self, world, name, is_unhealthy):
        message, *rest = _host(world, name).outbox
        attempt = message.attempt
        world = _with_host(world, name, outbox=tuple(rest))
        if message.kind == "request":
            is_current = not rest and _host(world, name).step == "asking"  # Each request has an ID of its own.
            return _with_host(world, name, request=(attempt, NOW)) if is_current else world
        entry = _entry(world, attempt)
        world, _ = self._step(world, _report_event(message, entry and entry.phase))
        if entry is None or entry.phase in ("reported", "done") or message.is_repeated or message.kind == "progress":
            return world
        if message.kind == "failure" or (message.kind == "success" and entry.phase not in _IN_PROGRESS[1:]):
            return _with_entry(world, attempt, phase="to roll back" if is_unhealthy else "reported", last_command="")
        return _with_entry(world, attempt, phase="pending", last_command="") if entry.phase == "in progress" else world

    def _record_moves(self, world):
        if world.response is not None:
            read = etcd_turn.RecordRead(now=NOW, stored=world.response, wanted=world.swap.new)
            yield "the write's response arrives", self._step(world._replace(swap=None, response=None), read)[0]
        elif world.swap:
            swapped = _swap(world, world.swap)
            yield "the write arrives", swapped._replace(response=swapped.record)

    # ---- the observer -----------------------------------------------------------------------------------------------

    def _probe(self, world):
        state = world.state
        state = replace(state, result_at=state.result_at and BEFORE, idle_since=state.idle_since and BEFORE)
        hosts = tuple(
            host._replace(request=host.request and (host.request[0], BEFORE), is_surprised=False)
            if host.step == "asking"
            else host
            for host in world.hosts
        )
        entries = tuple(e._replace(phase=_IN_PROGRESS[2]) if e.phase == _IN_PROGRESS[1] else e for e in world.entries)
        probed = tuple(host.member for host in hosts)
        world = world._replace(state=state, hosts=hosts, entries=entries, probed=probed, is_probe_stale=False)
        world = self._observer_swaps(world, etcd_turn.RemovalsSeen(NOW))
        return world._replace(has_probe_news=bool(world.record and not (state.stored or world.swap)))

    def _observer_swaps(self, world, event):
        for swap in self._cached_step(etcd_turn.TurnState(stored=world.record, problem=None), event)[1]:
            if world.record == swap.old:
                world = _swap(world, swap)._replace(is_removing=isinstance(event, etcd_turn.RemovalDue))
        return world

    # ---- faults -----------------------------------------------------------------------------------------------------

    def _faults(self, world):
        unanswered = world._replace(swap=None, response=None, stray=world.swap if world.response is None else None)
        hosts = tuple(host._replace(request=host.request and (host.request[0], NOW)) for host in world.hosts)
        entries = tuple(entry._replace(last_command="") for entry in world.entries)
        yield "the leader changes", unanswered._replace(state=etcd_turn.TurnState(), hosts=hosts, entries=entries)
        if world.swap:
            yield "a write gets no response", self._step(unanswered, etcd_turn.RecordUnreachable("no response"))[0]
        yield "the last probe becomes stale", world._replace(is_probe_stale=True)
        if not world.is_removing and all(host.member == "up" for host in world.hosts):
            removal = self._observer_swaps(self._probe(world), etcd_turn.RemovalDue(now=NOW, member=SERVERS[-1]))
            if removal.is_removing:
                yield "a removal takes the turn", removal
        record = decode_turn(world.record)
        is_outlasting = record and record.unassigned and world.state.stored == world.record and not world.swap
        if is_outlasting and _host(world, record.node).attempt is None:
            yield "a person ends the turn of an idle host", _swap(world, etcd_turn.Swap(world.record, ""))
        yield from self._faults_of_jobs(world)
        for name, host in zip(SERVERS, world.hosts, strict=True):
            yield from self._faults_of_host(world, name, host)

    def _faults_of_jobs(self, world):
        for entry in world.entries:
            if entry.phase in _IN_PROGRESS:
                yield from self._timeouts(world, entry)
            if entry.phase in (*_IN_PROGRESS, "timed out"):
                job = entry.attempt.job
                entries = tuple(Entry(e.attempt, "deleted") if e.attempt.job == job else e for e in world.entries)
                yield f"the job {job} is deleted", world._replace(entries=entries)

    def _faults_of_host(self, world, name, host):
        if host.member == "up":
            hosts = (other._replace(is_surprised=other.step in ("asking", "stopping")) for other in world.hosts)
            yield f"{name}'s member dies", _with_host(world._replace(hosts=tuple(hosts)), name, member="dead")
        if not host.is_connected:
            return
        if any(entry.attempt.node == name for entry in world.entries):
            yield f"{name} is cut off", _with_host(world, name, is_connected=False)
        if host.step == "asking":
            yield f"{name} waits too long", _give_up(world, name)
        if host.outbox:
            message = host.outbox[0]
            yield f"{name}'s {message.kind} is lost", _with_host(world, name, outbox=host.outbox[1:])
            if message.kind != "request":
                twice = _with_host(world, name, outbox=(message, message._replace(is_repeated=True), *host.outbox[1:]))
                yield f"{name}'s {message.kind} is repeated", twice
            entry = _entry(world, message.attempt)
            if message.kind == "success" and entry and entry.phase == "in progress":
                yield f"{name} succeeds but fails its verification", self._deliver(world, name, is_unhealthy=True)


def _judged(change, *arguments):
    try:
        return change(*arguments)
    except ViolationError as violation:
        return violation

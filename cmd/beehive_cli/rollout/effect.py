"""Say what a request will do to the hosts: apply it to a copy of the objects, and ask the controller's planner.

The commands and the fleet page show these texts. No I/O is performed.
"""

from collections.abc import Collection, Iterable, Iterator, Set
from itertools import filterfalse

import msgspec
from msgspec.structs import replace

from beehive.api.nodes.node import HOLD
from beehive.api.objects import noderollout as api
from beehive.api.objects import rollout_revisions
from beehive.api.objects.config_rollouts import is_config
from beehive.api.objects.noderollout import Failure, NodeRollout
from beehive.text import one_line
from beehive_cli.cluster.resource import Patch
from beehive_cli.display import outlook
from beehive_cli.display.outlook import FINISHING, Outlook, left_out
from beehive_cli.job import effect as job_effect
from beehive_cli.job.rollback import DATA_WARNING, KEPT_DATA_NOTE
from beehive_cli.rollout.actions import merged
from beehive_cli.rollout.plan import Cluster, observe, snapshot_of
from modules.rollout.plan import rollback
from modules.rollout.plan.nodes import classify
from modules.rollout.plan.nodes.allocation import Share, allocate, choose
from modules.rollout.plan.nodes.classify import Snapshot
from modules.rollout.plan.nodes.fact_index import may_have_any
from modules.rollout.plan.planner import decide
from modules.rollout.plan.soaks import evidence
from modules.rollout.plan.stage import wait_for_source
from modules.rules.attention import undo
from modules.taskmanager.codes import clean_version

_HELD = "of a hold"
_LEFT_OUT = {
    classify.HELD: _HELD,
    classify.FAILED: "of a failure that needs a retry",
    classify.CHANGED: "of a change by hand",
    classify.NEWER: "of a newer version",
    classify.SUPERSEDED: "of a newer version",
    classify.NO_TARGET: "the target is missing",
}


def describe(rollout: NodeRollout, patch: Patch, cluster: Cluster, now: float) -> list[str]:
    """Describe what the rollout will do once it has got this patch from `actions`."""
    changed = _decide(_patched(rollout, patch), cluster, now)
    if changed.status.phase == api.INVALID:
        return [f"Rollout {rollout.metadata.name} is invalid, so it will start no node: {changed.status.waiting}"]
    snapshot = snapshot_of(changed, cluster, now)
    expected = _find_outlook(snapshot)
    return [
        *_headlines(snapshot, rollout.status.failure),
        *(outlook.lines(expected) or ["  No node will change."]),
        *_notes(snapshot, expected),
    ]


def describe_hold(name: str, cluster: Cluster, now: float) -> list[str]:
    """Describe what the rollouts and jobs of a node will do once it is held. That can let them go on with others."""
    after = _with_holds(cluster, [name], "")
    plans = _plan_rollouts_of({name}, after, now)
    lines = [line for snapshot, expected in plans if expected for line in _describe_part(snapshot, expected)]
    return lines + job_effect.describe_holds({name}, cluster.jobs, cluster.nodes, after.nodes, now)


def describe_release(names: Collection[str], cluster: Cluster, now: float) -> list[str]:
    """Describe what rollouts and jobs will do to these nodes without their holds, and to any that depend on them."""
    released = set(names)
    after = _with_holds(cluster, names, None)
    lines: list[str] = []
    for snapshot, expected in _plan_rollouts_of(released, after, now):
        rollout = next(one for one in cluster.rollouts if one.metadata.uid == snapshot.rollout.metadata.uid)
        before = _find_outlook(snapshot_of(_decide(rollout, cluster, now), cluster, now))
        if news := {name: text for name, text in expected.items() if name in released or text != before.get(name)}:
            lines += _describe_part(snapshot, news)
    lines += job_effect.describe_holds(released, cluster.jobs, cluster.nodes, after.nodes, now)
    return [
        *(lines or ["No rollout or job that you may read will change a released node now."]),
        "A job that has skipped a node needs a retry. A reboot policy may reboot a released node again.",
    ]


def describe_deletion(rollout: NodeRollout, cluster: Cluster, now: float) -> list[str]:
    """Describe the work that a deletion leaves undone, and what the rollouts that get its nodes will do to them."""
    uid = rollout.metadata.uid
    lines: list[str] = []
    current = _decide(rollout, cluster, now)
    planned = {} if current.status.phase == api.INVALID else _find_outlook(snapshot_of(current, cluster, now))
    if dropped := {name: text for name, text in planned.items() if outlook.is_change(text)}:
        lines += ("These changes will not be made:", *outlook.lines(dropped))
    after = replace(
        cluster,
        rollouts=[other for other in cluster.rollouts if other.metadata.uid != uid],
        jobs=[job for job in cluster.jobs if (job.metadata.labels or {}).get(api.UID_LABEL) != uid],
    )
    own = observe(rollout, cluster, now)[0].nodes.keys()
    inherited = []
    for snapshot, expected in _plan_rollouts_of(own, after, now):
        gained = own & observe(snapshot.rollout, cluster, now)[0].lost.keys()
        if changes := {name: text for name, text in expected.items() if name in gained and outlook.is_change(text)}:
            inherited += _describe_part(snapshot, changes)
    if inherited:
        lines += ("Other rollouts select its nodes too, and will take them over.", *inherited)
    return lines


def _with_holds(cluster: Cluster, names: Iterable[str], reason: str | None) -> Cluster:
    """Return the cluster with these nodes held, or released if `reason` is None."""
    nodes = dict(cluster.nodes)
    for name in names:
        metadata = nodes[name].metadata
        annotations = merged(metadata.annotations or {}, {HOLD: reason})
        nodes[name] = replace(nodes[name], metadata=replace(metadata, annotations=annotations))
    return replace(cluster, nodes=nodes)


def _plan_rollouts_of(names: Set[str], cluster: Cluster, now: float) -> Iterator[tuple[Snapshot, Outlook]]:
    """Yield what each valid rollout that has any of these nodes will do."""
    nodes = {name: cluster.nodes[name] for name in names if name in cluster.nodes}
    for rollout in cluster.rollouts:
        if not may_have_any(rollout, cluster.jobs, nodes):
            continue
        changed = _decide(rollout, cluster, now)
        snapshot = None if changed.status.phase == api.INVALID else snapshot_of(changed, cluster, now)
        if snapshot and not names.isdisjoint(snapshot.nodes):
            yield snapshot, _find_outlook(snapshot)


def _describe_part(snapshot: Snapshot, expected: Outlook) -> list[str]:
    return [*_headlines(snapshot, snapshot.status.failure), *outlook.lines(expected), *_notes(snapshot, expected)]


def _patched(rollout: NodeRollout, patch: Patch) -> NodeRollout:
    """Apply a patch of the annotations or of `spec.suspend`."""
    metadata = merged(msgspec.to_builtins(rollout.metadata), patch.get("metadata", {}))
    spec = replace(rollout.spec, **patch.get("spec", {}))
    return replace(rollout, metadata=replace(rollout.metadata, annotations=metadata.get("annotations")), spec=spec)


def _decide(rollout: NodeRollout, cluster: Cluster, now: float) -> NodeRollout:
    """Return the rollout with the status that the controller's next pass gives it."""
    return replace(rollout, status=decide(rollout, cluster.jobs, *observe(rollout, cluster, now)).status)


def _headlines(snapshot: Snapshot, earlier: Failure | None) -> list[str]:
    """Say in which direction the rollout goes. `earlier` is its failure before the request."""
    failure = snapshot.status.failure
    subject = f"Rollout {snapshot.rollout.metadata.name}"
    release = "its settings" if is_config(snapshot.rollout) else snapshot.template.version
    if failure and not failure.returns_nodes:
        return [f"{subject} has stopped, and starts no node before a retry or an undo: {failure.message}."]
    if snapshot.status.phase == api.ROLLED_BACK and is_config(snapshot.rollout) and not snapshot.status.rolled_back:
        return [
            f"{subject} has nothing of this revision to take back, and starts no node before a retry or other values.",
            "What has passed all stages in an earlier revision stays. To take that back, run: beehive job rollback JOB",
        ]
    if snapshot.status.phase == api.ROLLED_BACK:
        where = "the workers" if undo.list_kept(snapshot.rollout) else "the nodes"
        return [f"{subject} has taken {release} off {where}, and starts no node before a retry or another release."]
    if failure is None and (withdrawal := wait_for_source(snapshot)):
        return [f"{subject} waits: {withdrawal.waits[0].cause}."]
    work = f"take {release} off the nodes, last first" if failure else f"install {release}"
    lines = [f"{subject} will {work}."]
    if snapshot.is_paused:
        lines = [f"{subject} will start no node while it is suspended. After that, it will {work}."]
    elif snapshot.rollout.spec.suspend:
        lines.append("It stays suspended, so it installs nothing.")
    if earlier and not failure:
        again = "This installs again what was taken off. " if earlier.takes_release_off else ""
        lines.insert(0, f"{again}It had stopped: {earlier.message}.")
    return lines


def _notes(snapshot: Snapshot, expected: Outlook) -> list[str]:
    failure = snapshot.status.failure
    if not any(map(outlook.is_change, expected.values())):
        return []
    if failure and failure.returns_nodes:
        if is_config(snapshot.rollout):
            return ["Each host keeps its other settings, its program and its data."]
        return [DATA_WARNING if failure.restore_data else KEPT_DATA_NOTE]
    if failure is None and snapshot.status.reinstall:
        return ["That includes nodes that somebody changed by hand. To keep one back, run: beehive node hold NODE"]
    return []


def _find_outlook(snapshot: Snapshot) -> Outlook:
    failure = snapshot.status.failure
    expected = {name: FINISHING for name, seen in snapshot.nodes.items() if seen.is_in_progress}
    if failure and failure.returns_nodes:
        return expected | _find_way_back(snapshot, failure)
    if failure or wait_for_source(snapshot):
        return expected
    return expected | _find_way_forward(snapshot)


def _find_way_back(snapshot: Snapshot, failure: Failure) -> Outlook:
    versions = rollback.find_returning(snapshot, is_undo=failure.undone, with_returned=failure.restore_returned)
    upgrading = rollback.find_upgrading(snapshot, is_undo=failure.undone)
    expected = {}
    for name, version in (upgrading | versions).items():
        if snapshot.nodes[name].is_in_progress and name not in upgrading:
            continue
        if obstacle := rollback.find_obstacle(snapshot, name, version):
            why = _HELD if obstacle == rollback.HELD else one_line(obstacle)
            keeps = f"In progress, and will keep the change, because {why}"
            expected[name] = keeps if name in upgrading else left_out(why)
        else:
            goal = "the previous settings" if is_config(snapshot.rollout) else clean_version(version)
            expected[name] = _change(snapshot, name, goal, "after the change in progress" if name in upgrading else "")
    unknown = left_out("it is offline, and it is not known what its change left")
    return dict.fromkeys(rollback.find_silent(snapshot, versions), unknown) | expected


def _find_way_forward(snapshot: Snapshot) -> Outlook:
    goal = "the new settings" if is_config(snapshot.rollout) else snapshot.template.version
    waiting = snapshot.find(*classify.PENDING_STATES)

    # The nodes that return from an abandoned release go before the stages, and those of no stage after them.
    gates = dict.fromkeys(() if is_config(snapshot.rollout) else filter(snapshot.is_reverting, waiting), ("", ""))
    gate = approval = ""
    recovery = outlook.AFTER_RECOVERY if snapshot.status.doubt_end_time else ""
    for row, share in zip(snapshot.status.stages or (), _allocate_after_skips(snapshot), strict=True):
        if row.phase == api.PASSED:
            continue
        if row.phase == api.PENDING and evidence.of_stage(snapshot, row, share).find_pause():
            recovery = outlook.AFTER_RECOVERY
        unreplaced = share.find(classify.OFFLINE) if share.has_vacancy else ()
        gates |= dict.fromkeys((*share.queued, *choose(snapshot, share), *unreplaced), (gate, recovery))
        is_approved = rollout_revisions.is_approved(snapshot.rollout, snapshot.status, row.name)
        is_promoted = rollout_revisions.is_promoted(snapshot.rollout, snapshot.status, api.ALL_STAGES)
        if share.stage.approval == api.MANUAL and not (is_approved or is_promoted or approval):
            approval = f"after the approval of stage {row.name}"
        gate = approval or f"if stage {row.name} passes"
    gates |= {name: (gate, recovery) for name in waiting if name not in gates}
    expected = {name: _change(snapshot, name, goal, *texts) for name, texts in gates.items()}
    for name in snapshot.find(classify.FAILED, *classify.SKIPPED_STATES):
        expected[name] = left_out(_LEFT_OUT.get(snapshot.state_of(name)) or f"of {one_line(snapshot.explain(name))}")
    return expected


def _allocate_after_skips(snapshot: Snapshot) -> list[Share]:
    """Return the shares once the jobs have skipped their offline nodes, and record those skips in the snapshot.

    A stage then takes other nodes in their place, which changes the shares of the later ones.
    """
    shares = allocate(snapshot, exact=True)
    for index in range(len(shares) if snapshot.template.on_offline == "Skip" else 0):
        share = shares[index]
        if offline := list(filterfalse(snapshot.is_available, (*share.queued, *choose(snapshot, share)))):
            for name in offline:
                skipped = snapshot.index.nodes[name]._replace(state=classify.OFFLINE, stage=share.stage.name, pool=None)
                snapshot.index.put(name, skipped)
            shares = allocate(snapshot, exact=True)
    return shares


def _change(snapshot: Snapshot, name: str, goal: str, *gates: str) -> str:
    """Say what a node gets, and everything that it waits for."""
    failure = snapshot.status.failure
    is_there = name in snapshot.observed.online if failure else snapshot.is_available(name)
    fails_offline = not failure and snapshot.template.on_offline == "Fail"
    return outlook.change(
        goal,
        "after a resume" if snapshot.is_paused else "",
        *gates,
        "after the servers" if not failure and snapshot.state_of(name) == classify.AFTER_SERVERS else "",
        "" if is_there else "only if it is online at its turn" if fails_offline else "once back online",
        outlook.window_condition(snapshot.template, snapshot.nodes[name].node, snapshot.observed.now),
    )

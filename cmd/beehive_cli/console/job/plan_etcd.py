"""Apply the verdict on etcd's quorum to the preview of `beehive job plan`. No I/O is performed."""

from collections import defaultdict
from collections.abc import Mapping

import msgspec

from beehive.api.kinds import disrupts
from beehive.api.node import Node
from beehive.api.nodeupgradejob import IN_PROGRESS, PENDING
from beehive.messages.etcd import QuorumEvaluated
from beehive_cli.console.job.plan import Group, Preview
from modules.taskmanager.cloud.features.etcd.rules import objection, runs_etcd
from modules.taskmanager.cloud.features.etcd.version import version_objection
from modules.taskmanager.cloud.rules.model import End


def with_verdict(expected: Preview, nodes: Mapping[str, Node], verdict: QuorumEvaluated, now: float) -> Preview:
    """Return the preview, in which the etcd Nodes that the verdict holds back wait instead of being upgraded."""
    spec = expected.job.spec
    pace = "one at a time, " + ("even if etcd loses its quorum" if spec.allow_quorum_loss else "when etcd can spare it")
    regrouped: dict[tuple[str, str], list[str]] = defaultdict(list)
    for group in expected.groups:
        for name in group.nodes:
            outcome = group.phase, group.why
            if group.phase == IN_PROGRESS and runs_etcd(nodes[name], verdict) and disrupts(spec, nodes[name]):
                held = version_objection(spec, nodes[name], verdict) or objection(name, spec, verdict, now)
                phase = held.phase if isinstance(held, End) else PENDING
                outcome = (phase, held.reason) if held else (IN_PROGRESS, pace)
            regrouped[outcome].append(name)
    ordered = sorted(regrouped.items(), key=lambda item: item[0][0] != IN_PROGRESS)
    return msgspec.structs.replace(expected, groups=tuple(Group(*key, tuple(names)) for key, names in ordered))

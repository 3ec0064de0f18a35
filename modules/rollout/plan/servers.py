"""Keep the nodes of a Kubernetes release behind their servers, and name those that cannot reach it in one step.

A job would skip such a node. Deciding here instead means that the node is due again as soon as the cause has ended.

A server is a control-plane Node. A version has a gap if a node would skip a minor version to reach it, and a lead if it
would be newer than a server.
"""

from typing import NamedTuple

from beehive.api.nodes.node import Node
from beehive.api.objects import rollout_revisions
from beehive.api.objects.noderollout import NodeRollout
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.values.version import is_distribution, is_newer, same
from beehive.api.values.version_range import is_later
from modules.rollout.plan.model import Claim
from modules.rollout.plan.nodes.observe import ObservedNode
from modules.rules import skew
from modules.rules.kubeadm import runs_kubeadm


class ControlPlane(NamedTuple):
    """What one rollout must know about the control plane."""

    versions: dict[str, str]
    """The version of each Node that runs an API server."""
    is_selected: bool
    """Whether the rollout upgrades a server itself. Its jobs then put the servers first, and it waits for no other."""
    awaited: str | None
    """The name of the rollout that must bring the version to the servers first."""


def observe_control_plane(rollout: NodeRollout, claim: Claim) -> ControlPlane:
    is_selected = rollout.metadata.name in claim.server_rollouts
    version = rollout.spec.template.version
    unfinished = (
        name for name, server_rollout in claim.server_rollouts.items() if _has_yet_to_prove(server_rollout, version)
    )
    awaited = None if is_selected else min(unfinished, default=None)
    return ControlPlane(skew.server_versions(claim.control_plane), is_selected, awaited)


def have_taken(version: str, rollout: NodeRollout, claim: Claim) -> bool:
    """Return whether the servers have proved this version or a later minor one, or are this rollout's own nodes.

    Servers without a rollout prove nothing, so they need only run it or a later one.
    """
    if rollout.metadata.name in claim.server_rollouts:
        return True
    if not all(_has_proved(server_rollout, version) for server_rollout in claim.server_rollouts.values()):
        return False
    running = skew.server_versions(claim.control_plane).values()
    return not any(is_later(version, server) for server in running)


def _has_proved(rollout: NodeRollout, version: str) -> bool:
    releases = rollout.status.releases
    versions = (rollout_revisions.wanted_version(rollout), *((releases.proved if releases else None) or ()))
    minor = skew.minor_of(version) or (0, 0)
    # Servers that have completed a later minor version will never take a patch of this one.
    proofs = (known for known in versions if same(version, known) or (skew.minor_of(known) or minor) > minor)
    return any(not _has_yet_to_prove(rollout, known) for known in proofs) and not _has_yet_to_prove(rollout, version)


def _has_yet_to_prove(rollout: NodeRollout, version: str) -> bool:
    """Return whether a rollout of servers has yet to show that this version works.

    That is so while it rolls the version out, and after it has abandoned it.
    """
    status = rollout.status
    template = rollout_revisions.as_followed(rollout).spec.template
    is_current = status.release == rollout_revisions.release_id(template)
    is_complete = is_current and not status.stage and status.failure is None
    if same(template.version, version):
        return not is_complete
    given_up = [revision.version for revision in status.abandoned or () if not revision.completed]
    if not is_current and (status.stage or status.failure):  # The status has yet to list it as abandoned.
        given_up.append(status.version)
    return any(same(version, abandoned) for abandoned in given_up)


def explain_gap(template: NodeUpgradeJobSpec, node: Node) -> str | None:
    """Say why the node cannot get the version in one step, or return None if it can."""
    step = skew.step_of(template, node)
    return skew.explain_gap(step) if step else None


def awaits_rollout(template: NodeUpgradeJobSpec, seen: ObservedNode, control_plane: ControlPlane) -> bool:
    """Return whether the node waits for the servers' rollout. A downgrade or a repair does not."""
    if control_plane.awaited is None or template.allow_version_skew:
        return False
    repairs_target = seen.health is not None and seen.health.is_broken
    repairs_node = not seen.is_ready and template.starts_not_ready()
    is_downgrade = is_newer(seen.version, template.version)
    if repairs_target or repairs_node or is_downgrade:
        return False
    return skew.changes_kubernetes(template, seen.node)


def explain_lead(template: NodeUpgradeJobSpec, node: Node, control_plane: ControlPlane) -> str | None:
    """Say which server the upgrade would take a worker beyond, or return None."""
    step = skew.step_of(template, node)
    if step is None or step.new <= step.old or skew.is_control_plane(node):
        return None
    return skew.explain_lead(step.new, skew.describe_servers(control_plane.versions))


def shows_all_skew(template: NodeUpgradeJobSpec, node: Node, control_plane: ControlPlane) -> bool:
    """Return whether the Nodes show every cause for which a job could skip this node for version skew.

    Otherwise the job also asks the API server for its version, or applies kubeadm's rules.
    """
    is_worker = not skew.is_control_plane(node) and not runs_kubeadm(template, node)
    return is_worker and any(map(is_distribution, control_plane.versions.values()))

"""The rule for the upgrade to Kubernetes 1.34, which takes etcd from 3.5 to 3.6.

etcd's guide asks that every member first runs 3.5.26 or newer. `spec.allowVersionSkew` turns the rule off.
"""

from beehive.api.kubeadm import runs_kubeadm
from beehive.api.node import Node, version_of
from beehive.api.nodeupgradejob import SKIPPED, NodeUpgradeJobSpec
from beehive.api.skew import MinorStep, step_of
from beehive.api.version import is_distribution, numbers
from beehive.api.waits import WaitCode
from beehive.api.work import work_of
from beehive.messages.etcd import QuorumEvaluated
from modules.taskmanager import codes
from modules.taskmanager.cloud.rules.model import End, Wait

_STEP = MinorStep((1, 33), (1, 34))
_NEEDED = (3, 5, 26)
_RULE = "v1.34 has etcd 3.6, before which every member must run etcd 3.5.26 or newer"


def version_objection(spec: NodeUpgradeJobSpec, node: Node, verdict: QuorumEvaluated) -> Wait | End | None:
    """Return why this etcd Node must not be the first to get etcd 3.6, or None."""
    if spec.is_rollback or work_of(spec) or step_of(spec, node) != _STEP:
        return None
    if not (is_distribution(version_of(node)) or runs_kubeadm(spec, node)):
        return None
    versions = [numbers(f"v{version}") for version in verdict.versions]
    known = sorted(version[:3] for version in versions if version)
    # A member already runs etcd 3.6, so the cluster's upgrade has begun.
    if known and known[-1] >= (3, 6):  # Stopping half way would help nobody.
        return None
    if known and known[0] < _NEEDED:
        advice = "first upgrade to a v1.33 that has it, or use a job with allowVersionSkew"
        return End(SKIPPED, codes.VERSION_SKEW, f"{_RULE}, and one runs {'.'.join(map(str, known[0]))}; {advice}")
    if not known or len(known) < len(versions):
        return Wait(
            WaitCode.ETCD,
            f"{_RULE}, and no observer has reported all versions; a job with allowVersionSkew does not wait",
        )
    return None

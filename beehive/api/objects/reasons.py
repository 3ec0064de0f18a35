"""Every reason code that a node's entry can have, with its meaning and remedy.

docs/reference/reasons.md is generated from `ReasonCode`, and `beehive job describe` prints the remedies.
"""

from enum import StrEnum, unique
from typing import Self

from msgspec import Struct

from beehive.api.objects.nodeupgradejob import FAILURE, IN_PROGRESS, PENDING, SKIPPED, SUCCESSFUL, UNKNOWN


class Reason(Struct, frozen=True):
    """The documentation of one reason code."""

    phase: str
    """The phase of an entry with this code."""
    meaning: str
    """What the code means."""
    remedy: str
    """What the operator should do. `{job}` and `{node}` are replaced with the names."""


_RETRY = "run `beehive job retry {job}`."


@unique
class ReasonCode(StrEnum):
    """Why a node's entry has its phase. Programs decide by this code, and only people read the message beside it.

    Fields that hold a code have the type `str`, so that the code of another release still decodes.
    """

    phase: str
    meaning: str
    remedy: str

    def __new__(cls, code: str, phase: str = "", meaning: str = "", remedy: str = "") -> Self:
        member = str.__new__(cls, code)
        member._value_ = code
        member.phase = phase
        member.meaning = meaning
        member.remedy = remedy
        return member

    def __repr__(self) -> str:
        """Return the repr of the plain string, so that a code prints the same before and after it is serialized."""
        return repr(self.value)

    ALREADY_AT_VERSION = (
        "AlreadyAtVersion",
        SKIPPED,
        "The node already runs the job's version.",
        "No action is needed.",
    )
    UNCHANGED = (
        "Unchanged",
        SKIPPED,
        "The node already has the settings of the ConfigUpdateJob, so nothing was restarted.",
        "No action is needed.",
    )
    PULL_SECRET_UNUSABLE = (
        "PullSecretUnusable",
        FAILURE,
        "A Secret in imageSecrets is missing or invalid, or has not been offered for pulls.",
        f"Set what the message names, then {_RETRY}",
    )
    REBOOT_NOT_ALLOWED = (
        "RebootNotAllowed",
        SKIPPED,
        "The host's settings do not let a NodeRebootJob reboot it.",
        f"Set `upgrader.allowReboot: true` on the host, or in the chart value `agent.config`, then {_RETRY}",
    )
    REBOOT_NOT_REQUIRED = (
        "RebootNotRequired",
        SKIPPED,
        "The NodeRebootJob has ifRequired, and no reboot is pending on the host. Or it has only renewCertificates, "
        "and the host has none to renew.",
        "No action is needed.",
    )
    REBOOT_FAILED = (
        "RebootFailed",
        FAILURE,
        "The host did not reboot, or a target or a control-plane component that was running did not come back.",
        f"On the host, read `beehive edge logs` and fix the cause, then {_RETRY}",
    )
    RENEWAL_FAILED = (
        "RenewalFailed",
        FAILURE,
        "kubeadm has failed to renew the certificates, so the host was not rebooted. It works as before.",
        "On the host, run `kubeadm certs renew all`, and then reboot it. A policy does not try again.",
    )
    NOT_RENEWED = (
        "NotRenewed",
        FAILURE,
        "The host was rebooted and works, but a certificate that it was to renew still expires soon.",
        "On the host, read `beehive edge logs`, and renew it by hand. A policy does not try again.",
    )
    CONTROL_PLANE_HALTED = (
        "ControlPlaneHalted",
        FAILURE,
        "The upgrade of a control-plane node failed after kubeadm had begun. It is not rolled back, and no "
        "other node starts. The message says which version each component runs.",
        f"Read `beehive job logs {{job}} --node {{node}}` and fix the cause, then {_RETRY} That repeats the command.",
    )
    CONTROL_PLANE_KEPT = (
        "ControlPlaneKept",
        SKIPPED,
        "The job is a rollback or a downgrade, and a kubeadm control plane cannot go back.",
        "Upgrade it to a corrected release instead. The etcd snapshot on the host is for disaster recovery.",
    )
    HOOK_FAILED = (
        "HookFailed",
        FAILURE,
        "A beforeStop hook on the host failed. The service was not stopped, and nothing was replaced.",
        f"Read its output with `beehive job logs {{job}} --node {{node}}`, fix the cause, then {_RETRY}",
    )
    DEFERRED = (
        "Deferred",
        PENDING,
        "A beforeStop hook on the host exited with 75, which means not now, or an inhibitor or a package manager is in "
        "the way of a reboot, or a probe has just begun to fail. The message is the hook's last line, or the cause.",
        "No action is needed. The node has no slot and no cordon, and is asked again.",
    )
    PULL_FAILED = (
        "PullFailed",
        FAILURE,
        "The container runtime could not pull an image of the ImagePrePullJob. imageStatus has its reason.",
        f"Make sure that the image exists and that the host may pull it, then {_RETRY}",
    )
    NEWER = (
        "Newer",
        SKIPPED,
        "The node runs a newer version, and allowDowngrade is false.",
        "To downgrade it, create a job with `allowDowngrade: true`.",
    )
    REJECTED = (
        "Rejected",
        SKIPPED,
        "The host administrator rejected the job with `beehive edge reject`.",
        "Contact the administrator, then create a new job for this node.",
    )
    ABORTED = (
        "Aborted",
        SKIPPED,
        "The job was aborted before the node began to change its host.",
        "Create a new job for the remaining nodes. An aborted job cannot be retried.",
    )
    BUDGET_EXCEEDED = (
        "BudgetExceeded",
        SKIPPED,
        "The node was not started, because more nodes had failed than failureTolerate allows, or because "
        "kubeadm had failed on a control-plane node.",
        f"Fix the nodes that failed, then {_RETRY}",
    )
    NOT_CONNECTED = (
        "NotConnected",
        SKIPPED,
        "The node was not connected to the hub when it was due to start (Failure if onOffline is Fail).",
        "On the host, run `systemctl status beehive-edge` and `beehive edge status`, and check that it can reach the "
        f"hub's port 10000. Then {_RETRY}",
    )
    NOT_READY = (
        "NotReady",
        SKIPPED,
        "The Node was not Ready when it was due to start (Failure if onOffline is Fail).",
        f"Run `kubectl describe node {{node}}` and fix the cause, then {_RETRY} To start it as it is, create a job "
        "with `allowNotReady: true`.",
    )
    NO_LONGER_SELECTED = (
        "NoLongerSelected",
        SKIPPED,
        "The Node's labels changed, and the job's selector no longer selected it when it was due to start.",
        f"To include it again, restore its labels and {_RETRY}",
    )
    NODE_HELD = (
        "NodeHeld",
        SKIPPED,
        "An operator holds the node with `beehive node hold`.",
        f"To include it, run `beehive node release {{node}}`, then {_RETRY}",
    )
    CHANGED_BY_HAND = (
        "ChangedByHand",
        SKIPPED,
        "Somebody has rolled the host back from this version, so a rollout leaves it alone.",
        f"To install the version again, {_RETRY}",
    )
    NO_SUCH_TARGET = (
        "NoSuchTarget",
        SKIPPED,
        "The host does not have the target that the job names. Nothing was changed.",
        f"Run `beehive keadm targets --detect` on the host and restart beehive-edge, then {_RETRY}",
    )
    AGENT_TOO_OLD = (
        "AgentTooOld",
        SKIPPED,
        "The host's agent is older than the previous release, and so starts only its own upgrade. Or the host has "
        "only KubeEdge's EdgeCore, which runs nothing but an upgrade without a `target`.",
        f"Upgrade the agent with the command that `beehive status` prints, or install one, then {_RETRY}",
    )
    VERSION_SKEW = (
        "VersionSkew",
        SKIPPED,
        "The upgrade would skip a Kubernetes minor version, or take the node beyond the oldest API server.",
        f"Upgrade the control plane, then {_RETRY} Go up one minor version per job, or set `allowVersionSkew: true`.",
    )
    DUPLICATE_IDENTITY = (
        "DuplicateIdentity",
        FAILURE,
        "Two hosts are connected under this node's name, usually because one was cloned from the other.",
        "On the copy, stop beehive-edge, delete /etc/beehive/pki and join under a name of its own. Two minutes later, "
        f"{_RETRY}",
    )
    NOT_FOUND = (
        "NotFound",
        FAILURE,
        "No Node of this name exists.",
        "Create a job with the correct name, or retry once `kubectl get node {node}` shows the Node.",
    )
    NOT_AN_EDGE_NODE = (
        "NotAnEdgeNode",
        SKIPPED,
        "The job has no `target`, and names a Node that lacks the label node-role.kubernetes.io/edge.",
        f"If it is an edge node, run `kubectl label node {{node}} node-role.kubernetes.io/edge=`, then {_RETRY}",
    )
    CHECK_FAILED = (
        "CheckFailed",
        FAILURE,
        "A check on the host failed, such as of its resources, its policy or the image. Nothing was changed.",
        "The message names the check. If the job's version, image or digest is wrong, create a corrected job, because "
        f"a retry uses the same values. Otherwise fix the host and {_RETRY}",
    )
    TEMPORARY_FAILURE = (
        "TemporaryFailure",
        SKIPPED,
        "In a rollout's job, the host's check met a fault that may pass, such as a registry that does not answer or "
        "a high load. Nothing was changed. Or it has rolled back for lack of a link that the old version lacks too.",
        "No action is needed, because the rollout tries the node again. If it lasts, fix what the message names.",
    )
    WAITING_CONFIRMATION_FAILED = (
        "WaitingConfirmationFailed",
        FAILURE,
        "The host could not request its administrator's confirmation. Nothing was changed.",
        f"Read `beehive edge logs` on the host, then {_RETRY}",
    )
    CONFIRMATION_EXPIRED = (
        "ConfirmationExpired",
        FAILURE,
        "The host administrator did not respond within the host's time limit. Nothing was changed.",
        f"Contact the administrator, then {_RETRY}",
    )
    BACK_UP_FAILED = (
        "BackUpFailed",
        FAILURE,
        "The backup failed, usually because of a full disk or a corrupt database. Nothing was changed.",
        f"The message says what could not be copied. Fix that on the host, then {_RETRY}",
    )
    UPGRADE_FAILED = (
        "UpgradeFailed",
        FAILURE,
        "The change could not start, or it failed. currentVersion shows the running version.",
        f"Read `beehive edge logs` on the host, then {_RETRY}",
    )
    INTERRUPTED = (
        "Interrupted",
        FAILURE,
        "The attempt was interrupted too often, as by power cuts. The host runs its previous version.",
        f"Find out what restarts the host (`journalctl --list-boots`), then {_RETRY}",
    )
    ROLLED_BACK = (
        "RolledBack",
        FAILURE,
        "The service exited or was found unhealthy, and the previous version or configuration runs again.",
        "For the program's last log lines, run `beehive job logs {job} --node {node}`. If the release or setting is "
        f"at fault, create a job for a corrected one. If the host is, fix it and {_RETRY}",
    )
    ROLLBACK_FAILED = (
        "RollbackFailed",
        FAILURE,
        "The change failed, and the previous state could not be restored. The host needs attention now.",
        "On the host, read `beehive edge logs`, then run the command that the node's message gives. Another command "
        "may restore another version. Backups of programs are below /etc/kubeedge.",
    )
    UNEXPLAINED = (
        "Unexplained",
        FAILURE,
        "The node's final report has an invalid reason code, or a version other than the job's.",
        "Compare the Beehive versions of the host and the cloud, and run `beehive edge status` on the host.",
    )
    CORDON_FAILED = (
        "CordonFailed",
        FAILURE,
        "The Node could not be cordoned, so the node was not started.",
        "Check that the service account may patch Nodes (configs/rbac.yaml), and that no webhook rejects the patch. "
        f"Then {_RETRY}",
    )
    DRAIN_FAILED = (
        "DrainFailed",
        FAILURE,
        "Pods were still on the node after drain.timeoutSeconds. It was not changed, and is uncordoned.",
        f"The message names the Pod and what held it. Fix that, then {_RETRY}",
    )
    TIMED_OUT = (
        "TimedOut",
        UNKNOWN,
        "The node sent no report before its deadline (timeoutSeconds). A later report still counts.",
        f"Run `beehive edge status` on the host. If it is healthy and has nothing to report, {_RETRY}",
    )
    WAITING_CONFIRMATION = (
        "WaitingConfirmation",
        IN_PROGRESS,
        "The node is waiting for the host administrator's confirmation.",
        "On the host, run `beehive edge confirm {job}` or `beehive edge reject {job}`.",
    )
    VERIFYING = (
        "Verifying",
        IN_PROGRESS,
        "The host reported success, and the cloud is waiting for its Node to be healthy (spec.verify). After a late "
        "report, the entry keeps its earlier phase until then.",
        "`beehive job describe {job}` says what is missing.",
    )
    ROLLBACK_REQUESTED = (
        "RollbackRequested",
        IN_PROGRESS,
        "The Node did not become healthy. The host has been told to roll back and has not responded yet.",
        "If it persists, check that the host is connected: `beehive edge status` on the host.",
    )
    ROLLING_BACK = (
        "RollingBack",
        IN_PROGRESS,
        "The Node did not become healthy, and the host is restoring its backup.",
        "Wait for the result.",
    )
    NODE_UNHEALTHY = (
        "NodeUnhealthy",
        FAILURE,
        "The host has the change, but its Node or its probes could not be verified as healthy, and no rollback is "
        "known to have happened. The message says why.",
        "Run `kubectl describe node {node}`. To return to the previous version, run `beehive job rollback {job}`, or "
        "`beehive keadm rollback edge` on a host whose agent cannot run that job.",
    )
    UNHEALTHY = (
        "Unhealthy",
        SUCCESSFUL,
        "The change has succeeded, but the host has since failed or vanished, and has not recovered. It counts against "
        "the tolerance. In a finished job, that was its state at the end.",
        "Run `beehive node describe {node}`. If the change is the cause, run `beehive job rollback {job}`.",
    )
    ROLLBACK_UNSUPPORTED = (
        "RollbackUnsupported",
        FAILURE,
        "The job is a rollback, and the host has only KubeEdge's EdgeCore, which runs none. Nothing was changed.",
        "Run `keadm rollback edge` on the host, or install Beehive's agent and run `beehive job retry {job}`.",
    )
    QUORUM_AT_RISK = (
        "QuorumAtRisk",
        PENDING,
        "The node is waiting, because etcd needs it for its quorum.",
        "`beehive etcd status` shows which member is down; the node starts once it has recovered. With only one or two "
        "voters, create the job with `allowQuorumLoss` instead.",
    )
    BUSY = (
        "Busy",
        PENDING,
        "The host is running another attempt, which the message names.",
        "No action is needed. The node starts when the host is free.",
    )
    CANCELLING = (
        "Cancelling",
        PENDING,
        "The node is still running an attempt that was requeued, and has been told to stop.",
        "No action is needed. The node starts once it has responded.",
    )


REASONS: dict[str, Reason] = {code.value: Reason(code.phase, code.meaning, code.remedy) for code in ReasonCode}
"""The documentation by code, for looking up a code that may be unknown."""

NONE = "none"
"""The metric label for an empty code."""
OTHER = "Other"
"""The metric label for an unknown code that another writer put into the status."""


def bounded(code: str) -> str:
    """Return the code as a metric label, which is never empty and comes from a fixed set."""
    return (code if code in REASONS else OTHER) if code else NONE

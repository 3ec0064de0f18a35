"""The NodeUpgradeJob v1alpha2 types.

`beehive crd` generates the CRD from these Structs, and `kubectl explain` prints their field docstrings. Defaults are
applied both here and in the schema, so an object means the same whether or not the API server filled them in. A
field's annotation has its limits, from which the schema and the validation are derived.
"""

from typing import Annotated, Any, Self

import msgspec
from msgspec import Struct
from msgspec.structs import force_setattr

from beehive.api.objects.meta import Conditions, ObjectMeta
from beehive.api.objects.rehearsal import RehearsalStatus
from beehive.api.objects.remarks.codes import Remark
from beehive.api.objects.waits import WaitStatus
from beehive.api.values import field_types, limits, window_spelling
from beehive.api.values.field_limits import Limit, in_range, matching, max_entries, max_items, max_length, one_of

GROUP = "operations.kubeedge.io"
VERSION = "v1alpha2"
API_VERSION = f"{GROUP}/{VERSION}"
KIND = "NodeUpgradeJob"
PLURAL = "nodeupgradejobs"
FINALIZER = "kubeedge.io/nodeupgradejob-controller"
DEFAULT_IMAGE = "kubeedge/installation-package"
DEFAULT_TIMEOUT = 300

# The phases of a job.
NEW = ""
INIT = "Init"
IN_PROGRESS = "InProgress"
COMPLETED = "Completed"
FAILURE = "Failure"
# The phases of an entry, in addition to IN_PROGRESS and FAILURE. `Skipped` does not exist in KubeEdge.
PENDING = "Pending"
SUCCESSFUL = "Successful"
UNKNOWN = "Unknown"
SKIPPED = "Skipped"
# The actions of an upgrade, capitalised as in KubeEdge.
CHECK = "Check"
WAITING_CONFIRMATION = "WaitingConfirmation"
BACK_UP = "BackUp"
UPGRADE = "Upgrade"
ROLL_BACK = "RollBack"
# The results of a node's prefetch.
PREFETCH_DONE = "Done"
PREFETCH_FAILED = "Failed"

_Operator = Annotated[str, one_of("In", "NotIn", "Exists", "DoesNotExist", complaint="not an operator; write {}")]
_SelectedValue = Annotated[field_types.LabelValue, Limit({"default": ""})]
"""Without a default, the API server would drop a label whose value is null, and select more nodes."""
_TOKEN = Limit(
    {"maxLength": limits.MAX_TOKEN_LENGTH},
    lambda token: len(token) <= limits.MAX_TOKEN_LENGTH and token.isprintable(),
    lambda _: "it is too long or contains control characters",
)
_NodeVersions = Annotated[
    dict[
        str,
        Annotated[
            str, matching(limits.ANY_VERSION, limits.MAX_VERSION_LENGTH, field_types.NOT_A_VERSION, in_crd="pattern")
        ],
    ],
    max_entries(limits.MAX_NODES),
    Limit({"x-kubernetes-map-type": "atomic"}),  # Otherwise managedFields would repeat every node's name.
]


class SelectorRequirement(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One requirement on the labels of a node."""

    key: field_types.LabelKey
    """The label key."""
    operator: _Operator
    """In, NotIn, Exists or DoesNotExist."""
    values: Annotated[tuple[field_types.LabelValue, ...] | None, max_items(256)] = None
    """The values for In and NotIn. Exists and DoesNotExist take none."""


class LabelSelector(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Selects nodes by their labels; an empty selector selects all."""

    match_labels: Annotated[
        dict[field_types.LabelKey, _SelectedValue] | None, max_entries(limits.MAX_SELECTOR_TERMS)
    ] = None
    """Labels that a node must have, with these values."""
    match_expressions: Annotated[tuple[SelectorRequirement, ...] | None, max_items(limits.MAX_SELECTOR_TERMS)] = None
    """Requirements that must all be met, in addition to matchLabels."""


class RegistryAPI(Struct, frozen=True, kw_only=True, rename="camel"):
    """A registry that the cloud queries for digests. Neither field is ever sent to a node."""

    host: field_types.RegistryHost
    """The host of the registry, without a scheme, and with its port unless that is 443. The cloud contacts only the
    hosts on its allow-list."""
    token: Annotated[str, _TOKEN]
    """Bearer token for the registry."""


class ImageDigests(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The required digests, each of the image index or of the platform's manifest."""

    amd64: field_types.Digest | None = None
    """The digest for amd64 nodes: sha256: and 64 digits of 0-9 and a-f. An empty string is ignored."""
    arm64: field_types.Digest | None = None
    """The digest for arm64 nodes: sha256: and 64 digits of 0-9 and a-f. An empty string is ignored."""
    digests: field_types.Digests | None = None
    """The digests for other architectures, such as arm/v7 or riscv64."""
    registry_api: RegistryAPI | None = msgspec.field(name="registryAPI", default=None)
    """The registry in which the cloud looks up the digests if none are given."""

    def by_architecture(self) -> dict[str, str]:
        """Return the digests by architecture, omitting empty ones."""
        named = {"amd64": self.amd64, "arm64": self.arm64, **(self.digests or {})}
        return {architecture: digest for architecture, digest in named.items() if digest}


class Verification(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """How the cloud verifies a Node after its host has reported success."""

    node: Annotated[str, one_of(*limits.VERIFY_MODES)] = "Auto"
    """Required: the Node must be Ready and, if it reports the version of the upgraded program, show the new version.
    Auto: the same, except that a Node without a Lease in kube-node-lease only must not turn NotReady. None: the host's
    report is enough. Default Auto."""
    timeout_seconds: field_types.Timeout = DEFAULT_TIMEOUT
    """Seconds that the Node has to become healthy, after which the host is told to roll back. Time in which the API
    server was unreachable or no leader ran does not count. Default 300."""
    min_ready_seconds: field_types.Seconds = 0
    """Seconds for which the Node must stay healthy. Default 0."""
    pods: bool = False
    """Whether the node's Pods that were Ready before the upgrade must be Ready again. Pods that were deleted or have
    completed do not count. It needs the chart value allowPodVerification. Default false."""


class Rollback(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The settings of a job that restores local backups."""

    job: field_types.JobName = ""
    """The name of the job that is rolled back. A ConfigUpdateJob needs it; in an upgrade it is for information."""
    node_versions: _NodeVersions | None = None
    """By node name, the version to return to, for the nodes whose previous version is not spec.version."""
    restore_data: bool = False
    """Whether each host also replaces its target's data with the backup's, and so loses what the service has stored
    since the upgrade. That also works after a rollback that has kept the data. Default false."""


class RollbackKeepingData(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The settings of a job that restores local backups without their data."""

    job: field_types.JobName = ""
    """The name of the job that is rolled back, for information."""


_Exceptions = Annotated[
    tuple[field_types.Date, ...],
    max_items(limits.MAX_WINDOW_EXCEPTIONS, "a window has at most {most} dates; remove those that have passed"),
]


class Window(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A recurring period in which nodes may start."""

    days: Annotated[tuple[field_types.Day, ...] | None, max_items(len(limits.DAYS), "list each day once")] = None
    """The days on which the window opens: Mon, Tue, Wed, Thu, Fri, Sat, Sun, their full names in any case, or ranges
    such as Mon-Fri. Default every day."""
    start: Annotated[str, field_types.clock(limits.CLOCK, "22:00")]
    """The local time at which the window opens, such as "22:00". It is inclusive."""
    end: Annotated[str, field_types.clock(limits.END_CLOCK, "04:00")]
    """The local time at which the window closes, such as "04:00" or "24:00". It is exclusive. A time before start is on
    the next day."""
    time_zone: field_types.TimeZone = ""
    """An IANA time zone such as Europe/Berlin. With timeZoneLabel, it applies to the nodes that lack the label.
    Otherwise the default is UTC."""
    time_zone_label: Annotated[
        str, field_types.label_key("not a label key; write one like example.com/zone", or_empty=True)
    ] = ""
    """The key of a Node label that holds each node's time zone, with dots for slashes: Europe.Berlin. The window never
    opens for a node whose zone is not known."""
    except_: _Exceptions | None = msgspec.field(name="except", default=None)
    """The local dates on which the window does not open, such as "2027-12-24"."""

    def __post_init__(self) -> None:
        """Hold the canonical form, so that no code depends on how a window was written."""
        force_setattr(self, "days", self.days and window_spelling.days(self.days))
        force_setattr(self, "start", window_spelling.clock(self.start))
        force_setattr(self, "end", window_spelling.clock(self.end))
        force_setattr(self, "time_zone", window_spelling.zone(self.time_zone))


_GroupKey = Annotated[str, field_types.label_key("not a label key; write one like site")]


class DisruptionBudget(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A limit on the nodes that are unavailable at the same time."""

    group_by: Annotated[tuple[_GroupKey, ...] | None, max_items(8, "at most {most} label keys")] = None
    """The keys of Node labels, such as site. Nodes with the same values form a group, and a missing label counts as a
    value of its own. By default all Nodes of the cluster form one group."""
    max_unavailable: field_types.Concurrency = 1
    """How many nodes of a group may be unavailable. Nodes in progress for any job count, and so do Nodes that are not
    Ready, are cordoned for any reason or lack a healthy target. Default 1."""


class Drain(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """How a node's Pods are evicted before its upgrade."""

    timeout_seconds: field_types.Timeout = 600
    """Seconds after which a node that still has Pods fails with DrainFailed and is uncordoned. Default 600."""
    delete_empty_dir_data: bool = False
    """Whether Pods with emptyDir volumes are evicted, which deletes that data. Default false."""
    force: bool = False
    """Whether Pods that nothing creates again are evicted: those without a controller, and those whose Job would
    fail. Default false."""
    skip_wait_for_delete_seconds: field_types.Seconds | None = None
    """Seconds after which the drain no longer waits for a Pod whose deletion is overdue, as with kubectl drain
    --skip-wait-for-delete-timeout. By default it waits for every Pod."""


class ObjectSelection(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Selects Kubernetes objects of one kind. The chart value waitForResources must list its resource."""

    api_version: Annotated[
        str, matching(limits.API_VERSION, limits.MAX_NAME_LENGTH, "not an API version; write one like apps/v1")
    ]
    """The API version of the objects, such as v1 or ceph.rook.io/v1."""
    kind: Annotated[str, matching(limits.KIND, limits.MAX_LABEL_LENGTH, "not a kind; write one like Pod")]
    """Their kind, such as Pod or CephCluster. It cannot be Secret."""
    namespace: Annotated[str, field_types.subdomain("not a valid name", limits.MAX_LABEL_LENGTH)] = ""
    """Their namespace. By default the objects of all namespaces are selected."""
    name: Annotated[str, field_types.subdomain("not a valid name")] = ""
    """Selects only the objects with this name."""
    label_selector: LabelSelector | None = None
    """Selects only the objects with these labels."""


class WaitCondition(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Something that must hold before each node starts. Set either query, or objects and expr."""

    name: Annotated[
        str,
        field_types.NOT_EMPTY,
        matching(limits.TARGET, limits.MAX_LABEL_LENGTH, "not a valid name; write one like ceph-health"),
    ]
    """The name of the entry in status.waiting, such as ceph."""
    query: Annotated[str, max_length(2048, "use a recording rule")] = ""
    """A PromQL instant query that must return no series."""
    objects: ObjectSelection | None = None
    """The objects for each of which expr must be true."""
    expr: Annotated[str, max_length(1024, "use several entries")] = ""
    """A CEL expression with the variables object, now and node. The last has the name and the labels of the node
    whose turn it is."""
    allow_empty: bool = False
    """Whether the entry passes if it selects no object. Default false."""


class Prefetch(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """How nodes download the image ahead of their upgrade."""

    concurrency: field_types.Concurrency = 10
    """The maximum number of nodes that download at once. Default 10."""


class Rehearse(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The nodes of a rehearsal. They stand here so that whatever drops this field finds no node to change."""

    node_names: field_types.NodeNames | None = None
    """The names of the nodes to check, at most 5000. Set either nodeNames or labelSelector."""
    label_selector: LabelSelector | None = None
    """Selects the nodes to check by their labels. Set either nodeNames or labelSelector."""


_DEFAULT_VERIFICATION = Verification()
_Windows = Annotated[
    tuple[Window, ...], max_items(16, "a job has at most {most} windows; list several days in one window")
]
_WaitFor = Annotated[tuple[WaitCondition, ...], max_items(16, "a job has at most {most} entries; combine some of them")]


class NodeUpgradeJobSpec(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The nodes to upgrade, the target version and the rollout settings. Only suspend, abort, retry and
    ttlSecondsAfterFinished can change.
    """

    version: field_types.AnyVersion
    """The version to upgrade to, such as v1.23.1, v1.30.4+k3s1 or v1.23.1-acme.5. 1.12.1 is read as v1.12.1."""
    node_names: field_types.NodeNames | None = None
    """The names of the nodes, at most 5000. A repeated name counts once. Set either nodeNames or labelSelector."""
    label_selector: LabelSelector | None = None
    """Selects the edge nodes that have these labels when the job starts. A node that no longer has them when it is due
    to start is skipped. Set either nodeNames or labelSelector."""
    image: field_types.Image = DEFAULT_IMAGE
    """The repository of the installation image. The tag is derived from version, so a tag or digest given here is
    ignored. A repository without a host is on docker.io. Default kubeedge/installation-package."""
    image_digest_gatter: Annotated[ImageDigests | None, field_types.NULLABLE] = None
    """The digests that the image must have, by architecture. (The field's spelling is KubeEdge's.) A node whose
    architecture is missing fails its check. By default any digest is accepted."""
    upgrade_tool: field_types.Tool = "keadm"
    """The name of the provider that performs the upgrade on the host. A node that does not have it fails its check.
    An empty string is read as keadm. Default keadm."""
    timeout_seconds: field_types.Seconds = DEFAULT_TIMEOUT
    """Seconds that a node may go without a report, counted from its start or its last progress report. After that it
    counts as failed (Unknown). 0 is read as 300. Default 300."""
    concurrency: field_types.Concurrency = 1
    """The maximum number of nodes in progress at once. A node that is waiting for its administrator's confirmation or
    is being verified keeps its slot. Default 1."""
    failure_tolerate: field_types.FailureShare = "0.1"
    """The share of the job's nodes that may fail before no further node is started: a ratio from 0 to 1 such as 0.1, or
    a percentage such as 10%. It is compared exactly, without rounding. A host that has become unhealthy since its
    change counts until it recovers. Default 0.1."""
    check_items: field_types.CheckItems | None = None
    """The resources that each node checks before it begins: cpu, mem, disk. The limits are in the host's own
    configuration, by default 80 % used. Default none."""
    require_confirmation: bool = False
    """Whether the administrator of each host must confirm the task on that host. A rejection is final. Default
    false."""
    on_offline: Annotated[str, one_of(*limits.ON_OFFLINE, "")] = "Skip"
    """What to do with a node that is not connected or not Ready when it is due to start: Skip, Wait or Fail. With Wait,
    the job waits indefinitely. An empty string is read as Skip. Default Skip."""
    allow_downgrade: bool = False
    """Whether a node that runs a newer version is downgraded. Otherwise it is skipped. Default false."""
    suspend: bool = False
    """While true, no further node is started, and nodes in progress finish. It can change at any time. Default
    false."""
    abort: bool = False
    """Once true, no further node is started, nodes that have not begun to change their host stop, and the job ends.
    It cannot be undone. Default false."""
    retry: Annotated[int, in_range(0, limits.MAX_RETRIES)] = 0
    """Increase it to retry the nodes that failed, timed out, or were skipped because they were offline or the failure
    budget was exceeded. It can only increase. Default 0."""
    verify: Verification | None = None
    """How the cloud verifies each Node after its host has reported success. Until then the node keeps its slot and its
    cordon, with the reason code Verifying. If it is omitted, the defaults of its fields apply."""
    allow_not_ready: bool | None = None
    """Whether a connected node is started even if its Node is not Ready, or if it fails its probes together with the
    unchanged hosts. Default false."""
    rollback: Rollback | None = None
    """If set, each host returns to spec.version from its local backup, and downloads nothing. It keeps today's data
    unless restoreData is set. It implies allowDowngrade and allowNotReady."""
    ttl_seconds_after_finished: field_types.Seconds | None = None
    """Seconds after which the finished job is deleted. It can change at any time. A deleted job cannot be retried or
    rolled back, and a GitOps tool would create it again. By default the job is kept."""
    target: field_types.Target | None = None
    """The name of what is upgraded on each host, such as edgecore, kubelet, kubernetes, k3s or beehive. A node whose
    agent does not report that target is skipped. By default each host's default target is upgraded."""
    allow_version_skew: bool | None = None
    """Whether a node may be taken beyond the oldest API server's minor version or across a skipped minor version, and
    may start before the job's control-plane nodes. Default false."""
    allow_quorum_loss: bool | None = None
    """Whether an etcd node is started even if etcd needs it for its quorum, or if that is not known. Clusters with one
    or two voters need it. Default false."""
    windows: _Windows | None = None
    """The maintenance windows. A node starts only inside one of them, and does not stop its service after that window
    has closed. Waiting uses no timeout and no failure budget. By default nodes start at any time."""
    disruption_budget: DisruptionBudget | None = None
    """Limits how many nodes of a group, such as a site, are unavailable at once. By default there is no limit."""
    drain: Drain | None = None
    """If set, each node's Pods are evicted before it starts, as by kubectl drain --ignore-daemonsets. It needs the
    chart value allowDrain. By default a node is only cordoned."""
    prefetch: Prefetch | None = None
    """If set, each node downloads and checks the image before it starts: without a cordon or a slot, also outside the
    windows and while the job is suspended. By default a node downloads the image once it has started."""
    skip_drain: bool | None = None
    """Whether the targets kubelet and kubernetes leave the Pods running when a node's minor version changes. By default
    they drain the node then, even without drain. Default false."""

    def __post_init__(self) -> None:
        """Read an empty string as the default, because a template renders a value that is not set that way."""
        if not self.upgrade_tool:
            force_setattr(self, "upgrade_tool", "keadm")
        if not self.on_offline:
            force_setattr(self, "on_offline", "Skip")

    rollback_keeping_data: RollbackKeepingData | None = None
    """The same as rollback without restoreData. The cloud side of the previous release keeps the data only with this
    field, so `beehive job rollback` writes it."""
    wait_for: _WaitFor | None = None
    """What must hold before each node is cordoned and started. Waiting uses no timeout and no failure budget. A
    rollback does not wait, and neither does a node whose target is Down or Unhealthy. By default nothing is checked."""
    pause_seconds: field_types.Seconds | None = None
    """Seconds for which no node starts after one has finished. The same nodes are exempt as from waitFor. Default 0."""
    rehearse: Rehearse | None = None
    """If set in place of nodeNames and labelSelector, the job changes nothing. Its nodes only run its checks, and
    status.rehearsal lists all obstacles. It is deleted an hour after its end, unless it has another TTL."""

    def rehearsed(self) -> Self:
        """Return the spec of the real job that this one rehearses, or this spec if it is no rehearsal."""
        if self.rehearse is None:
            return self
        return msgspec.structs.replace(self, rehearse=None, **msgspec.structs.asdict(self.rehearse))

    @property
    def is_rollback(self) -> bool:
        """Whether the hosts return to their local backups, with or without the data."""
        return self.rollback is not None or self.rollback_keeping_data is not None

    @property
    def restores_data(self) -> bool:
        """Whether a person has asked for the data of the backups."""
        return self.rollback is not None and self.rollback.restore_data and self.rollback_keeping_data is None

    def verification(self) -> Verification:
        """Return `verify`, or the defaults if it is omitted."""
        return self.verify or _DEFAULT_VERIFICATION

    def version_for(self, node: str) -> str:
        """Return the version that the job installs on this node."""
        versions = self.rollback.node_versions if self.rollback else None
        return versions.get(node, self.version) if versions else self.version

    def starts_not_ready(self) -> bool:
        """Return whether a connected node is started even if its Node is not Ready."""
        return bool(self.allow_not_ready) or self.is_rollback


class ActionResult(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The result of one action on a node."""

    action: Annotated[str, one_of(CHECK, WAITING_CONFIRMATION, BACK_UP, UPGRADE, ROLL_BACK)]
    """Check, WaitingConfirmation, BackUp, Upgrade or RollBack."""
    status: field_types.Truth
    """True if the action succeeded, otherwise False."""
    reason: field_types.Message = ""
    """Why the action failed."""
    time: str = ""
    """When the action ended, in RFC 3339, UTC, whole seconds."""


class ImageResult(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The result for one image of an ImagePrePullJob on one node."""

    image: str
    """The image as the job names it."""
    status: field_types.Truth = ""
    """True if the node has the image, False if its pull failed, and Unknown while it is being pulled."""
    reason: str = ""
    """The container runtime's reason for a failure, or why the image is not pinned."""


class NodeEntry(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, gc=False):
    """The state of one node in a job."""

    node_name: field_types.ReportedName
    """The name of the node."""
    phase: Annotated[str, one_of(PENDING, IN_PROGRESS, SUCCESSFUL, FAILURE, UNKNOWN, SKIPPED)]
    """Pending, InProgress, Successful, Failure, Unknown (no report before the deadline) or Skipped."""
    reason_code: field_types.Word = ""
    """A CamelCase reason for the phase, such as AlreadyAtVersion, Verifying, CheckFailed or RolledBack."""
    reason: field_types.Message = ""
    """A human-readable message of at most 256 characters."""
    action_flow: Annotated[tuple[ActionResult, ...] | None, max_items(64)] = None
    """The finished actions, in order. Large jobs keep them only for nodes that failed."""
    historic_version: field_types.ReportedVersion = ""
    """The version before this job."""
    current_version: field_types.ReportedVersion = ""
    """The running version, as last reported by the node. Large jobs omit it if it equals the job's version."""
    attempt: field_types.Count = 0
    """The attempt number. The first is 1, and a retry sets it to spec.retry + 1."""
    revision: field_types.Serial = 0
    """The revision of the node's last applied report, or 0 before the first."""
    since: str = ""
    """When the entry entered its current state or last made progress, in RFC 3339, UTC."""
    wait_seconds: field_types.RareCount = 0
    """While the node waits for its administrator's confirmation, for how many seconds it will wait. 0 means one
    hour. For a Deferred node, the seconds until it is asked again. Otherwise the seconds that its host may stay silent
    beyond the timeout, such as for a reboot."""
    was_broken: bool | None = None
    """Whether the host was already down or unhealthy when its turn came. If it is so after a successful change too,
    that does not count against failureTolerate."""
    prefetch: field_types.Word | None = None
    """With spec.prefetch: Done once the node has the image, or Failed if its last try failed. Such a node is tried
    again later, and does not wait for that when its turn comes."""
    image_status: tuple[ImageResult, ...] | None = None
    """The result for each image. Large jobs keep it only for the images that failed."""
    changes: tuple[str, ...] | None = None
    """The settings that change on this node, each with its old and its new value. Secrets are masked. Large jobs omit
    them."""
    remarks: Annotated[tuple[Remark, ...] | None, max_items(128)] = None
    """What the host has done or noticed besides its result, such as the files that it has replaced."""
    remark_bits: str = ""
    """In a job that has no room for remarks, their codes as the bits of a hexadecimal number. `beehive job describe`
    explains them, and status.warnings counts them."""


class NodeLog(Struct, frozen=True, kw_only=True, rename="camel"):
    """The last log lines of the program whose upgrade failed on one node."""

    node_name: field_types.ReportedName
    """The name of the node."""
    attempt: field_types.Count
    """The attempt that failed."""
    lines: Annotated[tuple[str, ...], max_items(limits.MAX_LOG_LINES)]
    """The lines, oldest first. The host removes what looks like a password, a token or a key."""


class Build(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The image that the first node of one architecture resolved. The other nodes must install the same program."""

    architecture: str
    """The architecture as images name it, such as amd64."""
    program: str
    """The digest of the program in the image."""
    manifest: str = ""
    """The digest of the image's manifest, if the node's source has one."""
    index: str = ""
    """The digest of the image index, if the node's source has one."""

    def matches(self, other: Build) -> bool:
        """Return whether both are the same program or the same image. Hosts may take different files from one image."""
        return self.program == other.program or (bool(self.manifest) and self.manifest == other.manifest)


class JobStatus(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The progress of a job. Apart from Node annotations, it is the controller's only persistent state."""

    phase: Annotated[str, one_of(NEW, INIT, IN_PROGRESS, COMPLETED, FAILURE)]
    """Init, InProgress, Completed or Failure; empty for a new job."""
    reason: field_types.Message = ""
    """A CamelCase reason for the result, such as Aborted or BudgetExceeded. The conditions have the message."""
    observed_generation: field_types.Serial = 0
    """The generation of the spec that the controller last acted on."""
    observed_retry: field_types.Count = 0
    """The value of spec.retry that the controller last acted on."""
    start_time: field_types.Time | None = None
    """When the nodes were selected, in RFC 3339, UTC."""
    completion_time: field_types.Time | None = None
    """When the job ended, in RFC 3339, UTC."""
    digests: field_types.Digests | None = None
    """The digests that the cloud looked up at the start, by architecture. They apply to every node of the job."""
    builds: Annotated[tuple[Build, ...] | None, max_items(limits.MAX_ARCHITECTURES)] = None
    """If the job has no digests, the build that its first node of each architecture resolved. It binds the others."""
    drains_kubelets: bool | None = None
    """Whether a node is drained when its kubelet's minor version changes, although spec.drain is not set. That is
    decided at the start."""
    total: field_types.Count = 0
    """The number of nodes."""
    pending: field_types.Count = 0
    """The number of nodes that have not been started."""
    in_progress: field_types.Count = 0
    """The number of nodes in progress."""
    successful: field_types.Count = 0
    """The number of nodes that succeeded."""
    failed: field_types.Count = 0
    """The number of nodes that failed, including those that were rolled back."""
    skipped: field_types.Count = 0
    """The number of nodes that were left unchanged. They never count as failed."""
    unknown: field_types.Count = 0
    """The number of nodes that sent no report before their deadline. They count against failureTolerate."""
    prefetched: field_types.Count | None = None
    """With spec.prefetch, the number of nodes that have downloaded and checked the image ahead of their turn."""
    done: field_types.Word = ""
    """The finished nodes and the total, such as 7/10."""
    waiting: field_types.Message = ""
    """A message that says what the job is waiting for."""
    waits: Annotated[tuple[WaitStatus, ...] | None, max_items(64)] = None
    """What waiting says, as a list with a code, the nodes and a remedy for each reason."""
    conditions: Conditions | None = None
    """Accepted, Progressing, Complete, Failed and Suspended, for kubectl wait."""
    node_status: Annotated[tuple[NodeEntry, ...] | None, max_items(limits.MAX_NODES)] = None
    """An entry for each node of the job, in a fixed order."""
    logs: Annotated[tuple[NodeLog, ...] | None, max_items(limits.MAX_LOGS)] = None
    """The logs of the first 32 nodes that failed, as far as the object has room. `beehive job logs` prints them."""
    warnings: dict[str, field_types.Count] | None = None
    """For each code of a remark that warns, such as VolumesEmptied, the number of nodes that have it."""
    rehearsal: RehearsalStatus | None = None
    """With spec.rehearse, the progress and the findings. Such a job has no nodeStatus."""
    v1alpha1: dict[str, Any] | None = None
    """The parts of a status written through v1alpha1 that this version cannot express. Only the conversion webhook uses
    it."""


class NodeUpgradeJob(Struct, frozen=True, kw_only=True, rename="camel"):
    """NodeUpgradeJob upgrades the software on edge nodes, a few at a time, and stops if too many fail."""

    metadata: ObjectMeta
    """Standard object metadata."""
    spec: NodeUpgradeJobSpec
    """The nodes to upgrade, the target version and the rollout settings. Only suspend, abort, retry and
    ttlSecondsAfterFinished can change.
    """
    status: JobStatus = JobStatus(phase=NEW)
    """The progress of the job. Only the controller writes it."""
    api_version: str = API_VERSION
    """The API version of this object."""
    kind: str = KIND
    """Always NodeUpgradeJob."""

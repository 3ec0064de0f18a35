"""The NodeUpgradeJob v1alpha1 types, for old clients.

This version is served but not stored; `convert` translates to and from v1alpha2. The status has the shape given in
KubeEdge's upgrade proposal. It also keeps the fields that KubeEdge's v1alpha1 controllers write (`nodeStatus`, `event`,
`action` and others), so that their objects apply unchanged. The defaults are those of v1alpha2, and `kubectl explain
--api-version` prints the field docstrings.
"""

from typing import Annotated, Any

import msgspec
from msgspec import Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.api.objects.nodeupgradejob import DEFAULT_IMAGE, DEFAULT_TIMEOUT, GROUP, LabelSelector, RegistryAPI
from beehive.api.values import field_types, limits
from beehive.api.values.field_limits import matching, max_items, one_of

VERSION = "v1alpha1"
API_VERSION = f"{GROUP}/{VERSION}"

# The states of a job or a node. The state is empty before the start.
UPGRADING = "upgrading"
COMPLETED = "completed"
SUCCESS = "upgrade_success"
ROLLED_BACK = "upgrade_failed_rollback_success"
ROLLBACK_FAILED = "upgrade_failed_rollback_failed"
RESULTS = (SUCCESS, ROLLED_BACK, ROLLBACK_FAILED)


class ImageDigest(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The required digest. v1alpha1 has one for all architectures."""

    value: field_types.Digest | None = None
    """The digest for both amd64 and arm64 nodes: sha256: and 64 digits of 0-9 and a-f. An empty string is ignored. In
    v1alpha2 each architecture has its own."""
    registry_api: RegistryAPI | None = msgspec.field(name="registryAPI", default=None)
    """The registry in which the cloud looks up the digest if none is given."""


class JobSpec(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The nodes to upgrade, the target version and the rollout settings. None of it can change."""

    version: Annotated[
        str, matching(limits.VERSION, limits.MAX_VERSION_LENGTH, field_types.NOT_A_VERSION, in_crd="rule")
    ]
    """The version to upgrade to, such as v1.23.1, v1.30.4+k3s1 or v1.23.1-acme.5. 1.12.1 is read as v1.12.1."""
    upgrade_tool: field_types.Tool = "keadm"
    """The name of the provider that performs the upgrade on the host. A node that does not have it fails its check.
    An empty string is read as keadm. Default keadm."""
    timeout_seconds: field_types.Seconds = DEFAULT_TIMEOUT
    """Seconds that a node may go without a report, counted from its start or its last progress report. After that it
    counts as failed. 0 is read as 300. Default 300."""
    node_names: field_types.NodeNames | None = None
    """The names of the nodes, at most 5000. A repeated name counts once. Set either nodeNames or labelSelector."""
    label_selector: LabelSelector | None = None
    """Selects the nodes by their labels, once, when the job starts. Set either nodeNames or labelSelector."""
    image: field_types.Image = DEFAULT_IMAGE
    """The repository of the installation image. The tag is derived from version, so a tag or digest given here is
    ignored. A repository without a host is on docker.io. Default kubeedge/installation-package."""
    image_digest_gatter: Annotated[ImageDigest | None, field_types.NULLABLE] = None
    """The digest that the image must have. (The field's spelling is KubeEdge's.) By default any digest is accepted."""
    concurrency: field_types.Concurrency = 1
    """The maximum number of nodes in progress at once. A node that is waiting for its administrator's confirmation or
    is being verified keeps its slot. Default 1."""
    failure_tolerate: field_types.FailureShare = "0.1"
    """The share of the job's nodes that may fail before no further node is started: a ratio from 0 to 1 such as 0.1, or
    a percentage such as 10%. It is compared exactly, without rounding. Default 0.1."""
    check_items: field_types.CheckItems | None = None
    """The resources that each node checks before it begins: cpu, mem, disk. The limits are in the host's own
    configuration, by default 80 % used. Default none."""
    require_confirmation: bool = False
    """Whether the administrator of each host must confirm the upgrade on that host. A rejection is final. Default
    false."""


class History(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The last upgrade of a node by this job."""

    history_id: field_types.ReportedName = msgspec.field(name="historyID", default="")
    """The ID of the upgrade: the job's UID, a dot, and the attempt number."""
    from_version: field_types.ReportedVersion = ""
    """The version before the upgrade."""
    to_version: field_types.ReportedVersion = ""
    """The target version."""
    result: Annotated[str, one_of("", *RESULTS)] = ""
    """upgrade_success, upgrade_failed_rollback_success or upgrade_failed_rollback_failed. It is empty until there is a
    result, and for a node that ended without an upgrade."""
    reason: field_types.Message = ""
    """A human-readable message, or the reason code if there is none."""
    upgrade_time: field_types.Word = ""
    """When the upgrade started or last made progress, in RFC 3339, UTC."""


class NodeState(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One node of a job."""

    node_name: field_types.ReportedName
    """Name of the node."""
    state: field_types.Word = ""
    """Empty before the node starts, then upgrading, and finally completed."""
    history: History | None = None
    """The last upgrade of this node by this job."""


class KubeEdgeNodeState(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One node, as KubeEdge's v1alpha1 controller writes it."""

    node_name: field_types.ReportedName
    """Name of the node."""
    state: field_types.Word = ""
    """State, such as Checking, BackingUp, Upgrading, Successful or Failed."""
    event: field_types.Word = ""
    """Event that led to the state, such as Check, Backup, Upgrade or TimeOut."""
    action: field_types.Word = ""
    """The result of the event: Success, Failure or Confirmation."""
    reason: field_types.Message = ""
    """Why the event failed."""
    time: field_types.Word = ""
    """When the event occurred, in RFC 3339, UTC."""


class JobStatus(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The progress of a job."""

    state: field_types.Word = ""
    """Empty for a new job, then upgrading, and finally completed. KubeEdge's controller writes other values, such as
    Successful."""
    reason: field_types.Message = ""
    """A CamelCase reason for the result, such as Aborted or BudgetExceeded."""
    status: Annotated[tuple[NodeState, ...] | None, max_items(limits.MAX_NODES)] = None
    """An entry for each node of the job, in a fixed order."""
    node_status: Annotated[tuple[KubeEdgeNodeState, ...] | None, max_items(limits.MAX_NODES)] = None
    """The entries that KubeEdge's v1alpha1 controller writes. They are preserved, and used if status is missing."""
    event: field_types.Word = ""
    """KubeEdge's last event of the job. It is preserved unchanged."""
    action: field_types.Word = ""
    """The result of KubeEdge's last event. It is preserved unchanged."""
    time: field_types.Word = ""
    """The time of KubeEdge's last event. It is preserved unchanged."""
    current_version: field_types.ReportedVersion = ""
    """An unused KubeEdge field. It is preserved unchanged."""
    historic_version: field_types.ReportedVersion = ""
    """An unused KubeEdge field. It is preserved unchanged."""
    v1alpha2: dict[str, Any] | None = None
    """The v1alpha2 status, if this version cannot express it. Only the conversion webhook uses it."""
    v1alpha2_spec: dict[str, Any] | None = None
    """The spec fields that only v1alpha2 has, if they do not fit into the annotations. Only the conversion webhook uses
    it."""


class NodeUpgradeJob(Struct, frozen=True, kw_only=True, rename="camel"):
    """NodeUpgradeJob upgrades the software on edge nodes, a few at a time, and stops if too many fail. This version,
    v1alpha1, is served for old clients. v1alpha2 has more fields, such as onOffline, suspend, abort, retry, verify and
    rollback."""

    metadata: ObjectMeta
    """Standard object metadata."""
    spec: JobSpec
    """The nodes to upgrade, the target version and the rollout settings. None of it can change."""
    status: JobStatus = JobStatus()
    """The progress of the job. Only the controller writes it."""
    api_version: str = API_VERSION
    """The API version of this object."""
    kind: str = "NodeUpgradeJob"
    """Always NodeUpgradeJob."""

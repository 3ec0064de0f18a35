"""A Pod as the container runtime has it, and as Kubernetes describes it. Only the fields that Beehive uses appear."""

from msgspec import Struct
from msgspec.structs import replace

from beehive.api.objects.nodeupgradejob import LabelSelector
from modules.upgrader.host.discovery import setting


class Container(Struct, frozen=True, omit_defaults=True):
    """The newest instance of one of a Pod's containers."""

    id: str
    attempt: int = 0
    """How many instances the kubelet has made before this one."""
    is_running: bool = True
    age: float = 0.0
    exit_code: int | None = None
    follows_exit: bool = False
    """Whether an earlier instance has exited in the same sandbox. A boot makes a new sandbox."""
    last_exit_code: int | None = None
    """How that earlier instance has exited."""
    stopped_for: float = 0.0
    """The seconds since its own exit."""


class RuntimePod(Struct, frozen=True, omit_defaults=True):
    """A Pod that has a sandbox in the runtime."""

    name: str
    """Its namespace and its name, as in `shop/till`."""
    uid: str
    containers: dict[str, Container]
    is_static: bool = False
    manifest: str = ""
    """The name in a static Pod's manifest, once that is known."""
    has_sandbox: bool = True
    """Whether one of its sandboxes is ready. The kubelet stops that of a Pod which it has ended."""
    owner: str = ""
    """The UID of a watched Pod's controller."""
    has_device: bool = False
    """Whether a watched Pod requests a resource of a device plug-in."""
    awaits_successor: bool = False
    """Whether a watched Pod was ended by Beehive's reboot, so that the next one of its controller takes its place."""

    @property
    def key(self) -> str:
        """What identifies it. A static Pod's UID changes with its manifest, and may change with the kubelet."""
        return self.name if self.is_static else self.uid

    @property
    def has_run(self) -> bool:
        """Whether one of its containers has run. The runtime gives the code 128 to one that it cannot start."""
        return any(one.is_running or one.exit_code not in (None, 128) for one in self.containers.values())


class Owner(Struct, frozen=True):
    """An entry of `ownerReferences`."""

    uid: str = ""
    controller: bool | None = None


class Metadata(Struct, frozen=True, rename="camel"):
    """A Pod's `metadata`."""

    name: str
    namespace: str = "default"
    uid: str = ""
    deletion_timestamp: str | None = None
    owner_references: tuple[Owner, ...] | None = None
    annotations: object = None


class ContainerProbe(Struct, frozen=True, rename="camel"):
    """A container's startup or readiness probe, with Kubernetes' defaults."""

    initial_delay_seconds: int = 0
    period_seconds: int = 10
    failure_threshold: int = 3


class ExitCodes(Struct, frozen=True):
    """The condition of a `RestartRule`."""

    operator: str = "In"
    values: tuple[int, ...] = ()


class RestartRule(Struct, frozen=True, rename="camel"):
    """An entry of a container's `restartPolicyRules`. Every action restarts it."""

    exit_codes: ExitCodes = ExitCodes()


class ContainerSpec(Struct, frozen=True, rename="camel"):
    """An entry of `containers` or `initContainers`."""

    name: str
    image: str = ""
    image_pull_policy: str = ""
    restart_policy: str | None = None
    restart_policy_rules: tuple[RestartRule, ...] | None = None
    liveness_probe: object = None
    startup_probe: ContainerProbe | None = None
    readiness_probe: ContainerProbe | None = None
    resources: object = None

    @property
    def seconds_to_start(self) -> int:
        """The time that its own probes give it to become ready."""
        probes = filter(None, (self.startup_probe, self.readiness_probe))
        return sum(probe.initial_delay_seconds + probe.period_seconds * probe.failure_threshold for probe in probes)


class NodeSelector(Struct, frozen=True, rename={"terms": "nodeSelectorTerms"}):
    """A Node must match one of these terms."""

    terms: tuple[LabelSelector, ...] = ()


class NodeAffinity(Struct, frozen=True, rename={"required": "requiredDuringSchedulingIgnoredDuringExecution"}):
    """A Pod's `nodeAffinity`."""

    required: NodeSelector = NodeSelector()


class Affinity(Struct, frozen=True, rename="camel"):
    """A Pod's `affinity`."""

    node_affinity: NodeAffinity = NodeAffinity()


class Toleration(Struct, frozen=True, rename="camel"):
    """An entry of a Pod's `tolerations`."""

    key: str = ""
    operator: str = ""
    value: str = ""
    effect: str = ""
    toleration_seconds: int | None = None


class Spec(Struct, frozen=True, rename="camel"):
    """A Pod's `spec`."""

    containers: tuple[ContainerSpec, ...] = ()
    init_containers: tuple[ContainerSpec, ...] = ()
    restart_policy: str = "Always"
    host_network: bool = False
    node_selector: dict[str, str] | None = None
    affinity: Affinity = Affinity()
    active_deadline_seconds: int | None = None
    overhead: dict[str, object] | None = None
    volumes: tuple[object, ...] | None = None
    tolerations: tuple[Toleration, ...] | None = None

    @property
    def is_endless(self) -> bool:
        """Whether the Pod never finishes, because one of its containers is always restarted."""
        policies = [container.restart_policy or self.restart_policy for container in self.containers]
        return "Always" in (policies or [self.restart_policy])

    def restarts(self, container: ContainerSpec, exit_code: int) -> bool:
        """Return whether the kubelet restarts the container. Its rules outrank its policy, and that the Pod's."""
        conditions = (rule.exit_codes for rule in container.restart_policy_rules or ())
        if any((exit_code in codes.values) == (codes.operator == "In") for codes in conditions):
            return True
        policy = container.restart_policy or self.restart_policy
        return policy != "Never" and (policy != "OnFailure" or exit_code != 0)

    @property
    def has_empty_dir(self) -> bool:
        """A volume that names no source is an emptyDir too."""
        volumes = (volume for volume in self.volumes or () if isinstance(volume, dict))
        return any("emptyDir" in volume or volume.keys() == {"name"} for volume in volumes)

    @property
    def limited_resources(self) -> set[str]:
        """The names of the resources for which a container has a limit."""
        containers = (*self.containers, *self.init_containers)
        return {name for container in containers for name in setting(container.resources, "limits", {})}

    @property
    def has_storage_limit(self) -> bool:
        """Whether the kubelet evicts the Pod if it writes too much, however much room the node has."""
        has_size = any(setting(volume, "emptyDir", {}).get("sizeLimit") for volume in self.volumes or ())
        return has_size or "ephemeral-storage" in self.limited_resources

    def lasting_containers(self) -> dict[str, ContainerSpec]:
        """Return by name the containers that run as long as the Pod, which includes its sidecars."""
        sidecars = (container for container in self.init_containers if container.restart_policy == "Always")
        return {container.name: container for container in (*self.containers, *sidecars)}


class ContainerStatus(Struct, frozen=True, rename={"id": "containerID", "allocated": "allocatedResources"}):
    """An entry of `containerStatuses` or `initContainerStatuses`."""

    id: str = ""
    name: str = ""
    ready: bool = False
    state: object = None
    allocated: dict[str, object] | None = None
    """What the kubelet has granted, and admits the Pod by. The spec asks for more while a resize waits for room."""


class Condition(Struct, frozen=True):
    """An entry of a Pod's or a Node's `conditions`."""

    type: str = ""
    status: str = ""
    reason: str = ""
    message: str = ""


class Status(Struct, frozen=True, rename="camel"):
    """A Pod's `status`. It can say `Running` although no container runs."""

    phase: str = ""
    reason: str = ""
    """Why the kubelet has ended the Pod. It drops that if the containers exit with 0."""
    conditions: tuple[Condition, ...] = ()
    container_statuses: tuple[ContainerStatus, ...] = ()
    init_container_statuses: tuple[ContainerStatus, ...] = ()

    @property
    def is_terminal(self) -> bool:
        return self.phase in ("Succeeded", "Failed")

    @property
    def disruption(self) -> str | None:
        """The message with which the kubelet has evicted, preempted or shut down the Pod."""
        wanted = ("DisruptionTarget", "True", "TerminationByKubelet")
        return next((one.message for one in self.conditions if (one.type, one.status, one.reason) == wanted), None)

    @property
    def has_start_error(self) -> bool:
        """Whether the kubelet has reported that it could not pull, create or keep one of the containers."""
        statuses = (*self.container_statuses, *self.init_container_statuses)
        reasons = {setting(status.state, "waiting.reason", "") for status in statuses}
        return not reasons <= {"", "ContainerCreating", "PodInitializing"}

    def is_unready(self, container: Container) -> bool:
        """Return whether the kubelet has reported that this very instance is not ready."""
        statuses = (*self.container_statuses, *self.init_container_statuses)
        return any(status.id.endswith(f"//{container.id}") and not status.ready for status in statuses)


class Pod(Struct, frozen=True):
    """A Pod of the API server, of EdgeCore's database or of a static manifest."""

    metadata: Metadata
    spec: Spec = Spec()
    status: Status = Status()

    @property
    def name(self) -> str:
        return f"{self.metadata.namespace}/{self.metadata.name}"

    @property
    def owner(self) -> str:
        """The UID of its controller, or an empty string."""
        return next((owner.uid for owner in self.metadata.owner_references or () if owner.controller), "")

    @property
    def is_mirror(self) -> bool:
        """Whether it only shows a static Pod in the cluster."""
        annotations = self.metadata.annotations
        return isinstance(annotations, dict) and "kubernetes.io/config.mirror" in annotations

    @property
    def is_held(self) -> bool:
        """Whether EdgeCore keeps it from its kubelet until somebody releases it."""
        annotations = self.metadata.annotations
        is_marked = isinstance(annotations, dict) and annotations.get("edge.kubeedge.io/hold-upgrade") == "true"
        return is_marked and self.status.phase == "Pending"

    @property
    def is_active(self) -> bool:
        """Whether it has neither ended nor been deleted."""
        return not (self.status.is_terminal or self.metadata.deletion_timestamp)


class NodeMetadata(Struct, frozen=True, rename="camel"):
    """A Node's `metadata`."""

    name: str = ""
    labels: dict[str, str] = {}
    resource_version: str = "0"


class NodeStatus(Struct, frozen=True):
    """A Node's `status`."""

    capacity: dict[str, str] = {}
    allocatable: dict[str, str] = {}
    conditions: tuple[Condition, ...] = ()


class Node(Struct, frozen=True):
    """This host's Node."""

    metadata: NodeMetadata = NodeMetadata()
    status: NodeStatus = NodeStatus()

    @property
    def pressures(self) -> set[str]:
        """The conditions, such as `DiskPressure`, under which the kubelet evicts Pods."""
        return {one.type for one in self.status.conditions if one.type.endswith("Pressure") and one.status == "True"}


class PodList(Struct, frozen=True):
    """The answer of the API server, or of a kubelet's `/pods`, which has `null` for no Pods."""

    items: list[Pod] | None


class Desired(Struct, frozen=True):
    """The Pods that should run on this host. None means that their source gave no answer."""

    assigned: list[Pod] | None = None
    static: list[Pod] | None = None

    def is_known(self, pod: RuntimePod) -> bool:
        """Return whether the source of this Pod has answered."""
        return (self.static if pod.is_static else self.assigned) is not None

    def find(self, pod: RuntimePod) -> Pod | None:
        """Return the Pod's description. The kubelet appends the Node's name to that in a static manifest."""
        if not pod.is_static:
            return next((assigned for assigned in self.assigned or () if assigned.metadata.uid == pod.uid), None)
        manifests = (
            manifest
            for manifest in self.static or ()
            if (manifest.name == pod.manifest if pod.manifest else pod.name.startswith(f"{manifest.name}-"))
        )
        found = max(manifests, key=lambda manifest: len(manifest.name), default=None)
        mirror = next((assigned for assigned in self.assigned or () if assigned.name == pod.name), None)
        # A mirror may be that of an earlier manifest, so its phase says nothing.
        status = replace(mirror.status, phase="", reason="", conditions=()) if mirror else Status()
        return replace(found, status=status) if found else None


class Baseline(Struct, frozen=True, omit_defaults=True):
    """What was true before a change, and what has been found out since, besides the watched Pods."""

    node: Node | None = None
    demand: dict[str, float] = {}
    """The number of the Node's Pods, and what they requested."""
    assigned: tuple[str, ...] = ()
    """The UIDs of the Node's Pods. None of them is the successor of another."""
    misplaced: tuple[str, ...] = ()
    """The keys of the watched Pods that any start of the kubelet would end."""


class Scene(Struct, frozen=True):
    """One observation of the host's Pods."""

    running: dict[str, RuntimePod]
    desired: Desired = Desired()
    node: Node | None = None
    refusals: str = ""
    """The lines of the kubelet's log that name the UIDs of the Pods that it has refused."""
    missing_images: frozenset[str] = frozenset()
    is_downloading: bool = False
    """Whether the runtime is known to be receiving any image."""

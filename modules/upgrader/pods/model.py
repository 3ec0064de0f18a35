"""A Pod as the container runtime has it, and as Kubernetes describes it. Only the fields that Beehive uses appear."""

from msgspec import Struct

from beehive.api.nodeupgradejob import LabelSelector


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


class RuntimePod(Struct, frozen=True, omit_defaults=True):
    """A Pod that has containers in the runtime."""

    name: str
    """Its namespace and its name, as in `shop/till`."""
    uid: str
    containers: dict[str, Container]
    is_static: bool = False
    manifest: str = ""
    """The name in a static Pod's manifest, once that is known."""

    @property
    def key(self) -> str:
        """What identifies it. A static Pod's UID changes with its manifest, and may change with the kubelet."""
        return self.name if self.is_static else self.uid


class Metadata(Struct, frozen=True, rename="camel"):
    """A Pod's `metadata`."""

    name: str
    namespace: str = "default"
    uid: str = ""
    deletion_timestamp: str | None = None


class ContainerProbe(Struct, frozen=True, rename="camel"):
    """A container's startup or readiness probe, with Kubernetes' defaults."""

    initial_delay_seconds: int = 0
    period_seconds: int = 10
    failure_threshold: int = 3


class ContainerSpec(Struct, frozen=True, rename="camel"):
    """An entry of `containers` or `initContainers`."""

    name: str
    restart_policy: str | None = None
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


class Spec(Struct, frozen=True, rename="camel"):
    """A Pod's `spec`."""

    containers: tuple[ContainerSpec, ...] = ()
    init_containers: tuple[ContainerSpec, ...] = ()
    restart_policy: str = "Always"
    node_selector: dict[str, str] | None = None
    affinity: Affinity = Affinity()

    def lasting_containers(self) -> dict[str, ContainerSpec]:
        """Return by name the containers that run as long as the Pod, which includes its sidecars."""
        sidecars = (container for container in self.init_containers if container.restart_policy == "Always")
        return {container.name: container for container in (*self.containers, *sidecars)}


class ContainerStatus(Struct, frozen=True, rename={"id": "containerID"}):
    """An entry of `containerStatuses`."""

    id: str = ""
    ready: bool = False


class Status(Struct, frozen=True, rename="camel"):
    """A Pod's `status`. It can say `Running` although no container runs."""

    phase: str = ""
    reason: str = ""
    container_statuses: tuple[ContainerStatus, ...] = ()

    def is_unready(self, container: Container) -> bool:
        """Return whether the kubelet has reported that this very instance is not ready."""
        return any(status.id.endswith(f"//{container.id}") and not status.ready for status in self.container_statuses)


class Pod(Struct, frozen=True):
    """A Pod of the API server, of EdgeCore's database or of a static manifest."""

    metadata: Metadata
    spec: Spec = Spec()
    status: Status = Status()

    @property
    def name(self) -> str:
        return f"{self.metadata.namespace}/{self.metadata.name}"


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
        if pod.manifest:
            return next((manifest for manifest in self.static or () if manifest.name == pod.manifest), None)
        manifests = (manifest for manifest in self.static or () if pod.name.startswith(f"{manifest.name}-"))
        return max(manifests, key=lambda manifest: len(manifest.name), default=None)

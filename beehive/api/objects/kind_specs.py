"""What a job of another kind than NodeUpgradeJob does on a host.

Each Struct holds the spec fields that only its kind has. The CRD is generated from it, and the host receives and
journals it as `TaskSpec.work`. `beehive.api.objects.kinds` lists the fields that a kind shares with NodeUpgradeJob.
"""

from typing import Annotated

from msgspec import Struct
from msgspec.structs import force_setattr

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.values import limits
from beehive.api.values.field_limits import Limit, in_range, matching, max_items, max_length, one_of
from beehive.api.values.text_rules import is_text, quoted
from beehive.text import some

PULL = "Pull"
"""The action of an ImagePrePullJob that follows `Check`."""
IF_NOT_PRESENT = "IfNotPresent"
ALWAYS = "Always"

_NOT_AN_IMAGE = "not the name of an image; write one like nginx:1.27"
_Images = Annotated[
    tuple[Annotated[str, matching(limits.POD_IMAGE, limits.MAX_IMAGE_LENGTH, _NOT_AN_IMAGE)], ...],
    Limit({}, bool, lambda _: "it is empty; list the images to pull, such as nginx:1.27"),
    max_items(64, "{count} images; a job has at most {most}; split the job"),
]
_FIELD_PATH = Limit(
    {},
    lambda path: path.isprintable() and is_text(path, r"\S.*", 512),
    lambda path: f"{quoted(path)} is not a path; write one like modules.edgeHub.heartbeat",
)
GIVE_FIELDS = f"give 1 to {limits.MAX_UPDATE_FIELDS} fields, such as modules.edgeHub.heartbeat"
_UpdateFields = Annotated[
    dict[Annotated[str, _FIELD_PATH], Annotated[str, max_length(8192)]],
    Limit(
        {"maxProperties": limits.MAX_UPDATE_FIELDS},
        lambda fields: len(fields) <= limits.MAX_UPDATE_FIELDS,
        lambda _: GIVE_FIELDS,
    ),
]
"""Only the host knows which fields a target has. No error quotes a value, because it may be secret."""


class Pull(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, tag="Pull"):
    """The images that a node's container runtime pulls."""

    images: _Images = ()
    """The images, named as in a Pod, at most 64. They are pulled in this order, and a failure does not stop the
    others."""
    image_secrets: Annotated[str, max_length(limits.MAX_PULL_SECRETS * limits.MAX_LABEL_KEY_LENGTH)] = ""
    """The pull Secrets, each as NAMESPACE/NAME, separated by commas. Each must be of the type
    kubernetes.io/dockerconfigjson, in a namespace that the chart lists, and labelled for this use."""
    retry_times: Annotated[int, in_range(0, 100)] = 0
    """How often the images that failed are tried again. Default 0."""
    pull_policy: Annotated[str, one_of(IF_NOT_PRESENT, ALWAYS, "")] = IF_NOT_PRESENT
    """IfNotPresent, or Always to fetch a tag again that may have moved. An empty string is read as IfNotPresent.
    Default IfNotPresent."""
    pin: bool = False
    """Whether the images are protected from the kubelet's garbage collection, where the runtime can do that. Default
    false."""

    def __post_init__(self) -> None:
        if not self.pull_policy:
            force_setattr(self, "pull_policy", IF_NOT_PRESENT)

    def secrets(self) -> tuple[str, ...]:
        """Return each of `image_secrets` once."""
        return tuple(dict.fromkeys(filter(None, map(str.strip, self.image_secrets.split(",")))))

    def summary(self) -> str:
        return _first(self.images, "no images")


class ConfigUpdate(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, tag="ConfigUpdate"):
    """The settings to change in a target's configuration."""

    update_fields: _UpdateFields
    """By path, such as modules.edgeHub.heartbeat, the new value. A host sets only the fields that its own settings
    allow. It may be empty only in a rollback job or a ConfigRollout."""
    restores: str = ""
    """In the task of a rollback job, the name of the job that is undone. It is not a field of the API."""

    def summary(self) -> str:
        """Name the fields but not their values, which may be secret."""
        return _first(tuple(self.update_fields), "no fields")


class Reboot(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, tag="Reboot"):
    """A reboot of the whole host."""

    if_required: bool = False
    """Whether a host on which no reboot is pending is skipped. Default false."""
    renew_certificates: bool = False
    """Whether the reboot renews the certificates of K3s, RKE2 or a kubeadm control plane. With ifRequired, it does so
    only in the last 22 % of their lifetime, which then counts as a pending reboot. Without it, a host that has no such
    certificates is skipped. Default false."""

    def summary(self) -> str:
        return "the host if required" if self.if_required else "the host"


type Work = Pull | ConfigUpdate | Reboot


class TaskJobSpec(NodeUpgradeJobSpec, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The internal form of the spec of such a job. The fields that its kind does not have keep their defaults."""

    version: str = ""
    image: str = ""
    work: Work


def work_of(spec: NodeUpgradeJobSpec) -> Work | None:
    """Return what the job does on a host, or None if it is an upgrade."""
    return spec.work if isinstance(spec, TaskJobSpec) else None


def summary_of(spec: NodeUpgradeJobSpec) -> str:
    """Return in a few words what the job brings to a node: its version, its images or its fields."""
    if not isinstance(spec, TaskJobSpec):
        return spec.version
    if spec.rollback and spec.rollback.job:  # A host takes back what that job did, whatever fields this one lists.
        return f"the settings of {spec.rollback.job}"
    return spec.work.summary()


def _first(names: tuple[str, ...], if_empty: str) -> str:
    """Return the first name and how many more there are, or the text `if_empty` if there are no names."""
    return some(names, str, 1) if names else if_empty

"""Reduce a job's spec to the part that one node is sent."""

from collections.abc import Mapping

from msgspec.structs import replace

from beehive.api.objects.kind_specs import ConfigUpdate, work_of
from beehive.api.objects.nodeupgradejob import DEFAULT_IMAGE, DEFAULT_TIMEOUT, NodeUpgradeJobSpec
from beehive.api.values.version import canonical
from beehive.messages.tasks import TaskSpec


def task_spec(spec: NodeUpgradeJobSpec, digests: Mapping[str, str] | None = None, node: str = "") -> TaskSpec:
    """Return the part of the spec that a node needs. It never includes the node list or a registry's host or token.

    `digests` are those that the cloud looked up for the job. Digests in the spec take precedence.
    """
    pins = spec.image_digest_gatter.by_architecture() if spec.image_digest_gatter else {}
    pins = pins or dict(digests or {})
    work = work_of(spec)
    if isinstance(work, ConfigUpdate) and spec.rollback is not None:
        work = replace(work, restores=spec.rollback.job)
    keeps_data = spec.is_rollback and not spec.restores_data and not work  # An update has no data.
    return TaskSpec(
        version="" if work else canonical(spec.version_for(node)),
        image="" if work else spec.image or DEFAULT_IMAGE,
        work=work,
        digests=pins or None,
        check_items=spec.check_items or (),
        require_confirmation=spec.require_confirmation,
        allow_downgrade=spec.allow_downgrade or spec.is_rollback,
        upgrade_tool=spec.upgrade_tool,
        timeout_seconds=spec.timeout_seconds or DEFAULT_TIMEOUT,
        rollback=spec.is_rollback and not keeps_data,
        rollback_keeping_data=keeps_data,
        restores_data=spec.restores_data,
        target=spec.target or "",
    )

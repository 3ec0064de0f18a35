"""Topic `rollouts`, owned by the informer: the watch and the writes that NodeRollouts need."""

from msgspec import Struct

from beehive.api.objects.noderollout import KIND, NodeRollout, RolloutStatus
from beehive.api.objects.nodeupgradejob import NodeUpgradeJob
from beehive.message import Event, Request
from beehive.messages.kubernetes import WriteResult


class RolloutsChanged(Event, frozen=True, kw_only=True, gc=False, tag="rollouts.rollouts-changed"):
    """Published by the informer when a rollout is new, changed or deleted. If it is lost, request ListRollouts."""


class Rollouts(Struct, frozen=True, gc=False):
    """All rollouts in the informer's cache. There are none until they have been listed, or without their CRD."""

    items: tuple[NodeRollout, ...]
    problem: str = ""
    """Why the rollouts cannot be watched. A CRD that is not installed is no problem."""
    is_loading: bool = False
    """Whether the first list has yet to arrive, so that `items` may lack rollouts that exist."""


class ListRollouts(Request[Rollouts], frozen=True, kw_only=True, gc=False, tag="rollouts.list-rollouts"):
    """A request for all rollouts. The first one starts the watch.

    `fresh` makes the informer list them from the API server first, which a new leader needs.
    """

    fresh: bool = False


class PutRolloutStatus(Request[WriteResult], frozen=True, kw_only=True, gc=False, tag="rollouts.put-rollout-status"):
    """A request from the rollout module to replace a status, if the UID and resourceVersion are still these."""

    name: str
    uid: str
    resource_version: str
    status: RolloutStatus


class AnnotateRollout(Request[WriteResult], frozen=True, kw_only=True, gc=False, tag="rollouts.annotate-rollout"):
    """A request from the rollout module to replace the annotations, if the UID and resourceVersion are still these."""

    name: str
    uid: str
    resource_version: str
    annotations: dict[str, str]


class CreateJob(Request[WriteResult], frozen=True, kw_only=True, gc=False, tag="rollouts.create-job"):
    """A request to create a job that a rollout or a reboot policy owns.

    After Patched, ListJobs returns the job. The response is Conflict if a job of that name exists.
    """

    job: NodeUpgradeJob
    owner: str
    """The name of the rollout or the policy."""
    owner_uid: str
    owner_kind: str = KIND

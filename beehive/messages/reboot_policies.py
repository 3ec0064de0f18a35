"""Topic `reboot_policies`, owned by the informer: the watch and the write that NodeRebootPolicies need."""

from msgspec import Struct

from beehive.api.objects.noderebootpolicy import NodeRebootPolicy, RebootPolicyStatus
from beehive.message import Event, Request
from beehive.messages.kubernetes import WriteResult


class RebootPoliciesChanged(Event, frozen=True, kw_only=True, gc=False, tag="reboot_policies.reboot-policies-changed"):
    """Published by the informer when a policy is new, changed or deleted. If it is lost, request ListRebootPolicies."""


class RebootPolicies(Struct, frozen=True, gc=False):
    """All policies in the informer's cache. There are none until they have been listed, or without their CRD."""

    items: tuple[NodeRebootPolicy, ...]
    problem: str | None = None
    """Why the policies cannot be watched. A CRD that is not installed is no problem."""
    is_loading: bool = False
    """Whether the first list has yet to arrive, so that `items` may lack policies that exist."""


class ListRebootPolicies(
    Request[RebootPolicies], frozen=True, kw_only=True, gc=False, tag="reboot_policies.list-reboot-policies"
):
    """A request for all policies. The first one starts the watch.

    `fresh` makes the informer list them from the API server first, which a new leader needs.
    """

    fresh: bool = False


class PutRebootPolicyStatus(
    Request[WriteResult], frozen=True, kw_only=True, gc=False, tag="reboot_policies.put-reboot-policy-status"
):
    """A request to replace a policy's status, if the UID and resourceVersion are still these."""

    name: str
    uid: str
    resource_version: str
    status: RebootPolicyStatus

"""The reboot policy module's I/O: read the informer's caches, plan each policy, store its status and then act."""

import logging
from collections.abc import Sequence

from beehive.api.objects import noderebootpolicy as api
from beehive.api.objects.noderebootpolicy import NodeRebootPolicy
from beehive.api.objects.restored import ORIGINAL_UID
from beehive.bus.router import Kinds
from beehive.environment import Environment
from beehive.errors import InboxFullError, PeerFailedError, RequestTimeoutError, UndeliverableError
from beehive.message import Lagged, Message
from beehive.messages.fleet import InventoryReported, ListOnline, NodeOffline, SendToNode
from beehive.messages.kubernetes import (
    DeleteJob,
    JobGone,
    LeadershipChanged,
    ListJobs,
    ListNodes,
    NodeChanged,
    NodeGone,
    OtherJobChanged,
    Patched,
    PatchJob,
    PatchObject,
    PatchOperation,
    RecordEvent,
    Rejected,
    StoreRestored,
    Unreachable,
    WriteResult,
)
from beehive.messages.leader_loop import LeaderLoop
from beehive.messages.reboot_policies import ListRebootPolicies, PutRebootPolicyStatus, RebootPoliciesChanged
from beehive.messages.rollouts import CreateJob, ListRollouts, RolloutsChanged
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from modules.rebootpolicy import metrics
from modules.rebootpolicy.plan import Decision, decide
from modules.rebootpolicy.records import Observed
from modules.rules.attention.policies import share_nodes
from modules.rules.health_requests import HealthRequests

_PERIOD = 30.0
_TIMEOUT = 70.0
_PAUSE = 0.5
_PAUSE_PER_NODE = 0.001
"""A pass visits every Node, so the pause between two grows with the fleet."""
_RESTORE_SECONDS = 600.0
"""A replica that begins to lead later than this after a restore of etcd assumes that another has held the policies."""
_PEER_ERRORS = (RequestTimeoutError, PeerFailedError, UndeliverableError, InboxFullError)
_FLEET_EVENTS = (NodeChanged, NodeGone, InventoryReported, NodeOffline)
_CLOSE = (
    PatchOperation("add", "/spec/suspend", True),
    PatchOperation("add", "/metadata/labels/" + api.CLOSED_LABEL.replace("/", "~1"), "true"),
)
_CLEARED_PATH = "/metadata/annotations/" + api.CLEARED.replace("/", "~1")
_log = logging.getLogger("beehive.rebootpolicy")


class RebootPolicyModule:
    """The NodeRebootPolicy controller. It acts only while this process leads."""

    accepts: Kinds = (
        RebootPoliciesChanged,
        RolloutsChanged,
        OtherJobChanged,
        JobGone,
        NodeChanged,
        NodeGone,
        InventoryReported,
        NodeOffline,
        LeadershipChanged,
        StoreRestored,
        Lagged,
    )
    sends: Kinds = (RecordEvent, SendToNode)
    asks: Kinds = (
        ListRebootPolicies,
        ListRollouts,
        ListJobs,
        ListNodes,
        ListOnline,
        PutRebootPolicyStatus,
        CreateJob,
        PatchJob,
        PatchObject,
        DeleteJob,
    )

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._loop = LeaderLoop(self._reconcile, _PERIOD)
        self._policies: Sequence[NodeRebootPolicy] = ()
        self._needs_fresh_jobs = True
        self._rejections: dict[str, str] = {}
        """By a policy's UID, why its last new job was rejected."""
        self._requests = HealthRequests()
        self._rebooted: set[str] = set()
        """The hosts that a policy observes."""
        self._hold_until = 0.0
        self._stored_since_restore: set[str] = set()
        """The UIDs of the policies that need no hold for the last restore of etcd any more."""
        self.warning = ""
        """Why the last pass must be repeated, or an empty string."""
        self.metrics = ModuleMetrics(*metrics.ALL)
        self.metrics.begin(metrics.ERRORS)
        self.metrics.derived(metrics.POLICIES, lambda: metrics.by_phase(self._led_policies()))
        self.metrics.derived(metrics.HOSTS, lambda: metrics.hosts(self._led_policies()))

    async def run(self, endpoint: Endpoint) -> None:
        """Receive events until the inbox is closed."""
        self._endpoint = endpoint
        endpoint.ignore(*_FLEET_EVENTS)
        await self._loop.run(endpoint, self._needs_pass)

    def _needs_pass(self, event: Message) -> bool:
        if isinstance(event, StoreRestored):
            self._hold_until = self._environment.now() + _RESTORE_SECONDS
            self._stored_since_restore = set()
        if isinstance(event, InventoryReported | NodeOffline):
            return event.node in self._rebooted
        return bool(self._policies) or isinstance(event, RebootPoliciesChanged)

    def _needs_hold(self, policy: NodeRebootPolicy) -> bool:
        return self._environment.now() < self._hold_until and policy.metadata.uid not in self._stored_since_restore

    def _led_policies(self) -> Sequence[NodeRebootPolicy]:
        return self._policies if self._loop.leadership.is_held() else ()

    async def _reconcile(self, is_stale: bool) -> bool:
        """Run one pass, and return whether it had no error. The first error is logged unless it is the last one's."""
        try:
            errors = await self._reconcile_all(is_stale)
        except _PEER_ERRORS as error:
            errors = [str(error)]
        if errors:
            self.metrics.add(metrics.ERRORS)
            if errors[0] != self.warning:
                _log.warning("%s", errors[0])
        self.warning = errors[0] if errors else ""
        return not errors

    async def _reconcile_all(self, is_stale: bool) -> list[str]:
        """Plan and carry out every policy, and return the errors."""
        ask = self._endpoint.ask
        self._needs_fresh_jobs = self._needs_fresh_jobs or is_stale
        listed = await ask(ListRebootPolicies(fresh=is_stale), _TIMEOUT)
        self._policies = [policy for policy in listed.items if not policy.metadata.deletion_timestamp]
        if not self._policies:
            self._endpoint.ignore(*_FLEET_EVENTS)
            return []
        self._endpoint.ignore()
        if listed.problem:
            return [listed.problem]
        jobs = (await ask(ListJobs(fresh=self._needs_fresh_jobs, all_kinds=True), _TIMEOUT)).items
        self._needs_fresh_jobs = False
        rollouts = (await ask(ListRollouts(), _TIMEOUT)).items
        nodes = {node.metadata.name: node for node in (await ask(ListNodes(), _TIMEOUT)).items}
        self._loop.pause = _PAUSE + _PAUSE_PER_NODE * len(nodes)
        self._rebooted = {
            record.name for policy in self._policies for record in policy.status.hosts or () if record.soak
        }
        sessions = (await ask(ListOnline(), _TIMEOUT)).sessions if self._rebooted else ()
        reported = {session.node: session.inventory for session in sessions}
        errors: list[str] = []
        for policy, names in share_nodes(self._policies, nodes):
            observed = Observed(
                now=self._environment.now(),
                nodes=nodes,
                selected=names,
                jobs=jobs,
                rollouts=rollouts,
                reported=reported,
                rejection=self._rejections.get(policy.metadata.uid),
                is_restored=self._needs_hold(policy),
            )
            results = await self._carry_out(policy, decide(policy, observed))
            failures = (result for result in results if isinstance(result, Rejected | Unreachable))
            errors += (f"reboot policy {policy.metadata.name}: {failure.reason}" for failure in failures)
        return errors

    async def _carry_out(self, policy: NodeRebootPolicy, decision: Decision) -> list[WriteResult]:
        """Make the decision's writes, and return their results.

        A job is suspended or cleared first, whatever happens to the status. Jobs are created and deleted only once the
        status is stored.
        """
        ask = self._endpoint.ask
        meta = policy.metadata
        stored_since_restore = self._stored_since_restore  # A restore during the writes replaces the set.
        results = []
        if job := decision.suspend:
            name = job.metadata.name
            uid = job.metadata.uid
            request = PatchJob(name=name, uid=uid, resource_version="", operations=_CLOSE, kind=job.kind)
            results.append(await ask(request, _TIMEOUT))
        if decision.clearance:
            job, value = decision.clearance
            operations = (PatchOperation("add", _CLEARED_PATH, value),)
            request = PatchJob(
                name=job.metadata.name, uid=job.metadata.uid, resource_version="", operations=operations, kind=job.kind
            )
            results.append(await ask(request, _TIMEOUT))
        for command in self._requests.due(decision.health_requests):
            await self._endpoint.send(command)
        status_result = await self._store(policy, decision)
        results.append(status_result)
        if not isinstance(status_result, Patched):
            return results
        stored_since_restore.add(meta.uid)
        self._rejections.pop(meta.uid, None)
        if decision.create:
            creation = CreateJob(job=decision.create, owner=meta.name, owner_uid=meta.uid, owner_kind=api.KIND)
            result = await ask(creation, _TIMEOUT)
            if isinstance(result, Rejected):
                self._rejections[meta.uid] = result.reason
                await self._record_event(policy, "JobRejected", result.reason, is_warning=True)
            results.append(result)
        for job in decision.delete:
            name = job.metadata.name
            uid = job.metadata.uid
            version = job.metadata.resource_version
            results.append(await ask(DeleteJob(name=name, uid=uid, resource_version=version, kind=job.kind), _TIMEOUT))
        if ORIGINAL_UID not in (meta.annotations or {}) and decision.status.phase != api.INVALID:
            mark = {"metadata": {"uid": meta.uid, "annotations": {ORIGINAL_UID: meta.uid}}}
            results.append(await ask(PatchObject(path=f"{api.PATH}/{meta.name}", patch=mark), _TIMEOUT))
        return results

    async def _store(self, policy: NodeRebootPolicy, decision: Decision) -> WriteResult:
        """Write the status if it has changed, and record an Event if its phase has."""
        meta = policy.metadata
        status = decision.status
        if status == policy.status:
            return Patched()
        request = PutRebootPolicyStatus(
            name=meta.name, uid=meta.uid, resource_version=meta.resource_version, status=status
        )
        result = await self._endpoint.ask(request, _TIMEOUT)
        if isinstance(result, Patched) and status.phase != policy.status.phase:
            is_warning = status.phase in (api.STOPPED, api.INVALID)
            await self._record_event(policy, status.phase, status.waiting or "no reboot is due", is_warning=is_warning)
        return result

    async def _record_event(self, policy: NodeRebootPolicy, reason: str, note: str, *, is_warning: bool) -> None:
        meta = policy.metadata
        event = RecordEvent(kind=api.KIND, name=meta.name, uid=meta.uid, warning=is_warning, reason=reason, note=note)
        await self._endpoint.send(event)

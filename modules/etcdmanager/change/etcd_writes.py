"""Write to etcd: membership changes, each with a deadline, and the learner progress records.

etcd has no time limit for a removal, and a change that timed out may still be applied when a dead member returns. A
change without a response therefore has the outcome `unknown` and is not resent. The caller must list the members again.
MemberUpdate is never used, because it can crash every other member.
"""

from collections.abc import Callable, Mapping
from typing import Any

from aetcd import rpc
from msgspec import Struct

from modules.etcdmanager.change.learner_records import key, write_k3s, write_own
from modules.etcdmanager.config import Config
from modules.etcdmanager.decide.learners import LearnerClock
from modules.etcdmanager.decide.next_change import Action, Evict, MoveLeader, Promote, Remove
from modules.etcdmanager.probe.channels import Channels, EtcdError
from modules.etcdmanager.probe.client import Listing
from modules.etcdmanager.probe.errors import GONE, NEXT, RETRY, UNKNOWN, WAIT
from modules.etcdmanager.probe.snapshot import Member

DEADLINE = 5.0
"""The timeout of one change, in seconds."""

DONE = "done"


class Outcome(Struct, frozen=True):
    """The result of a membership change."""

    kind: str
    """DONE, `wait`, `refused` or `unknown`."""
    text: str = ""


class Changes:
    """The write operations on one etcd cluster."""

    def __init__(self, config: Config, channels: Channels) -> None:
        self._config = config
        self._channels = channels

    async def apply_change(self, action: Action, leader: Member) -> Outcome:
        """Send the change to the leader once. Try another of its URLs only if the previous one did not accept it."""
        stub, method, request = _request(action)
        last = Outcome("refused", "the leader has no address")
        for url in leader.client_urls:
            try:
                await self._channels.call(url, stub, method, request, DEADLINE)
            except EtcdError as error:
                last = _outcome(action, error)
                if error.kind == NEXT:
                    continue
                return last
            return Outcome(DONE)
        return last

    async def write_progress(self, clocks: Mapping[int, LearnerClock], listing: Listing, leader: Member) -> str | None:
        """Write the learners' progress records, and delete those of former learners. Return the error, if any.

        Do not skip this write while there is a learner. In etcd 3.6, an idle learner that joined from a snapshot hangs
        until a new entry is committed.
        """
        # K3s's record has room for one learner, so it gets the one that has gone longest without progress.
        oldest = min(clocks, key=lambda member_id: (clocks[member_id].since, member_id), default=0)
        puts = [
            rpc.RequestOp(request_put=rpc.PutRequest(key=key(member_id).encode(), value=write_own(clock)))
            for member_id, clock in clocks.items()
        ]
        if oldest:
            put = rpc.PutRequest(key=self._config.progress_key.encode(), value=write_k3s(oldest, clocks[oldest]))
            puts.append(rpc.RequestOp(request_put=put))

        current_keys = {key(member_id) for member_id in clocks}
        deletions = [
            rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=name.encode()))
            for name in sorted(listing.own.keys() - current_keys)
        ]
        if not puts and not deletions:
            return None

        # The transaction fails if another observer has written K3s's record since it was read.
        guard = rpc.Compare(
            result=rpc.Compare.EQUAL,
            target=rpc.Compare.MOD,
            key=self._config.progress_key.encode(),
            mod_revision=listing.k3s_revision,
        )
        request = rpc.TxnRequest(compare=[guard], success=[*puts, *deletions])
        try:
            response = await self._channels.call(
                leader.client_urls[0], rpc.KVStub, "Txn", request, float(self._config.probe_timeout)
            )
        except EtcdError as error:
            return str(error)
        return None if response.succeeded else "another observer wrote the progress record just now"


def _request(action: Action) -> tuple[Callable[[Any], Any], str, Any]:
    match action:
        case Promote(id=member):
            return rpc.ClusterStub, "MemberPromote", rpc.MemberPromoteRequest(ID=member)
        case Evict(id=member) | Remove(id=member):
            return rpc.ClusterStub, "MemberRemove", rpc.MemberRemoveRequest(ID=member)
        case MoveLeader(id=member):
            return rpc.MaintenanceStub, "MoveLeader", rpc.MoveLeaderRequest(targetID=member)


def _outcome(action: Action, error: EtcdError) -> Outcome:
    """Return what an error means for a change. A member that is already gone counts as removed.

    After a timeout or a change of etcd's leader, the change may still have been applied, so its outcome is unknown.
    """
    if error.kind == GONE:
        return Outcome(DONE) if isinstance(action, Evict | Remove) else Outcome("refused", error.message)
    if error.kind == WAIT:
        return Outcome("wait", error.message)
    if error.kind in (UNKNOWN, RETRY):
        return Outcome("unknown", error.message)
    return Outcome("refused", error.message)

"""Write to etcd: membership changes, each with a deadline, and the learner progress records.

etcd has no time limit for a removal, and a change that timed out may still be applied when a dead member returns. A
change without a response therefore has the outcome `unknown` and is not resent. The caller must list the members again.
MemberUpdate is never used, because it can crash every other member.
"""

from collections.abc import Callable, Mapping
from typing import Any

from aetcd import rpc
from msgspec import Struct

from modules.etcdmanager.actions import Evict, MoveLeader, Order, Promote, Remove
from modules.etcdmanager.channels import Channels, EtcdError
from modules.etcdmanager.client import Listing
from modules.etcdmanager.config import Config
from modules.etcdmanager.errors import AGAIN, GONE, NEXT, UNKNOWN, WAIT
from modules.etcdmanager.learners import Clock
from modules.etcdmanager.progress import key, write_k3s, write_own
from modules.etcdmanager.snapshot import Member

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

    async def carry_out(self, order: Order, leader: Member) -> Outcome:
        """Send the change to the leader once. Try another of its URLs only if the previous one did not accept it."""
        stub, method, request = _request(order)
        last = Outcome("refused", "the leader has no address")
        for url in leader.client_urls:
            try:
                await self._channels.call(url, stub, method, request, DEADLINE)
            except EtcdError as error:
                last = _outcome(order, error)
                if error.means == NEXT:
                    continue
                return last
            return Outcome(DONE)
        return last

    async def keep(self, clocks: Mapping[int, Clock], listing: Listing, leader: Member) -> str:
        """Write the progress records. Return the error, or an empty string on success.

        Do not skip this write while there is a learner. In etcd 3.6, an idle learner that joined from a snapshot hangs
        until a new entry is committed.
        """
        oldest = min(clocks, key=lambda one: (clocks[one].since, one), default=0)
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key(one).encode(), value=write_own(clock)))
                for one, clock in clocks.items()]  # fmt: skip
        if oldest:
            put = rpc.PutRequest(key=self._config.progress_key.encode(), value=write_k3s(oldest, clocks[oldest]))
            puts.append(rpc.RequestOp(request_put=put))
        known = {key(one) for one in clocks}
        gone = [rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=name.encode()))
                for name in sorted(listing.own.keys() - known)]  # fmt: skip
        if not puts and not gone:
            return ""
        guard = rpc.Compare(
            result=rpc.Compare.EQUAL, target=rpc.Compare.MOD, key=self._config.progress_key.encode(),
            mod_revision=listing.k3s_revision,
        )  # fmt: skip
        request = rpc.TxnRequest(compare=[guard], success=[*puts, *gone])
        try:
            answer = await self._channels.call(
                leader.client_urls[0], rpc.KVStub, "Txn", request, float(self._config.probe_timeout)
            )  # fmt: skip
        except EtcdError as error:
            return str(error)
        return "" if answer.succeeded else "another observer wrote the progress record just now"


def _request(order: Order) -> tuple[Callable[[Any], Any], str, Any]:
    match order:
        case Promote(id=member):
            return rpc.ClusterStub, "MemberPromote", rpc.MemberPromoteRequest(ID=member)
        case Evict(id=member) | Remove(id=member):
            return rpc.ClusterStub, "MemberRemove", rpc.MemberRemoveRequest(ID=member)
        case MoveLeader(id=member):
            return rpc.MaintenanceStub, "MoveLeader", rpc.MoveLeaderRequest(targetID=member)


def _outcome(order: Order, error: EtcdError) -> Outcome:
    if error.means == GONE:
        return Outcome(DONE) if isinstance(order, Evict | Remove) else Outcome("refused", error.words)
    if error.means == WAIT:
        return Outcome("wait", error.words)
    if error.means in (UNKNOWN, AGAIN):
        return Outcome("unknown", error.words)
    return Outcome("refused", error.words)

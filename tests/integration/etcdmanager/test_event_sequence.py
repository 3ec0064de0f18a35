"""Run a sequence of membership events, and check the conditions, condition writes and etcd changes of each."""

import asyncio
from collections.abc import Callable, Iterable

import pytest
from aetcd import rpc

from modules.etcdmanager.probe.channels import Channels
from tests.support.etcd.cluster_with_cloud import EtcdEnvironment
from tests.support.etcd.cycles import config, id_of
from tests.support.servers.etcd import EtcdCluster, Identity, Member

pytestmark = pytest.mark.exhaustive


VOTES, SICK, NOBODY, MISSING = "MemberNotLearner", "Unhealthy", "NotAMember", "LeaderMissing"
THREE = ("server-1", "server-2", "server-3")


class Walk:
    """A table of events, with the conditions and the cost that each one led to."""

    def __init__(self, place: EtcdEnvironment) -> None:
        self.place = place
        self.table: list[tuple[str, int, int]] = []

    def row(
        self, what: str, act: Callable[[], object], wanted: dict[str, str], writes: range, actions: int = 0
    ) -> None:  # fmt: skip
        """Run `act`. Check that `wanted` is reached and remains, with a write count in `writes` and `orders`
        changes.
        """
        before, ordered = self.place.writes(), self.place.actions()
        act()
        self.place.wait({f"node-of-{name}": reason for name, reason in wanted.items()}, 60)
        self.place.settle()
        self.place.wait({f"node-of-{name}": reason for name, reason in wanted.items()}, 1)
        cost = (what, self.place.writes() - before, self.place.actions() - ordered)
        self.table.append(cost)
        assert cost[1] in writes, cost
        assert cost[2] == actions, cost


def exactly(number: int) -> range:
    return range(number, number + 1)


def all_vote(*others: str) -> dict[str, str]:
    return dict.fromkeys((*THREE, *others), VOTES)


def test_conditions_and_write_counts_for_membership_events(etcd_place: EtcdEnvironment) -> None:
    cluster, walk = etcd_place.cluster, Walk(etcd_place)
    for name in (*THREE, "nobody"):
        etcd_place.add_node(f"node-of-{name}", name)
    follower, own = _follower(cluster), cluster.issue("cloud")
    walk.row(
        "begin", lambda: etcd_place.start(etcd_place.cloud(identity=own)), {**all_vote(), "nobody": NOBODY}, exactly(4)
    )
    walk.row(
        "a Node whose member is gone goes NotAMember once", lambda: etcd_place.settle(6),
        {**all_vote(), "nobody": NOBODY},
        exactly(0),
    )  # fmt: skip
    etcd_place.server.kubectl("delete", "node", "node-of-nobody")
    walk.row("a voter hangs", follower.process.pause, {**all_vote(), follower.name: SICK}, exactly(1))
    walk.row("it goes on", follower.process.resume, all_vote(), exactly(1))
    walk.row("a voter dies", follower.process.kill, {**all_vote(), follower.name: SICK}, range(1, 3))
    walk.row("it starts again", lambda: cluster.start(follower), all_vote(), range(1, 4))
    etcd_place.add_node("node-of-server-4", "server-4")
    learner: list[Member] = []
    walk.row(
        "a learner joins and is promoted", lambda: learner.append(cluster.add_learner("server-4")),
        all_vote("server-4"), range(1, 4), actions=1,
    )  # fmt: skip
    leader = cluster.leader()
    assert leader is not None
    late = {**all_vote(), "server-4": NOBODY}
    # In the worst case, all become Unknown until the election, then True, and then the dead one becomes Unhealthy.
    walk.row("the leader dies", leader.process.kill, {**all_vote("server-4"), leader.name: SICK}, range(1, 10))
    walk.row("it starts again", lambda: cluster.start(leader), all_vote("server-4"), range(1, 4))
    walk.row(
        "a member is removed by annotation", lambda: _ask_removal(etcd_place, "server-4"),
        late, exactly(1), actions=1 + (cluster.leader() is learner[0]),
    )  # fmt: skip
    number = id_of(cluster, "server-2")
    walk.row("an alarm is raised", lambda: _alarm(cluster, "ACTIVATE", number), {**late, "server-2": SICK}, exactly(1))
    walk.row("it is disarmed", lambda: _alarm(cluster, "DEACTIVATE", number), late, exactly(1))
    keys = _Keys(own, cluster.stranger)
    walk.row("our certificate is another CA's", keys.wrong, dict.fromkeys(late, "ObserverStale"), exactly(4))
    walk.row("it is replaced in place", keys.right, late, exactly(4))
    others = [one for one in cluster.members[:3] if one is not cluster.leader()]
    walk.row(
        "the quorum is lost", lambda: _each(one.process.kill for one in others),
        {**dict.fromkeys(THREE, MISSING), "server-4": MISSING}, range(4, 7),
    )  # fmt: skip
    walk.row(
        "it is regained", lambda: _each(one.process.start for one in others), late, range(4, 10),
    )  # fmt: skip


def _ask_removal(place: EtcdEnvironment, name: str) -> None:
    place.server.kubectl("annotate", "node", f"node-of-{name}", "etcd.k3s.cattle.io/remove=true")


def _alarm(cluster: EtcdCluster, action: str, member_id: int) -> None:
    """Raise or disarm an alarm, as for a member with a full disk."""

    async def ask() -> None:
        channels = Channels(config(cluster))
        request = rpc.AlarmRequest(action=getattr(rpc.AlarmRequest, action), memberID=member_id, alarm=rpc.NOSPACE)
        leader = cluster.leader()
        assert leader is not None
        await channels.call(leader.client_url, rpc.MaintenanceStub, "Alarm", request, 5)
        await channels.close()

    asyncio.run(ask())


class _Keys:
    """The cloud's client certificate files, which the test replaces in place."""

    def __init__(self, own: Identity, stranger: Identity) -> None:
        self._files = (own.certificate, own.key)
        self._good = [one.read_bytes() for one in self._files]
        self._bad = [one.read_bytes() for one in (stranger.certificate, stranger.key)]

    def wrong(self) -> None:
        self._write(self._bad)

    def right(self) -> None:
        self._write(self._good)

    def _write(self, contents: list[bytes]) -> None:
        for file, content in zip(self._files, contents, strict=True):
            file.write_bytes(content)


def _each(acts: Iterable[Callable[[], object]]) -> None:
    for act in acts:
        act()


def _follower(cluster: EtcdCluster) -> Member:
    leader = cluster.leader()
    return next(one for one in cluster.members if one is not leader)

"""A real etcd cluster to which a test can apply faults, and which shows whether it survives a member's restart."""

import contextlib
import datetime
import itertools
import subprocess
import threading
from dataclasses import replace

import grpc
import trustme
from aetcd import rpc

from tests.support.etcd.links import Links
from tests.support.servers.build import ETCDUTL, OLD_ETCD, PACKAGED_ETCD, build
from tests.support.servers.etcd import EtcdCluster
from tests.support.servers.processes import Daemon, StartError, free_ports
from tests.support.tools.waiting import wait_until

FORCE = "--force-new-cluster"
_CHECK = "--feature-gates=InitialCorruptCheck=true"
"""kubeadm and K3s set it. Members that all start at once would wait for each other, so only `restart` does."""


class FaultyCluster(EtcdCluster):
    """Voters whose peer traffic passes through `links`."""

    election_timeout = 1

    def __init__(self, directory, size, program=None):
        super().__init__(directory, program, flags=("--unsafe-no-fsync",))
        self.links = Links(self._pids)
        self.paused, self._spoiled = set(), set()
        self._channels, self._more_flags = {}, {}
        self.disturbed = {}
        """Which of the observers' requests are "slow" or "failing", by request and client URL."""
        self._numbers = itertools.count()
        self._snapshot = None
        """The snapshot from which `heal` must restore all members."""
        ports = {f"server-{number + 1}": free_ports(2) for number in range(size)}
        self._urls = {name: f"https://127.0.0.1:{self.links.route(name, peer)}" for name, (_, peer) in ports.items()}
        for name, (client, peer) in ports.items():
            self._launch(name, client, peer, self._initial_cluster(self._urls), known_as=self._urls[name])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.remove()
        self.links.close()
        for channel in self._channels.values():
            channel.close()

    def __getitem__(self, name):
        return next(one for one in self.members if one.name == name)

    @property
    def voters(self):
        return list(self._urls)

    def observers(self):
        """Return the further settings of each observer."""
        return [{}]

    def _pids(self):
        found = {}
        for one in self.members:
            with contextlib.suppress(StartError):
                found[one.name] = one.process.pid
        return found

    def _initial_cluster(self, names):
        return "--initial-cluster=" + ",".join(f"{name}={self._urls[name]}" for name in names)

    # ---- a client ---------------------------------------------------------------------------------------------------

    def channel(self, name):
        if name not in self._channels:
            files = (self.client.ca, self.client.key, self.client.certificate)
            credentials = grpc.ssl_channel_credentials(*(file.read_bytes() for file in files))
            options = (("grpc.max_reconnect_backoff_ms", 500), ("grpc.enable_http_proxy", 0))
            address = self[name].client_url.removeprefix("https://")
            self._channels[name] = grpc.secure_channel(address, credentials, options)
        return self._channels[name]

    def put(self, name, value=b"x", seconds=3):
        """Write through this member, and return whether that succeeded."""
        request = rpc.PutRequest(key=b"/key/%d" % (next(self._numbers) % 500), value=value)
        with contextlib.suppress(grpc.RpcError):
            return bool(rpc.KVStub(self.channel(name)).Put(request, timeout=seconds))
        return False

    def status(self, name):
        return rpc.MaintenanceStub(self.channel(name)).Status(rpc.StatusRequest(), timeout=3)

    def has_leader(self, name):
        with contextlib.suppress(grpc.RpcError):
            return name not in self.paused and bool(self.status(name).leader)
        return False

    def settle(self):
        """Wait until every voter takes a write. Return their names, with the leader's first."""
        wait_until(lambda: all(map(self.put, self.voters)), "every voter takes a write", 90, pause=0.1)
        return sorted(self.voters, key=lambda name: (one := self.status(name)).leader != one.header.member_id)

    @contextlib.contextmanager
    def writing(self, writers=1, pause=0.2):
        """Keep writing, each time through the member that last took a write."""
        done = threading.Event()

        def write():
            for name in itertools.cycle(self.voters):
                while not done.wait(pause) and self.put(name, b"x" * 1000, seconds=0.5):
                    pass
                if done.is_set():
                    return

        threads = [threading.Thread(target=write) for _ in range(writers)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            done.set()
            for thread in threads:
                thread.join()

    def restart(self, name):
        """Kill the member and start it again. Return what went wrong, or an empty string.

        A member that was silent before need not rejoin.
        """
        was_in = name not in self.paused and self._lists(name, name)
        self[name].process.kill()
        self.paused.discard(name)
        others = [one for one in self.voters if one != name and one not in self.paused]
        writable = _within(
            10 + 5 * self.election_timeout, lambda: any(self.put(one) and self._lists(one, name) for one in others)
        )
        is_old = self[name].argv[0] in (str(OLD_ETCD.path()), str(PACKAGED_ETCD.path()))
        self.run(name, *self._more_flags.get(name, ()), "--experimental-initial-corrupt-check" if is_old else _CHECK)
        if not writable:
            return "the others take no write"

        def rejoined():
            return self.has_leader(name) and self._lists(name, others[0])

        if was_in:
            _within(40, lambda: rejoined() or not self[name].process.running)
        return "it does not rejoin" if was_in and not rejoined() else ""

    def _lists(self, name, other):
        with contextlib.suppress(grpc.RpcError):
            listed = rpc.ClusterStub(self.channel(name)).MemberList(rpc.MemberListRequest(), timeout=3)
            return any(one.name == other for one in listed.members)
        return False

    # ---- faults -----------------------------------------------------------------------------------------------------

    def slow_link(self, name):
        """Leave the member minutes behind, while heartbeats still reach it."""
        self.links.rates[name] = 10_000
        if through := next((one for one in self.voters if one != name and self.put(one)), None):
            all(self.put(through, b"x" * 10_000, seconds=0.5) for _ in range(200))

    def sufficient_link(self, name):
        self.links.rates[name] = 500_000

    def partition(self, name):
        self.links.cut |= {frozenset((name, other)) for other in self.voters if other != name}

    def cut_one_link(self, name):
        self.links.cut.add(frozenset((name, self.voters[self.voters.index(name) - 1])))

    def freeze_one_link(self, name):
        self.links.frozen.add(frozenset((name, self.voters[self.voters.index(name) - 1])))

    def slow_hash(self, name):
        self.disturbed["HashKV", self[name].client_url] = "slow"

    def failing_hash(self, name):
        self.disturbed["HashKV", self[name].client_url] = "failing"

    def slow_metrics(self, name):
        self.disturbed["/metrics", self[name].client_url] = "slow"

    def failing_metrics(self, name):
        self.disturbed["/metrics", self[name].client_url] = "failing"

    def firewall(self, name):
        self.links.firewalled.add(name)

    def pause(self, name):
        self[name].process.pause()
        self.paused.add(name)

    def kill(self, name):
        self[name].process.kill()

    def learner(self, _name):
        """Add a learner, which stays one."""
        client, peer = free_ports(2)
        url = f"https://127.0.0.1:{peer}"
        wait_until(lambda: self._added("learner", url), "the learner is added", 60, pause=1)
        joining = (f"{self._initial_cluster(self.voters)},learner={url}", "--initial-cluster-state=existing")
        self._launch("learner", client, peer, *joining)

    def alarm(self, name):
        member = self.status(name).header.member_id
        request = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=member, alarm=rpc.NOSPACE)
        rpc.MaintenanceStub(self.channel(name)).Alarm(request, timeout=10)

    def expire(self, name, in_days=-1):
        """Replace the member's certificate for clients. etcd reads the file for each new connection."""
        self._spoiled.add(name)
        self.issue(name, not_after=datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=in_days))

    def expire_peer(self, name):
        self.expire(f"{name}-peer")

    def foreign_peer(self, name):
        self._spoiled.add(f"{name}-peer")
        self._write(f"{name}-peer", trustme.CA())

    def restore_older(self, name):
        """Restore all members, this one from a snapshot that lacks the last writes."""
        older = self.save()
        assert all(self.put(name) for _ in range(20))
        self.restore({**dict.fromkeys(self.voters, self.save()), name: older})

    def restore_apart(self, _name):
        """Restore each member as a cluster of its own."""
        self.restore(dict.fromkeys(self.voters, self.save()), apart=True)

    def force_new_cluster(self, name):
        self.save()
        self.partition(name)  # or the others would learn that they were removed, and stop
        self.run(name, FORCE)
        self.settle()

    def save(self):
        self._snapshot = self._directory / f"snapshot-{next(self._numbers)}"
        self.ctl("get", "nothing")  # The member has then applied every write.
        self.ctl("snapshot", "save", str(self._snapshot))
        return self._snapshot

    def restore(self, snapshots, *, apart=False):
        self.remove()
        for name, snapshot in snapshots.items():
            words = [build(ETCDUTL), "snapshot", "restore", snapshot, f"--name={name}", f"--data-dir={self[name].data}"]
            words += [self._initial_cluster([name] if apart else self.voters)]
            words += [f"--initial-advertise-peer-urls={self._urls[name]}"]
            subprocess.run(words, check=True, capture_output=True)
        for name in snapshots:
            self.run(name)
        for name in snapshots:
            self.wait_healthy(self[name], 90)

    def run(self, name, *flags):
        """Restart the member with these further flags."""
        old, self._more_flags[name] = self[name], flags
        argv = (*old.argv, *flags)
        old.process.kill()
        self.members[self.members.index(old)] = replace(old, process=Daemon(name, argv, self._directory))
        self[name].process.start()

    def heal(self):
        """Undo all faults as an administrator would."""
        self.links.heal()
        self.disturbed.clear()
        while self._spoiled:
            self.issue(self._spoiled.pop())
        while self.paused:
            self[self.paused.pop()].process.resume()
        if self._snapshot:
            self.restore(dict.fromkeys(self.voters, self._snapshot))
            self._snapshot = None
        for name in self.voters:
            if not self[name].process.running:
                self.run(name)
        wait_until(self._disarmed, "the alarms are disarmed", 90, pause=0.3)
        self.settle()

    def _disarmed(self):
        with contextlib.suppress(AssertionError):
            self.ctl("alarm", "disarm")
            return True
        return False


def _within(seconds, check):
    with contextlib.suppress(AssertionError):
        return wait_until(check, "", seconds, pause=0.2)
    return False

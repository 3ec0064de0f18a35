"""A cluster that is upgraded to the next minor version of etcd, one member at a time."""

import json
import shutil
import subprocess
from dataclasses import replace

import pytest

from modules.upgrader.config import Config
from modules.upgrader.host.kubernetes.etcd import save_snapshot
from modules.upgrader.host.layout import Layout
from tests.support.etcd.cycles import reasons, watching
from tests.support.etcd.faults import FaultyCluster
from tests.support.etcd.gate import open_gate
from tests.support.servers import versions
from tests.support.servers.build import EARLY_ETCD, ETCDUTL, NEW_ETCD, build
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(1200)]


def revision_of_snapshot(cluster, name, root):
    """Take a snapshot as the upgrade of a kubeadm control plane does, and have etcd's own tool read it."""
    (manifests := root / "etc/kubernetes/manifests").mkdir(parents=True)
    command = ["etcd", "--trusted-ca-file=/ca.crt", f"--listen-client-urls={cluster[name].client_url}"]
    (manifests / "etcd.yaml").write_text(json.dumps({"spec": {"containers": [{"name": "etcd", "command": command}]}}))
    shutil.copy(cluster.client.ca, root / "ca.crt")
    shutil.copy(cluster.client.certificate, root / "healthcheck-client.crt")
    shutil.copy(cluster.client.key, root / "healthcheck-client.key")
    save_snapshot(Layout(Config(root=str(root), service_manager="process")), root / "db")
    return json.loads(subprocess.check_output([build(ETCDUTL), "snapshot", "status", "-wjson", root / "db"]))[
        "revision"
    ]


async def test_gate_conditions_learners_and_snapshots_work_at_each_step(tmp_path):
    new, removed = str(build(NEW_ETCD)), set()
    with FaultyCluster(tmp_path, 3) as cluster:
        async with open_gate(cluster) as gate:
            for index, name in enumerate(cluster.voters):
                cluster.members[index] = replace(cluster[name], argv=(new, *cluster[name].argv[1:]))
                with cluster.writing():
                    assert cluster.restart(name) == ""
                    await gate.opens()
                assert (gate.row(name).version, gate.report.healthy) == (versions.ETCD[1], True)
                assert revision_of_snapshot(cluster, name, tmp_path / name) > 1
                leader, slow, other = cluster.settle()
                cluster.slow_link(slow)
                assert (await gate.closed()).keys() == {leader, slow, other}
                cluster.heal()
                await gate.opens()
                inspections = gate.result.observed.inspections
                assert len(inspections) == 3
                for member_id, one in inspections.items():
                    # Until it restarts, a member's gauge may still show a peer that was removed while it ran.
                    assert one.connected - removed == inspections.keys() - {member_id}
                if index == 1:
                    removed.add(await promote_and_remove_a_learner(cluster))


def count_snapshots(log):
    return log.read_text().count('"msg":"applied snapshot"')


async def test_members_from_before_3_6_11_survive_the_step_to_3_7(tmp_path):
    """etcd's guide does not promise it. This is why a job warns of that step, and does not refuse it."""
    early_snapshots = ("--snapshot-count=20", "--snapshot-catchup-entries=5", "--log-level=info")
    with FaultyCluster(tmp_path, 3, build(EARLY_ETCD)) as cluster:

        def restart_as(name, program):
            member = replace(cluster[name], argv=(str(build(program)), *cluster[name].argv[1:], *early_snapshots))
            cluster.members[cluster.voters.index(name)] = member
            assert cluster.restart(name) == ""

        for name in cluster.settle():
            restart_as(name, EARLY_ETCD)
        async with open_gate(cluster) as gate:
            first, second, last = cluster.voters
            for name in (first, second):
                with cluster.writing():
                    restart_as(name, NEW_ETCD)
                    await gate.opens()

            # The last old member misses so much that a new leader must send it a snapshot.
            cluster.kill(last)
            for _ in range(300):
                wait_until(lambda: cluster.put(first), "a write", 60)
            snapshots_before = count_snapshots(tmp_path / f"{last}.log")
            cluster.run(last)
            await gate.opens()
            assert count_snapshots(tmp_path / f"{last}.log") > snapshots_before
            await promote_and_remove_a_learner(cluster)

            with cluster.writing():
                restart_as(last, NEW_ETCD)
                await gate.opens()
            assert {gate.row(name).version for name in cluster.voters} == {versions.ETCD[1]}
            assert gate.report.healthy


async def promote_and_remove_a_learner(cluster):
    """Return the ID that the learner had."""
    async with watching(cluster) as watch:
        watch.named = [*cluster.voters, "learner"]
        cluster.learner("")
        promoted = await watch.until(lambda result: reasons(result, "learner") == ["MemberNotLearner"], 60)
        watch.removals = frozenset({"node-of-learner"})
        await watch.until(lambda result: reasons(result, "learner") == ["NotAMember"], 60)
    return next(member.id for member in promoted.observed.members if member.name == "learner")

"""A cloud process with the shipped RBAC rules, a real kube-apiserver and a real etcd cluster with mutual TLS.

The test checks the Node conditions, the report in the ConfigMap and `beehive etcd status`.
"""

import json
from typing import Any

from tests.support.etcd.cluster_with_cloud import EtcdEnvironment, memory
from tests.support.tools.waiting import wait_until


def test_learner_join_and_member_failure_are_published(etcd_place: EtcdEnvironment) -> None:
    cloud = etcd_place.cloud()
    nobody = etcd_place.status()
    assert nobody.returncode == 1
    assert nobody.stderr.startswith("ConfigMap kubeedge/beehive-etcd has no report yet; ")
    for number in (1, 2, 3, 4):
        etcd_place.add_node(f"node-{number}", f"server-{number}")
    etcd_place.start(cloud)
    votes = {f"node-{number}": "MemberNotLearner" for number in (1, 2, 3, 4)}
    etcd_place.wait({**votes, "node-4": "NotAMember"})
    assert etcd_place.writes() == 4
    assert memory(cloud) < 150_000_000
    learner = etcd_place.cluster.add_learner("server-4")
    etcd_place.wait(votes)
    assert etcd_place.writes() <= 6
    etcd_place.server.kubectl("wait", "--for=condition=EtcdIsVoter", "node/node-4", "--timeout=5s")
    wait_until(lambda: etcd_place.kept()["healthy"], "all is well", 30)
    good = etcd_place.status()
    assert "4 voters   quorum 3 of 4" in good.stdout
    assert good.stderr == ""
    learner.process.kill()
    etcd_place.wait({**votes, "node-4": "Unhealthy"})
    wait_until(lambda: "No: 3 of 4 voters respond" in etcd_place.kept()["mayGoDown"], "the verdict is written", 30)
    bad = etcd_place.status()
    assert bad.returncode == 1
    assert "Unhealthy: connection refused" in bad.stdout
    status: Any = json.loads(etcd_place.status("-o", "json").stdout)
    assert (status["healthy"], status["living"], status["needed"], status["stale"]) == (False, 3, 3, "")
    assert {one["node"]: one["mayGoDown"] for one in status["members"]} == {
        "node-1": "no", "node-2": "no", "node-3": "no", "node-4": "yes"
    }  # fmt: skip

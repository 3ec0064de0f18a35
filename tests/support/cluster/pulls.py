"""The steps of docs/tasks/image-pulls.md, with a private registry that is switched off before a Pod needs its image."""

from tests.support.cluster.cluster import SLEEP, Cluster
from tests.support.cluster.node import Node
from tests.support.cluster.quickstart import pods_of
from tests.support.cluster.registry import PASSWORD, PRIVATE, USER
from tests.support.cluster.workstation import Workstation
from tests.support.manual.docs import blocks
from tests.support.tools.waiting import wait_until

PAGE, IMAGE = "image-pulls.md", f"{PRIVATE}/shop:v1"


def entry_of(cluster: Cluster, job: str) -> dict:
    """Return the status entry of a job's only node."""
    return cluster.api.get("imageprepulljob", job)["status"]["nodeStatus"][0]


def pull_private_image_and_run_it(cluster: Cluster, workstation: Workstation, node: Node) -> str:
    """Return what was printed."""
    login = f"--docker-server={PRIVATE} --docker-username={USER} --docker-password={PASSWORD}"
    workstation.type(f"kubectl create namespace shop; kubectl -n shop create secret docker-registry registry {login}")
    workstation.type(blocks(PAGE, "Private registries")[0])
    wait_until(lambda: len(pods_of(cluster, "cloud")) == 2, "the old replicas have ended", 240, pause=1)
    with cluster.registry.private("shop:v1", [cluster.busybox(), {"/shop": b"private"}], SLEEP):
        refusal = node.type(f"ctr images pull {IMAGE} || true")
        assert "401 Unauthorized" in refusal, refusal
        printed = workstation.type(blocks(PAGE, "A job")[0])
    entry = entry_of(cluster, "shop")
    assert (entry["phase"], [one["status"] for one in entry["imageStatus"]]) == ("Successful", ["True"]), entry
    assert "refused" in node.type(f"(exec 3<>/dev/tcp/{PRIVATE}/443) || true")
    cluster.run_pod("shop", node.name, IMAGE)
    cluster.api.kubectl("delete", "pod/shop", "--now", "--wait=false")

    listed = f"ctr -n k8s.io images list | grep '^{IMAGE} '"
    assert "pinned=pinned" in node.type(listed)
    node.type(blocks(PAGE, "Pinning")[0])
    assert "pinned=pinned" not in node.type(listed)
    stored = node.type(f"grep -rlF {PASSWORD} /var/lib/beehive /var/log /etc/beehive /etc/kubeedge 2>&- || true")
    assert not stored
    assert PASSWORD not in cluster.api.kubectl("get", "imageprepulljobs,events", "-A", "-o", "json")
    return printed

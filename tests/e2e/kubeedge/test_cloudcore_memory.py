"""A CloudCore whose task manager is off keeps its size beside Beehive, and grows if jobs are stored in phase Init."""

import json
import sys

import pytest

from tests import TOP
from tests.support.cluster.kubeedge import CloudCore
from tests.support.tools.waiting import wait_until

JOBS, UPDATES, MEGABYTE = 50, 100, 1_000_000
QUEUE = 10
"""How many updates in phase Init CloudCore takes before its handler blocks."""
_UPDATE = """
import base64, http.client, json, ssl, sys, tempfile, urllib.parse
kubeconfig, times, *names = sys.argv[1:]
config = json.load(open(kubeconfig))
cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
context = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
with tempfile.NamedTemporaryFile() as pair:
    pair.write(base64.b64decode(user["client-certificate-data"]) + base64.b64decode(user["client-key-data"]))
    pair.flush()
    context.load_cert_chain(pair.name)
server = http.client.HTTPSConnection(urllib.parse.urlsplit(cluster["server"]).netloc, context=context)
for name in names:
    for number in range(int(times)):
        patch = json.dumps({"metadata": {"annotations": {"update": f"{number:20000}"}}})
        path = f"/apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs/{name}"
        server.request("PATCH", path, patch, {"Content-Type": "application/merge-patch+json"})
        response = server.getresponse()
        assert (response.read(), response.status)[1] == 200
"""
"""Updates each job with 20 kB, over one connection."""


def start_beehive(cluster, name, *settings):
    options = (
        f"--set={one}" for one in (f"runtime.data={cluster.directory / name}", "runtime.admin.port=0", *settings)
    )
    command = (f"PYTHONPATH={TOP}:{TOP / 'cmd'}", sys.executable, "-m", "beehive_cli", "--mode=cloud")
    ports = ("--set=cloudhub.websocket.port=0", "--set=cloudhub.https.port=0")
    return cluster.network.start(name, *command, f"--kubeconfig={cluster.api.kubeconfig}", *ports, *options)


def run_jobs(cluster, prefix, count):
    """Have Beehive begin suspended jobs, and update each of them."""
    names = [f"{prefix}-{number}" for number in range(count)]
    kind = {"apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "NodeUpgradeJob"}
    spec = {"version": "v1.23.1", "nodeNames": ["edge-0"], "suspend": True, "onOffline": "Wait"}
    items = [{**kind, "metadata": {"name": name}, "spec": spec} for name in names]
    cluster.api.apply({"apiVersion": "v1", "kind": "List", "items": items})

    def have_begun():
        phases = [job.get("status", {}).get("phase") for job in cluster.api.get("nuj", *names)["items"]]
        return set(phases) == {"InProgress"}

    wait_until(have_begun, "the jobs have begun", 300, pause=2)
    done = cluster.network.run(
        sys.executable, "-c", _UPDATE, cluster.api.kubeconfig, str(UPDATES), *names, timeout=1200
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.timeout(2400)
def test_heap_of_cloudcore_stays_flat(cluster, record_property):
    cloudcore = CloudCore(cluster)
    cluster.api.kubectl("apply", "--server-side", "--force-conflicts", "-f", TOP / "configs/crd")
    labels = {"node-role.kubernetes.io/edge": ""}
    cluster.api.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "edge-0", "labels": labels}})
    before = cloudcore.heap()

    beehive = start_beehive(cluster, "default")
    run_jobs(cluster, "flat", JOBS)
    after = cloudcore.heap()
    assert after < before + 10 * MEGABYTE

    beehive.stop()
    start_beehive(cluster, "with-init", "taskmanager.cloud.initPhase=always")
    run_jobs(cluster, "growing", QUEUE + 2)
    wait_until(lambda: cloudcore.heap() > after + 15 * MEGABYTE, "CloudCore has retained the updates", 60, pause=1)
    sizes = {"at start": before, f"after {JOBS} jobs": after, f"after {QUEUE + 2} more with Init": cloudcore.heap()}
    record_property("transcript", json.dumps({when: round(size / MEGABYTE, 1) for when, size in sizes.items()}))

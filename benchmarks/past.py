"""The past of a fleet from `fleet.py`: finished jobs that are drawn from a seed, three rollouts and a reboot policy.

A year has 300 jobs. One in 25 covers the whole fleet, and the others a site, a few hosts or one. The hosts that never
return were skipped. The last three jobs belong to the rollouts, which have completed, and have a third of the regions
each. One rollout is suspended and one Node is held, so that there is something to resume and to release.
"""

import contextlib
import random
import time
import uuid
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec
import yaml

from beehive.api.nodes.node import HOLD
from beehive.api.objects import noderollout
from beehive.api.objects.nodeupgradejob import API_VERSION, KIND, PLURAL
from beehive.api.objects.rollout_revisions import release_id, revision_hash
from beehive.environment import rfc3339
from benchmarks import fleet
from modules.rollout.plan.jobs import job_name
from tests import TOP
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fleets.scripted_agents import LEASE, RolloutEnvironment
from tests.support.samples import noderollouts
from tests.support.servers.apiserver import ApiServer

JOBS_PER_YEAR, YEAR = 300, 365 * 86400
ROLLOUTS = ("north", "south", "west")
SUSPENDED = ROLLOUTS[-1]
_JOBS = f"/apis/{API_VERSION}/{PLURAL}"
_OF_CLOUD = ("Deployment", "ConfigMap", "ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding")
_FLEET_WIDE, _SIZES = 25, (1, 1, 5, 50, 50, 50)


def held_node(names: Sequence[str]) -> str:
    return fleet.with_fate(names, fleet.HEALTHY)[-1]


def create_present(field: RolloutEnvironment, names: Sequence[str]) -> None:
    """Create the CRDs, the Nodes, the reboot policy, and the objects without which the doctor skips most checks."""
    server = field.server
    server.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    for item in yaml.safe_load_all((TOP / "configs/install.yaml").read_text()):
        if item and item["kind"] in _OF_CLOUD:
            server.apply(item)
    fleet.create_nodes(field, names, upgraded=set(names) - set(fleet.with_fate(names, fleet.OFFLINE)))
    server.kubectl("annotate", "node", held_node(names), f"{HOLD}=repair")
    policy = {"apiVersion": noderollout.API_VERSION, "kind": "NodeRebootPolicy", "metadata": {"name": "kernels"}}
    server.apply(policy | {"spec": {"selector": {}}})


@contextlib.contextmanager
def with_leader(server: ApiServer) -> Iterator[None]:
    """Hold the cloud's Lease, although no cloud runs. The doctor and `status` then see a cluster that is in use."""
    spec = {"holderIdentity": "beehive", "leaseDurationSeconds": 30, "renewTime": "2100-01-01T00:00:00.000000Z"}
    metadata = {"name": "beehive", "namespace": "kubeedge"}
    server.apply({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec})
    yield
    server.request("DELETE", LEASE)


def create_year(field: RolloutEnvironment, years_ago: int, seed: int) -> None:
    """Create the jobs of one year, which are named `job-YEARS_AGO-NUMBER`. The last year also has the rollouts."""
    server, names, chance = field.server, field.nodes, random.Random(f"{seed}/{years_ago}")
    offline = set(fleet.with_fate(names, fleet.OFFLINE))
    for number in range(JOBS_PER_YEAR):
        ended = rfc3339(time.time() - 86400 - YEAR * (years_ago + number / JOBS_PER_YEAR))
        size = chance.choice(_SIZES) if number % _FLEET_WIDE else len(names)
        first = chance.randrange(len(names) - size + 1)
        if years_ago == 0 and number < len(ROLLOUTS):
            regions = fleet.REGIONS[number :: len(ROLLOUTS)]
            job = _job("", [name for name in names if fleet.region_of(name) in regions], offline, ended)
            job["metadata"] |= _create_rollout(server, ROLLOUTS[number], regions, job["status"])
        else:
            job = _job(f"job-{years_ago}-{number}", names[first : first + size], offline, ended)
        path = f"/registry/{API_VERSION.partition('/')[0]}/{PLURAL}/{job['metadata']['name']}"
        server.etcd.put({path: msgspec.json.encode(job)})
    last = f"{_JOBS}/{job['metadata']['name']}?resourceVersion=0"
    field.wait(lambda: server.request("GET", last).status == 200, "the API server has cached every job", 900)


def _job(name: str, names: Sequence[str], offline: set[str], ended: str) -> dict[str, Any]:
    skipped = {"phase": "Skipped", "reasonCode": "NotConnected", "reason": "the agent is not connected"}
    done = {"phase": "Successful", "historicVersion": OLD, "currentVersion": NEW, "attempt": 1}
    entries = [{"nodeName": node, "since": ended, **(skipped if node in offline else done)} for node in names]
    counts = Counter(entry["phase"].lower() for entry in entries)
    status = {"phase": "Completed", "observedGeneration": 1, "startTime": ended, "completionTime": ended}
    return {
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": {"name": name, "uid": str(uuid.uuid4()), "creationTimestamp": ended, "generation": 1},
        "spec": {"version": NEW, "nodeNames": names},
        "status": {**status, **counts, "total": len(names), "nodeStatus": entries},
    }


def _create_rollout(server: ApiServer, name: str, regions: Sequence[str], of_job: dict[str, Any]) -> dict[str, Any]:
    """Create a completed rollout, and return the metadata that makes a job its own."""
    selector = {"matchExpressions": [{"key": fleet.REGION, "operator": "In", "values": regions}]}
    manifest = noderollouts.manifest(name, selector=selector, suspend=name == SUSPENDED)
    created = server.request("POST", noderollouts.ROLLOUTS, manifest).json()
    rollout, uid = noderollouts.decoded(created), created["metadata"]["uid"]
    counts = {"total": of_job["total"], "skipped": of_job.get("skipped", 0)}
    stage = {"name": "all", "phase": "Passed", "completionTime": of_job["completionTime"], **counts}
    status = {
        "observedGeneration": 1, "revision": 1, "revisionHash": revision_hash(rollout, 1), "phase": "Completed",
        "uid": uid, "version": NEW, "lastJob": 1, "updated": of_job["successful"], **counts,
        "release": release_id(rollout.spec.template), "stages": [stage | {"upgraded": of_job["successful"]}],
    }  # fmt: skip
    assert server.request("PUT", f"{noderollouts.ROLLOUTS}/{name}/status", created | {"status": status}).status == 200
    labels = {
        noderollout.ROLLOUT_LABEL: name, noderollout.UID_LABEL: uid, noderollout.STAGE_LABEL: "all",
        noderollout.REVISION_LABEL: "1", noderollout.SEQUENCE_LABEL: "1", noderollout.ATTEMPT_LABEL: "0",
        noderollout.MAX_FAILURES_LABEL: "0",
    }  # fmt: skip
    return {"name": job_name(rollout, 1, "all", 1), "labels": labels}

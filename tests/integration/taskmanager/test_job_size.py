"""The size of the largest job on kube-apiserver, which adds defaults and escapes some characters as six bytes."""

import msgspec
import pytest

from beehive.api.crd.upgrade_job_crd import NAME, crd
from beehive.api.objects.nodeupgradejob import API_VERSION, KIND
from beehive.api.validation.size import MAX_OBJECT_SIZE
from beehive.api.values.limits import MAX_NODES
from beehive.messages.tasks import TaskReport
from modules.clients.kube.client import JSON_PATCH
from modules.clients.kube.kinds import JOBS
from modules.taskmanager.cloud.plan.status_patch import status_patch
from tests.support.fakes.edges import names
from tests.support.fakes.jobs import NEW, a_node, a_report, rolled_back
from tests.support.servers.apiserver import ApiServer
from tests.support.taskmanager.planning import planned

pytestmark = pytest.mark.exhaustive


ALWAYS = {"nodeName", "phase", "attempt", "revision", "since"}
"""The fields that every status entry has."""
WORDS: dict[str, tuple[TaskReport, str]] = {
    "in-flight": (a_report(3, action="Upgrade", reason="x" * 999), "InProgress"),
    "waiting": (a_report(3, code="WaitingConfirmation", wait_seconds=604800.0, reason="x" * 999), "InProgress"),
    "failed": (rolled_back(5, reason="x" * 999), "Failure"),
    "a-proxys-page": (a_report(3, action="Upgrade", reason="<p>&" * 99), "InProgress"),
}


@pytest.mark.timeout(300)
def test_5000_nodes_stay_under_one_mebibyte_with_any_messages(own_apiserver: ApiServer) -> None:
    own_apiserver.apply(crd())
    own_apiserver.kubectl("wait", "--for=condition=Established", f"crd/{NAME}", "--timeout=30s")
    sizes = {name: _largest(own_apiserver, name, *node_reports) for name, node_reports in WORDS.items()}
    assert all(0.9 * MAX_OBJECT_SIZE < size <= MAX_OBJECT_SIZE for size in sizes.values()), sizes


def _largest(server: ApiServer, name: str, report: TaskReport, phase: str) -> int:
    """Return the job's largest size in bytes: at Init, partly and fully assigned, and after all nodes report `report`.

    That report leads to `phase`.
    """
    nodes = {one: a_node(one) for one in names(MAX_NODES)}
    spec = {"version": NEW, "nodeNames": list(nodes), "concurrency": MAX_NODES, "failureTolerate": "1"}
    body = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}
    job, sizes = JOBS.read(server.request("POST", JOBS.path, body).body), []
    uid = job.metadata.uid
    for node_reports in ({}, {}, {}, dict.fromkeys(nodes, (report,))):
        patch = status_patch(job.status, planned(job, nodes=nodes, reports={uid: node_reports}).statuses[uid])
        answer = server.request("PATCH", f"{JOBS.path}/{name}/status", msgspec.to_builtins(patch), kind=JSON_PATCH)
        assert answer.status == 200, answer.body[:300]
        assert all(one.keys() >= ALWAYS for one in answer.json()["status"]["nodeStatus"])
        job = JOBS.read(answer.body)
        sizes.append(len(answer.body))
    assert {(one.phase, one.revision) for one in job.status.node_status or ()} == {(phase, report.revision)}
    return max(sizes)

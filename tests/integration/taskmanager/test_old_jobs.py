"""The hold on old jobs, with a real kube-apiserver and a real cloud process."""

import sys

from beehive_demo.children import Child
from tests.support.fleets.scripted_agents import JOBS, RolloutEnvironment
from tests.support.samples.kubeedge_jobs import leave, leave_jobs_of_kubeedge
from tests.vectors import vector

# The API server sets creationTimestamp itself, so this cloud counts every job as old.
CLOUD = (
    "from modules.taskmanager.cloud.rules import auto_suspension; auto_suspension._MAX_AGE_HOURS = 0; "
    "from beehive_cli import main; main()"
)


def test_jobs_left_by_kubeedge_are_held_until_they_are_resumed(own_apiserver, tmp_path):
    leave_jobs_of_kubeedge(own_apiserver)
    left = vector("cr_v1alpha2_nodeupgradejob_in_progress")
    spec = {**left["spec"], "failureTolerate": "0.5", "timeoutSeconds": 60}
    leave(own_apiserver, JOBS, "begun", {**left, "spec": spec})
    field = RolloutEnvironment(own_apiserver, tmp_path, ("edge-a", "edge-b"))
    field.apply_job("waiting", ("edge-b",))
    cloud = field.add_cloud()
    command = (sys.executable, "-c", CLOUD, "--mode", "cloud", "--config", str(cloud.config))
    try:
        cloud.process = Child("the cloud", command, cloud.log)
        cloud.wait_until_ready()
        with field.edges(work=0.2, words={"edge-a": ("", "", spec["version"])}) as edges:
            own_apiserver.kubectl("wait", "--for=condition=Suspended", "nuj/begun", "nuj/waiting", "--timeout=30s")
            for name in ("begun", "waiting"):
                assert f"beehive job resume {name}" in field.status(name)["waiting"]
            field.wait(lambda: "Held" in own_apiserver.kubectl("get", "events", "-A"), "the Event is recorded")
            assert not field.held_nodes()
            own_apiserver.kubectl("patch", "nuj", "begun", "--type=merge", "-p", '{"spec":{"suspend":false}}')
            assert field.wait_for_end("begun", 60)["phase"] == "Completed"
            saw = edges.saw()
        assert saw.ran() == {"edge-a": 1}
        assert field.status("waiting")["pending"] == 1
    finally:
        field.end()

"""An ImagePrePullJob with a pull Secret, from a real API server to a real containerd, while an operator interferes."""

import json
from pathlib import Path

import pytest

from tests.support.fleets.real_agents import beehive
from tests.support.servers.registry import PASSWORD, USER
from tests.support.tools.waiting import wait_until
from tests.support.upgrader.pulls import hosts_file, runtime

pytestmark = pytest.mark.root(reason="containerd's CRI needs root")


@pytest.mark.exhaustive
def test_secret_is_refused_until_it_is_labelled_and_a_restarted_agent_gets_it_again(
    fleet, secure_registry, tmp_path_factory
):
    server, address, root = fleet.server, secure_registry.address, tmp_path_factory.mktemp("r")
    secure_registry.push("jobs/private", "v1", [{"/a": b"for a job"}])
    server.kubectl("apply", "-f", "-", stdin=beehive("crd", "imageprepulljobs").stdout)
    server.kubectl("wait", "--for=condition=Established", "crd/imageprepulljobs.operations.kubeedge.io")
    login = (f"--docker-server={address}", f"--docker-username={USER}", f"--docker-password={PASSWORD}")
    server.kubectl("-n", "default", "create", "secret", "docker-registry", "registry", *login)
    server.kubectl("-n", "default", "create", "role", "pulls", "--verb=get", "--resource=secrets")
    server.kubectl("-n", "default", "create", "rolebinding", "b", "--role=pulls", "--serviceaccount=kubeedge:beehive")
    settings = json.loads(fleet.cloud.config.read_text())
    settings["informer"]["pullSecretNamespaces"] = ["default"]
    fleet.cloud.config.write_text(json.dumps(settings))
    fleet.cloud.end()
    fleet.cloud.start()
    fleet.cloud.wait_until_ready()
    host = fleet.add_host("edge-a", schema=1)
    run = Path(host.settings()["upgrader"]["root"], "run")
    run.mkdir(exist_ok=True)
    (run / "containerd").symlink_to(root / "run/containerd")
    hosts_file(root, address, f'[host."https://{address}"]\nca = "{secure_registry.ca_file}"\n')

    def entry():
        status = json.loads(server.kubectl("get", "imageprepulljob", "shop", "-o", "json")).get("status", {})
        return next(iter(status.get("nodeStatus", [])), {})

    template = {"images": [f"{address}/jobs/private:v1"], "imageSecrets": "default/registry", "checkItems": []}
    spec = {"imagePrePullTemplate": {**template, "nodeNames": ["edge-a"]}}
    kind = {"apiVersion": "operations.kubeedge.io/v1alpha2", "kind": "ImagePrePullJob"}
    with runtime(root) as real:
        server.apply({**kind, "metadata": {"name": "shop"}, "spec": spec})
        wait_until(lambda: entry().get("phase") == "Failure", "the node fails", 60)
        assert entry()["reasonCode"] == "PullSecretUnusable"
        server.kubectl(*entry()["reason"].partition("run: kubectl ")[2].split())

        secure_registry.process.pause()
        try:
            server.kubectl("patch", "imageprepulljob", "shop", "--type=merge", "-p", '{"spec": {"retry": 1}}')
            wait_until(lambda: "Unknown" in json.dumps(entry().get("imageStatus")), "the pull has begun", 60)
            host.agent.kill()
        finally:
            secure_registry.process.resume()
        assert "jobs/private" not in real.ctr("images", "list")
        host.start_agent()
        wait_until(lambda: entry()["phase"] not in ("Pending", "InProgress"), "the node ends", 90)
        assert (entry()["phase"], entry()["imageStatus"][0]["status"]) == ("Successful", "True"), entry()
        assert "jobs/private" in real.ctr("images", "list")
    written = (path for top in (host.directory, fleet.cloud.config.parent) for path in top.rglob("*") if path.is_file())
    assert not [path for path in written if f'"{PASSWORD}"'.encode() in path.read_bytes()]

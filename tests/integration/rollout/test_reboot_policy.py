"""A reboot policy and the notifier on a real kube-apiserver with the shipped RBAC rules. The hosts are only Nodes."""

import json

import pytest

from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, Inventory, encoded
from beehive.api.objects.kinds import REBOOTS
from beehive.api.objects.noderebootpolicy import PATH
from beehive.api.objects.restored import ORIGINAL_UID
from tests import TOP
from tests.support.fakes.jobs import AGENT
from tests.support.fakes.webhook import webhook
from tests.support.fleets.real_agents import Fleet, beehive
from tests.support.manual.guides import titled, type_guide
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
TIMEOUT = 120


def test_policy_creates_a_job_and_its_stop_is_announced(own_apiserver, registry, standin, tmp_path):
    server, fleet = own_apiserver, Fleet(own_apiserver, registry, standin, tmp_path)
    server.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    kubeconfig = ("--kubeconfig", str(server.kubeconfig))
    (tmp_path / "reboots.yaml").write_text(titled("reboots.md", "reboots.yaml"))

    def status():
        return server.get(f"{PATH}/monthly")["status"]

    with webhook() as (url, messages):
        (tmp_path / "urls").write_text(url)
        settings = json.loads(fleet.cloud.config.read_text())
        settings["informer"]["lease"] = {}
        settings["notifier"] = {"urlsFile": str(tmp_path / "urls")}
        fleet.cloud.config.write_text(json.dumps(settings))
        record = "/api/v1/namespaces/kubeedge/configmaps/beehive-notifier"
        server.kubectl("-n", "kubeedge", "patch", "configmap", "beehive-notifier", "-p", '{"data": {"sent": "{}"}}')
        try:
            fleet.cloud.start()
            fleet.cloud.wait_until_ready(TIMEOUT)
            type_guide("reboots.md", tmp_path, server.kubeconfig)
            assert status()["phase"] == "Idle"

            stays_open = {"spec": {"template": {"onOffline": "Wait"}}}  # The Node has no agent.
            server.kubectl("patch", "nrp", "monthly", "--type=merge", "-p", json.dumps(stays_open))
            inventory = Inventory(agent_version=AGENT, reboot_pending=True, allows_reboot=True)
            fleet.add_node("edge-1", {}, {INVENTORY: encoded(inventory)})
            connected = {"status": {"conditions": [{"type": AGENT_CONNECTED, "status": "True"}]}}
            server.kubectl("patch", "node", "edge-1", "--subresource=status", "-p", json.dumps(connected))
            (job,) = wait_until(lambda: server.get(REBOOTS.path)["items"], "the policy's job", TIMEOUT)
            assert (job["spec"]["nodeNames"], job["spec"]["ifRequired"]) == (["edge-1"], True)
            assert (job["spec"]["pauseSeconds"], job["metadata"]["ownerReferences"][0]["kind"]) == (
                300,
                "NodeRebootPolicy",
            )

            wait_until(
                lambda: ORIGINAL_UID in server.get(f"{PATH}/monthly")["metadata"]["annotations"], "its mark", TIMEOUT
            )
            saved = server.kubectl("get", "nrp", "monthly", "-o", "yaml")
            assert beehive("reboot-policy", "suspend", "monthly", *kubeconfig).returncode == 0
            wait_until(lambda: status()["phase"] == "Suspended", "the suspension", TIMEOUT)
            wait_until(lambda: not server.get(REBOOTS.path)["items"], "the end of its job", TIMEOUT)
            assert "Policy monthly:\n  Suspended. Resume it" in beehive("reboot-policy", "list", *kubeconfig).stdout
            assert "There is no reboot policy other" in beehive("reboot-policy", "resume", "other", *kubeconfig).stderr

            zone = {"windows": [{"start": "22:00", "end": "04:00", "timeZone": "Mars/Olympus"}]}
            server.kubectl("patch", "nrp", "monthly", "--type=merge", "-p", json.dumps({"spec": {"template": zone}}))
            wait_until(lambda: messages, "the message", TIMEOUT)
            assert messages[0]["title"] == "Reboot policy monthly has stopped"
            assert messages[0]["message"].endswith("Next: beehive reboot-policy list")
            wait_until(
                lambda: "stopped" in server.get(record)["data"].get("receivers", ""), "the message's record", TIMEOUT
            )

            server.kubectl("delete", "nrp", "monthly")
            server.kubectl("create", "-f", "-", stdin=saved)
            wait_until(lambda: any("restored copy" in one["message"] for one in messages), "the hold", TIMEOUT)
            assert not server.get(REBOOTS.path)["items"]
            assert beehive("reboot-policy", "resume", "monthly", *kubeconfig).returncode == 0
            wait_until(lambda: status()["phase"] != "Stopped", "the end of the hold", TIMEOUT)
        finally:
            fleet.end()

"""The policy that stands for kured's flags, with a real API server and Prometheus' own query engine."""

import json
import subprocess

import pytest
import yaml

from beehive.api.nodes.inventory import AGENT_CONNECTED, INVENTORY, Inventory, encoded
from tests import TOP
from tests.support.fakes.jobs import AGENT
from tests.support.fleets.real_agents import beehive
from tests.support.manual.guides import titled

POLICY = titled("from-kured.md", "like-kured.yaml")


def test_plan_tries_the_policys_gate_as_the_cloud_would(own_apiserver, tmp_path):
    server, file = own_apiserver, tmp_path / "like-kured.yaml"

    def create(path, name, metadata=(), **fields):
        item = {"metadata": {"name": name, **dict(metadata)}, **fields}
        assert server.request("POST", f"/api/v1/{path}", item).status == 201

    def patch(path, **fields):
        path = f"/api/v1/namespaces/default/{path}"
        assert server.request("PATCH", path, fields, kind="application/merge-patch+json").status == 200

    def plan():
        done = beehive("job", "plan", "-f", str(file), "--kubeconfig", str(server.kubeconfig))
        assert done.returncode == 0, done.stderr
        return " ".join(done.stdout.split())

    file.write_text(POLICY)
    server.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    server.kubectl("apply", "-f", str(file))
    inventory = encoded(Inventory(agent_version=AGENT, reboot_pending=True, allows_reboot=True))
    conditions = [{"type": kind, "status": "True"} for kind in ("Ready", AGENT_CONNECTED)]
    create("nodes", "edge-1", {"annotations": {INVENTORY: inventory}}, status={"conditions": conditions})
    create("namespaces/default/serviceaccounts", "default")
    spec = {"nodeName": "edge-1", "containers": [{"name": "c", "image": "no"}]}
    create("namespaces/default/pods", "report", {"labels": {"app": "batch"}}, spec=spec)
    create("namespaces/default/configmaps", "beehive-config", data={"cloud.yaml": "{}"})
    assert "Beehive may not list pods; add it to the chart value waitForResources" in plan()

    patch("configmaps/beehive-config", data={"cloud.yaml": "informer: {waitForResources: [pods]}"})
    assert (
        'edge-1 would wait now, because the gate "batch" is closed: Pod default/report does not meet its condition'
        in plan()
    )
    patch("pods/report/status", status={"phase": "Succeeded"})
    file.write_text(POLICY.replace("expr: '", """expr: 'object.kind == "Pod" && """))
    assert "waitFor batch passes now" in plan()


@pytest.mark.root
def test_query_waits_for_pending_alerts_and_for_a_prometheus_without_data(tmp_path):
    query = yaml.safe_load(POLICY)["spec"]["template"]["waitFor"][0]["query"]

    def case(series, *, waits):
        samples = [{"labels": "{}", "value": 1}] if waits else []
        return {
            "interval": "1m",
            "input_series": [{"series": name, "values": values} for name, values in series.items()],
            "promql_expr_test": [{"expr": f"group({query})", "eval_time": "20m", "exp_samples": samples}],
        }

    always = "1+0x20"
    cases = [
        case({"up": always, 'ALERTS{alertname="Watchdog"}': always}, waits=False),
        case({"up": always, 'ALERTS{alertname="Disk", alertstate="pending"}': always}, waits=True),
        case({"up": "_x19 1 1"}, waits=True),
        case({"other": always}, waits=True),
    ]
    (tmp_path / "cases.yaml").write_text(json.dumps({"tests": cases}))
    subprocess.run(["promtool", "test", "rules", tmp_path / "cases.yaml"], check=True)

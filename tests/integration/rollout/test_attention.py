"""The condition, the Event and `describe` on a real kube-apiserver with the shipped RBAC rules."""

import json
import time

import pytest

from beehive.environment import rfc3339
from tests import TOP
from tests.support.fleets.real_agents import Fleet, beehive
from tests.support.samples.noderollouts import manifest
from tests.support.tools.waiting import wait_until

pytestmark = [pytest.mark.timeout(600), pytest.mark.exhaustive]


def test_failed_job_and_standing_rollout_are_marked(own_apiserver, registry, standin, tmp_path):
    server, fleet = own_apiserver, Fleet(own_apiserver, registry, standin, tmp_path)
    server.kubectl("apply", "--server-side", "--force-conflicts", "-f", str(TOP / "configs/crd"))
    server.kubectl("wait", "--for=condition=Established", "crd", "--all")
    settings = json.loads(fleet.cloud.config.read_text())
    settings["informer"]["lease"] = {}
    fleet.cloud.config.write_text(json.dumps(settings))

    def await_status(subject, path, value):
        wait_until(
            lambda: server.kubectl("get", subject, "-o", f"jsonpath={{.status.{path}}}") == value, value, 200, pause=2
        )

    reason = 'conditions[?(@.type=="NeedsAttention")].reason'
    try:
        fleet.cloud.start()
        fleet.cloud.wait_until_ready(120)
        fleet.apply_job("typo", version="v1.23.0", nodeNames=["no-such-node"])
        server.apply(manifest(selector={"matchLabels": {"site": "misspelt"}}))
        await_status("nro/north", "reason", "NoNodeUpgraded")
        an_hour_ago = {"status": {"progressTime": rfc3339(time.time() - 3600)}}
        server.kubectl("patch", "nro/north", "--subresource=status", "--type=merge", "-p", json.dumps(an_hour_ago))
        described = beehive("rollout", "describe", "north", "--kubeconfig", str(server.kubeconfig)).stdout
        assert "Needs attention: Rollout north to v1.23.0 is held up" in described
        await_status("nro/north", reason, "Standstill")
        await_status("nuj/typo", reason, "Failed")
        server.kubectl("patch", "nro/north", "--type=merge", "-p", '{"spec": {"suspend": true}}')
        await_status("nro/north", reason, "Suspended")
        assert "no node matches" in server.kubectl("get", "events", "--field-selector", "reason=NeedsAttention")
    finally:
        fleet.end()

"""Rollouts on a real kube-apiserver with the shipped RBAC rules, operated with `beehive rollout` and kubectl."""

import json

import pytest

from beehive.errors import UnavailableError
from modules.rollout import prometheus as prometheus_client
from modules.rollout.config import Prometheus as PrometheusSettings
from tests.support.fakes.edges import edge_node, issue, names
from tests.support.fakes.jobs import NEW, OLD
from tests.support.fleets.real_agents import REPOSITORY, Fleet, assert_runs
from tests.support.fleets.scripted_agents import RolloutEnvironment
from tests.support.rollouts.operator import Operator
from tests.support.samples.noderollouts import REST, manifest
from tests.support.servers.prometheus import scraping
from tests.support.servers.rollout_crd import install
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
NEWEST = "v1.24.0"
MERGE = "application/merge-patch+json"
TIMEOUT = 120


def test_release_that_breaks_during_the_soak_stops_at_the_canary_and_is_rolled_back(
    own_apiserver, registry, standin, tmp_path
):
    """The hosts run real agents and programs. The exporter reports errors while a host runs the broken release."""
    fleet, operator, broken = Fleet(own_apiserver, registry, standin, tmp_path), Operator(own_apiserver), set()

    def metrics():
        return "".join(
            f'program_errors{{node="{name}"}} {int(bool(broken & set(host.starts()[-1:])))}\n'
            for name, host in list(fleet.hosts.items())
        )

    with scraping(tmp_path / "prometheus", metrics) as prometheus:
        settings = json.loads(fleet.cloud.config.read_text())
        settings["informer"]["lease"] = {}
        settings["rollout"] = {"prometheus": {"url": prometheus.url, "interval": "300ms"}}
        fleet.cloud.config.write_text(json.dumps(settings))
        install(own_apiserver)
        try:
            fleet.cloud.start()
            fleet.cloud.wait_until_ready(TIMEOUT)
            fleet.push(NEW)
            canary, other = fleet.add_host("edge-1", schema=1), fleet.add_host("edge-2", schema=1)
            own_apiserver.kubectl("label", "node", "edge-1", "canary=true")
            checks = [{"name": "errors", "query": "program_errors > 0"}]
            first = {"name": "canary", "selector": {"matchLabels": {"canary": "true"}}, "checks": checks}
            template = {"image": f"{registry.address}/{REPOSITORY}", "onOffline": "Wait", "prefetch": {}}
            wanted = manifest(template=template, stages=[{**first, "soakSeconds": 3600}, REST], onFailure="RollBack")
            operator.run("create", "-f", "-", "--yes", stdin=json.dumps(wanted))

            assert "cannot be reached" in operator.wait(reason="CheckUnavailable").waiting
            prometheus.start()
            operator.wait(reason="Soaking")
            assert_runs(canary, NEW, [OLD, NEW])
            wait_until(lambda: operator.status().stages[1].prefetched == 1, "the next stage's prefetch", TIMEOUT)
            assert "(1 prefetched)" in operator.run("describe", "north")

            broken.add(NEW)
            output = operator.run("watch", "north", code=1)
            assert "RolledBack" in output
            assert "canary failed: check errors returned program_errors{" in output
            assert_runs(canary, OLD, [OLD, NEW, OLD])
            assert_runs(other, OLD, [OLD])
            kept = {"r1-1-canary", "r1-2-rollback"}
            wait_until(lambda: set(operator.jobs()) == kept, "the prefetch job is deleted", TIMEOUT)
            own_apiserver.kubectl("wait", "--for=condition=Stalled", "noderollout/north", "--timeout=60s")
            operator.wait_for_events("CheckUnavailable", "RollingBack", "RolledBack")

            broken.clear()
            wait_until(lambda: not prometheus.query("program_errors > 0"), "the errors have ended", TIMEOUT)
            operator.edit(stages=[{**first, "soakSeconds": 1}, {**REST, "approval": "Manual"}])
            operator.run("retry", "north", "--yes")
            operator.wait(phase="AwaitingApproval", stage="rest", done="2/2")
            assert_runs(other, NEW, [OLD, NEW])
        finally:
            fleet.end()


@pytest.mark.root
async def test_only_a_complete_empty_answer_of_a_real_prometheus_passes(tmp_path):
    with scraping(tmp_path / "prometheus", str) as prometheus:
        prometheus.start()
        settings = PrometheusSettings(url=f"{prometheus.url}/", timeout=60)
        assert await prometheus_client.query(settings, "vector(1) > 1") == ""
        two = 'label_replace(vector(1), "a", "b & c+d", "", "") or vector(2)'
        assert await prometheus_client.query(settings, two) == '{a="b & c+d"} and 1 more series'
        for url, query, message in (
            (prometheus.url, "errors >", "refused the query: .*parse error"),
            (prometheus.url, "1", "returns a scalar"),
            (f"{prometheus.url}/elsewhere", "up", "status 404, is not from Prometheus' query API"),
        ):
            with pytest.raises(UnavailableError, match=message):
                await prometheus_client.query(PrometheusSettings(url=url, timeout=60), query)


@pytest.mark.exhaustive
def test_version_edit_in_mid_rollout_a_crash_and_a_late_joiner(own_apiserver, tmp_path):
    """The hosts are scripted. The test plays their kubelets, so a node stays in flight until it shows its version."""
    server, operator, (canary, *others, late) = own_apiserver, Operator(own_apiserver), names(5)
    field = RolloutEnvironment(server, tmp_path, (canary, *others))
    issue(tmp_path / "identities", [late], field.ca)
    field.nodes += (late,)

    def in_flight(job):
        """Wait until the job is verifying a node, and return it."""

        def verifying():
            entries = operator.jobs().get(job, {}).get("status", {}).get("nodeStatus", [])
            return [one["nodeName"] for one in entries if one.get("reasonCode") == "Verifying"]

        (name,) = wait_until(verifying, f"a node of job {job}", TIMEOUT, pause=0.1)
        return name

    def finish(job, version):
        name = in_flight(job)
        patch = {"status": {"nodeInfo": {"kubeletVersion": f"v1.30.7-kubeedge-{version}"}}}
        assert server.request("PATCH", f"/api/v1/nodes/{name}/status", patch, kind=MERGE).status == 200
        wait_until(
            lambda: {"nodeName": name, "phase": "Successful"}.items()
            <= next(one for one in operator.jobs()[job]["status"]["nodeStatus"] if one["nodeName"] == name).items(),
            f"the success of {name}", TIMEOUT, pause=0.1,
        )  # fmt: skip

    cloud = field.add_cloud(lease={})
    try:
        cloud.start()
        cloud.wait_until_ready(TIMEOUT)
        assert "beehive crd noderollouts | kubectl apply -f -" in operator.run("list", code=1)
        install(server)
        with field.edges(TIMEOUT) as edges:
            stage = f"canary selector=kubernetes.io/hostname={canary} soak=0s approval=Manual"
            server.kubectl("label", "node", canary, f"kubernetes.io/hostname={canary}")
            options = ("--version", NEW, "-l", "!retired", "--verify", "Required", "--on-offline", "Wait")
            operator.run("create", "north", *options, "--stage", stage, "--stage", "rest", "--yes")
            finish("r1-1-canary", NEW)
            operator.wait(phase="AwaitingApproval")
            operator.run("approve", "north", "canary")
            in_flight("r1-2-rest")

            operator.edit(
                template={"version": NEWEST, "verify": {"node": "Required", "timeoutSeconds": 3600}}, historyLimit=1
            )
            operator.wait(revision=2, reason="FinishingEarlierJobs")
            wait_until(lambda: operator.jobs()["r1-2-rest"]["spec"]["suspend"], "the suspension", TIMEOUT)
            cloud.process.kill()
            cloud.start()
            finish("r1-2-rest", NEW)
            operator.wait(revision=2, phase="AwaitingApproval")
            assert operator.jobs()["r1-2-rest"]["status"]["successful"] == 1
            assert "is at revision 2, not 1" in operator.run("approve", "north", "canary", "--revision", "1", code=1)
            operator.run("approve", "north", "canary", "--revision", "2")
            for _ in others[1:]:
                finish("r2-2-rest", NEWEST)
            server.kubectl("wait", "--for=condition=Ready", "noderollout/north", f"--timeout={TIMEOUT}s")

            assert server.request("POST", "/api/v1/nodes", edge_node(late)).status == 201
            finish("r2-3-catch-up", NEWEST)
            operator.wait(phase="Completed", done="5/5")
            runs = edges.saw().ran()
        assert (runs[canary], sorted(runs[name] for name in others), runs[late]) == (2, [1, 1, 2], 1)
        kept = {"r1-2-rest", "r2-1-canary", "r2-2-rest", "r2-3-catch-up"}
        wait_until(lambda: set(operator.jobs()) == kept, "the oldest job is pruned", TIMEOUT)
        (owner,) = operator.jobs()["r2-2-rest"]["metadata"]["ownerReferences"]
        assert (owner["kind"], owner["name"], owner["controller"]) == ("NodeRollout", "north", True)
        header, row = server.kubectl("get", "nro").splitlines()
        assert header.split() == ["NAME", "VERSION", "PHASE", "STAGE", "UPDATED", "FAILED", "AGE"]
        assert row.split()[:5] == ["north", NEWEST, "Completed", "5/5", "0"]
        described = operator.run("describe", "north")
        assert f"Rollout north to {NEWEST} (revision 2) is Completed: 5 of 5 updated." in described
        assert "north-r2-3-catch-up-" in described
        operator.wait_for_events("RevisionStarted", "StagePassed", "JobCreated", "Completed")
    finally:
        field.end()

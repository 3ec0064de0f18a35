"""`beehive rollout plan` runs a rollout's checks against a real Prometheus."""

import json
import socket

import pytest

from beehive_demo.children import COMMAND
from tests import TOP
from tests.support.fleets.mixed_versions import run
from tests.support.samples.promql import QUERIES
from tests.support.servers.prometheus import scraping
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.root

CHECKS = {
    "quiet": 'sum by (site) (rate(errors_total{site!="x"}[5m])) > 0',
    "firing": "errors_total > 2",
    "misspelt": "rate(erors_total[5m]) / on (site) errors_total > 0",
    "broken": "errors_total >",
}


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory):
    with scraping(tmp_path_factory.mktemp("checks") / "prometheus", lambda: 'errors_total{site="lab"} 3\n') as server:
        server.start()
        wait_until(lambda: server.query("errors_total"), "the first scrape", 120)
        yield server


@pytest.fixture
def plan(own_apiserver, tmp_path):
    own_apiserver.kubectl("apply", "--server-side", "-f", str(TOP / "configs/crd"))
    own_apiserver.kubectl("wait", "--for=condition=Established", "crd", "--all")
    stages = [{"name": "all", "checks": [{"name": name, "query": query} for name, query in CHECKS.items()]}]
    spec = {"selector": {}, "template": {"version": "v1.23.0"}, "stages": stages}
    head = {"apiVersion": "beehive.kubeedge.io/v1alpha1", "kind": "NodeRollout", "metadata": {"name": "north"}}
    (tmp_path / "rollout.json").write_text(json.dumps(head | {"spec": spec}))
    command = ("rollout", "plan", "-f", tmp_path / "rollout.json", "--kubeconfig", own_apiserver.kubeconfig)
    return lambda *options: run(COMMAND, *command, *options)


def test_plan_says_what_each_check_returns_and_never_that_one_passes_without_a_result(plan, prometheus, tmp_path):
    def results(*options):
        shown = json.loads(plan("-o", "json", *options))
        return [one["result"] for one in shown["checks"]], "\n".join(shown["warnings"])

    text = plan("--prometheus", prometheus.url)
    assert "Checks that pass now: all/quiet.\n" in text
    assert "check firing of stage all already fires, and would fail the stage: errors_total{" in text
    assert "check misspelt of stage all names a metric that has no series now: erors_total;" in text
    assert "check broken of stage all could not be run from here: Prometheus refused the query" in text

    (tmp_path / "cloud.yaml").write_text(json.dumps({"rollout": {"prometheus": {"url": prometheus.url}}}))
    assert results("--config", tmp_path / "cloud.yaml")[0] == ["Passes", "Fires", "Passes", "Unavailable"]
    found, warnings = results()
    assert (found, "the checks were not run" in warnings) == (["NotRun"] * 4, True)
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        found, warnings = results("--prometheus", f"http://127.0.0.1:{refusing.getsockname()[1]}")
    assert (found, warnings.count("cannot be reached")) == (["Unavailable"] * 4, 4)


def test_prometheus_accepts_the_queries_of_the_unit_tests(prometheus):
    assert {prometheus.ask("query", query=query)["resultType"] for query in QUERIES} == {"vector"}

"""The metrics, their documentation, the dashboard and the alerts.

A real Prometheus scrapes the processes while hosts are upgraded, and promtool tests each alert.
"""

import contextlib
import json
import re
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from beehive.module_metrics import Metric
from beehive.runtime.metrics import CORE_METRICS
from beehive_demo.cluster import running
from beehive_demo.runner import ScenarioRunner
from beehive_demo.scenarios import NEWEST_SCHEMA, OLD, HostPlan, Scenario
from modules.registry import MODULES
from tests import TOP
from tests.support.docgen.pages import declared, names
from tests.support.servers.etcd import EtcdCluster
from tests.support.servers.processes import with_free_ports
from tests.support.servers.prometheus import Prometheus
from tests.support.tools.waiting import wait_until

pytestmark = pytest.mark.timeout(400)
ALERTS = TOP / "configs" / "prometheus" / "alerts.yaml"
DASHBOARD = json.loads((TOP / "configs" / "grafana" / "beehive.json").read_text(encoding="utf-8"))
SCENARIO = Scenario(
    "one goes well, one is rolled back", (HostPlan("edge-1"), HostPlan("edge-2", schema=NEWEST_SCHEMA + 1))
)


def admin(data: Path) -> str:
    return (data / "admin.address").read_text().strip()


@pytest.fixture(scope="module")
def runner(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ScenarioRunner]:
    """The embedded API server, a cloud with a real etcd, and two connected hosts."""
    directory = tmp_path_factory.mktemp("metrics")
    etcd = EtcdCluster.started(tmp_path_factory.mktemp("etcd") / "cluster", size=1)
    who = etcd.client
    section = {
        "endpoints": [member.client_url for member in etcd.members], "caFile": str(who.ca), "period": "1s",
        "certFile": str(who.certificate), "keyFile": str(who.key),
    }  # fmt: skip
    try:
        with running(directory, etcdmanager=section) as cluster:
            runner = ScenarioRunner(SCENARIO, directory, cluster)
            try:
                runner.set_up()
                yield runner
            finally:
                runner.end()
    finally:
        etcd.remove()


@pytest.fixture(scope="module")
def prometheus(runner: ScenarioRunner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    """A Prometheus that has scraped the scenario from start to end."""
    directory = tmp_path_factory.mktemp("prometheus")
    edge = runner.hosts["edge-1"].directory / "var/lib/beehive"
    targets = {"beehive": [admin(runner.cluster.cloud.directory / "data")], "beehive-edge": [admin(edge)]}
    server = with_free_ports(lambda ports: Prometheus(directory, ports[0], targets, ALERTS), 1)
    try:
        wait_until(lambda: server.query("beehive_lease_held == 1"), "a scrape", 20)
        runner.run(lambda job, seconds: None)
        suspended = {"version": "v1.24.0", "nodeNames": ["edge-1"], "suspend": True}
        runner.cluster.create_job("waits", suspended)
        runner.cluster.create_rollout("waits", {"selector": {}, "template": {"version": "v1.24.0"}, "suspend": True})
        wait_until(lambda: server.query('beehive_rollout_nodes{state="pending"} == 2'), "the rollout is scraped", 60)
        wait_until(lambda: server.query('beehive_rollouts{phase="Suspended"} == 1'), "its phase is scraped", 60)
        wait_until(lambda: server.query('beehive_nodes{reason="RolledBack"} == 1'), "the outcome is scraped", 20)
        wait_until(lambda: server.query('beehive_job_budget_left{nodeupgradejob="waits"}'), "an open job", 20)
        runner.cluster.set_version("edge-2", "v1.21.0")
        wait_until(
            lambda: server.query('beehive_target_nodes{target="edgecore",version="v1.21.0"}'),
            "the inventory is scraped",
            90,
        )
        ended = time.time()  # the two targets are scraped at different moments
        wait_until(lambda: len(server.query(f"timestamp(up) > {ended} and up == 1")) == 2, "two later scrapes", 60)
        yield server
    finally:
        server.process.stop()


def metrics(mode: str) -> list[Metric]:
    return [*CORE_METRICS, *(metric for spec in MODULES if getattr(spec, mode) for metric in declared(spec))]


OF_CLOUD_ONLY = {"taskmanager"}
"""Modules that run in both modes but have metrics only in the cloud."""


@pytest.mark.parametrize(("scraped", "mode"), [("beehive", "cloud"), ("beehive-edge", "edge")])
@pytest.mark.root
def test_exported_metrics_match_documentation(prometheus: Prometheus, scraped: str, mode: str) -> None:
    found = {one["metric"]["__name__"] for one in prometheus.query(f'{{job="{scraped}",__name__=~"beehive_.*"}}')}
    known = {name for metric in metrics(mode) for name in names(metric)}
    assert found - known == set()
    planner = {name for spec in MODULES if spec.name in OF_CLOUD_ONLY for m in declared(spec) for name in names(m)}
    assert known - found - (planner if mode == "edge" else set()) == set()


@pytest.mark.root
def test_labels_match_documentation_and_have_low_cardinality(prometheus: Prometheus) -> None:
    by_name = {name: metric for metric in (*metrics("cloud"), *metrics("edge")) for name in names(metric)}
    for series in prometheus.query('{__name__=~"beehive_.*"}'):
        labels = set(series["metric"]) - {"__name__", "job", "instance", "le"}
        assert labels == set(by_name[series["metric"]["__name__"]].labels), series
    assert all(int(one["value"][1]) < 300 for one in prometheus.query('count by (__name__) ({__name__=~"beehive_.*"})'))


@pytest.mark.root
def test_metric_values_match_scenario(prometheus: Prometheus) -> None:
    value = prometheus.value
    assert value('beehive_nodes{phase="Successful",reason="none",job="beehive"}') == 1
    assert value('beehive_nodes{phase="Failure",reason="RolledBack",job="beehive"}') == 1
    assert value('beehive_jobs{phase="Failure",job="beehive"}') == 1
    assert value("beehive_jobs_suspended") == 1
    wait_until(lambda: prometheus.query('ALERTS{alertname="BeehiveJobFailed",name="demo"}'), "the job's alert", 120)
    assert value('sum(beehive_step_seconds_count{step="Upgrade"})') == 2
    assert value('beehive_step_seconds_count{step="Upgrade",result="ok"}') == 1
    assert 0 < value('beehive_step_seconds_sum{step="Upgrade",result="ok"}') < 60
    assert value('beehive_connected_nodes{peer="beehive"}') == 2
    assert value('sum(beehive_api_calls_total{verb="patch",code="200"})') > 3
    assert value("beehive_etcd_voters") == value("beehive_etcd_voters_living") == 1
    assert value("beehive_etcd_members_unhealthy") == 0
    assert 300 * 86400 < value('beehive_certificate_expiry_seconds{certificate="hub"}') < 370 * 86400
    assert value('beehive_certificate_expiry_seconds{certificate="node"}') > 86400
    assert 86400 < value('beehive_certificate_expiry_seconds{certificate="webhook"}') < 400 * 86400
    assert value('beehive_certificate_expiry_seconds{certificate="webhook_ca"}') > 10 * 365 * 86400
    assert value("beehive_edge_connected") == 1
    wait_until(lambda: value("beehive_edge_reports_pending") == 0, "no report is pending", 90)
    assert value('beehive_job_nodes{nodeupgradejob="waits",phase="Pending"}') == 1
    assert value(f'beehive_target_nodes{{target="edgecore",version="{OLD}"}}') == 1
    assert value('beehive_api_request_seconds_count{verb="patch"}') > 3
    assert value('beehive_download_bytes_total{source="local"}') > 0
    assert value('beehive_download_bytes_total{source="registry"}') == 0
    assert value("count(process_resident_memory_bytes > 1e7)") == 2
    assert value('count(beehive_build_info{job="beehive",version!="unknown"})') == 1


@pytest.mark.root
def test_rejected_connections_are_counted_by_reason(prometheus: Prometheus, runner: ScenarioRunner) -> None:
    trusting = ssl.create_default_context()
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    address = ("127.0.0.1", runner.cluster.cloud.websocket_port)

    def knock(reason: str, greeting: bytes = b"") -> float:
        with socket.create_connection(address, timeout=10) as plain, contextlib.suppress(OSError):
            if greeting:
                plain.sendall(greeting)
                plain.recv(100)
            else:
                with trusting.wrap_socket(plain) as secure:
                    secure.recv(100)
        return prometheus.value(f'beehive_handshakes_refused_total{{reason="{reason}"}}')

    assert prometheus.value("sum(beehive_handshakes_refused_total)") == 0
    wait_until(lambda: knock("no_certificate") > 0, "somebody without a certificate is counted", 30)
    wait_until(lambda: knock("other", b"GET / HTTP/1.1\r\n\r\n") > 0, "somebody without TLS is counted", 30)
    assert prometheus.value('beehive_connected_nodes{peer="beehive"}') == 2


@pytest.mark.root
def test_prometheus_loads_rules_without_errors(prometheus: Prometheus) -> None:
    def rules() -> list[Any]:
        return [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]

    wait_until(lambda: all(rule["health"] == "ok" for rule in rules()), "every rule is evaluated", 20)
    used = set(re.findall(r"beehive_[a-z_]+", " ".join(rule["query"] for rule in rules())))
    assert used <= {name for metric in (*metrics("cloud"), *metrics("hub")) for name in names(metric)}
    firing = {rule["name"] for rule in rules() if rule["state"] == "firing"}
    assert "BeehiveRollbackFailed" not in firing


def queries() -> list[str]:
    return [target["expr"] for panel in DASHBOARD["panels"] for target in panel.get("targets", ())]


@pytest.mark.root
def test_every_query_of_the_dashboard_returns_data(prometheus: Prometheus) -> None:
    assert len(queries()) > 25
    empty = []
    for query in queries():
        asked = query.replace("$job", "beehive").replace("$__rate_interval", "2m")
        if not prometheus.query(asked):
            empty.append(asked)
    assert empty == []
    used = set(re.findall(r"beehive_[a-z_]+", " ".join(queries())))
    assert used <= {name for metric in (*metrics("cloud"), *metrics("edge")) for name in names(metric)}


NEEDED: dict[str, Any] = {
    "stat": dict.fromkeys(
        ("reduceOptions", "colorMode", "graphMode", "justifyMode", "orientation", "percentChangeColorMode",
         "showPercentChange", "textMode", "wideLayout"), (),
    ),
    "timeseries": {
        "legend": dict.fromkeys(("calcs", "displayMode", "placement", "showLegend"), ()),
        "tooltip": dict.fromkeys(("mode", "sort"), ()),
    },
}  # fmt: skip
"""The panel options that Grafana's schema requires, on a strict reading of its foundation SDK 0.0.22."""


def missing(found: Any, needed: Any) -> list[str]:
    """Return the required keys that are missing, at any depth."""
    absent = [name for name in needed if name not in found]
    return absent + [one for name in needed if name in found for one in missing(found[name], needed[name])]


@pytest.mark.root
def test_dashboard_shows_the_version_and_a_missing_leader(prometheus: Prometheus) -> None:
    version, leader = (
        next(one for one in DASHBOARD["panels"] if one["title"] == name) for name in ("Version", "Leader")
    )
    assert (version["options"]["textMode"], version["targets"][0]["legendFormat"]) == ("name", "{{version}}")
    assert prometheus.value(leader["targets"][0]["expr"].replace("$job", "absent")) == 0
    steps = leader["fieldConfig"]["defaults"]["thresholds"]["steps"]
    assert [(step["value"], step["color"]) for step in steps] == [(None, "red"), (1, "green"), (2, "red")]


def test_dashboard_has_valid_grafana_layout() -> None:
    cells: set[tuple[int, int]] = set()
    for panel in DASHBOARD["panels"]:
        place = panel["gridPos"]
        own = {(place["x"] + x, place["y"] + y) for x in range(place["w"]) for y in range(place["h"])}
        assert not own & cells, panel["title"]
        assert max(x for x, _ in own) < 24
        cells |= own
    ids = [panel["id"] for panel in DASHBOARD["panels"]]
    assert len(ids) == len(set(ids))
    assert all(re.search(r'job="\$job"', query) for query in queries() if "beehive_download" not in query)
    assert DASHBOARD["uid"]
    assert DASHBOARD["schemaVersion"] >= 36, "since then a data source is an object, as it is here"
    variables = {one["name"]: one["type"] for one in DASHBOARD["templating"]["list"]}
    assert variables == {"datasource": "datasource", "job": "query"}
    for panel in DASHBOARD["panels"]:
        assert panel["type"] in {"row", "stat", "timeseries", "table", "bargauge", "gauge", "heatmap", "histogram"}
        targets = panel.get("targets", [])
        assert bool(targets) == (panel["type"] != "row"), panel["title"]
        assert missing(panel.get("options", {}), NEEDED.get(panel["type"], {})) == [], panel["title"]
        assert len({one["refId"] for one in targets}) == len(targets), panel["title"]
        for one in targets:
            assert one["datasource"] == {"type": "prometheus", "uid": "${datasource}"}, panel["title"]


@pytest.mark.root
def test_every_alert_is_tested_by_promtool() -> None:
    checked = subprocess.run(["promtool", "check", "rules", ALERTS], capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stderr
    played = subprocess.run(
        ["promtool", "test", "rules", "alerts_test.yaml"],
        cwd=ALERTS.parent,
        capture_output=True,
        text=True,
        check=False,
    )
    assert played.returncode == 0, played.stdout + played.stderr
    text = (ALERTS.parent / "alerts_test.yaml").read_text()
    names_ = [rule["alert"] for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]]
    prefixed = text.replace("Beehive(NobodyLeads|TwoLead)", "BeehiveNobodyLeads BeehiveTwoLead")
    assert [name for name in names_ if name not in prefixed] == []


@pytest.mark.exhaustive
def test_the_alerts_tests_notice_a_changed_threshold(tmp_path: Path) -> None:
    text = (ALERTS.parent / "alerts_test.yaml").read_text()
    for threshold, deviations in (
        ("> 30\n", "> 3000\n"),
        ("< 14 * 86400", "< 1"),
        ('reason="RollbackFailed"', 'reason="x"'),
    ):
        broken = ALERTS.read_text().replace(threshold, deviations)
        assert broken != ALERTS.read_text()
        (tmp_path / "alerts.yaml").write_text(broken)
        (tmp_path / "alerts_test.yaml").write_text(text)
        spoilt = subprocess.run(["promtool", "test", "rules", "alerts_test.yaml"], cwd=tmp_path, capture_output=True)  # noqa: PLW1510
        assert spoilt.returncode != 0, f"the tests would notice {deviations}"

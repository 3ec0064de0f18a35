"""The doctor's findings about etcd when the observers are processes on the servers, which the cluster does not show."""

from types import SimpleNamespace

import anyio
import msgspec
from msgspec.structs import replace

from beehive_cli.doctor.checks import fleet
from beehive_cli.doctor.checks.cluster import Cluster
from beehive_cli.doctor.findings import Check
from modules.clients.kube.responses import Reply
from modules.etcdmanager.config import Config
from modules.etcdmanager.publish.report import MemberLine
from tests.support.console.etcd import report_of
from tests.support.etcd.members import NOW

SERVER = {"metadata": {"name": "server-1", "labels": {"node-role.kubernetes.io/etcd": "true"}}}


def examine(report, now=NOW, index=-1, nodes=(SERVER,)):
    async def get(path):
        if "/configmaps/" not in path:
            return Reply(404, b"{}")
        data = {"report.json": msgspec.json.encode(report).decode()} if report else {}
        return Reply(200, msgspec.json.encode({"data": data}))

    async def list_(path, *_):
        return Reply(200, msgspec.json.encode({"items": nodes if path.endswith("/nodes") else []}))

    cluster = Cluster(SimpleNamespace(get=get, list=list_), "kubeedge", {"etcdmanager": Config()}, "1.0.0", now)
    return anyio.run(fleet.etcd, cluster, Check("etcd"))[index]


def test_current_report_shows_that_etcd_is_observed():
    finding = examine(report_of())
    assert (finding.level, finding.message[:21]) == ("ok", "3 of 3 voters respond")


def test_without_a_report_nothing_observes_etcd():
    assert examine(None).message.startswith("nothing observes etcd, so no job can upgrade server-1")


def test_pruned_config_map_is_named():
    async def get(path):
        return Reply(200, b'{"kind": "Deployment"}') if "/deployments/" in path else Reply(404, b"{}")

    async def list_(*_):
        return Reply(200, b'{"items": []}')

    cluster = Cluster(SimpleNamespace(get=get, list=list_), "kubeedge", {"etcdmanager": Config()}, "1.0.0", NOW)

    (finding,) = anyio.run(fleet.etcd, cluster, Check("etcd"))

    assert finding.message.startswith("the ConfigMap kubeedge/beehive-etcd is missing")


def test_stale_report_does_not_point_to_pods_that_do_not_exist():
    finding = examine(report_of(), NOW + 3600)
    assert finding.level == "error"
    assert finding.fix.startswith("start Beehive's observer on each server")


def test_node_that_is_no_member_is_named():
    report = report_of()
    stray = MemberLine("server-9", "-", "", "-", "False", "NotAMember", "")
    finding = examine(replace(report, healthy=False, members=(*report.members, stray)))
    assert finding.message.endswith("; server-9 is not a member")


def test_learner_is_a_warning():
    report = report_of()
    learner = MemberLine("server-4", "m-4", "4", "learner", "False", "MemberIsLearner", "")
    finding = examine(replace(report, members=(*report.members, learner)), index=0)
    assert finding.level == "warning"
    assert finding.message.startswith("m-4 is a learner")


def test_several_control_planes_without_an_observer_are_a_warning():
    nodes = [
        {"metadata": {"name": name, "uid": name, "labels": {"node-role.kubernetes.io/control-plane": ""}}}
        for name in "ab"
    ]

    finding = examine(None, nodes=nodes)

    assert finding.level == "warning"
    assert "etcd.distribution=kubeadm" in finding.fix
    assert examine(None, nodes=nodes[:1]).level == "ok"

"""The warning about a database that is nearly full, with a real member."""

import time

import pytest

from beehive_cli.etcd.status import problems_of
from modules.etcdmanager.publish.report import ReportContext, report
from tests.support.etcd.cycles import watching
from tests.support.servers.build import ETCD, PACKAGED_ETCD, build
from tests.support.servers.etcd import EtcdCluster

QUOTA = 4_000_000


@pytest.mark.exhaustive
@pytest.mark.parametrize(("program", "in_status"), [(ETCD, QUOTA), (PACKAGED_ETCD, 0)], ids=["status", "metrics"])
async def test_warning_comes_before_the_alarm(tmp_path, request, program, in_status):
    cluster = EtcdCluster.started(tmp_path / "etcd", 1, build(program), (f"--quota-backend-bytes={QUOTA}",))
    request.addfinalizer(cluster.remove)
    problems = []

    async with watching(cluster) as watch:
        watch.named = ["server-1"]
        while not problems:
            cluster.ctl("put", "key", "x" * 100_000)
            result = await watch.one_pass(0)
            latest = report(result.observed, result.evaluation, ReportContext(time.time(), "test"))
            problems = problems_of(latest, None, time.time())

    assert [problem.topic for problem in problems] == ["EtcdSpace"], problems[0].cause
    assert latest.members[0].db_size >= 0.8 * QUOTA
    assert [probe.quota for probe in result.observed.probes.values()] == [in_status]

"""What configuration updates report is what a real kubelet under systemd shows at `/configz`."""

import pytest

from tests.support.cluster.lone_node import lone_node
from tests.support.servers.build import build, kubernetes
from tests.support.tools.seeds import seeds

pytestmark = pytest.mark.timeout(3600)


@pytest.fixture(scope="module", params=["1.34.3", pytest.param("1.33.4", marks=pytest.mark.exhaustive)])
def on_host(request, forge, tmp_path_factory):
    with lone_node(forge, tmp_path_factory.mktemp("node"), build(kubernetes("kubelet", request.param))) as call:
        yield call


def test_reported_cases(on_host):
    on_host("reported_cases")


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    "case",
    [
        "flags_of_the_table",
        "changes_at_the_start",
        "edit_that_is_not_in_use",
        "dependent_default",
        "stopped_behind_a_wrapper",
        "flag_removed_behind_a_wrapper",
        "keys_in_the_wrong_case",
    ],
)
def test_further_cases(on_host, case):
    on_host(case)


@pytest.mark.parametrize("hosts", [1, 30])
@pytest.mark.exhaustive
def test_generated_hosts_and_jobs(on_host, hosts, record_property):
    record_property("compared", on_host("generated", *seeds(hosts)).splitlines()[-1])

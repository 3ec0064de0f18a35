"""What configuration updates report is what a real EdgeCore shows at `/configz`, and writes to its file."""

import pytest

from tests.support.cluster.kubeedge import NEW, program
from tests.support.cluster.lone_node import lone_node
from tests.support.tools.seeds import seeds

pytestmark = pytest.mark.timeout(3600)


@pytest.fixture(scope="module")
def on_host(forge, tmp_path_factory):
    with lone_node(forge, tmp_path_factory.mktemp("node"), program(NEW, "edgecore")) as call:
        yield call


@pytest.mark.parametrize("case", ["other_modules", "ignored_field"])
def test_cases(on_host, case):
    on_host(case)


def test_generated_files_and_jobs(on_host, record_property):
    record_property("compared", on_host("generated", *seeds(20)).splitlines()[-1])

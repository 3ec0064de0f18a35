"""The integration tier with the oldest and the newest API server."""

import pytest

from tests.support.runner.other_versions import run_again
from tests.support.servers import versions

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(5400)]
TIER = ("tests/integration", "-m", "not exhaustive", "-n", "4", "--dist", "loadfile")


@pytest.mark.parametrize("version", [versions.OLDEST_KUBERNETES, versions.NEWEST_KUBERNETES])
def test_integration_tier_passes(tmp_path, version):
    run_again(tmp_path, *TIER, TESTS_KUBERNETES=version)

"""The integration tier with the oldest and the newest programs."""

import pytest

from tests.support import versions
from tests.support.other_versions import run_again

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(5400)]
TIER = ("tests/integration", "-m", "not exhaustive", "-n", "4", "--dist", "loadfile")


def test_oldest_kubernetes(tmp_path):
    run_again(tmp_path, *TIER, TESTS_KUBERNETES=versions.OLDEST_KUBERNETES)


def test_newest_kubernetes_and_etcd(tmp_path):
    run_again(tmp_path, *TIER, TESTS_KUBERNETES=versions.NEWEST_KUBERNETES, TESTS_ETCD=versions.ETCD[1])

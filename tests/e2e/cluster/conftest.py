"""The files of this tier share one cluster, and run in the order of their names."""

import pytest

from tests.e2e.hosts.conftest import forge
from tests.support.cluster.fixtures import running_cluster, workstation_of

cluster = pytest.fixture(running_cluster, scope="package", name="cluster")
workstation = pytest.fixture(workstation_of, scope="package", name="workstation")

__all__ = ["forge"]

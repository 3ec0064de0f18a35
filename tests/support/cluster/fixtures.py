"""The fixtures of the tiers that need a whole cluster."""

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.workstation import Workstation


def running_cluster(forge, tmp_path_factory):
    """A running control plane without nodes. Its logs stay in the temporary directory."""
    made = Cluster(tmp_path_factory.mktemp("cluster"), forge)
    try:
        made.start()
        yield made
    finally:
        made.close()


def workstation_of(cluster):
    """The operator's machine, with a kubeconfig for `cluster`."""
    made = Workstation(cluster)
    yield made
    made.close()


cluster = pytest.fixture(running_cluster, scope="module", name="cluster")
workstation = pytest.fixture(workstation_of, scope="module", name="workstation")

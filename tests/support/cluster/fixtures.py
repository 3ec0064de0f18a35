"""The fixtures of the tiers that need a whole cluster."""

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.workstation import Workstation


@pytest.fixture(scope="package")
def cluster(forge, tmp_path_factory):
    """A running control plane without nodes, shared by the files of a tier. Its logs stay in the temporary folder."""
    made = Cluster(tmp_path_factory.mktemp("cluster"), forge)
    try:
        made.start()
        yield made
    finally:
        made.close()


@pytest.fixture(scope="package")
def workstation(cluster):
    """The operator's machine, with a kubeconfig for `cluster`."""
    made = Workstation(cluster)
    yield made
    made.close()

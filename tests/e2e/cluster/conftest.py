from tests.e2e.hosts.conftest import forge
from tests.support.cluster.fixtures import cluster, workstation

__all__ = ["cluster", "forge", "workstation"]

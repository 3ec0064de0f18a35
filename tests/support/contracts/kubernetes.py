"""The contract of a Kubernetes API server, as far as Beehive and kubectl use it.

A test module subclasses `KubernetesContract` and provides two fixtures. ``api`` is a `tests.support.contracts.api.Api`
for a server with `tests.support.contracts.rollout.CRD` and Beehive's CRD. ``forget`` compacts the server's history.
"""

from tests.support.contracts.kubernetes_history import History
from tests.support.contracts.kubernetes_jobs import Jobs
from tests.support.contracts.kubernetes_lists import Lists
from tests.support.contracts.kubernetes_objects import Objects
from tests.support.contracts.kubernetes_patches import Patches
from tests.support.contracts.kubernetes_rules import Rules
from tests.support.contracts.kubernetes_status import Statuses
from tests.support.contracts.kubernetes_surface import Surface
from tests.support.contracts.kubernetes_watches import Watches


class KubernetesContract(Objects, Statuses, Patches, Rules, Lists, Watches, History, Surface, Jobs):
    """All of the API server contract tests."""

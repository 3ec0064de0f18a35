"""The contract of a Kubernetes API server, as far as Beehive and kubectl use it.

A test module subclasses `KubernetesContract` and provides two fixtures. ``api`` is a `tests.contracts.api.Api` for a
server with `tests.contracts.rollout.CRD` and Beehive's CRD. ``forget`` compacts the server's history.
"""

from tests.contracts.kubernetes_history import History
from tests.contracts.kubernetes_jobs import Jobs
from tests.contracts.kubernetes_lists import Lists
from tests.contracts.kubernetes_objects import Objects
from tests.contracts.kubernetes_patches import Patches
from tests.contracts.kubernetes_rules import Rules
from tests.contracts.kubernetes_status import Statuses
from tests.contracts.kubernetes_surface import Surface
from tests.contracts.kubernetes_watches import Watches


class KubernetesContract(Objects, Statuses, Patches, Rules, Lists, Watches, History, Surface, Jobs):
    """All of the API server contract tests."""

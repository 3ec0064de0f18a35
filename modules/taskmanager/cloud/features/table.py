"""The list of features. To add one, derive it from a class in `base.py` and give it a row here."""

from modules.taskmanager.cloud.features.base import Feature
from modules.taskmanager.cloud.features.cordon.patcher import CordonPatcher
from modules.taskmanager.cloud.features.drain.drainer import Drainer
from modules.taskmanager.cloud.features.etcd.quorum import QuorumTracker
from modules.taskmanager.cloud.features.images.digests import DigestResolver
from modules.taskmanager.cloud.features.images.logins import PullLogins
from modules.taskmanager.cloud.features.prefetch.prefetcher import Prefetcher
from modules.taskmanager.cloud.features.rehearsal.queries import HostQueries
from modules.taskmanager.cloud.features.rehearsal.rehearser import Rehearser
from modules.taskmanager.cloud.features.replicas.last_node import LastNode
from modules.taskmanager.cloud.features.skew.server_version import ServerVersion
from modules.taskmanager.cloud.features.verification.pod_baseline import PodBaseline
from modules.taskmanager.cloud.features.verification.verifier import Verifier
from modules.taskmanager.cloud.features.wait_for.checker import WorkloadChecker
from modules.taskmanager.cloud.term import Term

FEATURES: list[type[Feature]] = [
    # The steps that prepare a node, in order.
    HostQueries,  # A host that needs no reboot, or would refuse after its drain, is not touched.
    PodBaseline,  # The cordon's patch stores its list.
    CordonPatcher,
    Drainer,
    LastNode,
    # The others.
    DigestResolver,
    PullLogins,
    ServerVersion,
    QuorumTracker,
    WorkloadChecker,
    Verifier,
    Rehearser,
    Prefetcher,  # It stops any prefetch that no earlier feature knows.
]


def create_features(term: Term) -> list[Feature]:
    """Create the features of a new term. Each may use those above it."""
    features: list[Feature] = []
    for kind in FEATURES:
        features.append(kind(term, tuple(features)))
    return features

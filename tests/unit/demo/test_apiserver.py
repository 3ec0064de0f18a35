"""The embedded API server passes the Kubernetes API contract tests."""

from tests.support.contracts.kubernetes import KubernetesContract


class TestEmbedded(KubernetesContract):
    """The contract tests against the in-memory server over plain HTTP."""

"""Contract tests. Each test class here runs against both a real component and its stand-in."""

import pytest

pytest.register_assert_rewrite(
    "tests.support.contracts.kubernetes_history",
    "tests.support.contracts.kubernetes_lists",
    "tests.support.contracts.kubernetes_objects",
    "tests.support.contracts.kubernetes_patches",
    "tests.support.contracts.kubernetes_rules",
    "tests.support.contracts.kubernetes_status",
    "tests.support.contracts.kubernetes_surface",
    "tests.support.contracts.kubernetes_watches",
    "tests.support.contracts.kubernetes_jobs",
    "tests.support.contracts.kubernetes_kubectl",
    "tests.support.contracts.api",
)

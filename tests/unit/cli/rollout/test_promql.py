"""The metric names in a query. tests/integration/rollout/test_check_preview.py has Prometheus accept each query."""

import pytest

from beehive_cli.rollout.promql import metric_names
from tests.support.samples.promql import QUERIES


@pytest.mark.parametrize("query", QUERIES)
def test_only_metrics_are_found(query):
    assert metric_names(query) == QUERIES[query].split()

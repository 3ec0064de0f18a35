"""Years at their full size. They fill a shard of `make test-all`, which never splits a file."""

import pytest

from tests.support.year.good_year import run_good_year
from tests.support.year.year import Year


@pytest.mark.exhaustive
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("seed", range(1, 4))
def test_200_hosts_need_no_operator(seed, tmp_path):
    run_good_year(Year(seed, tmp_path))

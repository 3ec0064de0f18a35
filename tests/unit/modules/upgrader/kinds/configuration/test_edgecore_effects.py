"""Which eviction thresholds a host refuses. The kubeedge tier asks the real program."""

import pytest

from beehive.errors import RejectedError
from modules.upgrader.kinds.configuration.edgecore_effects import check_evictions

A_QUARTER_FREE = {"node": {"memory": {"availableBytes": 2**30, "workingSetBytes": 3 * 2**30}}}


def with_threshold(value):
    return {"modules": {"edged": {"tailoredKubeletConfig": {"evictionHard": {"memory.available": value}}}}}


@pytest.mark.parametrize(("harmless", "harmful"), [("25%", "26%"), ("1Gi", "1025Mi"), ("1G", "1.1G"), ("100%", "99%")])
def test_threshold_is_refused_only_above_what_is_free(harmless, harmful):
    check_evictions({}, with_threshold(harmless), A_QUARTER_FREE)

    with pytest.raises(RejectedError, match=r"memory\.available is 25%"):
        check_evictions({}, with_threshold(harmful), A_QUARTER_FREE)


def test_host_that_evicts_already_can_still_be_configured():
    assert check_evictions(with_threshold("50%"), with_threshold("40%"), A_QUARTER_FREE) is None

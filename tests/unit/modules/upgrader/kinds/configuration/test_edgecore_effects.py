"""Which eviction thresholds and reservations a host refuses. The kubeedge tier asks the real program."""

import pytest

from beehive.errors import RejectedError
from modules.upgrader.kinds.configuration.edgecore_effects import changes_evictions, check_evictions, check_fit
from tests.support.upgrader.pods import described

A_QUARTER_FREE = {"node": {"memory": {"availableBytes": 2**30, "workingSetBytes": 3 * 2**30}}}


def with_threshold(value):
    return {"modules": {"edged": {"tailoredKubeletConfig": {"evictionHard": {"memory.available": value}}}}}


@pytest.mark.parametrize(("harmless", "harmful"), [("25%", "26%"), ("1Gi", "1025Mi"), ("1G", "1.1G"), ("100%", "99%")])
def test_threshold_is_refused_only_above_what_is_free(harmless, harmful):
    check_evictions({}, with_threshold(harmless), A_QUARTER_FREE)

    with pytest.raises(RejectedError, match=r"memory\.available is 25%"):
        check_evictions({}, with_threshold(harmful), A_QUARTER_FREE)


def test_statistics_are_needed_only_for_a_changed_threshold():
    assert changes_evictions({}, with_threshold("5%"))
    assert changes_evictions(with_threshold("4%"), with_threshold("5%"))
    assert not changes_evictions(with_threshold("5%"), with_threshold("5%") | {"kind": "EdgeCore"})


def test_host_that_evicts_already_can_still_be_configured():
    assert check_evictions(with_threshold("50%"), with_threshold("40%"), A_QUARTER_FREE) is None


@pytest.mark.parametrize(
    ("field", "harmless", "harmful"),
    [
        ("systemReserved", {"cpu": "800m"}, {"cpu": "0.9"}),
        ("kubeReserved", {"memory": "2Gi"}, {"memory": "3G"}),
        ("maxPods", 2, 1),
    ],
)
def test_running_pods_must_still_fit(field, harmless, harmful):
    node = {"status": {"allocatable": {"cpu": "2", "memory": "4194304Ki"}}}
    container = {"resources": {"requests": {"cpu": "600m", "memory": "1Gi"}}}
    pods = [described(container=container, phase=phase) for phase in ("Running", "Running", "Succeeded")]

    def check(value):
        check_fit({}, {"modules": {"edged": {"tailoredKubeletConfig": {field: value}}}}, node, pods)

    check(harmless)
    with pytest.raises(RejectedError, match="running Pods"):
        check(harmful)

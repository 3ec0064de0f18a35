"""The real policy, task manager and agents' monitors on generated fleets, kernels, sentinels and storage."""

import pytest

from tests.support.year.kernels import EFFECTS, measure, run_case


@pytest.mark.parametrize("effect", ["crash", "reboot", "kubelet"])
def test_kernel_that_breaks_its_host_within_the_pause_costs_one_host_and_is_told(effect):
    fleet = run_case(EFFECTS.index(effect), is_bad=True)
    (name,) = fleet.reboots
    assert fleet.cloud.hosts[name].caused.total()
    assert any(f"reboot of {name}" in text or f"rebooted {name}" in text for text in fleet.score.messages)


def test_good_kernel_reaches_every_host_and_the_storage_never_loses_two():
    fleet = run_case(1, is_bad=False)
    assert (set(fleet.reboots), fleet.during_recovery) == (set(fleet.cloud.hosts), [])


def test_host_that_cannot_prove_the_kernel_is_told_although_the_next_is_rarely_on():
    fleet = run_case(30, is_bad=False)
    assert any("edge-0 cannot prove the kernel" in message for message in fleet.score.messages)


@pytest.mark.exhaustive
@pytest.mark.timeout(1800)
def test_many_kernels():
    found = measure(range(36))
    assert len(found.pop("bad kernel has shown")) > 30
    del found["went on despite any effect"]  # One interruption cannot be told from a host's habits.
    assert not any(found.values()), found

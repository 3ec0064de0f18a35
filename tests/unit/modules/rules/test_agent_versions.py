"""One comparison of an agent's version decides what it may be sent."""

import pytest

from beehive.api.objects.kind_specs import ConfigUpdate, Pull, Reboot, TaskJobSpec
from beehive.api.objects.nodeupgradejob import Rollback, RollbackKeepingData
from modules.rules.agent_versions import PREVIOUS_RELEASE, can_run, is_too_old
from tests import VERSION
from tests.compat.released import RELEASES
from tests.support.fakes.jobs import OLD_AGENT, a_job

OWN_UPGRADE = a_job("a", target="beehive").spec
OTHER_JOBS = {
    "default target": a_job("a").spec,
    "another target": a_job("a", target="broker").spec,
    "own rollback": a_job("a", target="beehive", rollback=Rollback()).spec,
    "own rollback with the data": a_job("a", target="beehive", rollback_keeping_data=RollbackKeepingData()).spec,
    "own settings": TaskJobSpec(target="beehive", work=ConfigUpdate(update_fields={"a": "b"})),
    "pull": TaskJobSpec(work=Pull(images=("nginx",))),
    "reboot": TaskJobSpec(work=Reboot()),
}


def test_previous_release_is_the_last_one_before_this_source():
    earlier = [release.version for release in RELEASES if release.version != VERSION]

    assert f"v{earlier[-1]}" == PREVIOUS_RELEASE


@pytest.mark.parametrize("version", ["v0.9.0", "v0.9.2", "v0.9.0-acme.2", "v0.10.0", "v0.10.0.dev3+g1f", "v1.0.0"])
def test_patch_own_build_and_newer_agent_are_recent_enough(version):
    assert not is_too_old(version, "v0.9.0")


@pytest.mark.parametrize("version", ["v0.8.0", "v0.8.99", "v0.1.0", "", "unknown", None])
def test_older_or_unknown_version_is_too_old(version):
    assert is_too_old(version, "v0.9.0")


def test_feature_names_the_release_that_it_needs():
    assert is_too_old("v0.9.2", "v0.10.0")
    assert not is_too_old("v0.10.0rc1", "v0.10.0")


@pytest.mark.parametrize("spec", OTHER_JOBS.values(), ids=OTHER_JOBS)
def test_other_jobs_need_the_previous_release(spec):
    assert can_run(spec, PREVIOUS_RELEASE)
    assert not can_run(spec, OLD_AGENT)


@pytest.mark.parametrize("version", [OLD_AGENT, "v0.1.0", ""])
def test_every_agent_with_an_inventory_runs_its_own_upgrade(version):
    assert can_run(OWN_UPGRADE, version)


def test_agent_without_an_inventory_runs_nothing():
    assert not can_run(OWN_UPGRADE, None)
    assert not can_run(OTHER_JOBS["default target"], None)

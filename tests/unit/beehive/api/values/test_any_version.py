"""Versions with two or four numbers, which only a user's own service may have."""

import itertools

import pytest

from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.validation.job_rules import problems
from beehive.api.values.version import is_newer
from modules.clients.oci.reference import tag_of

ASCENDING = ("v0.0.0+1a2b", "1.9", "1.9.789", "1.9.789.5", "v1.9.789.46", "2.9", "2.10", "2.90-rc.1", "2.90", "2.90.1")


def test_order():
    for older, newer in itertools.combinations(ASCENDING, 2):
        assert (is_newer(newer, older), is_newer(older, newer)) == (True, False), (older, newer)
    assert not is_newer("2.90.0", "2.90")


@pytest.mark.parametrize("version", ["2.90", "1.9.789.46"])
def test_presets_keep_three_numbers(version):
    def found(target):
        return problems(NodeUpgradeJobSpec(version=version, target=target, node_names=("a",)))

    assert (found("broker"), tag_of(version)) == ([], f"v{version}")
    assert found(None) == found("edgecore") == found("kubelet") == [f"invalid version {version}"]

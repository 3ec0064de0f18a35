"""The spellings and the order of versions."""

import pytest

from beehive.api.values.version import canonical, image_tag, is_newer, same


@pytest.mark.parametrize("printed", ["v1.30.4+k3s1", "v1.30.4+rke2r2", "v1.31.0-rc1+k3s1"])
def test_image_tag_of_a_distribution_is_the_same_version(printed):
    assert same(image_tag(printed), printed)
    assert canonical(image_tag(printed).removeprefix("v")) == printed
    assert not same(printed, printed[:-1] + "9")


def test_standard_prereleases_are_ordered_and_vendor_suffixes_are_not():
    ordered = [
        "-alpha",
        "-alpha.1",
        "-alpha.beta",
        "-beta",
        "-beta.2",
        "-beta.11",
        "-rc.1",
        "-rc1-k3s1",
        "+k3s1",
        "+k3s2",
        "-k3s10",
    ]
    versions = [f"v1.30.0{suffix}" for suffix in ordered]
    assert [[is_newer(one, other) for other in versions] for one in versions] == [
        [row > column for column in range(len(versions))] for row in range(len(versions))
    ]
    for one, other in (("-acme.5", "-acme.4"), ("", "-acme.4"), ("-acme.4", "-rc.1"), ("+acme2", "+acme1")):
        assert not is_newer(f"v1.30.0{one}", f"v1.30.0{other}")
        assert not is_newer(f"v1.30.0{other}", f"v1.30.0{one}")

"""The tests of pulls, pins, imports and registry hosts with containerd 2 and its version 3 configuration."""

import pytest

from tests.support.hosts.remains import RELEASE_DISKS
from tests.support.runner.other_versions import run_again
from tests.support.servers.build import build, containerd

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(3600)]
TESTS = (
    "upgrader/test_pull.py",
    "net/test_containerd_config.py",
    "hub/test_mirror_only.py",
    "oci/test_registries.py::test_image_in_the_store_of_a_real_containerd",
)


def test_containerd_2(tmp_path):
    """The agent looks for `ctr` on a fixed PATH, so the programs replace the system's in a mount namespace."""
    mounts = [f'mount --bind "{build(containerd(name))}" "$(command -v {name})"' for name in ("containerd", "ctr")]
    script = "\n".join((RELEASE_DISKS, *mounts, 'containerd --version | grep " v2"', 'exec "$@"'))
    inside = ("unshare", "--mount", "sh", "-ec", script, "sh")
    run_again(tmp_path, *(f"tests/integration/{one}" for one in TESTS), inside=inside)

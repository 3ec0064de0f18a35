"""Tests the single-file keadm on a host whose /tmp is mounted noexec, where it must unpack itself elsewhere."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.hosts.edge import NEW, OLD
from tests.support.hosts.forge import HostFactory
from tests.support.hosts.shipped import Bare
from tests.support.servers.images import OciLayout, installation_package
from tests.support.servers.shipped import TOP, tool
from tests.support.servers.standins import edgecore

# After a source change, the first test runs the build.
pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(900)]
IMAGES = "/var/lib/images"


@pytest.fixture
def host(forge: HostFactory) -> Iterator[Bare]:
    """Yield a booted host with EdgeCore and the single-file keadm only."""
    made = Bare(forge.machine(), edgecore(OLD))
    keadm = made.machine.path("/usr/local/bin/keadm")
    keadm.write_bytes(tool().read_bytes())
    keadm.chmod(0o755)
    made.owner_allows({"soak": "1s", "images": {"registry": False, "layout": IMAGES}})
    OciLayout(made.machine.path(IMAGES)).add(NEW, installation_package(edgecore(NEW)))
    made.machine.sync()
    made.machine.boot()
    yield made
    made.machine.remove()


def told() -> str:
    """Return the variable that docs/install.md says to add to EdgeCore's unit, from which keadm inherits it."""
    text = (TOP / "docs/install.md").read_text().partition("## Upgrading with a real EdgeCore")[2].partition("\n## ")[0]
    found = re.search(r"^    Environment=(TMPDIR=\S+)$", text, re.MULTILINE)
    assert found
    return found[1]


def test_single_file_keadm_works_with_the_documented_tmpdir(host: Bare) -> None:
    for folder in ("/tmp", "/var/tmp"):
        host.machine.run("mount", "-t", "tmpfs", "-o", "noexec,nosuid,nodev", "tmpfs", folder)
    upgrade = ("/usr/local/bin/keadm", "upgrade", "edge", "--force", "--toVersion", NEW)
    without = host.machine.say(*upgrade)
    assert without.returncode != 0
    assert "failed to map segment from shared object" in without.stderr, "the words by which docs/install.md names it"
    assert host.running() == OLD, "and nothing was changed"

    done = host.machine.say("/usr/bin/env", told(), *upgrade, timeout=120)
    assert done.returncode == 0, done.stderr + host.explain()
    assert host.running() == NEW
    done = host.machine.say("/usr/bin/env", told(), "/usr/local/bin/keadm", "rollback", "edge", timeout=120)
    assert done.returncode == 0, done.stderr + host.explain()
    assert host.running() == OLD
    left = [*Path(host.machine.path(told().partition("=")[2])).glob("_MEI*"), *host.machine.path("/tmp").glob("_MEI*")]
    assert left == [], "it took away what it had unpacked"

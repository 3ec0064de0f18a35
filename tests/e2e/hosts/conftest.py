"""Fixtures for tests on booted systemd hosts, each of which has its own disk image.

`forge` (session scope) is the factory for hosts. `edge` (test scope) is a function that creates and boots an edge host
with an old version installed and an upgrade requested.
"""

import os
import tempfile
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.hosts import groups, leftovers, remains
from tests.support.hosts.edge import Edge
from tests.support.hosts.forge import HostFactory


@pytest.fixture(scope="session")
def forge(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HostFactory]:
    """Yield the host factory after cleaning up aborted sessions. Fail if a mount, loop device or host is leaked."""
    remains.stop_abandoned_hosts(Path(tempfile.gettempdir()))
    directory = Path(tempfile.mkdtemp(prefix=f"{remains.PREFIX}{uuid.uuid4().hex[:6]}-"))
    remains.record_process(directory / remains.OWNER, os.getpid())
    made = HostFactory(directory)
    yield made
    made.remove()
    left = leftovers.found(directory) + [f"control group {one}" for name in made.names for one in groups.left(name)]
    assert not left, "the tests left something behind:\n  " + "\n  ".join(left)


@pytest.fixture
def edge(forge: HostFactory) -> Iterator[Callable[..., Edge]]:
    """Yield a factory for booted edge hosts, which are removed after the test."""
    made: list[Edge] = []

    def make(*arguments: object, **named: object) -> Edge:
        host = forge.edge(*arguments, **named)  # type: ignore[arg-type]
        made.append(host)
        host.machine.boot()
        return host

    yield make
    for host in made:
        host.machine.remove()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Give host tests a long default timeout, because booting takes seconds and the machine may be busy."""
    for item in items:
        if "hosts" in item.path.parts and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(400))

"""Creates test hosts from a base disk image, all within one directory."""

import itertools
import shutil
import threading
from collections.abc import Callable
from pathlib import Path

from tests.support.hosts.edge import OLD, Edge, binds, code
from tests.support.hosts.machine import Machine
from tests.support.hosts.root import base_image
from tests.support.servers.standins import standin


class HostFactory:
    """The host factory of one test session."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.names: list[str] = []
        """The names of all machines created so far."""
        self.binds = binds(code(directory / "code"))
        self._numbers = itertools.count()
        self._lock = threading.Lock()

    def machine(self, image: Path | None = None, *, base: Path | None = None) -> Machine:
        """Create a host without booting it. It takes over `image`, or else copies `base` or the default image.

        This checkout's code and Python are mounted unless `base` is given.
        """
        with self._lock:
            number = next(self._numbers)
        disk, visible = image or base or base_image(), None if base else self.binds
        made = Machine(self.directory / f"h{number}", disk, visible, move=image is not None)
        self.names.append(made.name)
        return made

    def edge(
        self,
        new: Path,
        *,
        old: Path | None = None,
        kind: str = "simple",
        soak: float = 1.0,
        agent: bool = False,
        shape: type[Edge] = Edge,
        prepare: Callable[[Edge], None] | None = None,
    ) -> Edge:
        """Create an unbooted edge host with the old version installed and an upgrade to `new` requested.

        The upgrade is a request to keadm or, with `agent`, a task in the agent's journal. `shape` selects the target's
        layout, and `prepare` can make further changes to the disk.
        """
        host = shape(self.machine(), kind=kind, soak=soak)
        host.install(old or standin(OLD))
        if agent:
            host.give_to_agent(new)
            host.enable("beehive-edge.service")
        else:
            host.offer(new)
            host.ask(new)
        if prepare:
            prepare(host)
        host.machine.sync()
        return host

    def remove(self) -> None:
        """Delete the session's directory."""
        shutil.rmtree(self.directory)

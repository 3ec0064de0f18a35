"""Observes the configuration with which the target's process runs, which need not be the one on disk."""

import contextlib
import json
import os
import time
from collections.abc import Iterable
from http import HTTPStatus
from pathlib import Path

from msgspec import Struct

from modules.upgrader.host.health.probes import http_get
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.invocation import running_invocation
from modules.upgrader.kinds.configuration import schema, tree
from modules.upgrader.kinds.configuration.effective import Effective, Program
from modules.upgrader.kinds.configuration.location import program_of
from modules.upgrader.kinds.configuration.schema import Keys
from modules.upgrader.kinds.configuration.tree import Tree

_TIMEOUT = 5.0
_MAX_ANSWER = 1024 * 1024
_ANONYMOUS = ("authentication", "anonymous", "enabled")
_REWORDED = ("staticPodURLHeader", "reservedMemory", "infoBufferSize", "timeAdded")
"""The fields that `/configz` masks, or shows in other units than they were given in."""


class Answer(Struct, frozen=True):
    """What the process has told about its configuration."""

    values: Tree = {}
    section: Keys | None = None
    """The section or field that `values` describes, or None if the process could not be asked."""
    root: str = schema.ANY

    def covers(self, keys: Keys) -> bool:
        """Return whether the answer shows this field's value."""
        is_inside = self.section is not None and keys[: len(self.section)] == self.section
        return is_inside and set(keys).isdisjoint(_REWORDED) and schema.type_at(self.root, keys) != schema.ANY


class Running(Struct, frozen=True):
    """The configuration of the service's process, or that of its next start if it has none."""

    program: Program
    effective: Effective
    """What follows from the process's flags and today's files."""
    is_active: bool = True
    answer: Answer = Answer()
    edited: str = ""
    """The name of a file that has changed since the process read it, if there is one."""


def observe(host: Host, planned: Program) -> Running:
    """Observe the service. `planned` is its program as a restart would start it.

    Raises RejectedError, UnavailableError or OSError.
    """
    status = host.services.status(host.service)
    sources = planned.sources
    if not (status.active and status.pid):
        return Running(planned, planned.as_found(), is_active=False)

    # The process may have other flags than its next start would. If they cannot be read, the planned ones stand in.
    seen = None if planned.hides_flags else running_invocation(host, sources.invocation)
    program = program_of(host, sources.own, seen, sources.version) if seen else planned
    effective = program.as_found()

    # Collect the files in which an edit after the start would mean that the process uses other values.
    paths = [Path(path) for path in program.sources.files]
    paths += [path.parent for path in paths if str(path) != program.sources.main]  # A drop-in may have been removed.
    if planned.hides_flags or sources.invocation.is_wrapped:
        paths += sources.invocation.sources
    # A directory that simulates a host does not own this machine's ports.
    answer = Answer() if host.layout.is_simulated else _ask(program, effective)
    edited = _edited_within(paths, host.age(status) - program.rewrites_for)
    return Running(program, effective, is_active=True, answer=answer, edited=edited)


def _edited_within(paths: Iterable[Path], seconds: float) -> str:
    """Return the name of the first file that has changed in the last `seconds`, or an empty string.

    The inode's change time counts, because a copy can keep its modification time. A time in the future is ignored, as
    it only shows that the clock is wrong.
    """
    now = time.time()
    since = now - seconds + 2 / os.sysconf("SC_CLK_TCK")  # The kernel rounds a process's start down to a tick.
    for path in paths:
        with contextlib.suppress(OSError):
            if since < max(path.stat().st_ctime, path.lstat().st_ctime) <= now:
                return path.name
    return ""


def _ask(program: Program, effective: Effective) -> Answer:
    """Query `/configz` without credentials. Even a refusal shows whether anonymous requests are enabled."""
    import http.client  # noqa: PLC0415 - an idle agent does not need it

    if not (url := program.configz(effective)):
        return Answer()
    errors = (OSError, http.client.HTTPException, ValueError, LookupError, TypeError)
    with contextlib.suppress(*errors), http_get(url, _TIMEOUT) as response:
        if response.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            # 403 means that the anonymous user was authenticated, and 401 that it was not.
            allows_anonymous = response.status == HTTPStatus.FORBIDDEN
            return Answer(tree.put({}, _ANONYMOUS, allows_anonymous), _ANONYMOUS, program.root)
        shown = dict(json.loads(response.read(_MAX_ANSWER))["kubeletconfig"])
        return Answer(tree.put({}, program.served, shown), program.served, program.root)
    return Answer()

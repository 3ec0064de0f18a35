"""One `Host` for each of the machine's targets. They share the lock, so only one of them is changed at a time."""

import contextlib
import sys

from beehive.errors import BeehiveError, ConfigError, RejectedError
from modules.upgrader.attempt.record import Record
from modules.upgrader.attempt.request import load_request, read_request, request_of, write_request
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import KEADM_COMMAND, unit_key
from modules.upgrader.targets import NoSuchTargetError, Targets, name_of


class Hosts:
    """The hosts of all targets, each created when it is first needed. `own` stands for `upgrader.target`."""

    def __init__(self, config: Config, own: Host | None = None) -> None:
        self.targets = Targets(config)
        self.layout = Layout(config)
        """The layout of the files that all targets share."""
        self.config = config
        self._hosts = {self.targets.own: own} if own else {}

    def get(self, name: str = "") -> Host:
        """Return the host of the named target, or else of the default one. Blocks. Raises NoSuchTargetError."""
        name = name or self.targets.default
        if name not in self._hosts:  # Another thread may create it meanwhile, and the first one is kept.
            self._hosts.setdefault(name, Host(self.targets.settings(name)))
        return self._hosts[name]

    def known(self, name: str) -> Host | None:
        """Return the target's host if it has been created already. This does not block."""
        return self._hosts.get(name or self.targets.default)

    def any(self) -> Host:
        """Return the default target's host, or that of `upgrader.target` if the default one is disabled."""
        with contextlib.suppress(NoSuchTargetError):
            return self.get()
        return Host(self.config)

    def whole(self) -> Host:
        """Return the host with the settings of all targets, for work that concerns the whole machine. Blocks."""
        own = self._hosts.get(self.targets.own)
        return Host(self.config, files=own.files, services=own.services) if own else Host(self.config)

    def of_attempt(self, name: str, uid: str, attempt: int) -> Host:
        """Like `get`, but an attempt that keadm has begun continues even if its target has been removed since."""
        try:
            return self.get(name)
        except NoSuchTargetError:
            with contextlib.suppress(ConfigError, RejectedError):
                request, config = read_request(self.layout.request(unit_key(uid, attempt)))
                is_same_attempt = (request.uid, request.attempt) == (uid, attempt)
                if is_same_attempt and name in ("", name_of(config.target)):
                    return Host(config)
            raise

    def installed(self) -> dict[str, Host]:
        """Return, by name, the hosts of the targets whose program exists. Blocks."""
        hosts = {name: self.get(name) for name in self.targets.names()}
        return {name: host for name, host in hosts.items() if host.is_installed()}


def host_of(host: Host, record: Record) -> Host:
    """Return the host with the settings under which the attempt started, since the target may have changed.

    Raises RejectedError if those are lost and the attempt is that of another target.
    """
    plan = record.plan
    with contextlib.suppress(ConfigError):
        _, config = read_request(host.layout.request(unit_key(plan.uid, plan.attempt)))
        if config.root == host.config.root and config != host.config:
            return Host(config, files=host.files, services=None)

    # The request is lost, or has the same settings. Use today's settings of the attempt's target.
    if record.target == host.layout.target:
        return host
    targets = Targets(host.config)
    with contextlib.suppress(NoSuchTargetError):
        config = targets.settings(record.target or targets.own)
        if config.target.name == record.target:
            return Host(config, files=host.files)
    raise RejectedError(f"an attempt for another target is unfinished; run: {KEADM_COMMAND} recover edge")


def launch_keadm(host: Host, record: Record) -> None:
    """Queue the start of keadm's unit, so that it resumes the attempt. A manual attempt first gets a request file."""
    plan = record.plan
    attempt_host = host_of(host, record)
    try:
        if load_request(host.layout, plan.uid, plan.attempt) is None:
            write_request(host.files, attempt_host.layout, request_of(plan, attempt_host.config))
        attempt_host.services.launch(attempt_host.tool_unit(plan.uid, plan.attempt))
    except (BeehiveError, OSError) as error:
        print(f"keadm cannot be restarted: {error}", file=sys.stderr)  # noqa: T201 - for the journal

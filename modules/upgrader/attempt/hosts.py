"""One `Host` for each of the machine's targets. They share the lock, so only one of them is changed at a time."""

import contextlib

from beehive.errors import ConfigError, RejectedError
from modules.upgrader.attempt.request import read_request
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import unit_key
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
        if name not in self._hosts:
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
                if (request.uid, request.attempt) == (uid, attempt) and name in ("", name_of(config.target)):
                    return Host(config)
            raise

    def installed(self) -> dict[str, Host]:
        """Return, by name, the hosts of the targets whose program exists. Blocks."""
        hosts = {name: self.get(name) for name in self.targets.names()}
        return {name: host for name, host in hosts.items() if host.is_installed()}

"""Implements `keadm guard`, which `beehive-guard@.service` runs before each start of EdgeCore."""

import argparse
import os

from beehive.errors import EXIT_OK
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.pods import guard
from modules.upgrader.targets import Targets


def command(arguments: argparse.Namespace, config: Config) -> int:
    """Guard the start of the service, or with `--install` have systemd do so from now on."""
    targets = Targets(config)
    settings = (targets.settings(name) for name in targets.names())
    hosts = (Host(of_target) for of_target in settings if of_target.target.service == arguments.service)
    host = next(filter(guard.is_needed, hosts), None)
    if host and arguments.install:
        guard.install(host)
    elif host and arguments.prepared:  # The unit has let the service start already.
        guard.guard(host, lambda: None, is_prepared=True)
    elif host:
        guard.guard(host, _let_service_start)
    return EXIT_OK


def _let_service_start() -> None:
    """Go on in a child. systemd starts the service when the first process has exited."""
    if os.fork():
        os._exit(EXIT_OK)

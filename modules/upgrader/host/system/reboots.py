"""Tells whether this host needs a reboot, and reboots it. A changed boot ID is the only proof of a reboot."""

import shutil
import time
from collections.abc import Callable, Iterable
from typing import NoReturn

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.config import Config
from modules.upgrader.host.execution.external import describe_end
from modules.upgrader.host.execution.root_shell import RootShell, login_environment
from modules.upgrader.host.host import Host
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT
from modules.upgrader.host.services.simulated import has_simulator
from modules.upgrader.host.system.package_locks import busy_manager, excluding_managers
from modules.upgrader.redaction import sanitised, with_last_log_line

FLAGS = ("/run/reboot-required", "/run/reboot-needed")
"""The files by which Debian's family and SUSE ask for a reboot."""
RPM_DATABASES = ("/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/Packages")
_TIMEOUT = 60.0
_POLL = 1.0


class BlockedError(UnavailableError):
    """An inhibitor or a package manager keeps the host from rebooting now."""


def is_pending(host: Host) -> bool:
    """Return whether the distribution asks for a reboot: by a file, or in Red Hat's family by a command.

    Raises UnavailableError if that cannot be found out.
    """
    if any(host.layout.below(flag).exists() for flag in FLAGS):
        return True
    argv = _needs_restarting(host.layout)
    if not argv:
        return False
    unknown = "it is unknown whether a reboot is pending: needs-restarting -r"
    try:  # It writes dnf's log and cache, which the agent's sandbox forbids.
        finished = RootShell(host, "query").run(
            argv, login_environment(host.layout) | {"LC_ALL": "C"}, _TIMEOUT, good_codes=(0, 1)
        )
    except OSError as error:
        raise UnavailableError(f"{unknown} cannot be run: {error.strerror}") from error
    if finished.code == 0:
        return False
    if finished.code == 1 and "Reboot is required" in finished.text:  # Errors also give 1.
        return True
    ended = describe_end(finished, argv, _TIMEOUT)
    raise UnavailableError(with_last_log_line(f"{unknown} {ended.failure}", ended.output))


def _needs_restarting(layout: Layout) -> tuple[str, ...]:
    """Return the command, or nothing if the host does not use rpm. A minimal host has only dnf's plugin."""
    path = ":".join(str(layout.below(directory)) for directory in COMMAND_ENVIRONMENT["PATH"].split(":"))
    if program := shutil.which("needs-restarting", path=path):
        return program, "-r"
    if not any(layout.below(place).exists() for place in RPM_DATABASES):
        return ()
    if program := shutil.which("dnf", path=path):
        return program, "needs-restarting", "-r"
    if shutil.which("dpkg", path=path):  # It is a Debian host on which rpm is only a tool.
        return ()
    # The command is missing, so running it fails and the state is reported as unknown.
    return str(layout.below("/usr/bin/needs-restarting")), "-r"


def is_wanted(host: Host) -> bool:
    """Return whether the target's setting asks for a reboot now. With `IfRequired`, an unknown state means yes."""
    policy = host.config.target.reboot
    try:
        return policy == "Always" or (policy == "IfRequired" and is_pending(host))
    except UnavailableError as error:
        keadm_log.warning("%s; assuming that it is", error.reason)
        return True


def check_possible(config: Config) -> None:
    """Raise RejectedError if nothing would finish the attempt after a reboot."""
    if config.service_manager != "systemd" and not has_simulator(config):
        raise RejectedError("a reboot needs systemd, but upgrader.serviceManager is process; turn reboots off here")


def check_return(hosts: Iterable[Host]) -> None:
    """Raise RejectedError if one of these targets runs, and nothing would start it after a reboot.

    Raises UnavailableError if that cannot be found out.
    """
    for host in hosts:
        if host.services.status(host.service).active and not host.services.starts_at_boot(host.service):
            name = host.service.name
            raise RejectedError(
                f"{name} runs but is not enabled, so it would not return after a reboot; run: systemctl enable {name}"
            )


def inhibitor(host: Host) -> str:
    """Describe an inhibitor that blocks a reboot, or return an empty string.

    Beehive must check this itself, because logind before systemd 257 lets root ignore inhibitors.
    """
    try:
        blockers = host.services.reboot_blockers()
    except UnavailableError as error:
        return error.reason
    return sanitised("; ".join(blockers))


def obstacle(host: Host) -> str:
    """Describe what keeps the host from rebooting now, or return an empty string."""
    return busy_manager(host.layout) or inhibitor(host)


def max_wait(config: Config) -> float:
    """Return the seconds for which a reboot that cannot be deferred waits for its obstacles."""
    return config.reboot_timeout / 3


def reboot(host: Host, wait: float = 0.0, before: Callable[[], None] = lambda: None) -> NoReturn:
    """Call `before` once nothing is in the way, ask for a reboot, and wait to be ended by it.

    Raises BlockedError if an obstacle outlasts `wait` seconds, and UnavailableError if the host stays up.
    """
    deadline = time.monotonic() + wait
    reported = ""
    limit = host.config.reboot_timeout
    host.files.sync_all()
    while True:
        blocker = obstacle(host)
        if not blocker:
            # The package managers' locks are held until the host goes down, so that no installation begins and is cut
            # off. If one has begun just now, `blocker` describes it.
            with excluding_managers(host.layout) as blocker:  # logind may delay the shutdown for minutes.
                if not blocker:
                    before()
                    keadm_log.info("rebooting the host")
                    host.services.reboot()
                    time.sleep(limit)
                    raise UnavailableError(f"the host did not go down within {limit:g} s (upgrader.rebootTimeout)")
        if time.monotonic() >= deadline:
            raise BlockedError(f"not rebooted within {wait:.0f} s: {blocker}" if wait else blocker)
        if blocker != reported:
            reported = blocker
            keadm_log.info("waiting to reboot: %s", blocker)
        time.sleep(min(_POLL, wait))


def check_rebooted(host: Host, asked_in: str) -> None:
    """Raise UnavailableError if the boot ID is unchanged. Asking again instead could reboot the host in a loop."""
    if host.boot() == asked_in:
        if host.services.is_shutting_down():
            time.sleep(host.config.reboot_timeout)
        raise UnavailableError("keadm asked for a reboot, but the boot ID has not changed")

"""Assembles the paths, file access and service manager of a host from its settings."""

import contextlib
import os
import sys
from pathlib import Path, PurePosixPath

from msgspec.structs import replace

import modules
from beehive.api.version import same
from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.config import Config
from modules.upgrader.host.agent_probe import agent_version
from modules.upgrader.host.backup import Backup, make_backup
from modules.upgrader.host.files import Files
from modules.upgrader.host.layout import EXECUTABLE, Layout
from modules.upgrader.host.names import unit_key
from modules.upgrader.host.process import ProcessServices
from modules.upgrader.host.service import Service, ServiceManager, Status
from modules.upgrader.host.systemd import SystemdServices
from modules.upgrader.host.target import program_of
from modules.upgrader.host.version_probe import runs_from, version_of, version_of_running

_TOOL_RESTARTS = 3


class Host:
    """The host being upgraded: its paths, files, installed binary and services."""

    def __init__(self, config: Config, *, files: Files | None = None, services: ServiceManager | None = None) -> None:
        self.services = services or _services(config, Layout(config))
        self.config = config = _with_executable(config, self.services)
        self.layout = Layout(config)
        self.files = files or Files()
        self.program = program_of(self.files, self.layout)
        self.service = Service(config.target.service, _start_command(config, self.layout))

    def tool_unit(self, uid: str, attempt: int) -> Service:
        """Return the service definition that runs keadm for one attempt."""
        key = unit_key(uid, attempt)
        program = self.config.tool or (sys.executable, "-m", "modules.upgrader.tool")
        argv = (*program, "upgrade", "edge", "--force", "--request", str(self.layout.request(key)))
        ours = str(Path(modules.__file__).parents[1])  # Let the child import the same code as this process.
        path = os.pathsep.join((ours, *filter(None, (os.environ.get("PYTHONPATH"),))))
        return Service(f"beehive-tool@{key}", argv, _TOOL_RESTARTS, () if self.config.tool else (("PYTHONPATH", path),))

    def back_up(self, version: str, *, replaced: bool = False, path: Path | None = None) -> Backup:
        """Back up the installed version and its unit files. Raises RejectedError, UnavailableError or OSError."""
        unit = self.services.unit(self.service)
        return make_backup(self.files, self.layout, version, unit, replaced=replaced, path=path)

    def installed(self) -> str:
        """Return the version of the installed binary. Raises RejectedError if it cannot be determined."""
        return version_of(self.layout.executable, self.config.version_timeout)

    def installed_or_none(self) -> str:
        """Return the version of the installed binary, or an empty string if it cannot be determined."""
        try:
            return self.installed()
        except RejectedError:
            return ""

    def running(self, status: Status) -> str:
        """Return the running process's version. Raises RejectedError if it is unknown or not the installed binary."""
        if not self.runs_program(status):
            raise RejectedError(f"{self.service.name} (pid {status.pid}) does not run {self.layout.executable}")
        if self.layout.control:
            return agent_version(self.layout.control, status.pid, self.config.start_timeout)
        timeout = self.config.version_timeout
        return version_of_running(status.pid, self.config.target, self.layout.executable, timeout)

    def running_or_none(self) -> str:
        """Briefly describe what the service runs. Return an empty string if it is stopped or its state is unknown."""
        try:
            status = self.services.status(self.service)
        except UnavailableError:
            return ""
        if not (status.active and status.pid):
            return ""
        try:
            return self.running(status)
        except RejectedError:
            return f"pid {status.pid}, another program"

    def runs_installed(self, status: Status) -> bool:
        """Return whether the service is active and runs the currently installed binary."""
        if not (status.active and self.runs_program(status)):
            return False
        if not self.layout.runs_from:
            return True
        try:  # The process runs an unpacked copy, which only its version can identify.
            return same(self.running(status), self.installed())
        except RejectedError:
            return False

    def check_unit(self) -> None:
        """Raise RejectedError if the service's unit starts a binary other than the one an upgrade would replace."""
        starts = self.services.unit(self.service).starts
        if starts and self.layout.below(starts).resolve() != self.layout.executable.resolve():
            raise RejectedError(
                f"{self.service.name}.service starts {starts}, not {self.layout.executable}; "
                "set upgrader.target.executable, or restart the agent if that changed"
            )

    def runs_program(self, status: Status) -> bool:
        """Return whether the service's process runs the installed file, or one that matches `runsFrom`."""
        return runs_from(status.pid, self.config.target, self.layout.executable, self.layout.runs_from)


def _with_executable(config: Config, services: ServiceManager) -> Config:
    """Fill in an unset `target.executable` with the binary that the service's unit starts."""
    if config.target.executable:
        return config
    with contextlib.suppress(UnavailableError):
        starts = services.unit(Service(config.target.service)).starts
        if PurePosixPath(starts).name == PurePosixPath(EXECUTABLE).name:  # Ignore wrappers such as a shell.
            return replace(config, target=replace(config.target, executable=starts))
    return config


def _services(config: Config, layout: Layout) -> ServiceManager:
    if config.service_manager == "systemd":
        return SystemdServices(start_timeout=config.start_timeout, stop_timeout=config.stop_timeout)
    return ProcessServices(layout.running, layout.logs, stop_timeout=config.stop_timeout)


def _start_command(config: Config, layout: Layout) -> tuple[str, ...]:
    values = {
        "{executable}": str(layout.executable),
        "{config}": str(layout.config or ""),
        "{database}": str(layout.database or ""),
        "{root}": str(layout.root),
    }
    return tuple(_filled(argument, values) for argument in config.target.start)


def _filled(argument: str, values: dict[str, str]) -> str:
    for name, path in values.items():
        argument = argument.replace(name, path)
    return argument

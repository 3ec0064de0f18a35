"""Asks EdgeCore whether it would start again, before the running one is stopped.

EdgeCore has no dry run, but it logs its version only after it has validated its settings. If they name another version,
it then exits because it cannot rewrite the read-only copy that it gets in the sandbox. Only its own rejections count,
because any other failure may be caused by the sandbox.

Each check raises RejectedError with the cause and the remedy, and returns what has given no answer.
"""

import contextlib
import re
from collections.abc import Iterable
from pathlib import Path

import yaml

from beehive.api.values.version import numbers
from beehive.errors import RejectedError, UnavailableError
from beehive.files import read_bytes
from beehive.text import shortened
from modules.clients.linux import procfs
from modules.upgrader import presets
from modules.upgrader.causes import find_cause
from modules.upgrader.host import view
from modules.upgrader.host.backups.backup import read_manifest
from modules.upgrader.host.discovery import setting
from modules.upgrader.host.health.checks import KEADM
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.program import buildinfo
from modules.upgrader.host.program.version_probe import sandboxed_output, sealed_file
from modules.upgrader.host.services.invocation import next_invocation
from modules.upgrader.redaction import one_line, without_secrets, without_values

_VERSION_KEY = re.compile(rb"edgecoreVersion", re.IGNORECASE)
_ACCEPTED = "] Version: "
_REJECTED = re.compile(
    r"(?:cannot unmarshal |yaml: |while decoding JSON: (?!json: )|unrecognized feature gate"
    # The sandbox keeps it from creating the directory of its database.
    r"|\b(?!DataSource)\w++: (?:Invalid|Unsupported|Required) value).*"
)
_GO_FIELD = re.compile(r"Go struct field \w*+\.")
_MAX_CAUSE = 130
_LAST_AGAINST_PROXY = (1, 18)
_SWITCH = "CHECK_EDGECORE_ENVIRONMENT"


def check_installed(host: Host, settings: bytes | None = None, secrets: Iterable[str] = ()) -> list[str]:
    """Check the running EdgeCore with its file, or with the `settings` that a job would write instead."""
    if not _applies(host):
        return []
    program = host.replaced_executable(host.status()) or view.seen(host.layout.executable)
    version = host.current().version
    if settings is not None:
        return _check(host, program, version, settings, "set a valid value in the job", secrets)
    return _check(host, program, version, _read(host.layout.config), f"correct {host.layout.config}")


def check_upgrade(host: Host, version: str, tool: str) -> list[str]:
    """Check the staged EdgeCore, and the running one, which a rollback would start."""
    if not _applies(host):
        return []
    unanswered = check_installed(host)
    hooks = host.config.target.hooks
    may_migrate = hooks.before_stop or hooks.after_install or tool not in ("", KEADM) or host.layout.packages
    if may_migrate:
        return unanswered
    config = host.layout.config
    return unanswered + _check(host, host.layout.started(version), version, _read(config), f"correct {config}")


def check_rollback(host: Host, version: str) -> list[str]:
    """Check a backup's EdgeCore with the backup's settings. They replace the present ones, which may be the fault."""
    if not _applies(host):
        return []
    directory = host.layout.backup(version)
    backup = read_manifest(directory)
    saved = backup.file("config") if backup else None
    if backup is None or saved is None:
        return [f"EdgeCore {version}"]
    remedy = "its backup has that setting, so install the version with an upgrade job and allowDowngrade"
    return _check(host, directory / backup.executable.name, version, _read(directory / saved.name), remedy)


def _applies(host: Host) -> bool:
    """Return whether the target is KubeEdge's EdgeCore, and runs. One that is down has nothing to lose."""
    if presets.preset_of(host.config.target) != presets.EDGECORE:
        return False
    with contextlib.suppress(OSError), view.seen(host.layout.executable).open("rb") as file:
        return buildinfo.read_build_info(file.fileno()).package == buildinfo.EDGECORE and host.current_or_none().running
    return False


def _read(path: Path | None) -> bytes | None:
    with contextlib.suppress(OSError):
        return read_bytes(view.seen(path)) if path else None
    return None


def _check(
    host: Host, program: Path, version: str, settings: bytes | None, remedy: str, secrets: Iterable[str] = ()
) -> list[str]:
    subject = f"EdgeCore {version}"
    if settings is None:
        return [f"{subject}, whose settings cannot be read"]
    unanswered = []
    try:
        rejection = find_rejection(program, settings, host.config.version_timeout)
    except UnavailableError as error:
        keadm_log.warning("%s did not say whether it would start: %s", subject, without_values(error.reason, secrets))
        unanswered.append(subject)
    else:
        if rejection:
            cause = shortened(without_values(rejection, secrets), _MAX_CAUSE)
            raise RejectedError(f"{subject} would not start: {cause}", remedy)
    if rival := _find_rival(host, version, settings):
        raise RejectedError(
            f"{subject} would not start beside {rival.describe()}",
            f"end that process, or set {_SWITCH}=false in {host.service.name}.service",
        )
    return unanswered


def find_rejection(program: Path, settings: bytes, timeout: float) -> str | None:
    """Return why EdgeCore rejects the settings, or None if it accepts them. Raises UnavailableError if unknown."""
    try:
        # It ignores an unknown key. Renaming the key keeps the line numbers of its errors right.
        with sealed_file(_VERSION_KEY.sub(b"formerVersion", settings)) as copy:
            output = sandboxed_output(program, ("--config", f"/proc/self/fd/{copy}"), timeout, (copy,))
    except (RejectedError, OSError) as error:
        raise UnavailableError(str(error)) from error
    if _ACCEPTED in output:
        return None
    cause = one_line(find_cause(without_secrets(output).splitlines()) or "it printed nothing")
    if rejection := _REJECTED.search(cause):
        return _GO_FIELD.sub("", rejection[0]).removesuffix(" ]")
    raise UnavailableError(cause)


def _find_rival(host: Host, version: str, settings: bytes) -> procfs.Process | None:
    """Return a process beside which this EdgeCore refuses to start. It goes by their names alone."""
    if host.layout.is_simulated:  # A directory that simulates a host does not own this machine's processes.
        return None
    names = {"kubelet"}
    if (release := numbers(version)) and release[:2] <= _LAST_AGAINST_PROXY:
        names.add("kube-proxy")
    rival = next((process for process in procfs.other_processes() if process.name in names), None)
    return None if rival is None or _tolerates_rivals(host, settings) else rival


def _tolerates_rivals(host: Host, settings: bytes) -> bool:
    with contextlib.suppress(yaml.YAMLError, ValueError, RecursionError):
        if setting(yaml.safe_load(settings), "modules.metaManager.metaServer.enable", False):
            return True
    invocation = next_invocation(host)
    if invocation.environment.get(_SWITCH) == "false":
        return True
    # Only the running process shows what a wrapper sets.
    having_switch = {process.pid for process in procfs.with_variable(f"{_SWITCH}=false")}
    return invocation.is_wrapped and host.status().pid in having_switch

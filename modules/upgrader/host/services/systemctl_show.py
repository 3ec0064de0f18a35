"""Parses the output of `systemctl show`. No I/O is performed."""

import math
import re

from modules.upgrader.host.services.service import Status, Unit

ACTIVE_STATES = ("active", "activating", "reloading", "refreshing", "deactivating")
STATUS_PROPERTIES = (
    "ActiveState,SubState,MainPID,NRestarts,ExecMainCode,ExecMainStatus,ExecMainStartTimestampMonotonic,"
    "ExecMainExitTimestampMonotonic,InvocationID,Job"
)
"""The properties that `read_status` needs."""
UNIT_PROPERTIES = (
    "FragmentPath,DropInPaths,UnitFileState,ExecStart,LoadState,RefuseManualStart,RefuseManualStop,Environment,"
    "EnvironmentFiles,UnsetEnvironment,WorkingDirectory,NeedDaemonReload,User,Group,Type"
)
"""The properties that `read_unit` needs."""
_SECONDS = {"us": 1e-6, "ms": 1e-3, "s": 1, "min": 60, "h": 3600}
_EXITED = "1"  # CLD_EXITED. For CLD_KILLED and CLD_DUMPED, ExecMainStatus is a signal number.
_KILLED = ("2", "3")


def read_status(text: str) -> Status:
    """Parse a status from the `Name=value` lines of `systemctl show`."""
    shown = read_properties(text)
    code = shown.get("ExecMainCode", "")
    status = read_number(shown, "ExecMainStatus")
    began = read_number(shown, "ExecMainStartTimestampMonotonic")
    end = read_number(shown, "ExecMainExitTimestampMonotonic")
    active = shown.get("ActiveState") in ACTIVE_STATES
    # The last exit is also known during the delay before a restart, which has two substates since systemd 254.
    restarting = shown.get("SubState", "").startswith("auto-restart")
    ended = not active or restarting
    job_id = shown.get("Job", "").partition(" ")[0]
    has_job = job_id not in ("", "0")
    return Status(
        active=active,
        pid=read_number(shown, "MainPID") if active else 0,
        restarts=read_number(shown, "NRestarts"),
        exit_code=status if ended and code == _EXITED else None,
        signal=status if ended and code in _KILLED else 0,
        lasted=(end - began) / 1_000_000 if 0 < began <= end else None,
        run=shown.get("InvocationID", ""),
        starting=has_job and not restarting,
        stopping=shown.get("ActiveState") == "deactivating",
    )


def read_unit(text: str) -> Unit:
    """Parse a unit from the output of `systemctl show`. Files under /run are omitted, as they need no backup."""
    shown = read_properties(text)
    files = [shown.get("FragmentPath", ""), *shown.get("DropInPaths", "").split()]
    # ExecStart={ path=/usr/bin/edgecore ; argv[]=/usr/bin/edgecore --config … ; … }
    exec_start = shown.get("ExecStart", "")
    started = _between(exec_start, "path=", " ;")
    words = _between(exec_start, "argv[]=", " ; ignore_errors=").split()
    problem, remedy = _problem_and_remedy(shown)
    return Unit(
        files=tuple(file for file in files if file and not file.startswith("/run/")),
        enablement=shown.get("UnitFileState", ""),
        starts=started,
        argv=tuple(argument.strip("\"';") for argument in words),
        problem=problem,
        remedy=remedy,
        environment=shown.get("Environment", ""),
        environment_files=tuple(re.findall(r"(?m)^EnvironmentFiles?=(.*) \(ignore_errors=\w+\)$", text)),
        unset_environment=shown.get("UnsetEnvironment", ""),
        directory=shown.get("WorkingDirectory", "").lstrip("!"),
        needs_reload=shown.get("NeedDaemonReload") == "yes",
        user=shown.get("User", ""),
        group=shown.get("Group", ""),
        kind=shown.get("Type", ""),
    )


def _between(text: str, opening: str, closing: str) -> str:
    """Return the text after the first `opening`, up to the next `closing` or the end."""
    _, _, rest = text.partition(opening)
    inner, _, _ = rest.partition(closing)
    return inner


def _problem_and_remedy(shown: dict[str, str]) -> tuple[str, str | None]:
    state = shown.get("LoadState", "loaded")
    if state == "not-found":
        return "does not exist", "set `service` in the target's settings"
    if state != "loaded":
        return f"cannot be started, because its unit is {state}", "see systemctl status"
    refusals = [name for name in ("RefuseManualStart", "RefuseManualStop") if shown.get(name) == "yes"]
    return f"cannot be restarted, because its unit sets {refusals[0]}" if refusals else "", None


def read_seconds(span: str) -> float:
    """Parse a time span such as `1min 30s`. `infinity`, and anything from a day upwards, is unlimited."""
    return sum(
        float(number or 1) * _SECONDS.get(unit, math.inf)
        for number, unit in re.findall(r"(?<![\d.])([\d.]*)([a-z]+)", span)
    )


def unquoted(name: str) -> str:
    """Undo the quoting that newer versions of systemctl apply to unit names with a backslash."""
    return name[1:-1].replace("\\\\", "\\") if name.startswith('"') else name


def read_properties(text: str) -> dict[str, str]:
    """Parse `Name=value` lines."""
    pairs = (line.partition("=") for line in text.splitlines())
    return {name: value for name, equals, value in pairs if equals}


def read_number(shown: dict[str, str], name: str) -> int:
    """Return a numeric property, or 0 if it is missing or not a number."""
    text = shown.get(name, "")
    return int(text) if text.isdigit() else 0

"""Let the frozen executable stand in for a Python interpreter, and clean the environment of its child processes."""

import os
import runpy
from collections.abc import MutableMapping, Sequence
from pathlib import PurePath

_OWN = (
    "beehive_cli",
    "modules.clients.expressions.evaluation",
    "modules.upgrader.tool",
    "modules.upgrader.host.patch_child",
    "modules.upgrader.host.program.in_place",
    "beehive_demo.apiserver",
)
_SUPERVISOR = "modules.upgrader.host.process_supervisor"


def requested_module(arguments: Sequence[str]) -> tuple[str, list[str]] | None:
    """Return the Beehive module and arguments for `-m NAME …` or `-I -S …/process_supervisor.py …`, otherwise None."""
    match list(arguments):
        case ["-m", module, *rest] if module in _OWN:
            return module, rest
        case ["-I", "-S", script, *rest]:
            script_parts = PurePath(script).with_suffix("").parts
            supervisor_parts = tuple(_SUPERVISOR.split("."))
            if script_parts[-len(supervisor_parts) :] == supervisor_parts:
                return _SUPERVISOR, rest
    return None


def clean(environment: MutableMapping[str, str] = os.environ) -> None:
    """Undo the PyInstaller bootloader's environment changes, so that child processes load their own libraries."""
    before = environment.pop("LD_LIBRARY_PATH_ORIG", None)
    if before is not None:
        environment["LD_LIBRARY_PATH"] = before
    else:
        environment.pop("LD_LIBRARY_PATH", None)
    for name in [name for name in environment if name.startswith("_PYI_")]:
        del environment[name]


def run_module(name: str) -> None:
    """Run a module as `python -m NAME` would. The caller must have set `sys.argv`."""
    runpy.run_module(name, run_name="__main__", alter_sys=True)

"""The commands that the demo suggests, written so that they can be pasted into any terminal of this user."""

import shlex
import shutil
import sys
from pathlib import Path

from beehive_demo.children import COMMAND


def beehive() -> str:
    """Return what starts this installation in a shell. After `make demo`, it is not on the PATH."""
    started = Path(sys.executable if getattr(sys, "frozen", False) else sys.argv[0]).absolute()
    if started.name != "beehive":
        return shlex.join(COMMAND)
    on_path = shutil.which("beehive")
    return "beehive" if on_path and Path(on_path).resolve() == started.resolve() else shlex.quote(str(started))


def inspection(directory: Path, objects: str, *commands: str) -> str:
    """Return the lines that suggest these commands of Beehive, and kubectl for `objects`, against the running demo."""
    cluster = f"--kubeconfig {shlex.quote(str(directory / 'kubeconfig'))}"
    lines = [f"   {beehive()} {command} {cluster}" for command in ("status", *commands, "node list", "doctor")]
    return "\n".join([" Try these in another terminal:", *lines, f"   kubectl {cluster} get {objects} -o wide"])

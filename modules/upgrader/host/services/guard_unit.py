"""The unit that systemd runs with every start of EdgeCore, and the files in which it keeps its state.

A link in `SERVICE.service.wants` pulls it in, so EdgeCore starts even if it fails. A drop-in would become part of
EdgeCore's backups. Jobs do not update Beehive's other units, so this one is written by whichever program is installed.

Before the guard changes anything, it leaves a script in `STATE` that reverses the change. systemd runs those scripts
when the guard ends in any way, so they need neither the agent nor the release that wrote them.

The guard loads between EdgeCore's stop and its start. keadm saves that time: it prepares a script that the unit runs
instead, and the guard loads once keadm has released its lock, or has held it for a few seconds.
"""

import contextlib
import fcntl
import os
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path

from beehive.files import read_text
from modules.upgrader.earlier.names import HOLD_VOLUMES_FILES
from modules.upgrader.host.files import Files
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT, Service
from modules.upgrader.redaction import describe_error, one_line

NAME = "beehive-guard@"
STATE = Path("/run/beehive-guard")
COMMAND = ("/usr/local/bin/beehive", "keadm", "guard", "edge")
_UNITS = "etc/systemd/system"
_SCRIPT_TIMEOUT = 60.0
HEAD_START = 5
"""The seconds for which the guard leaves a prepared start to keadm."""
_PREPARED = STATE / "prepared"
_IS_PREPARED = f"[ -e {_PREPARED} ] && {{ flock -n {STATE} true; [ $$? = 1 ]; }}"
_GUARD = f"{' '.join(COMMAND)} --service %i"
_TEXT = f"""\
# Written by Beehive. A target's `podProbe: false` turns it off.
[Unit]
Description=Beehive protects the Pods while %i starts
Before=%i.service
PartOf=%i.service
After=beehive-recover.service
RequiresMountsFor=/etc/kubeedge /var/lib/kubelet /usr/local/bin
StartLimitIntervalSec=0

[Service]
Type=forking
# A release before 0.9.0 lacks this command. The unit then does nothing.
ExecStart=-/bin/sh -c '{_IS_PREPARED} && /bin/sh {_PREPARED} || exec {_GUARD}; \\
    {{ flock -w {HEAD_START} {STATE} true; exec {_GUARD} --prepared; }} &'
ExecStopPost=/bin/sh -c '{_IS_PREPARED} || \\
    for script in {STATE}/*.sh; do [ ! -e "$$script" ] || /bin/sh "$$script"; done'
# A slow host needs long to load the program while it boots. EdgeCore starts unguarded after this time.
TimeoutStartSec=5min
TimeoutStopSec=30
RuntimeMaxSec=1h
Environment=PYTHONSAFEPATH=1
"""


def guard_of(service: Service) -> Service:
    """Return the guard of this EdgeCore."""
    return Service(NAME + service.name)


def _paths(root: Path, service: Service) -> tuple[Path, Path]:
    units = root / _UNITS
    return units / f"{NAME}.service", units / f"{service.name}.service.wants" / f"{NAME}{service.name}.service"


def _former_files(root: Path) -> list[Path]:
    return [path for pattern in HOLD_VOLUMES_FILES for path in root.glob(pattern)]


def is_installed(root: Path, service: Service) -> bool:
    """Return whether systemd will run this release's unit, and no earlier one, when the service starts."""
    unit, link = _paths(root, service)
    with contextlib.suppress(OSError):
        return link.is_symlink() and read_text(unit, errors="replace") == _TEXT and not _former_files(root)
    return False


def install(files: Files, root: Path, service: Service) -> None:
    """Write the unit and its link. The service need not exist yet. The caller reloads systemd. Raises OSError."""
    unit, link = _paths(root, service)
    files.replace(unit, _TEXT.encode(), 0o644)
    if not link.parent.is_dir():
        files.make_directory(link.parent)
        link.parent.chmod(0o755)
        files.sync(unit.parent)
    if not link.is_symlink():
        files.link(link, f"/{_UNITS}/{unit.name}")
        files.sync(link.parent)
    for path in _former_files(root):
        files.remove(path)


def remove(files: Files, root: Path) -> None:
    """Remove what `install` has written for any service, and the guard's state. Raises OSError."""
    for link in sorted((root / _UNITS).glob(f"*.wants/{NAME}*.service")):
        files.remove(link)
        with contextlib.suppress(OSError):  # Other units' links stay.
            link.parent.rmdir()
    for path in (root / _UNITS / f"{NAME}.service", *_former_files(root)):
        files.remove(path)
    files.remove_tree(root / STATE.relative_to("/"))


def reversible(name: str, change: str, reversal: str) -> str:
    """Return a script that leaves the reversal under this name, and makes the change. A reversal deletes itself."""
    text = shlex.quote(f'({reversal}) && rm -f "$0"')
    return f"{{ [ -d {STATE} ] || mkdir -m 700 {STATE}; }} && printf '%s\\n' {text} >{STATE}/{name}.sh && ({change})"


def reversing(name: str) -> str:
    """Return a script that runs the pending reversals of this name."""
    return f'for script in {STATE}/{name}.sh; do [ ! -e "$script" ] || /bin/sh "$script"; done'


@contextlib.contextmanager
def prepared(script: str) -> Iterator[None]:
    """Have the unit's next start run this script instead of loading the guard. Raises OSError."""
    STATE.mkdir(mode=0o700, exist_ok=True)
    with contextlib.ExitStack() as stack:
        lock = os.open(STATE, os.O_RDONLY)
        stack.callback(os.close, lock)
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        stack.callback(_PREPARED.unlink, missing_ok=True)
        Files().replace(_PREPARED, f'rm "$0" && {script}\n'.encode())
        yield


def pending_reversals(name: str = "*") -> list[Path]:
    """Return the scripts whose change is still in effect."""
    return sorted(STATE.glob(f"{name}.sh"))


def reverse(name: str = "*") -> list[str]:
    """Run the pending scripts, and return why some have failed."""
    problems = ((script, run_script(str(script))) for script in pending_reversals(name))
    return [problem for script, problem in problems if problem and script.exists()]


def run_script(*arguments: str) -> str | None:
    """Run a shell with these arguments. Return the first line that it prints if it fails."""
    try:
        done = subprocess.run(
            ("/bin/sh", *arguments),
            env=COMMAND_ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=_SCRIPT_TIMEOUT,
            check=False,
        )
    except OSError as error:
        return describe_error(error)
    except subprocess.TimeoutExpired:
        return f"no result within {_SCRIPT_TIMEOUT:g} s"
    first_line = one_line(done.stdout.decode(errors="replace").partition("\n")[0])
    return (first_line or f"exit code {done.returncode}") if done.returncode else None

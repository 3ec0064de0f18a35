"""The files of a Python virtual environment that depend on where and how it was made."""

import json
import os
import re
from collections.abc import Collection
from pathlib import Path

from beehive.files import MAX_LARGE_BYTES, read_bytes
from modules.clients.file_digests import digest_of, listing_of
from modules.upgrader.host.application.contents import staged_contents
from modules.upgrader.host.files import Files

_PYTHON_SHEBANG = re.compile(rb"#!/[^\s]*/bin/(?P<python>python[0-9.]*)(?=\s)")
_MARKER = "pyvenv.cfg"


def relocated_launchers(staged: Path, paths: Collection[str], top: Path) -> dict[str, bytes]:
    """Return the launchers among a release's paths, with a `#!` line for their environment's Python below `top`."""
    launchers = {}
    for marker in (path for path in paths if path.rpartition("/")[2] == _MARKER):
        programs = Path(marker).with_name("bin")
        if not (staged / programs).is_dir() or (staged / programs).is_symlink():
            continue
        for launcher in (staged / programs).iterdir():
            content = read_bytes(launcher, MAX_LARGE_BYTES) if launcher.is_file() and not launcher.is_symlink() else b""
            shebang = _PYTHON_SHEBANG.match(content)
            if shebang and os.path.lexists(launcher.with_name(shebang["python"].decode())):
                first_line = b"#!%s/%s" % (os.fsencode(top / programs), shebang["python"])
                launchers[str(programs / launcher.name)] = first_line + content[shebang.end() :]
    return launchers


def relocate_program(files: Files, staged: Path, program: Path, top: Path) -> bool:
    """Rewrite the staged program if it is a launcher for another path than `top`, and return whether it was one.

    Unlike the other launchers, it is run before it is installed, and is installed exactly as it was staged.
    """
    marker = program.parent.parent / _MARKER
    if not (marker.is_relative_to(staged) and marker.is_file()):
        return False
    name = str(program.relative_to(staged))
    content = relocated_launchers(staged, [str(marker.relative_to(staged))], top).get(name)
    if content is None or content == read_bytes(program, MAX_LARGE_BYTES):
        return False
    files.write(program, content, 0o755)
    files.replace(listing_of(staged), json.dumps(staged_contents(staged) | {name: digest_of(program)}).encode())
    return True


def is_written_by_installer(path: str, release: Collection[str]) -> bool:
    """Return whether `venv` or pip writes this file for a release, so that it differs between two installations."""
    directory, _, name = path.rpartition("/")
    if directory.endswith(".dist-info"):
        return directory in release
    is_launcher = os.path.basename(directory) == "bin" and directory.removesuffix("bin") + _MARKER in release
    return path in release and (is_launcher or name == _MARKER)

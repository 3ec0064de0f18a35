"""Builds the release artefacts: `python shipping/build.py [--out DIR] [--one-file]`. Needs Python 3.11 and objdump.

The result is `dist/beehive-<version>-linux-<arch>.tar.gz`, whose content `shipping/packing.py` describes. With
`--one-file` it is `dist/keadm-<version>-linux-<arch>`, Beehive's keadm as a single file for installation images.

The build is reproducible given the same source, Python and system libraries. The result needs system libraries as new
as the build machine's, so build on the oldest Linux that must run it.
"""

import argparse
import fcntl
import hashlib
import os
import platform
import shutil
import sys
import tomllib
import venv
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from shipping.packing import EPOCH, artefact, pack, run

SOURCE = Path(__file__).resolve().parents[1]
_PIP = ("-m", "pip", "install", "-q", "--no-compile", "--disable-pip-version-check")


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="shipping/build.py", description="Build the release artefacts.")
    parser.add_argument("--out", type=Path, default=SOURCE / "dist", help="directory for the result")
    parser.add_argument("--one-file", action="store_true", help="build only keadm, as a single file")
    parser.add_argument("--work", type=Path, default=SOURCE / "build", help="directory for intermediate files")
    parser.add_argument("--tools", type=Path, help="directory for the locked packages; default: the same as --work")
    options = parser.parse_args(arguments)
    out, work = options.out.resolve(), options.work.resolve()
    for directory in (out, work):
        directory.mkdir(parents=True, exist_ok=True)
    os.umask(0o022)
    with _build_keadm(work):
        python = environment((options.tools or work).resolve())
        bundle = freeze(python, "keadm" if options.one_file else "beehive", work)
        if options.one_file:
            version = tomllib.loads((SOURCE / "pyproject.toml").read_text())["project"]["version"]
            made = out / artefact(version, platform.machine(), "keadm")
            shutil.copy2(bundle, made)
        else:
            made = pack(SOURCE, bundle, python, out)
    sys.stderr.write(f"{made}  {made.stat().st_size / 1e6:.1f} MB\n")
    return 0


def environment(tools: Path) -> Path:
    """Return the Python of a virtual environment with exactly the locked packages, rebuilt when a lock file changes."""
    locks = [SOURCE / "requirements.lock", SOURCE / "shipping" / "requirements.lock"]
    key = hashlib.sha256(b"".join(lock.read_bytes() for lock in locks) + sys.version.encode()).hexdigest()[:12]
    directory = tools / f"python-{key}"
    python = directory / "bin" / "python"
    tools.mkdir(parents=True, exist_ok=True)
    with _build_keadm(tools, "python"):
        if not (directory / ".complete").exists():
            shutil.rmtree(directory, ignore_errors=True)
            venv.create(directory, with_pip=True)
            for lock in locks:
                run([python, *_PIP, "--no-deps", "--require-hashes", "-r", lock])
            (directory / ".complete").touch()
    return python


def freeze(python: Path, name: str, work: Path) -> Path:
    """Run PyInstaller and return its output: a directory for `beehive`, or a single file for `keadm`."""
    out, ours = work / "frozen", work / f"ours-{name}"
    shutil.rmtree(ours, ignore_errors=True)
    run([python, *_PIP, "--no-deps", "--no-build-isolation", "--target", ours, SOURCE])
    settings = {
        **os.environ, "SOURCE": str(SOURCE), "PYTHONPATH": str(ours), "ONE_FILE": "1" if name == "keadm" else "",
        "PYTHONHASHSEED": "0", "SOURCE_DATE_EPOCH": str(EPOCH), "PYTHONDONTWRITEBYTECODE": "1",
        # Use a private cache, because --clean empties it even while another build is using it.
        "PYINSTALLER_CONFIG_DIR": str(work / "cache"),
    }  # fmt: skip
    command: list[str | Path] = [
        python, "-m", "PyInstaller", "--noconfirm", "--clean", "--log-level", "ERROR", "--distpath", out, "--workpath",
        work / f"work-{name}", SOURCE / "shipping" / "beehive.spec"]  # fmt: skip
    run(command, settings)
    return out / name


@contextmanager
def _build_keadm(directory: Path, what: str = "build") -> Iterator[None]:
    """Hold an exclusive file lock in this directory, so that concurrent builds take turns."""
    with (directory / f".{what}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

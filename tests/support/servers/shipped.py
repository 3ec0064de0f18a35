"""Build the release artifacts once per source state, and provide minimal Debian root file systems to run them in.

The artifacts are cached in the user's cache under a digest of their inputs. ``bare_root(…)`` is created
with debootstrap. ``Root`` is a writable overlay on such a root. Its layers are mounted for each command in a private
mount namespace, so no mount can be left behind.
"""

import fcntl
import hashlib
import io
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from shipping.single_file import archive_in
from shipping.toolchain import this_machine
from tests import TOP
from tests.compat.released import FIRST, Release
from tests.support.servers import conda
from tests.support.tools.source_tree import relative, tracked

PARTS = (
    *("beehive", "modules", "cmd", "shipping", "configs"),
    *("requirements.lock", "pyproject.toml", "LICENSE"),
)
KEPT = 8
"""The number of cached builds of each kind. Tests in another checkout may still be using an older one."""
NATIVE = this_machine().name
SUITE = "bookworm"


class ShippingError(Exception):
    """An artifact could not be built on this machine. The message says why."""


def cache_directory() -> Path:
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base) / "beehive" / "shipped"


def source_key() -> str:
    """Return a key that identifies the current state of all build inputs."""
    digest = hashlib.sha256()
    for name in _sources():
        path = TOP / name
        digest.update(f"{name}\0{path.stat().st_mode & 0o111}\0".encode() + path.read_bytes())
    return digest.hexdigest()[:16]


def copy_source(directory: Path) -> None:
    """Copy all build inputs into a separate checkout."""
    for name in _sources():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(TOP / name, directory / name, follow_symlinks=False)


def _sources() -> list[str]:
    return sorted(map(relative, tracked(*PARTS)))


def toolchain_directory() -> Path:
    """Return the directory of the build's tools, which all checkouts share."""
    return cache_directory().with_name("toolchain")


def tarball(arch: str = NATIVE) -> Path:
    """Return the tarball that `make dist` builds from the current source, or the one in $BEEHIVE_TARBALL."""
    if (given := os.environ.get("BEEHIVE_TARBALL")) and arch == NATIVE:
        return Path(given)
    (found,) = cached(f"dist-{arch}-{source_key()}", lambda out: _build(out, "tarball", arch)).glob("*.tar.gz")
    return found


def edge_file(arch: str = NATIVE) -> Path:
    """Return the single file for edge hosts, or the one in $BEEHIVE_SINGLE_FILE. Under the name keadm it is keadm."""
    if (given := os.environ.get("BEEHIVE_SINGLE_FILE")) and arch == NATIVE:
        return Path(given)
    (found,) = cached(f"edge-{arch}-{source_key()}", lambda out: _build(out, "edge", arch)).glob("beehive-edge-*")
    return found


def package_in(file: Path) -> tarfile.TarFile:
    """Open the archive at the end of a single file."""
    return tarfile.open(fileobj=io.BytesIO(archive_in(file.read_bytes())))


def released_tarball(release: Release = FIRST) -> Path:
    """Return the tarball of a release, made by that commit's own build."""
    (found,) = _released(release, "tarball").glob("*.tar.gz")
    return found


def released_edge_file(release: Release) -> Path:
    """Return the single file of a release, made by that commit's own build."""
    (found,) = _released(release, "edge").glob("beehive-edge-*")
    return found


def _released(release: Release, only: str) -> Path:
    options = () if release == FIRST else ("--only", only, "--tools", str(toolchain_directory()))

    def make(out: Path) -> None:
        with tempfile.TemporaryDirectory(prefix="beehive-source-") as directory:
            _do(["git", "archive", "--output", f"{directory}/source.tar", release.commit])
            _do(["tar", "xf", f"{directory}/source.tar", "-C", directory])
            python = sys.executable
            if release == FIRST:  # Its build ships the Python that runs it. The later ones install their own.
                conda.install(["python=3.11"], Path(directory, "python"))
                python = f"{directory}/python/bin/python3"
            build = [python, "shipping/build.py", "--out", str(out), *options]
            _do(build, Path(directory))  # it imports from there

    return cached(f"released-{release.commit}-{only}", make)


def tarball_of(version: str) -> Path:
    """Return a tarball of the same source and packages with another version, or the one in $BEEHIVE_TARBALL_NEXT."""
    if given := os.environ.get("BEEHIVE_TARBALL_NEXT"):
        return Path(given)

    def make(out: Path) -> None:
        with tempfile.TemporaryDirectory(prefix="beehive-source-") as directory:
            source = Path(directory)
            copy_source(source)
            project = source / "pyproject.toml"
            before = project.read_text()
            project.write_text(re.sub(r'(?m)^version = ".*"$', f'version = "{version}"', before, count=1))
            build = [sys.executable, str(source / "shipping/build.py"), "--only", "tarball", "--out", str(out)]
            _do([*build, "--tools", str(toolchain_directory())])

    (found,) = cached(f"next-{version}-{source_key()}", make).glob("beehive-*-linux-*.tar.gz")
    return found


def unpacked(release: Release | None = None) -> Path:
    """Return a layer that has the tarball's program at the same location as the image does, and on the PATH."""
    archive = released_tarball(release) if release else tarball()

    def make(out: Path) -> None:
        with tarfile.open(archive) as tar:
            tar.extractall(out / "made", filter="tar")
        (tree,) = (out / "made").iterdir()
        for place in ("usr/local/lib", "usr/local/bin", "var/lib/beehive"):
            (out / place).mkdir(parents=True)
        (tree / "beehive").rename(out / "usr/local/lib/beehive")
        (out / "usr/local/bin/beehive").symlink_to("/usr/local/lib/beehive/beehive")
        shutil.rmtree(out / "made")

    key = hashlib.sha256(archive.read_bytes()).hexdigest()[:16]
    return cached(f"unpacked-{key}", make)


def bare_root(packages: Sequence[str] = ()) -> Path:
    """Return a minimal root of the oldest supported Debian, with only these additional packages."""
    key = hashlib.sha256(repr((SUITE, tuple(packages))).encode()).hexdigest()[:8]
    return cached(f"root-{SUITE}-{key}", lambda out: _debootstrap(out / "root", packages)) / "root"


def _build(out: Path, only: str, arch: str) -> None:
    options = ("--only", only, "--arch", arch, "--out", str(out), "--tools", str(toolchain_directory()))
    _do([sys.executable, "shipping/build.py", *options])


def _debootstrap(root: Path, packages: Sequence[str]) -> None:
    include = [f"--include={','.join(packages)}"] if packages else []
    _do(["unshare", "--mount", "debootstrap", "--variant=minbase", *include, SUITE, str(root)])
    for waste in ("var/cache/apt/archives", "usr/share/doc", "usr/share/locale", "usr/share/man", "var/lib/apt/lists"):
        shutil.rmtree(root / waste, ignore_errors=True)


def _do(command: Sequence[str], cwd: Path = TOP) -> None:
    done = subprocess.run(
        command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", check=False
    )
    if done.returncode:
        raise ShippingError(f"{' '.join(command)} failed: {(done.stderr.strip() or done.stdout.strip())[-2000:]}")


def cached(name: str, make: Callable[[Path], None]) -> Path:
    """Return the cache directory with this name, building it if necessary. Remove the oldest ones of its kind."""
    directory = cache_directory() / name
    if directory.exists():  # The lock may be held for minutes, by the build of another checkout.
        return directory
    with _locked(cache_directory() / f".{name.partition('-')[0]}.lock"):
        if not directory.exists():
            beside = Path(tempfile.mkdtemp(prefix=".making-", dir=directory.parent))
            try:
                beside.chmod(0o755)
                make(beside)
                others = directory.parent.glob(f"{name.partition('-')[0]}-*")
                for old in sorted(others, key=lambda one: one.stat().st_mtime)[:-KEPT]:
                    shutil.rmtree(old, ignore_errors=True)
                beside.rename(directory)
            finally:
                shutil.rmtree(beside, ignore_errors=True)
    return directory


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


_INSIDE = """
mount -t overlay overlay -o "lowerdir=$LOWER,upperdir=$UPPER/upper,workdir=$UPPER/work" "$UPPER/root"
mount -t proc proc "$UPPER/root/proc"
mount --bind /dev "$UPPER/root/dev"
[ -z "$READ_ONLY" ] || mount -o remount,ro "$UPPER/root"
[ -z "$WRITABLE" ] || mount -t tmpfs -o mode=1777 tmpfs "$UPPER/root$WRITABLE"
exec chroot $AS "$UPPER/root" "$@"
"""


class Root:
    """A writable overlay on a minimal root. Changes are kept in `directory` between commands."""

    def __init__(self, directory: Path, *layers: Path) -> None:
        """Stack `layers`, with the first one on top."""
        self.layers, self.directory = layers, directory
        for name in ("upper", "work", "root"):
            (directory / name).mkdir(parents=True)

    @property
    def written(self) -> Path:
        """The directory that holds the changes to the layers."""
        return self.directory / "upper"

    def command(
        self, *argv: str, read_only: bool = False, writable: str = "", user: str = ""
    ) -> tuple[list[str], dict[str, str]]:
        """Return the command line and environment that run `argv` inside the root, on the machine's network."""
        environment = {
            "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C.UTF-8",
            "LOWER": ":".join(map(str, self.layers)), "UPPER": str(self.directory),
            "READ_ONLY": "yes" if read_only else "", "WRITABLE": writable, "AS": f"--userspec={user}" if user else "",
        }  # fmt: skip
        if mark := os.environ.get("BEEHIVE_TEST_SESSION"):
            environment["BEEHIVE_TEST_SESSION"] = mark
        return ["unshare", "--mount", "--propagation=private", "sh", "-euc", _INSIDE, "sh", *argv], environment

    def run(
        self, *argv: str, environment: Mapping[str, str] | None = None, timeout: float = 90, **how: object
    ) -> subprocess.CompletedProcess[str]:
        """Run a command inside the root and wait for it to exit."""
        command, clean = self.command(*argv, **how)  # type: ignore[arg-type]
        return subprocess.run(
            command, env={**clean, **(environment or {})}, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            timeout=timeout, check=False,
        )  # fmt: skip

    def sh(self, script: str, **how: object) -> subprocess.CompletedProcess[str]:
        """Run a shell script inside the root."""
        return self.run("/bin/sh", "-euc", script, **how)  # type: ignore[arg-type]

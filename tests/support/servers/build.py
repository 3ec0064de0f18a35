"""Provides the third-party programs that the tests start, once per machine.

Kubernetes, Helm and cosign come from conda-forge at pinned versions. etcd, toxiproxy and the stand-ins are compiled
from the Go modules in ``tests/support/programs``. ``python -m tests.support.servers.build`` provides what is missing;
``--list`` prints the paths. Each program is cached under a name that includes its version, so one version never
replaces another, and an interrupted installation is never used.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.servers import conda
from tests.support.servers.go import BuildError, find_go, go_environment, install_go

SERVERS = Path(__file__).resolve().parent.parent / "programs"


@dataclass(frozen=True)
class Program:
    """An executable of a Go module. ``module`` is a directory in ``tests/support/programs``, and ``package`` is
    built.
    """

    name: str
    version: str
    module: str
    package: str
    values: Mapping[str, str] = field(default_factory=dict)
    """Variables that the linker sets."""
    trimpath: bool = True
    """Build with ``-trimpath``, which also omits ``values`` from the build information."""

    def key(self) -> str:
        """Return a key that identifies this exact build."""
        digest = hashlib.sha256()
        directory = SERVERS / self.module
        for path in sorted(p for p in directory.rglob("*") if p.suffix in {".go", ".mod", ".sum"}):
            digest.update(path.read_bytes())
        digest.update(repr((self.package, sorted(self.values.items()))).encode())
        digest.update(b"" if self.trimpath else b"untrimmed")
        return f"{self.name}-{self.version}-{digest.hexdigest()[:12]}"

    def path(self) -> Path:
        """Return the path that the executable has once it is built."""
        return cache_directory() / self.key() / self.name


@dataclass(frozen=True)
class Packaged:
    """One executable of a conda-forge package."""

    name: str
    package: str
    version: str

    def path(self) -> Path:
        """Return the path that the executable has once it is installed."""
        return cache_directory() / f"{self.package}-{self.version}" / "bin" / self.name


def kubernetes(name: str, version: str = "1.34.3") -> Packaged:
    """Describe a Kubernetes program from conda-forge, such as ``kubelet`` or ``kube-apiserver``."""
    part = {"kubectl": "client", "kubeadm": "node", "kubelet": "node", "kube-proxy": "node"}.get(name, "server")
    return Packaged(name, f"kubernetes-{part}", version)


KUBE_APISERVER = kubernetes("kube-apiserver")
OLD_KUBE_APISERVER = kubernetes("kube-apiserver", "1.29.4")
"""The oldest API server that is tested."""
KUBECTL = kubernetes("kubectl")
HELM = Packaged("helm", "kubernetes-helm", "3.19.0")
HELM_4 = Packaged("helm", "kubernetes-helm", "4.2.0")
"""Helm 4 applies on the server, where each field has an owner."""
COSIGN = Packaged("cosign", "cosign", "3.0.4")
COREDNS = Packaged("coredns", "coredns", "1.8.4")
ETCD = Program("etcd", "v3.6.16", "etcd", "go.etcd.io/etcd/server/v3")
ETCDCTL = Program("etcdctl", "v3.6.16", "etcd", "go.etcd.io/etcd/etcdctl/v3")
TOXIPROXY = Program("toxiproxy", "v2.12.0", "toxiproxy", "github.com/Shopify/toxiproxy/v2/cmd/server")
NATS = Program("nats-server", "v2.14.10", "nats", "github.com/nats-io/nats-server/v2")
ZOT = Program("zot", "2024-10-20", "zot", "zotregistry.dev/zot/cmd/zot")
"""A registry with the referrers API. It takes minutes to build, so only the exhaustive tests that use it do that."""
PROGRAMS = (ETCD, ETCDCTL, KUBECTL, KUBE_APISERVER, OLD_KUBE_APISERVER, HELM, HELM_4, COSIGN, TOXIPROXY, NATS)


def cache_directory() -> Path:
    """Return the directory in the user's cache that holds the built programs."""
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base) / "beehive" / "servers"


def build(program: Program | Packaged) -> Path:
    """Return the path of ``program``, after compiling or installing it if it is missing. Safe to call concurrently."""
    target = program.path()
    if target.exists():
        return target
    with _locked(cache_directory() / f".{program.package if isinstance(program, Packaged) else program.name}.lock"):
        if target.exists():
            return target
        if isinstance(program, Packaged):
            _install(program, target.parents[1])
        else:
            install_go()
            _compile(program, target.parent)
    return target


def _install(program: Packaged, prefix: Path) -> None:
    """Install the package and rename it into place. These Go programs do not depend on their prefix."""
    partial = prefix.with_name(f".{prefix.name}.partial")
    shutil.rmtree(partial, ignore_errors=True)
    try:
        conda.install([f"{program.package}=={program.version}"], partial)
    except conda.InstallError as error:
        raise BuildError(str(error)) from error
    partial.rename(prefix)


def _compile(program: Program, directory: Path) -> None:
    go = find_go()
    flags = " ".join(["-s -w", *(f"-X {name}={value}" for name, value in sorted(program.values.items()))])
    for broken_off in directory.parent.glob(f".{program.name}-*/"):
        shutil.rmtree(broken_off, ignore_errors=True)
    beside = Path(tempfile.mkdtemp(prefix=f".{directory.name}.", dir=directory.parent))
    try:
        options = ["-mod=readonly", "-buildvcs=false", f"-ldflags={flags}", f"-o={beside / program.name}"]
        options += ["-trimpath"] if program.trimpath else []
        command: list[str | Path] = [go, "build", *options, program.package]
        where = SERVERS / program.module
        done = subprocess.run(command, cwd=where, env=go_environment(), capture_output=True, text=True, check=False)
        if done.returncode:
            raise BuildError(f"{program.name} {program.version} does not build:\n{done.stderr.strip()[-2000:]}")
        beside.chmod(0o755)
        beside.rename(directory)
    finally:
        shutil.rmtree(beside, ignore_errors=True)


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def main(arguments: list[str]) -> int:
    """Build all of ``PROGRAMS``. Return 0 on success."""
    if arguments == ["--list"]:
        sys.stdout.writelines(f"{program.path()}\n" for program in PROGRAMS)
        return 0
    try:
        for program in PROGRAMS:
            if not program.path().exists():
                _build_aloud(program)
    except BuildError as problem:
        sys.stderr.write(f"failed\n{problem}\n")
        return 1
    return 0


def _build_aloud(program: Program | Packaged) -> None:
    began = time.monotonic()
    sys.stderr.write(f"providing {program.name} {program.version} … ")
    sys.stderr.flush()
    build(program)
    sys.stderr.write(f"{time.monotonic() - began:.0f} s\n")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

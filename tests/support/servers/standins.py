"""Programs for the tests to upgrade: real executables with a version, a data schema and optional faults."""

from enum import StrEnum
from pathlib import Path

from tests.support.servers.build import Program, build


class Variant(StrEnum):
    """The behaviour of a started stand-in. ``tests/support/programs/standin/main.go`` describes what it writes."""

    GOOD = "good"
    CRASHING = "crashing"
    """Exits immediately with code 1."""
    HANGING = "hanging"
    """Ignores SIGTERM and never reports readiness to its service manager."""
    LYING = "lying"
    """Reports its version while it is not running, and a different version while it is."""
    DYING = "dying"
    """Runs for a while, then exits with code 1."""
    LISTENING = "listening"
    """Listens on the address in the file ``listen`` in its state directory, or exits with code 1 if it cannot."""
    MIGRATING = "migrating"
    """Migrates data with an older schema to its own, so that an older program can no longer read the data."""
    UNPACKING = "unpacking"
    """Copies itself into its state directory and runs from there, as K3s does."""


def standin(version: str, variant: Variant = Variant.GOOD, *, schema: int = 0, lives: str = "1s") -> Path:
    """Return a stand-in for this version of EdgeCore. It is built once, in about 1 s, and cached.

    ``schema`` is the schema that its data must have, or 0 for any. ``lives`` is how long the dying variant runs, as a
    Go duration such as ``500ms``.
    """
    values = {"main.version": version, "main.variant": variant.value, "main.wantSchema": str(schema)}
    if variant is Variant.DYING:
        values["main.lives"] = lives
    return build(Program("edgecore", version, "standin", ".", values))


def idle_kubelet(version: str) -> Path:
    """Return a kubelet release that starts but never serves."""
    return build(Program("kubelet", version, "idle-kubelet", ".", {"main.version": version}))


def edgecore(version: str, *, trimpath: bool = False) -> Path:
    """Return a stand-in that behaves like KubeEdge's EdgeCore, as ``tests/support/contracts/edgecore.py`` verifies."""
    return _kubeedge("edgecore", "./edge/cmd/edgecore", version, trimpath)


def keadm(version: str, *, trimpath: bool = False) -> Path:
    """Return a stand-in for KubeEdge's keadm, with the commands ``version`` and ``backup edge``."""
    return _kubeedge("keadm", "./keadm/cmd/keadm", version, trimpath)


def _kubeedge(name: str, package: str, version: str, trimpath: bool) -> Path:
    """Build a KubeEdge stand-in. Like a release, it also has Kubernetes library versions, which are not its own."""
    values = {
        "github.com/kubeedge/kubeedge/pkg/version.gitVersion": version,
        "k8s.io/component-base/version.gitVersion": f"v1.32.10-kubeedge-{version}",
    }
    return build(Program(name, version, "kubeedge-standin", package, values, trimpath))

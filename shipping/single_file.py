"""Makes the single file for edge hosts: the launcher, a package as a .tar.gz, and that archive's size in 16 digits."""

import sys
from pathlib import Path
from typing import Any

from shipping.commands import run
from shipping.native import component
from shipping.toolchain import GLIBC, GO, SHIPPING, Architecture, Toolchain

SIZE_LIMIT = 27_500_000


def launcher_component(tools: Toolchain) -> dict[str, Any]:
    """Describe Go's runtime and standard library, which the launcher contains."""
    texts = [(tools.go().parents[1] / name).read_text("utf-8") for name in ("LICENSE", "PATENTS")]
    return component("go", GO, "BSD-3-Clause", texts)


def launcher(tools: Toolchain, architecture: Architecture, work: Path) -> bytes:
    """Compile the static program that unpacks the package and runs it."""
    made = work / f"launcher-{architecture.name}"
    settings = {
        "HOME": str(work),
        "GOCACHE": str(tools.go_cache()),
        "GOENV": "off",
        "GOTOOLCHAIN": "local",
        "GOWORK": "off",
        "CGO_ENABLED": "0",
        "GOOS": "linux",
        "GOARCH": architecture.name,
        "GOAMD64": "v1",
        "GOARM64": "v8.0",
    }
    options = ("-trimpath", "-buildvcs=false", f"-ldflags=-s -w -X main.glibc={GLIBC}", "-o", made)
    run([tools.go(), "build", "-C", SHIPPING / "launcher", *options, "."], settings)
    return made.read_bytes()


def joined(program: bytes, archive: bytes) -> bytes:
    """Return the single file. Raises SystemExit if it is too large."""
    content = program + archive + b"%016d" % len(archive)
    if len(content) > SIZE_LIMIT:
        sys.exit(
            f"The file for edge hosts has {len(content) / 1e6:.1f} MB, and may have {SIZE_LIMIT / 1e6:g} MB. "
            "Exclude what hosts do not need in shipping/contents.py."
        )
    return content


def archive_in(content: bytes) -> bytes:
    """Return the archive in a single file."""
    return content[-16 - int(content[-16:]) : -16]

"""Identifies the system libraries in the bundle and their licences, for the software bill of materials."""

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

_KNOWN = {
    "libbz2": ("bzip2", "bzip2-1.0.6"),
    "libcrypto": ("openssl", "Apache-2.0"),
    "libexpat": ("expat", "MIT"),
    "libffi": ("libffi", "MIT"),
    "libgcc_s": ("gcc-runtime", "GPL-3.0-or-later WITH GCC-exception-3.1"),
    "liblzma": ("liblzma", "LicenseRef-public-domain"),
    "libmpdec": ("mpdecimal", "BSD-2-Clause"),
    "libpython3": ("python", "PSF-2.0"),
    "libsqlite3": ("sqlite", "blessing"),
    "libssl": ("openssl", "Apache-2.0"),
    "libstdc++": ("gcc-runtime", "GPL-3.0-or-later WITH GCC-exception-3.1"),
    "libuuid": ("libuuid", "BSD-3-Clause"),
    "libz": ("zlib", "Zlib"),
}
"""The project and licence of each library. GCC's runtime exception allows bundling its two with any program."""


def libraries(bundle: Path) -> list[dict[str, Any]]:
    """Return one SBOM entry per project with libraries in the bundle. Raises SystemExit naming unknown libraries."""
    found = sorted({path.name for path in bundle.rglob("lib*.so*")})
    unknown = [name for name in found if _stem(name) not in _KNOWN]
    if unknown:
        sys.exit(f"{', '.join(unknown)}: unknown native library; add its project and licence to shipping/native.py.")
    projects: dict[str, dict[str, Any]] = {}
    for name in found:
        project, licence = _KNOWN[_stem(name)]
        if project != "python":
            about = {"name": project, "version": _version(name), "license": licence, "classifiers": [], "texts": []}
            projects.setdefault(project, {**about, "kind": "generic"})
    return list(projects.values())


def _stem(name: str) -> str:
    stem = name.partition(".so")[0]
    return "libpython3" if stem.startswith("libpython3.") else stem


def _version(name: str) -> str:
    """Return a library's upstream version according to dpkg, or an empty string if it is unknown."""
    query = shutil.which("dpkg-query")
    for location in _paths(name) if query else ():
        owner = _output(query or "", "-S", str(location)).partition(": ")[0]
        if owner:
            return _output(query or "", "-W", "-f", "${source:Upstream-Version}", owner.split(",")[0])
    return ""


def _paths(name: str) -> Iterator[Path]:
    for directory in ("/usr/lib", "/lib"):
        for location in sorted(Path(directory).glob(f"*-linux-gnu/{name}")):
            yield location
            yield location.resolve()


def _output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.stdout.strip() if done.returncode == 0 else ""

"""Identifies the native libraries in the bundle and their licences, for the software bill of materials."""

import json
import sys
from pathlib import Path
from typing import Any

_KNOWN = {
    "libbz2": ("bzip2", "bzip2-1.0.6"),
    "libcrypto": ("openssl", "Apache-2.0"),
    "libexpat": ("expat", "MIT"),
    "libffi": ("libffi", "MIT"),
    "libgcc_s": ("gcc-runtime", "GPL-3.0-or-later WITH GCC-exception-3.1"),
    "liblzma": ("liblzma", "0BSD"),
    "libmpdec": ("mpdecimal", "BSD-2-Clause"),
    "libpython3": ("python", "PSF-2.0"),
    "libsqlite3": ("sqlite", "blessing"),
    "libssl": ("openssl", "Apache-2.0"),
    "libstdc++": ("gcc-runtime", "GPL-3.0-or-later WITH GCC-exception-3.1"),
    "libuuid": ("libuuid", "BSD-3-Clause"),
    "libz": ("zlib", "Zlib"),
}
"""The project and licence of each library. GCC's runtime exception allows bundling its two with any program."""


def libraries(bundle: Path, runtime: Path) -> list[dict[str, Any]]:
    """Return one SBOM entry per project with libraries in the bundle. Raises SystemExit naming unknown libraries.

    `runtime` is the conda prefix from which they were taken.
    """
    found = sorted({path.name for path in bundle.rglob("lib*.so*")})
    unknown = [name for name in found if _stem(name) not in _KNOWN]
    if unknown:
        sys.exit(f"{', '.join(unknown)}: unknown native library; add its project and licence to shipping/native.py.")
    projects: dict[str, dict[str, Any]] = {}
    versions = _versions(runtime)
    for name in found:
        project, licence = _KNOWN[_stem(name)]
        projects.setdefault(project, component(project, versions.get(name, ""), licence))
    return list(projects.values())


def component(name: str, version: str, licence: str) -> dict[str, Any]:
    """Describe a shipped component that is not a Python package."""
    return {"name": name, "version": version, "license": licence, "classifiers": [], "texts": [], "kind": "generic"}


def _stem(name: str) -> str:
    stem = name.partition(".so")[0]
    return "libpython3" if stem.startswith("libpython3.") else stem


def _versions(runtime: Path) -> dict[str, str]:
    """Return the version of the conda package that provides each file, by the file's name."""
    records = [json.loads(path.read_text()) for path in sorted(runtime.glob("conda-meta/*.json"))]
    return {Path(file).name: record["version"] for record in records for file in record["files"]}

"""Builds the software bill of materials (CycloneDX 1.6) and the licence texts, and checks each licence."""

import re
import sys
import uuid
from collections.abc import Sequence
from typing import Any

from shipping.native import component

NOT_SHIPPED = frozenset(
    {
        "pip",
        "setuptools",
        "pyinstaller",
        "pyinstaller-hooks-contrib",
        "altgraph",
        "packaging",
        "hatchling",
        "editables",
        "pathspec",
        "pluggy",
        "tomlkit",
        "trove-classifiers",
        "beehive",
    }
)
"""Build tools and Beehive itself, which are not listed as components. PyInstaller's bootloader is added separately."""

_OF_CLASSIFIER = {
    "MIT License": "MIT",
    "Apache Software License": "Apache-2.0",
    "BSD License": "BSD-3-Clause",
    "Python Software Foundation License": "PSF-2.0",
    "Mozilla Public License 2.0 (MPL 2.0)": "MPL-2.0",
    "ISC License (ISCL)": "ISC",
}
_OF_TEXT = (("MIT License", "MIT"), ("Apache License Version 2.0", "Apache-2.0"))
"""Opening phrases that identify a licence text, for packages without licence metadata."""
_BOOTLOADER = "GPL-2.0-or-later WITH Bootloader-exception"
_RULE = "=" * 80 + "\n"
_FORBIDDEN = ("AGPL", "GPL", "SSPL", "BUSL")
_EXCEPTED = re.compile(r"\S+ WITH (GCC-exception-3\.1|Bootloader-exception)(?![\w.-])")
"""GPL exceptions that allow bundling with any program: those of GCC's runtime and PyInstaller's bootloader."""


def inventory(version: str, packages: Sequence[dict[str, Any]]) -> dict[str, Any]:
    """Return the SBOM, which is deterministic. Raises SystemExit naming any packages that may not be shipped."""
    shipped = _shipped(packages)
    forbidden = [
        f"{one['name']} ({licence(one) or 'no licence declared'})"
        for one in shipped
        if not may_be_shipped(licence(one))
    ]
    if forbidden:
        sys.exit(f"The licences of these packages do not allow shipping: {', '.join(forbidden)}.")
    parts = [_component(one) for one in shipped]
    serial = uuid.uuid5(uuid.NAMESPACE_URL, repr((version, parts)))
    main = {
        "type": "application",
        "bom-ref": "beehive",
        "name": "beehive",
        "version": version,
        "licenses": [{"license": {"id": "Apache-2.0"}}],
    }
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": f"urn:uuid:{serial}",
        "version": 1,
        "metadata": {"component": main},
        "components": parts,
    }


def licence_texts(packages: Sequence[dict[str, Any]]) -> str:
    """Return the licences and notices of all components of the SBOM. Raises SystemExit naming those that lack one."""
    shipped = _shipped(packages)
    if missing := [one["name"] for one in shipped if not (one["texts"] and all(map(str.strip, one["texts"])))]:
        sys.exit(
            f"A licence text is missing for {', '.join(missing)}. Lock a version whose wheel has it, "
            "or name a native library's file in shipping/native.py."
        )
    users: dict[str, list[str]] = {}
    for package in shipped:
        for text in dict.fromkeys(package["texts"]):
            users.setdefault(text, []).append(f"Component: {package['name']} {package['version']}\n")
    # Texts of about the same length are mostly variants of one licence, and compress far better side by side.
    sections = (f"{_RULE}{''.join(users[text])}{_RULE}\n{text.rstrip()}\n" for text in sorted(users, key=len))
    return "\n".join(("Beehive contains the components below. One component may have several texts.\n", *sections))


def _shipped(packages: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    libraries = sorted((one for one in packages if one["name"].lower() not in NOT_SHIPPED), key=lambda one: one["name"])
    freezer = next((one for one in packages if one["name"].lower() == "pyinstaller"), {"version": "", "texts": []})
    return [*libraries, component("pyinstaller-bootloader", freezer["version"], _BOOTLOADER, freezer["texts"])]


def licence(package: dict[str, Any]) -> str:
    """Return a package's licence as an SPDX expression from its metadata or licence text, or else as it states it."""
    declared = str(package["license"]).strip()
    for classifier in package["classifiers"]:
        kind, _, name = str(classifier).rpartition(" :: ")
        if (
            kind.startswith("License")
            and name in _OF_CLASSIFIER
            and (not declared or " " in declared or "\n" in declared)
        ):
            return _OF_CLASSIFIER[name]
    if declared:
        return declared.splitlines()[0]
    heads = [" ".join(text.split())[:200] for text in package["texts"]]
    return next((spdx for head in heads for phrase, spdx in _OF_TEXT if phrase in head), "")


def may_be_shipped(expression: str) -> bool:
    """Return whether the licence is known and imposes no copyleft on Beehive's own code."""
    reached = _EXCEPTED.sub("", expression).upper().replace("(", " ").replace(")", " ").split()
    return bool(expression) and not any(word.startswith(_FORBIDDEN) for word in reached)


def _component(package: dict[str, Any]) -> dict[str, Any]:
    name, version = package["name"], package["version"]
    normalised = name.lower().replace("_", "-").replace(".", "-")
    reference = f"pkg:{package.get('kind', 'pypi')}/{normalised}{version and f'@{version}'}"
    about = {"type": "library", "bom-ref": reference, "name": name, "version": version, "purl": reference}
    declared = {"licenses": [{"expression": licence(package)}]}
    return {**{key: value for key, value in about.items() if value}, **declared}

"""Packaging rules: the frozen executable as an interpreter, the SBOM, licences, versions and the minimum glibc."""

import importlib.metadata
import json
import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from beehive_cli.frozen import clean, requested_module
from modules.upgrader.host import process_supervisor
from shipping import release, version
from shipping.inventory import inventory, licence, licence_texts, may_be_shipped
from shipping.native import libraries
from shipping.packing import artefact, require_glibc
from shipping.single_file import SIZE_LIMIT, joined
from tests import TOP


@pytest.mark.parametrize(
    ("arguments", "means"),
    [
        (["-m", "modules.upgrader.tool", "upgrade", "edge"], ("modules.upgrader.tool", ["upgrade", "edge"])),
        (["-m", "beehive_cli", "--mode", "edge"], ("beehive_cli", ["--mode", "edge"])),
        (["-m", "beehive_demo.apiserver"], ("beehive_demo.apiserver", [])),
        (["-I", "-S", process_supervisor.__file__, "spec"], ("modules.upgrader.host.process_supervisor", ["spec"])),
        (
            ["-I", "-S", "/lib/modules/upgrader/host/process_supervisor.pyc", "s"],
            ("modules.upgrader.host.process_supervisor", ["s"]),
        ),
        (["-m", "http.server"], None),
        (["-m"], None),
        (["-I", "-S", "/tmp/process_supervisor.py", "s"], None),
        (["-I", "-S"], None),
        (["-c", "import os"], None),
        (["--mode", "cloud"], None),
        ([], None),
    ],
)
def test_frozen_executable_runs_only_beehive_modules(arguments: list[str], means: object) -> None:
    assert requested_module(arguments) == means


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"LD_LIBRARY_PATH": "/lib/beehive", "LD_LIBRARY_PATH_ORIG": "/opt/x", "A": "b"},
         {"LD_LIBRARY_PATH": "/opt/x", "A": "b"}),
        ({"LD_LIBRARY_PATH": "/lib/beehive", "_PYI_ARCHIVE_FILE": "x", "_PYI_PARENT_PROCESS_LEVEL": "1"}, {}),
        ({}, {}),
    ],
)  # fmt: skip
def test_children_do_not_inherit_bootloader_variables(before: dict[str, str], after: dict[str, str]) -> None:
    clean(before)
    assert before == after


def package(name: str, notices: str = "", *classifiers: str, text: str = "") -> dict[str, Any]:
    return {"name": name, "version": "1", "license": notices, "classifiers": list(classifiers), "texts": [text]}


@pytest.mark.parametrize(
    ("one", "expression"),
    [
        (package("a", "MIT"), "MIT"),
        (package("a", "Apache-2.0 OR BSD-3-Clause"), "Apache-2.0 OR BSD-3-Clause"),
        (package("a", "", "License :: OSI Approved :: MIT License"), "MIT"),
        (package("a", "The MIT License (MIT)\n\nlong", "License :: OSI Approved :: MIT License"), "MIT"),
        (package("a", "", text="The MIT License\n\nCopyright"), "MIT"),
        (package("a", "", text="GNU GENERAL PUBLIC LICENSE"), ""),
        (package("a"), ""),
    ],
)
def test_licence_is_read_from_package_metadata(one: dict[str, Any], expression: str) -> None:
    assert licence(one) == expression


@pytest.mark.parametrize(
    ("expression", "may"),
    [("MIT", True), ("Apache-2.0 OR BSD-3-Clause", True), ("MPL-2.0", True), ("", False), ("GPL-3.0-only", False),
     ("AGPL-3.0", False), ("MIT AND (GPL-2.0-or-later)", False), ("SSPL-1.0", False), ("LGPL-2.1-only", True),
     ("GPL-3.0-or-later WITH GCC-exception-3.1", True), ("GPL-2.0-or-later WITH Bootloader-exception", True),
     ("GPL-3.0-or-later WITH GCC-exception-3.1 AND GPL-3.0-only", False),
     ("GPL-2.0-only WITH Font-exception-2.0", False), ("GPL-3.0-or-later WITH GCC-exception-3.1x", False)],
)  # fmt: skip
def test_only_compatible_licences_may_be_shipped(expression: str, may: bool) -> None:
    assert may_be_shipped(expression) is may


def test_forbidden_licence_fails_the_build() -> None:
    with pytest.raises(SystemExit, match=r"do not allow shipping: evil \(AGPL-3\.0\), mute \(no licence declared\)"):
        inventory("1", [package("evil", "AGPL-3.0"), package("fine", "MIT"), package("mute")])


def test_sbom_is_deterministic_and_omits_build_tools() -> None:
    packages = [package("b", "MIT"), package("a", "ISC"), package("PyInstaller", "GPL-2.0")]
    made = inventory("0.1.0", packages)
    assert made == inventory("0.1.0", packages[::-1])
    assert [part["name"] for part in made["components"]] == ["a", "b", "pyinstaller-bootloader"]
    assert made["components"][-1]["version"] == "1", "the bootloader is of PyInstaller's version"
    assert (made["bomFormat"], made["specVersion"]) == ("CycloneDX", "1.6")


def test_each_licence_text_is_given_once_with_its_components() -> None:
    texts = {"a": "common terms", "b": "common terms", "pyinstaller": "own terms", "pip": ""}
    made = licence_texts([package(name, text=text) for name, text in texts.items()])
    assert re.findall(r"(?m)^Component: .*|.* terms$", made) == [
        "Component: pyinstaller-bootloader 1", "own terms", "Component: a 1", "Component: b 1", "common terms",
    ]  # fmt: skip


def test_missing_licence_text_fails_the_build(tmp_path: Path) -> None:
    (tmp_path / "libz.so.1").touch()
    (tmp_path / "libsqlite3.so.0").touch()
    packages = [package("blank", "MIT", text="\n"), package("fine", "MIT", text="terms")]
    with pytest.raises(SystemExit, match=r"missing for blank, sqlite, zlib, pyinstaller-bootloader\."):
        licence_texts([*packages, *libraries(tmp_path, tmp_path)])


@pytest.mark.parametrize(
    ("chart", "problem"),
    [
        ("", "Docker Hub has no nested repositories"),
        ("docker.io/team/beehive", "another part of the release"),
        ("oci://docker.io/team/chart", "without oci://"),
        ("docker.io/team/chart:1", "or a tag"),
        ("beehive-chart", "with its host"),
    ],
)
def test_unusable_chart_repository_is_refused_at_once(chart, problem, capsys, monkeypatch) -> None:
    monkeypatch.delattr(release, "Release")  # No registry may be contacted.
    with pytest.raises(SystemExit):
        release.main(["--registry", "docker.io/team", "--chart", chart])
    assert re.search(f"{problem}.*CHART=docker.io/team/beehive-chart", capsys.readouterr().err)


def test_system_libraries_are_identified_or_fail_the_build(tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    names = "libssl.so.3 libcrypto.so.3 libstdc++.so.6 libbz2.so.1.0 libpython3.11.so.1.0 sub/libz.so.1 lib.txt"
    for name in names.split():
        (tmp_path / name).touch()
    (tmp_path / "conda-meta").mkdir()
    (tmp_path / "conda-meta/openssl.json").write_text('{"version": "3.6.5", "files": ["lib/libcrypto.so.3"]}')
    found = libraries(tmp_path, tmp_path)
    assert {one["name"]: one["version"] for one in found if one["version"]} == {"openssl": "3.6.5"}
    licences = {one["name"]: one["license"] for one in found}
    assert licences == {
        "bzip2": "bzip2-1.0.6", "openssl": "Apache-2.0", "gcc-runtime": "GPL-3.0-or-later WITH GCC-exception-3.1",
        "zlib": "Zlib", "python": "PSF-2.0",
    }  # fmt: skip
    (tmp_path / "libreadline.so.8").touch()
    with pytest.raises(SystemExit, match=r"^libreadline\.so\.8: unknown native library"):
        libraries(tmp_path, tmp_path)


def test_version_is_the_same_everywhere() -> None:
    current = version.current()
    assert list(version.outdated(current)) == [], "run `make version`"
    assert importlib.metadata.version("beehive") == current, "run `make setup`"


def test_new_version_replaces_every_copy_and_no_past_release() -> None:
    changed = {str(path.relative_to(TOP)): text for path, text in version.outdated("77.8.9").items()}
    chart = yaml.safe_load(changed["configs/helm/beehive/Chart.yaml"])
    assert (chart["version"], chart["appVersion"]) == ("77.8.9", "77.8.9")
    for file in ("Dockerfile", "configs/install.yaml", "docs/first-hour/quickstart.md"):
        assert version.current() not in changed[file], file
    assert "elease 0.1.0" in changed["docs/install/upgrading-beehive.md"]


def test_chart_values_are_documented_and_in_the_schema() -> None:
    """A value counts as documented if it has a comment above it or on its line."""
    chart = TOP / "configs/helm/beehive"
    schema = json.loads((chart / "values.schema.json").read_text())
    bare, explained = [], False
    for line in (chart / "values.yaml").read_text().splitlines():
        found = re.match(r" *([a-zA-Z]+):([^#]*)(#?)", line)
        if found and found[2].strip() and not (explained or found[3]):
            bare.append(found[1])
        explained = line.lstrip().startswith("#")
    assert bare == []
    missing: list[str] = []
    _look_up(yaml.safe_load((chart / "values.yaml").read_text()), schema, "", missing)
    assert missing == []


def _look_up(value: object, schema: dict[str, Any], path: str, missing: list[str]) -> None:
    if not isinstance(value, dict) or not schema.get("properties"):
        return
    for key, inner in value.items():
        if key not in schema["properties"]:
            missing.append(f"{path}.{key}")
        else:
            _look_up(inner, schema["properties"][key], f"{path}.{key}", missing)


def test_artefact_names_use_go_architectures() -> None:
    assert artefact("1.2.3", "x86_64") == "beehive-1.2.3-linux-amd64"
    assert artefact("1.2.3", "aarch64") == "beehive-1.2.3-linux-arm64"
    assert artefact("1.2.3", "riscv64", "keadm") == "keadm-1.2.3-linux-riscv64"


def test_file_that_needs_a_newer_glibc_fails_the_build(tmp_path: Path) -> None:
    (tmp_path / "old.so").write_bytes(b"\x7fELF..GLIBC_2.4\0GLIBC_2.28\0")
    (tmp_path / "new.so").write_bytes(b"\x7fELF..GLIBC_2.9\0GLIBC_2.34\0GLIBC_PRIVATE\0")
    (tmp_path / "text").write_bytes(b"GLIBC_2.99")
    require_glibc(tmp_path, "2.34")
    with pytest.raises(SystemExit, match=r"newer C library than glibc 2\.28: new\.so \(2\.34\)\.$"):
        require_glibc(tmp_path, "2.28")


def test_single_file_over_the_size_limit_fails_the_build() -> None:
    assert joined(b"program", b"archive") == b"programarchive0000000000000007"
    with pytest.raises(SystemExit, match=r"may have 27\.5 MB"):
        joined(b"program", bytes(SIZE_LIMIT))

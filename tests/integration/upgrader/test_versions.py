"""Reading the versions of real Go executables."""

import os

import pytest

from beehive.errors import RejectedError
from modules.upgrader.host.program import buildinfo
from modules.upgrader.host.program.buildinfo import BuildInfo, read_build_info
from modules.upgrader.host.program.version_probe import version_of
from tests.support.servers.build import build, kubernetes
from tests.support.servers.standins import edgecore, keadm

OWN = "github.com/kubeedge/kubeedge/pkg/version.gitVersion"
LIBRARY = "-X k8s.io/component-base/version.gitVersion=v1.32.10"


def info_of(path):
    with path.open("rb") as file:
        return read_build_info(file.fileno())


@pytest.mark.parametrize("program", [edgecore, keadm])
def test_a_kubeedge_release_is_not_run(program, tmp_path):
    copy = tmp_path / "not-executable"
    copy.write_bytes(program("v1.23.0").read_bytes())
    assert version_of(copy, 20) == "v1.23.0"


@pytest.mark.parametrize("program", [edgecore, keadm])
def test_a_kubeedge_program_built_with_trimpath_is_run_in_the_sandbox(program):
    built = program("v1.23.0", trimpath=True)
    assert info_of(built).ldflags == ""
    assert version_of(built, 20) == "v1.23.0"


def test_a_real_kubelet_is_run_in_the_sandbox():
    kubelet = build(kubernetes("kubelet", "1.33.4"))
    assert info_of(kubelet) == BuildInfo("k8s.io/kubernetes/cmd/kubelet", "")
    assert version_of(kubelet, 20) == "v1.33.4"


@pytest.mark.parametrize(
    ("package", "ldflags", "version"),
    [
        (buildinfo.EDGECORE, f'"{LIBRARY} -X {OWN}=v1.23.1"', "v1.23.1"),
        (buildinfo.EDGECORE, f"\"-X '{OWN}=v1.23.1-acme.5+g1' {LIBRARY}\"", "v1.23.1-acme.5+g1"),
        (buildinfo.EDGECORE, f'"-X {OWN}=v1.0.0 -X={OWN}=v1.23.1"', "v1.23.1"),
        (buildinfo.EDGECORE, f'"{LIBRARY}"', ""),
        (buildinfo.EDGECORE, f'"-X example.com/{OWN}=v1.23.1"', ""),
        ("example.com/mapper", f'"-X {OWN}=v1.23.1"', ""),
    ],
)
def test_the_version_of_a_library_is_not_the_version_of_the_program(package, ldflags, version):
    assert BuildInfo(package, ldflags).kubeedge_version() == version


def test_build_information_is_found_without_section_headers(tmp_path):
    content = bytearray(edgecore("v1.23.0").read_bytes())
    content[60:62] = bytes(2)  # e_shnum
    (tmp_path / "edgecore").write_bytes(content)
    assert info_of(tmp_path / "edgecore").kubeedge_version() == "v1.23.0"


def test_a_truncated_executable_is_refused(tmp_path):
    content, copy = edgecore("v1.23.0").read_bytes(), tmp_path / "edgecore"
    copy.write_bytes(content)
    start = content.rindex(b"\xff Go buildinf:")
    for size in (start + 100, start + 33, start + 15, 4096, 70, 30, 5, 4, 0):
        os.truncate(copy, size)
        assert info_of(copy) == BuildInfo()
        with pytest.raises(RejectedError):
            version_of(copy, 20)

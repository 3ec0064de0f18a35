"""`beehive image build` with docker-registry, skopeo and dpkg-deb, and a host that downloads its result."""

import json
import subprocess

import anyio.to_thread
import pytest

from tests.support.fakes.edge_host import NEW, OLD
from tests.support.servers.standins import standin
from tests.support.upgrader.delivery import (
    ARCHITECTURE,
    OTHER_ARCHITECTURE,
    configured,
    download,
    image_command,
    old_host,
)


def build(name, *more, target="edgecore", version=NEW, arch=ARCHITECTURE):
    options = ("--image", name, "--target", target, "--version", version, "--arch", arch)
    return image_command("build", *options, *map(str, more))


def for_other_architecture(program, directory):
    """Return a copy whose ELF header names the other architecture."""
    content = bytearray(program.read_bytes())
    content[5], content[16:20] = 2, b"\x00\x02\x00\x16"  # a big-endian executable for s390x
    (directory / "other").write_bytes(content)
    return directory / "other"


def deb(directory, name, version, architecture):
    (directory / name / "DEBIAN").mkdir(parents=True)
    fields = {"Package": name, "Version": version, "Architecture": architecture, "Maintainer": "x", "Description": "x"}
    (directory / name / "DEBIAN/control").write_text("".join(f"{key}: {value}\n" for key, value in fields.items()))
    subprocess.run(["dpkg-deb", "--build", directory / name], check=True, capture_output=True)
    return directory / f"{name}.deb"


@pytest.mark.parametrize("place", ["registry", "layout"])
async def test_two_architectures_share_the_tag_and_a_host_gets_its_own(registry, tmp_path, capsys, place):
    name, program = f"{registry.address}/built/{place}", standin(NEW)
    where = ("--plain-http",) if place == "registry" else ("--layout", tmp_path / "layout")

    def publish():
        assert build(name, *where, program) == 0
        assert build(name, *where, for_other_architecture(program, tmp_path), arch=OTHER_ARCHITECTURE) == 0
        assert build(name, *where, program) == 0

    await anyio.to_thread.run_sync(publish)
    printed = capsys.readouterr()
    first, second, repeated = printed.out.split()
    assert first != second == repeated
    assert "is all that was checked" in printed.err
    source = f"docker://{name}:{NEW}" if place == "registry" else f"oci:{tmp_path / 'layout'}:{name}:{NEW}"
    registry.skopeo("copy", "--all", "--src-tls-verify=false", source, f"oci:{tmp_path / 'copy'}:x")
    index = json.loads(registry.skopeo("inspect", "--raw", f"oci:{tmp_path / 'copy'}:x"))
    assert [one["platform"]["architecture"] for one in index["manifests"]] == sorted([ARCHITECTURE, OTHER_ARCHITECTURE])

    host = old_host(tmp_path / "host")
    sources = {
        "registry": {"registry": True, "insecure_hosts": (registry.address,)},
        "layout": {"layout": str(where[-1])},
    }
    await download(configured(host, **sources[place]), name, second)
    assert host.layout.artefact(NEW).read_bytes() == program.read_bytes()


def test_wrong_files_are_refused_and_nothing_is_published(tmp_path, capsys):
    name, layout, program = "registry.example/a", tmp_path / "layout", standin(NEW)
    (tmp_path / "archive.tgz").write_bytes(b"\x1f\x8b")
    other = for_other_architecture(program, tmp_path)
    for files, stated, expected in (
        ([standin(OLD)], {}, f"reports the version {OLD}, not {NEW}"),
        ([other], {}, f"is built for {OTHER_ARCHITECTURE}, not for {ARCHITECTURE}"),
        ([other], {"arch": OTHER_ARCHITECTURE, "version": "v9.87.6"}, "does not contain the version v9.87.6"),
        ([tmp_path / "archive.tgz"], {}, "unpack it first"),
        ([program], {"target": "kubernetes"}, "needs a file named kubeadm and kubelet and kubectl"),
        ([deb(tmp_path, "old", "1.22.0-1", "all")], {}, f"No package has the version {NEW}; they have 1.22.0-1"),
        ([deb(tmp_path, "far", "1.23.0-1", "s390x")], {}, "is built for s390x"),
    ):
        assert build(name, "--layout", layout, *files, **stated) == 1
        assert expected in capsys.readouterr().err
    assert not layout.exists()


def test_published_release_is_replaced_only_on_request(tmp_path, capsys):
    options = ("registry.example/a", "--layout", tmp_path / "layout")
    packages = deb(tmp_path, "broker", "1:1.23.0-2", ARCHITECTURE), deb(tmp_path, "library", "0.1.0", "all")
    assert build(*options, *packages, target="broker") == 0
    assert "/packages/broker.deb, /packages/library.deb" in capsys.readouterr().err
    assert build(*options, packages[0], target="broker") == 1
    assert "pass --replace" in capsys.readouterr().err
    assert build(*options, "--replace", packages[0], target="broker") == 0

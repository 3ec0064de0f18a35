"""Tests a directory target through keadm's command line, from extraction to verification and rollback."""

import asyncio
import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from beehive.errors import RejectedError
from modules.upgrader.config import Target
from modules.upgrader.keadm import main
from modules.upgrader.staging import stager
from tests.support.fakes.edge_host import IMAGE, NEW, OLD, EdgeHost, program
from tests.support.servers.images import Files

DIRECTORY = "/usr/local/lib/edgecore/package"
TARGET = Target(
    format="any",
    start=("{executable}", "--config", "{config}", "{database}"),
    link="/usr/local/lib/edgecore/current",
    tool_link="/usr/local/lib/edgecore/tool",
    executable="/usr/local/lib/edgecore/current/bin/edgecore",
    image_path=DIRECTORY,
)
REST: Files = {f"{DIRECTORY}/lib/part": b"part", f"{DIRECTORY}/lib/empty": b"", f"{DIRECTORY}2/other": b"not wanted"}


@pytest.fixture
def edge(tmp_path: Path) -> Iterator[EdgeHost]:
    host = EdgeHost(tmp_path / "host", target=TARGET)
    host.start()
    yield host
    host.end()


def offer(edge: EdgeHost, content: bytes, *more: Files) -> None:
    edge.images.add(
        NEW, [{**REST, f"{DIRECTORY}/bin/edgecore": content, "/usr/local/bin/keadm": b"#!/bin/sh\n"}, *more]
    )


def keadm(edge: EdgeHost, *arguments: str) -> int:
    settings = edge.root / "edge.yaml"
    target = {
        "format": "any",
        "start": TARGET.start,
        "link": TARGET.link,
        "toolLink": TARGET.tool_link,
        "executable": TARGET.executable,
        "imagePath": TARGET.image_path,
    }
    images = {"layout": str(edge.images.directory), "registry": False}
    section = {"root": str(edge.root), "serviceManager": "process", "soak": "100ms", "stopTimeout": "2s"}
    settings.write_text(json.dumps({"upgrader": {**section, "target": target, "images": images}}))
    return main([*arguments, "--settings", str(settings)])


def test_manual_upgrade_and_rollback(edge: EdgeHost) -> None:
    offer(edge, program(NEW))
    link = edge.layout.link
    assert link
    before = os.readlink(link)
    assert keadm(edge, "upgrade", "edge", "--toVersion", NEW, "--force") == 0
    assert edge.runs() == NEW
    assert os.readlink(link) != before
    assert (link / "lib" / "part").read_bytes() == b"part"
    modes = {path: (link / path).stat().st_mode & 0o777 for path in ("bin", "bin/edgecore", "lib", "lib/empty")}
    assert modes == {"bin": 0o755, "bin/edgecore": 0o755, "lib": 0o755, "lib/empty": 0o755}
    assert not (link / "other").exists()
    assert keadm(edge, "rollback", "edge") == 0
    assert edge.runs() == OLD
    assert os.readlink(link) == before
    assert edge.starts() == [OLD, NEW, OLD]


def test_symlinks_that_cannot_be_followed_stop_neither_an_upgrade_nor_a_rollback(edge):
    links = {"loop": "loop", "through-a-file": "bin/edgecore/below", "dangling": "nowhere"}
    for name, text in links.items():
        (edge.layout.link / name).symlink_to(text)
    offer(edge, program(NEW))
    assert keadm(edge, "upgrade", "edge", "--toVersion", NEW, "--force") == 0
    assert keadm(edge, "rollback", "edge") == 0
    assert {name: os.readlink(edge.layout.link / name) for name in links} == links


def test_crashing_version_is_rolled_back(edge: EdgeHost, capsys: pytest.CaptureFixture[str]) -> None:
    offer(edge, program(NEW, suits="9"))
    assert keadm(edge, "upgrade", "edge", "--toVersion", NEW, "--force") == 1
    assert "cannot open database: schema 7" in capsys.readouterr().err
    assert (edge.runs(), edge.starts()) == (OLD, [OLD, NEW, OLD])


def test_restaging_leaves_no_files_of_the_previous_image(edge: EdgeHost) -> None:
    request = stager.image_request(IMAGE, NEW, None)
    offer(edge, program(NEW), {f"{DIRECTORY}/stale": b"of the first"})
    first = asyncio.run(stager.stage(edge.host, request))
    offer(edge, program(NEW))
    second = asyncio.run(stager.stage(edge.host, request))
    assert first.program != second.program
    assert not (edge.layout.artefact(NEW) / "stale").exists()
    assert stager.load_extracted(edge.layout, NEW) == second
    (edge.layout.artefact(NEW) / "lib" / "part").write_bytes(b"damage")
    assert stager.load_extracted(edge.layout, NEW) is None


def test_staged_tree_is_accessible_to_the_probe_user(edge: EdgeHost) -> None:
    offer(edge, program(NEW))
    asyncio.run(stager.stage(edge.host, stager.image_request(IMAGE, NEW, None)))
    directory = edge.layout.artefact(NEW)
    assert {path.stat().st_mode & 0o777 for path in (directory, directory / "bin", directory / "lib")} == {0o755}
    assert {path.stat().st_mode & 0o777 for path in (directory.parent, directory.parent.parent)} == {0o711}


@pytest.mark.parametrize(
    ("layer", "problem"),
    [
        ({f"{DIRECTORY}/lib/.wh.part": b"", f"{DIRECTORY}/lib/part/below": b""}, ""),
        ({"/usr/local/lib/edgecore/.wh.package": b""}, "no directory"),
        ({f"{DIRECTORY}/.wh.bin": b""}, "The image has no"),
    ],
)
def test_whiteouts_apply_to_directory_targets(edge: EdgeHost, layer: Files, problem: str) -> None:
    offer(edge, program(NEW), layer)
    bring = stager.stage(edge.host, stager.image_request(IMAGE, NEW, None))
    if problem:
        with pytest.raises(RejectedError, match=problem):
            asyncio.run(bring)
        assert not edge.layout.artefact(NEW).exists()
        return
    asyncio.run(bring)
    assert (edge.layout.artefact(NEW) / "lib" / "part" / "below").is_file()

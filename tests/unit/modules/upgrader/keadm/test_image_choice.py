"""Tests that a manual upgrade installs the image named now, not one staged earlier for the same version."""

from collections.abc import Callable
from pathlib import Path

import pytest

from modules.upgrader.keadm import main
from tests.support.fakes.edge_host import IMAGE, NEW, EdgeHost, program
from tests.support.upgrader.keadm import keadm, settings

Make = Callable[..., EdgeHost]
UPGRADE = ("upgrade", "edge", "--toVersion", NEW)
NOBODY = "{mirrors: [{host: '127.0.0.1:9'}], registry: false, attempts: 1, connectTimeout: 1s, allow: ['docker.io/**']}"


def left_by_an_earlier_image(edge: Make) -> EdgeHost:
    """Return a host on which a failed upgrade left the wanted version staged."""
    host = edge(program(NEW, manner="exit 1"))
    assert keadm(host, *UPGRADE, "--force") == 1
    return host


def rehearsed_alone(host: EdgeHost, *arguments: str) -> int:
    """Do a dry run of the upgrade with no reachable image source."""
    path = Path(settings(host))
    head, _, _ = path.read_text().partition("  images: ")
    path.write_text(f"{head}  images: {NOBODY}\n")
    return main([*UPGRADE, "--dry-run", *arguments, "--settings", str(path)])


def test_new_image_under_the_same_tag_is_installed(edge: Make) -> None:
    host = left_by_an_earlier_image(edge)
    host.offer(program(NEW), NEW)
    assert keadm(host, *UPGRADE, "--force") == 0, host.report()
    assert host.runs() == NEW


def test_same_image_is_not_fetched_again(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = left_by_an_earlier_image(edge)
    assert keadm(host, *UPGRADE, "--dry-run") == 0
    assert f"use the program already staged from docker.io/{IMAGE}:{NEW}" in capsys.readouterr().out
    host.offer(program(NEW), NEW)
    assert keadm(host, *UPGRADE, "--dry-run") == 0
    assert f"fetch docker.io/{IMAGE}:{NEW} from Layout" in capsys.readouterr().out


def test_staged_image_is_used_offline_only_for_the_same_name(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = left_by_an_earlier_image(edge)
    assert rehearsed_alone(host) == 0
    assert "use the program already staged" in capsys.readouterr().out
    for other in (("--image", "example/other"), ("--image-digest", f"sha256:{'0' * 64}")):
        assert rehearsed_alone(host, *other) == 1
        assert "127.0.0.1:9 cannot be reached" in capsys.readouterr().err
    host.images.directory.rename(host.root / "unmounted")
    assert keadm(host, *UPGRADE, "--dry-run") == 0
    assert "use the program already staged" in capsys.readouterr().out


def test_staged_pinned_image_needs_no_source(edge: Make, capsys: pytest.CaptureFixture[str]) -> None:
    host = edge()
    pin = host.offer(program(NEW, manner="exit 1"), NEW)
    assert keadm(host, *UPGRADE, "--force", "--image-digest", pin) == 1
    capsys.readouterr()
    assert rehearsed_alone(host, "--image-digest", pin) == 0
    assert "use the program already staged" in capsys.readouterr().out


def test_rejected_binaries_are_pruned(edge: Make) -> None:
    host = edge()
    for number in range(3, 7):
        version = f"v1.2{number}.0"
        host.offer(program(version, reported_version="v9.9.9"), version)
        assert keadm(host, "upgrade", "edge", "--toVersion", version, "--force") == 1
    assert sorted(path.name for path in host.layout.upgrades.iterdir()) == ["v1.25.0", "v1.26.0"]

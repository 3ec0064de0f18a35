"""KubeEdge's keadm follows EdgeCore through upgrades, rollbacks and interruptions."""

import pytest

from modules.clients.file_digests import digest_of
from modules.upgrader.host.files import Files
from modules.upgrader.keadm import main
from tests.support.fakes.edge_host import NEW, OLD, EdgeHost, program
from tests.support.servers.images import installation_package
from tests.support.servers.standins import keadm

OTHER = b"#!/bin/sh\necho another keadm\n"


class Killed(BaseException):
    """An exception that simulates the death of the upgrade process."""


@pytest.fixture
def edge(tmp_path):
    made = EdgeHost(tmp_path / "host")
    made.host.files.install(keadm(OLD), made.layout.keadm)
    made.start()
    yield made
    made.end()


def tool(edge, *arguments):
    settings = edge.root / "edge.yaml"
    settings.write_text(
        f"upgrader: {{root: {edge.root}, serviceManager: process, soak: 200ms,"
        f" images: {{layout: {edge.images.directory}, registry: false}},"
        " target: {format: any, start: ['{executable}', --config, '{config}', '{database}']}}"
    )
    return main([*arguments, "--settings", str(settings)])


def upgrade(edge, new_keadm, new=None):
    edge.images.add(NEW, installation_package(new or program(NEW), new_keadm))
    return tool(edge, "upgrade", "edge", "--force", "--toVersion", NEW)


def installed(edge):
    return edge.runs(), digest_of(edge.layout.keadm)


@pytest.mark.parametrize("trimpath", [False, True])
def test_keadm_is_updated_with_edgecore_and_restored_by_rollback(edge, trimpath):
    new = keadm(NEW, trimpath=trimpath)
    assert upgrade(edge, new) == 0
    assert installed(edge) == (NEW, digest_of(new))
    assert edge.layout.keadm.stat().st_mode & 0o777 == 0o755
    assert tool(edge, "rollback", "edge") == 0
    assert installed(edge) == (OLD, digest_of(keadm(OLD)))


def test_failed_upgrade_keeps_old_keadm(edge):
    assert upgrade(edge, keadm(NEW), program(NEW, manner="exit 1")) == 1
    assert installed(edge) == (OLD, digest_of(keadm(OLD)))


@pytest.mark.exhaustive
@pytest.mark.parametrize("kind", ["another program", "another version", "another machine"])
def test_keadm_is_replaced_only_by_kubeedge_keadm_of_new_version(edge, kind):
    new = keadm(NEW).read_bytes()
    offered = {"another program": OTHER, "another machine": new[:18] + b"\x16\0" + new[20:]}
    assert upgrade(edge, offered.get(kind) or keadm("v1.21.0")) == 0
    assert installed(edge) == (NEW, digest_of(keadm(OLD)))


def test_another_keadm_is_neither_replaced_nor_restored_over_kubeedges(edge):
    edge.layout.keadm.write_bytes(OTHER)
    assert upgrade(edge, keadm(NEW)) == 0
    assert edge.layout.keadm.read_bytes() == OTHER
    edge.host.files.install(keadm(NEW), edge.layout.keadm)
    assert tool(edge, "rollback", "edge") == 0
    assert installed(edge) == (OLD, digest_of(keadm(NEW)))


@pytest.mark.exhaustive
@pytest.mark.parametrize("renamed", [False, True], ids=["before the rename", "after the rename"])
@pytest.mark.parametrize("wanted", [NEW, OLD], ids=["upgrade", "rollback"])
def test_an_interrupted_replacement_is_completed(edge, monkeypatch, wanted, renamed):
    real = Files.rename

    def rename(files, source, target):
        is_keadm = target.resolve() == edge.layout.keadm  # A restore names it through a descriptor in /proc.
        if renamed or not is_keadm:
            real(files, source, target)
        if is_keadm:
            raise Killed

    if wanted == OLD:
        assert upgrade(edge, keadm(NEW)) == 0
    with monkeypatch.context() as patch:
        patch.setattr(Files, "rename", rename)
        with pytest.raises(Killed):
            upgrade(edge, keadm(NEW)) if wanted == NEW else tool(edge, "rollback", "edge")
    assert digest_of(edge.layout.keadm) in (digest_of(keadm(OLD)), digest_of(keadm(NEW)))
    assert tool(edge, "recover", "edge") == 0
    assert installed(edge) == (wanted, digest_of(keadm(wanted)))
    assert not list(edge.layout.keadm.parent.glob(".*"))

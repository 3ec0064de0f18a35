"""The installed version counts as unpublished only if every registry has answered."""

import socket

import pytest

from modules.clients.images.sources import LayoutSource, RegistrySource
from modules.clients.oci.registry import RegistryUnavailableError
from modules.upgrader.host.application import records
from modules.upgrader.staging import published, stager
from tests.support.upgrader import image_builder
from tests.support.upgrader.application import Shop
from tests.support.upgrader.broker import FIRST, SECOND

IMAGE = "registry.example/shop"


async def test_registry_that_does_not_answer_stops_an_upgrade_without_a_record(tmp_path, monkeypatch):
    shop = Shop(tmp_path / "host")
    sources = [LayoutSource(directory=image_builder.Layout(tmp_path / "images").directory)]
    monkeypatch.setattr(stager, "sources_of", lambda *_: sources)
    arguments = shop, stager.pinned_request(IMAGE, SECOND, ""), stager.access_of(shop.config)
    await published.record_installed(*arguments)
    assert records.of_version(shop.layout, FIRST) is None

    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        sources.append(RegistrySource(host=f"127.0.0.1:{refusing.getsockname()[1]}"))
        with pytest.raises(RegistryUnavailableError, match=f"whether the installed {FIRST} is published"):
            await published.record_installed(*arguments)

        shop.stage_release(FIRST, {})
        published._save(shop, FIRST, "sha256:0")
        await published.record_installed(*arguments)

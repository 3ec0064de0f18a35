"""A host renews its certificate regardless of which replica leads and of whether its clock is correct."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from beehive.config import Duration
from beehive.environment import Environment
from beehive.journal import Journal
from beehive.messages.fleet import NodeOnline
from modules.cloudhub.config import Https, Websocket
from modules.edgehub import cert_renewer, identity, renewal
from modules.edgehub.config import Config as EdgeConfig
from modules.edgehub.module import EdgeHub
from tests.support.fakes.peers import alone
from tests.support.hub.channel import anyio_backend, in_one_process
from tests.support.hub.loopback import edge, hub
from tests.support.tools.waiting import until

__all__ = ["anyio_backend"]
pytestmark = pytest.mark.usefixtures("topology")


@pytest.mark.parametrize("expired", [False, True], ids=["by its certificate", "by a token"])
@in_one_process
async def test_host_renews_with_current_leader(tmp_path: Path, expired: bool) -> None:
    names = ("127.0.0.1", "127.0.0.2")
    async with hub(tmp_path / "1", advertise=names, certificate_lifetime=Duration(1 if expired else 6)) as first:
        ports = {
            "websocket": Websocket(address=names[1], port=0),
            "https": Https(address=names[1], port=first.module.https_port),
        }
        async with hub(tmp_path / "2", first.secrets, advertise=names, **ports) as second:
            await first.lead()
            about = identity.read(await first.join("edge-a", tmp_path / "a"))
            first.grant(0)
            await second.lead()
            await until(lambda: not expired or Environment().now() > about.ends, "it expires")
            (tmp_path / "token").write_text(first.secrets.token() if expired else "")
            servers = first.server, f"{names[1]}:{second.module.websocket_port}"
            async with edge(tmp_path / "a", *servers, token_file=str(tmp_path / "token")) as (uplink, _):
                await until(lambda: uplink.counters["renewals"] or uplink._renewer.problem, "it has tried")
                assert (uplink._renewer.problem, second.counted("certificates")) == ("", 1)
                await until(lambda: second.peers.all_of(NodeOnline), "it is let in")


@contextlib.asynccontextmanager
async def host_with(
    clock: Callable[[], float], directory: Path, server: str, **settings: Any
) -> AsyncIterator[EdgeHub]:
    config = EdgeConfig(servers=(server,), identity=str(directory), **settings)
    uplink = EdgeHub(config, Environment(now=clock, random=lambda: 0.1), Journal(directory / "journal"))
    async with alone(uplink, name="edgehub"):
        yield uplink


@pytest.mark.exhaustive
@pytest.mark.parametrize("days", [28, 40], ids=["it seems due", "it seems expired"])
async def test_a_clock_that_is_ahead_renews_once(tmp_path: Path, days: int) -> None:
    async with hub(tmp_path, certificate_lifetime=Duration(30 * 86400)) as cloud:
        await cloud.lead()
        directory, token = await cloud.join("edge-a", tmp_path / "a"), tmp_path / "token"
        token.write_text(cloud.secrets.token())
        async with host_with(lambda: time.time() + days * 86400, directory, cloud.server, token_file=str(token)) as one:
            await until(lambda: one.counters["renewals"], "it renews")
            await asyncio.sleep(1)
            assert one.counters["renewals"] == 1


@pytest.mark.exhaustive
@pytest.mark.parametrize("expired", [False, True], ids=["by its certificate", "by a token"])
async def test_clock_stuck_in_1970_still_renews(tmp_path: Path, expired: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(renewal, "TO_BE_SET", 0.2)
    monkeypatch.setattr(cert_renewer, "_CHECK_INTERVAL", 0.1)
    # The host learns the time from whole seconds, and a busy machine needs a few more to renew before the end.
    async with hub(tmp_path, certificate_lifetime=Duration(30)) as cloud:
        await cloud.lead()
        directory, token = await cloud.join("edge-a", tmp_path / "a"), tmp_path / "token"
        token.write_text(cloud.secrets.token() if expired else "")
        await until(lambda: not expired or time.time() > identity.read(directory).ends, "it expires", seconds=60)
        async with host_with(lambda: 30.0, directory, cloud.server, token_file=str(token)) as one:
            await until(lambda: one.counters["renewals"] == 1, "it renews, not knowing how old its certificate is")
            first = time.monotonic()
            await until(lambda: one.counters["renewals"] == 2, "and again when that one is due", seconds=60)
            assert time.monotonic() - first > 12

"""A host keeps its certificate good whichever replica leads, and whatever its clock says."""

from pathlib import Path

import pytest

from beehive.config import Duration
from beehive.world import World
from modules.cloudhub.config import Https, Websocket
from modules.edgehub import identity
from tests.modules.cloudhub.ends import edge, hub, until
from tests.real.channel import anyio_backend

__all__ = ["anyio_backend"]


@pytest.mark.parametrize("expired", [False, True], ids=["by its certificate", "by a token"])
async def test_a_host_renews_with_the_replica_that_leads(tmp_path: Path, expired: bool) -> None:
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
            await until(lambda: not expired or World().now() > about.ends, "it expires")
            (tmp_path / "token").write_text(first.secrets.token() if expired else "")
            servers = first.server, f"{names[1]}:{second.module.websocket_port}"
            async with edge(tmp_path / "a", *servers, token_file=str(tmp_path / "token")) as (uplink, _):
                await until(lambda: uplink.counters["renewals"] or uplink._keeper.trouble, "it has tried")
                assert (uplink._keeper.trouble, second.counted("certificates")) == ("", 1)

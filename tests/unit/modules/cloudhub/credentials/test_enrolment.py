"""Invalid tokens cause few API requests, and that protection does not delay valid tokens."""

from pathlib import Path
from typing import Any

import httpx
import pytest

from beehive.messages.kubernetes import GetSecret, SecretChanged
from tests.support.hub.certificates import certificate, client, csr
from tests.support.hub.loopback import Secrets, hub


class Counting(Secrets):
    reads = 0

    def get(self, request: GetSecret) -> Any:
        self.reads += request.name == "beehive-tokens"
        return super().get(request)


async def tried(http: httpx.AsyncClient, token: str) -> int:
    return (await certificate(http, "edge-a", csr(), "Bearer " + token.partition(".")[2])).status_code


@pytest.mark.parametrize("kind", ["none was made", "forged", "of another node"])
async def test_invalid_tokens_are_rejected_from_the_cache(tmp_path: Path, kind: str) -> None:
    secrets = Counting()
    async with hub(tmp_path, secrets) as cloud:
        await cloud.lead()
        token = "ca.x" if kind == "none was made" else secrets.token("edge-b") + "x" * (kind == "forged")
        async with client(cloud) as http:
            assert {await tried(http, token) for _ in range(30)} == {401}
        assert secrets.reads < 10


async def test_new_token_works_right_after_an_invalid_one(tmp_path: Path) -> None:
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        async with client(cloud) as http:
            assert await tried(http, "ca.x") == 401
            first = cloud.secrets.token()
            cloud.peers.publish(SecretChanged(name="beehive-tokens"))
            assert await tried(http, first) == 200
            assert await tried(http, cloud.secrets.token(token_id="t2")) == 200, "of a known key: before any news"

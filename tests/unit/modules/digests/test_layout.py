"""A job's tag is looked up in the mirror's layout before any registry."""

import os

from beehive.config import Source, load
from beehive.messages.images import Digests, LookUpDigests
from modules.digests.config import Config, with_mirror_layout
from modules.digests.module import DigestsModule
from tests.support.fakes.peers import alone
from tests.support.servers.images import OciLayout


async def test_layout_answers_without_an_allowed_registry(tmp_path):
    layout = OciLayout(tmp_path)
    digest = layout.add_index("registry.example/k3s:v1.34.3-k3s1", {"amd64": [{"/a": b""}], "riscv64": [{"/b": b""}]})
    source = with_mirror_layout(Source(text=f"cloudhub: {{mirror: {{layout: {tmp_path}}}}}"))
    async with alone(DigestsModule(load({"digests": Config}, source, others=True)["digests"])) as peers:

        def look_up(image):
            return peers.ask(LookUpDigests(host="registry.example", token="", image=image, version="v1.34.3+k3s1"))

        assert await look_up("registry.example/k3s") == Digests({"amd64": digest, "riscv64": digest})
        missing = await look_up("registry.example/other")
        assert f"{tmp_path} has no registry.example/other:v1.34.3-k3s1. Also, registry" in missing.reason
        layout.blob_path(digest).write_text("{}")
        assert "does not have its digest" in (await look_up("registry.example/k3s")).reason
        (tmp_path / "index.json").write_text("{")
        assert (await look_up("registry.example/k3s")).may_pass


async def test_pipe_in_the_layout_does_not_block_the_lookup(tmp_path):
    os.mkfifo(tmp_path / "index.json")

    async with alone(DigestsModule(Config(layout=str(tmp_path)))) as peers:
        result = await peers.ask(LookUpDigests(host="r.example", token="", image="r.example/k3s", version="v1.2.3"))

    assert "is not a regular file" in result.reason

"""Each end warns when its peer is a KubeEdge program, which sends no Beehive-Protocol header."""

from tests.support.hub.loopback import edge, hub, raw
from tests.support.tools.waiting import until

PAGE = "docs/install/beside-kubeedge.md"


def warnings_in(caplog):
    return [one.getMessage() for one in caplog.records if one.levelname == "WARNING" and PAGE in one.getMessage()]


async def test_connected_edgecore_raises_a_warning_logged_once(tmp_path, caplog):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        directory = await cloud.join("edge-a", tmp_path / "a")
        for _ in range(2):
            async with await raw(cloud.server, directory, own=False):
                await until(lambda: cloud.module.warning, "the hub warns")
                assert all(part in cloud.module.warning for part in ("EdgeCore", "edge-a", "Ready", PAGE))
            await until(lambda: not cloud.module.warning, "the warning ends with the session")
    assert len(warnings_in(caplog)) == 1


async def test_warning_ends_when_an_agent_replaces_edgecore(tmp_path):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        directory = await cloud.join("edge-a", tmp_path / "a")
        async with await raw(cloud.server, directory, own=False):
            await until(lambda: cloud.module.warning, "the hub warns")
            async with await raw(cloud.server, directory):
                await until(lambda: cloud.counted("replaced"), "the agent has the session")
                assert cloud.module.warning == ""


async def test_beehive_peers_raise_no_warning(tmp_path, caplog):
    async with hub(tmp_path) as cloud:
        await cloud.lead()
        async with edge(await cloud.join("edge-a", tmp_path / "a"), cloud.server) as (agent, _):
            await until(lambda: agent.counters["frames_out"], "the agent is connected")
            assert (cloud.module.warning, agent.warning) == ("", "")
    assert warnings_in(caplog) == []

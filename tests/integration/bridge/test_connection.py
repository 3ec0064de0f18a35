"""What the bridge reports about a real NATS server that it cannot use."""

import asyncio
import os
import signal

from modules.bridge.connection import Connection
from tests.support.servers.nats import nats_cluster
from tests.support.tools.waiting import until


async def test_small_payload_limit_and_the_reason_for_closing_are_named(tmp_path, caplog):
    with nats_cluster(tmp_path) as nats:
        settings = (tmp_path / "0.conf").read_text()

        def reload(more):
            (tmp_path / "0.conf").write_text(f"{settings}\n{more}\n")
            os.kill(nats.members[0].pid, signal.SIGHUP)

        connection = Connection(nats.config("hub"), "hub", lambda _: None, 0)
        running = asyncio.create_task(connection.run())
        try:
            await until(lambda: connection.is_connected, "it is connected")
            reload("max_payload: 64KB")
            while connection.is_connected:
                await connection.publish("any", bytes(100_000))
                await asyncio.sleep(0.1)
            await until(
                lambda: "its max_payload is 65,536 bytes; set it to at least 512KB" in connection.problem,
                "the limit is named",
            )
            assert "maximum payload violation" in caplog.text.lower()
            reload("max_payload: 512KB")
            await until(lambda: connection.is_connected and not connection.problem, "it is connected")
        finally:
            connection.close()
            await running

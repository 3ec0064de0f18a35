"""A TCP load balancer for API servers: `balancer.py ADDRESS SERVER…`. The first server that accepts gets the client."""

import asyncio
import contextlib
import sys

_PORT = 6443


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


async def _forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    for address in sys.argv[2:]:
        with contextlib.suppress(OSError):
            answers, server = await asyncio.wait_for(asyncio.open_connection(address, _PORT), 2)
            await asyncio.gather(_copy(reader, server), _copy(answers, writer))
            return
    writer.close()


async def _serve() -> None:
    await (await asyncio.start_server(_forward, sys.argv[1], _PORT)).serve_forever()


if __name__ == "__main__":
    asyncio.run(_serve())

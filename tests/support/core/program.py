"""A one-module program for tests that need a real process: `python -m tests.support.core.program KIND MODE DIRECTORY`.

The module prints `ready` on stdout. KIND selects how it behaves afterwards.
"""

# ruff: noqa: T201

import asyncio
import gc
import sys
import threading
import time
import weakref
from typing import Any

from msgspec import Struct

from beehive.bus.router import Kinds
from beehive.config import Source
from beehive.environment import Environment
from beehive.errors import EXIT_RUNTIME, RuntimeFailedError
from beehive.journal import Journal
from beehive.module import Endpoint, Module, ModuleSpec
from beehive.runtime import process


class Settings(Struct, frozen=True, kw_only=True, rename="camel"):
    kind: str = "good"


class Plain:
    """A module that stops when its inbox closes."""

    accepts: Kinds = ()
    sends: Kinds = ()
    asks: Kinds = ()

    async def run(self, endpoint: Endpoint) -> None:
        endpoint.ready()
        print("ready", flush=True)
        await self.live(endpoint)
        print("ended", flush=True)

    async def live(self, endpoint: Endpoint) -> None:
        async for _ in endpoint.messages():
            pass


class IgnoresClose(Plain):
    """A module that ignores the closing of its inbox."""

    async def live(self, endpoint: Endpoint) -> None:
        await asyncio.Event().wait()


class IgnoresCancel(Plain):
    """A module that ignores cancellation."""

    async def live(self, endpoint: Endpoint) -> None:
        while True:
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                print("no", flush=True)


class Blocking(Plain):
    """A module that blocks the event loop."""

    async def live(self, endpoint: Endpoint) -> None:
        await asyncio.sleep(0.1)
        time.sleep(1000)


class Threaded(Plain):
    """A module that leaves a blocked thread behind."""

    async def live(self, endpoint: Endpoint) -> None:
        waiting = asyncio.ensure_future(asyncio.to_thread(threading.Event().wait))
        await super().live(endpoint)
        waiting.cancel()


class Broken(Plain):
    """A module that fails before it is ready."""

    async def run(self, endpoint: Endpoint) -> None:
        raise OSError("no such device")


class MakesCycle(Plain):
    """A module that creates a reference cycle in the oldest generation and reports when it is collected."""

    async def live(self, endpoint: Endpoint) -> None:
        found = asyncio.Event()
        weakref.finalize(_old_cycle(), found.set)
        print(f"threshold {gc.get_threshold()[0] == 10_000}", flush=True)
        await found.wait()
        print(f"found, set aside: {gc.get_freeze_count() > 1000}", flush=True)
        await super().live(endpoint)


def _old_cycle() -> Plain:
    one = Plain()
    one.__dict__["itself"] = one
    gc.collect(0)
    gc.collect(1)
    return one


KINDS: dict[str, type[Plain]] = {
    "good": Plain, "deaf": IgnoresClose, "stubborn": IgnoresCancel, "blocking": Blocking,
    "threaded": Threaded, "broken": Broken, "making": MakesCycle,
}  # fmt: skip


def make(config: Any, environment: Environment, journal: Journal) -> Module:
    return KINDS[config.kind]()


def main(kind: str, mode: str, directory: str) -> None:
    stop_timeout = 60.0 if kind in ("good", "deaf") else 0.2
    spec = ModuleSpec("worker", Settings, cloud=make, edge=make, stop_timeout=stop_timeout)
    flags = {
        "worker.kind": kind, "runtime.data": directory, "runtime.admin.port": "0",
        "runtime.blockedAfter": "200ms" if kind == "blocking" else "60s",
    }  # fmt: skip
    try:
        process.run((spec,), mode, Source(flags=flags), exit_timeout=0.3)
    except RuntimeFailedError as failure:
        print(failure, file=sys.stderr)
        sys.exit(EXIT_RUNTIME)


if __name__ == "__main__":
    main(*sys.argv[1:])

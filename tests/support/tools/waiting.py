"""Wait for a condition: `wait_until` in synchronous code, and `until` in asynchronous code.

Tests also import this with the source of a release, so it imports nothing of Beehive.
"""

import asyncio
import inspect
import time

import httpx


class NotInTimeError(AssertionError):
    """A condition did not come true."""


def wait_until(condition, what, seconds=30, *children, pause=0.02, seen=str):
    """Return the first true result of `condition`. A missing file or a failed request means "not yet".

    Fail at once if one of the child processes exits. After `seconds`, fail with `what`, the last result, the text that
    `seen` returns, and the end of the children's logs.
    """
    end = time.monotonic() + seconds
    while True:
        began = time.monotonic()
        for child in children:
            child.must_run()
        try:
            if result := condition():
                return result
        except (OSError, httpx.HTTPError) as error:
            result = error
        if time.monotonic() > end:
            logs = "".join(f"\n{child.name}:\n{child.log.read_text(errors='replace')[-3000:]}" for child in children)
            raise NotInTimeError(f"not within {seconds:g} s: {what}; seen instead: {result!r}. {seen()}{logs}")
        # An expensive poll is repeated less often, which leaves the CPU to the process that it waits for.
        time.sleep(max(pause, min(2 * (time.monotonic() - began), 0.5)))


async def until(condition, what="the condition holds", seconds=20, *, pause=0.01, seen=str):
    """Return the first true result of `condition`, which may be asynchronous. The event loop's clock may be virtual."""
    try:
        async with asyncio.timeout(seconds) as limit:
            while True:
                result = condition()
                if result := await result if inspect.isawaitable(result) else result:
                    return result
                await asyncio.sleep(pause)
    except TimeoutError:
        if not limit.expired():
            raise
        raise NotInTimeError(f"not within {seconds:g} s: {what}. {seen()}") from None

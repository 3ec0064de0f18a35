import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from beehive.environment import Environment
from tests.support.fakes.virtual_time import START, Deadlock, VirtualLoop

pytestmark = pytest.mark.virtual_time


async def test_sleep_advances_virtual_time_instantly(environment: Environment) -> None:
    begun = environment.now()
    await asyncio.sleep(3600)
    assert (begun, environment.now()) == (START, START + 3600)


async def test_timers_fire_in_order() -> None:
    order: list[int] = []
    async with asyncio.TaskGroup() as group:
        for delay in (3, 1, 2):
            group.create_task(_after(delay, order))
    assert order == [1, 2, 3]


async def _after(delay: int, order: list[int]) -> None:
    await asyncio.sleep(delay)
    order.append(delay)


async def test_thread_work_does_not_advance_virtual_time() -> None:
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(10):
        await loop.run_in_executor(None, time.sleep, 0.05)
    assert loop.time() < 1


async def test_shutdown_of_the_executor_does_not_advance_virtual_time() -> None:
    loop, executor = asyncio.get_running_loop(), ThreadPoolExecutor()
    loop.set_default_executor(executor)
    executor.submit(time.sleep, 0.2)
    async with asyncio.timeout(300):
        await loop.shutdown_default_executor()
    assert loop.time() < 1


def test_waiting_forever_raises_deadlock() -> None:
    async def stuck() -> None:
        await asyncio.Event().wait()

    loop = VirtualLoop()
    try:
        with pytest.raises(Deadlock):
            loop.run_until_complete(stuck())
    finally:
        for task in asyncio.all_tasks(loop):
            task.cancel()
        loop.call_soon(loop.stop)
        loop.run_forever()
        loop.close()

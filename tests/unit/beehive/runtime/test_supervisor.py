"""The supervisor starts modules in order, restarts them, gives up on them and stops them in reverse order."""

import asyncio

import pytest

from beehive.errors import ConfigError, PeerFailedError, Problem, RuntimeFailedError
from beehive.message import Draining, Envelope, ModuleFailed
from beehive.module import Endpoint
from beehive.runtime.restart import Policy
from tests.support.core.messages import Do, Double, settle
from tests.support.core.supervised import Harness, Plain

pytestmark = pytest.mark.virtual_time


@pytest.fixture(autouse=True)
def _clean_diary() -> None:
    Plain.diary.clear()


async def test_modules_start_in_order_and_stop_in_reverse() -> None:
    class Slow(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            await asyncio.sleep(5)
            self.diary.append(f"{self.name} is ready")

    harness = Harness(*((name, lambda name=name: Slow(name), ()) for name in ("one", "two", "three")))
    running = harness.start()
    await asyncio.sleep(20)
    assert harness.supervisor.was_ready
    harness.stop.set()
    await running
    assert Plain.diary == [
        "one starts", "one is ready", "two starts", "two is ready", "three starts", "three is ready",
        "three ends", "two ends", "one ends",
    ]  # fmt: skip


async def test_draining_is_published_on_stop() -> None:
    harness = Harness(("one", lambda: Plain("one"), (Draining,)))
    running = harness.start()
    await settle()
    harness.stop.set()
    await running
    assert Plain.diary == ["one starts", "one takes Draining", "one ends"]


async def test_no_module_stops_while_one_passes_its_work_on() -> None:
    class Lingering(Plain):
        async def drain(self) -> None:
            await asyncio.sleep(40)
            await harness.caller.send(Do(n=1))
            await settle()

    harness = Harness(("one", lambda: Lingering("one"), ()), ("two", lambda: Plain("two"), (Do,)))
    running = harness.start()
    await settle()
    harness.stop.set()
    await running
    assert Plain.diary == ["one starts", "two starts", "two takes Do", "two ends", "one ends"]


class Brittle(Plain):
    """A module that fails on any message with n == 13 and otherwise replies to Double."""

    async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
        await super().handle(endpoint, envelope)
        if envelope.body == Do(n=13) or envelope.body == Double(n=13):
            raise ZeroDivisionError("thirteen")
        if isinstance(envelope.body, Double):
            endpoint.reply(envelope, envelope.body.n * 2)


async def test_poison_message_fails_once_and_inbox_is_kept() -> None:
    harness = Harness(("one", lambda: Brittle("one"), (Do,)), ("watcher", lambda: Plain("watcher"), (ModuleFailed,)))
    running = harness.start()
    await settle()
    for n in (1, 13, 2):
        await harness.caller.send(Do(n=n))
    await asyncio.sleep(10)
    harness.stop.set()
    await running
    assert Plain.diary.count("one takes Do") == 3
    assert Plain.diary.count("one starts") == 2
    assert Plain.diary.count("watcher takes ModuleFailed") == 1
    assert harness.observer.failures == [("one", "thirteen", Do(n=13))]


async def test_restarted_module_gets_the_events_that_its_predecessor_ignored() -> None:
    harness = Harness(("one", lambda: Brittle("one"), (Do, Draining)))
    running = harness.start()
    await settle()
    harness.bus.inboxes["one"].ignored = {Draining}
    await harness.caller.send(Do(n=13))
    await asyncio.sleep(10)
    harness.stop.set()
    await running
    assert "one takes Draining" in Plain.diary


async def test_poison_request_fails_immediately() -> None:
    harness = Harness(("one", lambda: Brittle("one"), (Double,)))
    running = harness.start()
    await settle()
    with pytest.raises(PeerFailedError, match="one failed on Double: ZeroDivisionError: thirteen"):
        await harness.caller.ask(Double(n=13), timeout=1000)
    assert asyncio.get_running_loop().time() < 1
    assert await harness.caller.ask(Double(n=4)) == 8
    harness.stop.set()
    await running


async def test_backoff_grows_until_supervisor_gives_up() -> None:
    harness = Harness(("one", lambda: Brittle("one"), (Do,)), policy=Policy(most=3, period=60))
    running = harness.start()
    await settle()
    for _ in range(4):
        await harness.caller.send(Do(n=13))
    with pytest.raises(
        RuntimeFailedError, match="one is no longer restarted: it failed 4 times within 60 s; last error: Zero"
    ):
        await running
    assert harness.observer.pauses == [0.5, 1.0, 2.0]


async def test_infrequent_failures_are_tolerated() -> None:
    harness = Harness(("one", lambda: Brittle("one"), (Do,)), policy=Policy(most=2, period=60))
    running = harness.start()
    for _ in range(20):
        await asyncio.sleep(31)
        await harness.caller.send(Do(n=13))
    await asyncio.sleep(31)
    assert not running.done()
    harness.stop.set()
    await running
    assert len(harness.observer.failures) == 20


async def test_failure_before_ready_stops_process() -> None:
    class Broken(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            raise OSError("no such device")

    harness = Harness(("good", lambda: Plain("good"), ()), ("bad", lambda: Broken("bad"), ()))
    with pytest.raises(RuntimeFailedError, match="bad failed before the process was ready: OSError: no such device"):
        await harness.start()
    assert Plain.diary == ["good starts", "bad starts", "good ends"]


async def test_runtime_failed_error_stops_process_with_its_message() -> None:
    class Taken(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.bind())

        async def bind(self) -> None:
            raise RuntimeFailedError("Port 10000 is taken.")

    harness = Harness(("hub", lambda: Taken("hub"), ()))
    with pytest.raises(RuntimeFailedError, match=r"^Port 10000 is taken\.$"):
        await harness.start()


async def test_module_config_error_propagates() -> None:
    class Misconfigured(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            raise ConfigError("cloud.yaml", [Problem("setting", "one.port", "is taken by another setting")])

    harness = Harness(("one", lambda: Misconfigured("one"), ()))
    with pytest.raises(ConfigError, match=r"one\.port: is taken by another setting"):
        await harness.start()


async def test_start_timeout_reports_wait_reason() -> None:
    class Never(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            endpoint.waiting_for("a miracle")
            await asyncio.Event().wait()

    harness = Harness(("one", lambda: Never("one"), ()))
    with pytest.raises(RuntimeFailedError, match="one was not ready after 30 s; it waits for a miracle"):
        await harness.start()
    assert harness.observer.stuck_ones == ["one"]


async def test_reporting_wait_reason_extends_start_timeout() -> None:
    class Patient(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            for _ in range(60):
                endpoint.waiting_for("the API server")
                await asyncio.sleep(20)

    harness = Harness(("one", lambda: Patient("one"), ()))
    running = harness.start()
    await asyncio.sleep(600)
    assert harness.supervisor.waits() == {"one": "the API server"}
    await asyncio.sleep(700)
    assert harness.supervisor.waits() == {"one": ""}
    harness.stop.set()
    await running


async def test_stop_during_startup_starts_no_more_modules() -> None:
    class Slow(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            await asyncio.sleep(25)

    harness = Harness(("one", lambda: Slow("one"), ()), ("two", lambda: Plain("two"), ()))
    running = harness.start()
    await asyncio.sleep(1)
    harness.stop.set()
    await running
    assert "two starts" not in Plain.diary


async def test_module_is_cancelled_after_stop_timeout() -> None:
    class Deaf(Plain):
        async def run(self, endpoint: Endpoint) -> None:
            endpoint.ready()
            await asyncio.Event().wait()

    harness = Harness(("one", lambda: Plain("one"), ()), ("deaf", lambda: Deaf("deaf"), (Double,)))
    running = harness.start()
    await settle()
    asked = harness.caller.ask(Double(n=1), timeout=1000)
    harness.stop.set()
    await running
    assert harness.observer.stuck_ones == ["deaf"]
    assert Plain.diary == ["one starts", "one ends"]
    assert asyncio.get_running_loop().time() == pytest.approx(10, abs=1)
    with pytest.raises(PeerFailedError, match="deaf has stopped"):
        await asked


async def test_module_that_returns_early_is_restarted() -> None:
    class Weary(Plain):
        async def run(self, endpoint: Endpoint) -> None:
            endpoint.ready()
            self.diary.append("lives")
            await asyncio.sleep(100)

    harness = Harness(("one", lambda: Weary("one"), ()))
    running = harness.start()
    await asyncio.sleep(150)
    harness.stop.set()
    await running
    assert Plain.diary == ["lives", "lives"]
    assert harness.observer.failures[0][1] == "it returned although it was not stopped"

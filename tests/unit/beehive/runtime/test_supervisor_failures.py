"""Modules that do not become ready after a restart, do not stop, or fail while stopping."""

import asyncio

import pytest

from beehive.errors import PeerFailedError, RuntimeFailedError
from beehive.message import Envelope, ModuleFailed
from beehive.module import Endpoint
from beehive.runtime.restart import Policy
from tests.support.core.messages import Do, Double, settle
from tests.support.core.supervised import Harness, Plain

pytestmark = pytest.mark.virtual_time


@pytest.fixture(autouse=True)
def _clean_diary() -> None:
    Plain.diary.clear()


class FailsAtTheEnd(Plain):
    """A module that raises after its inbox closes."""

    error: Exception = ValueError("cannot flush")

    async def run(self, endpoint: Endpoint) -> None:
        await super().run(endpoint)
        raise self.error


async def test_failure_during_stop_is_reported_without_restart() -> None:
    harness = Harness(
        ("first", lambda: Plain("first"), (ModuleFailed,)), ("bad", lambda: FailsAtTheEnd("bad"), ()),
        ("last", lambda: Plain("last"), ()),
    )  # fmt: skip
    running = harness.start()
    await settle()
    harness.stop.set()
    await running
    assert harness.observer.failures == [("bad", "cannot flush", None)]
    assert harness.observer.pauses == []
    assert Plain.diary == [
        "first starts", "bad starts", "last starts", "last ends", "bad ends", "first takes ModuleFailed", "first ends",
    ]  # fmt: skip


async def test_fatal_error_during_stop_is_only_reported() -> None:
    class Fatal(FailsAtTheEnd):
        error = RuntimeFailedError("the port is gone")

    harness = Harness(("one", lambda: Fatal("one"), ()))
    running = harness.start()
    await settle()
    harness.stop.set()
    await running
    assert [text for _, text, _ in harness.observer.failures] == ["the port is gone"]


async def test_failure_during_stop_fails_pending_requests() -> None:
    class Handles(Plain):
        async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
            if endpoint.inbox.closed:
                raise ValueError("too late")

    harness = Harness(("one", lambda: Handles("one"), (Double,)))
    running = harness.start()
    await settle()
    first, second = (harness.caller.ask(Double(n=n), timeout=1000) for n in (1, 2))
    harness.supervisor.runners[0].endpoint.inbox.closed = True
    harness.stop.set()
    await running
    errors = await asyncio.gather(first, second, return_exceptions=True)
    assert [str(error) for error in errors] == [
        "one failed on Double: ValueError: too late", "one has stopped",
    ]  # fmt: skip


async def test_stop_during_backoff_cancels_restart() -> None:
    class Fails(Plain):
        async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
            raise ValueError("no")

    harness = Harness(("one", lambda: Fails("one"), (Do,)), policy=Policy(first_pause=30))
    running = harness.start()
    await settle()
    await harness.caller.send(Do(n=1))
    await asyncio.sleep(10)
    harness.stop.set()
    await running
    assert asyncio.get_running_loop().time() == pytest.approx(10, abs=0.1)
    assert Plain.diary == ["one starts"]
    assert harness.supervisor.runners[0].restarts == 0


class HangsAfterAFailure(Plain):
    """A module that fails on a message and then never becomes ready. It reports a wait every `signs` seconds."""

    def __init__(self, name: str, lives: list[str], signs: float) -> None:
        super().__init__(name)
        self.lives, self.signs = lives, signs

    async def prepare(self, endpoint: Endpoint) -> None:
        self.lives.append("life")
        while len(self.lives) > 1:
            endpoint.waiting_for("a miracle")
            await asyncio.sleep(self.signs)

    async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
        raise ValueError("no")


async def test_restart_timeout_counts_as_failure() -> None:
    lives: list[str] = []
    harness = Harness(("one", lambda: HangsAfterAFailure("one", lives, 1e9), (Do,)), policy=Policy(most=2, period=600))
    running = harness.start()
    await settle()
    await harness.caller.send(Do(n=1))
    with pytest.raises(
        RuntimeFailedError, match=r"one is no longer restarted: it failed 3 times .*not ready after 30 s; .* a miracle"
    ):
        await running
    assert lives == ["life"] * 3
    assert asyncio.get_running_loop().time() == pytest.approx(0.5 + 30 + 1 + 30, abs=0.1)


async def test_reporting_wait_reason_extends_restart_timeout() -> None:
    lives: list[str] = []
    harness = Harness(("one", lambda: HangsAfterAFailure("one", lives, 20), (Do,)))
    running = harness.start()
    await settle()
    await harness.caller.send(Do(n=1))
    await asyncio.sleep(1000)
    assert lives == ["life"] * 2
    assert harness.supervisor.waits() == {"one": "a miracle"}
    harness.stop.set()
    await running


async def test_ready_module_may_wait_indefinitely() -> None:
    class Waits(Plain):
        async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
            if envelope.body == Do(n=1):
                raise ValueError("no")
            endpoint.waiting_for("the API server")

    harness = Harness(("one", lambda: Waits("one"), (Do,)))
    running = harness.start()
    await settle()
    await harness.caller.send(Do(n=1))
    await asyncio.sleep(1)
    await harness.caller.send(Do(n=2))
    await asyncio.sleep(1000)
    assert harness.supervisor.runners[0].failed == 1
    assert harness.supervisor.runners[0].restarts == 1
    harness.stop.set()
    await running


async def test_module_timeout_error_is_not_mistaken_for_start_timeout() -> None:
    class TimesOut(Plain):
        async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
            async with asyncio.timeout(3):
                await asyncio.Event().wait()

    harness = Harness(("one", lambda: TimesOut("one"), (Do,)))
    running = harness.start()
    for _ in range(2):
        await settle()
        await harness.caller.send(Do(n=1))
        await asyncio.sleep(5)
    harness.stop.set()
    await running
    assert [text for _, text, _ in harness.observer.failures] == ["", ""]


async def test_uncancellable_module_does_not_block_shutdown() -> None:
    release = asyncio.Event()

    class Stubborn(Plain):
        async def run(self, endpoint: Endpoint) -> None:
            endpoint.ready()
            while not release.is_set():
                try:
                    await release.wait()
                except asyncio.CancelledError:
                    self.diary.append("no")

    harness = Harness(("one", lambda: Plain("one"), ()), ("stubborn", lambda: Stubborn("stubborn"), ()))
    running = harness.start()
    await settle()
    harness.stop.set()
    await running
    assert Plain.diary == ["one starts", "no", "one ends"]
    assert (harness.observer.stuck_ones, harness.observer.left) == (["stubborn"], ["stubborn"])
    assert harness.supervisor.left_behind == ["stubborn"]
    assert asyncio.get_running_loop().time() == pytest.approx(15, abs=0.1)
    release.set()
    await settle()


async def test_stray_cancellation_restarts_module() -> None:
    class Cancels(Plain):
        async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
            task = asyncio.ensure_future(asyncio.Event().wait())
            task.cancel()
            await task

    harness = Harness(("one", lambda: Cancels("one"), (Do,)))
    running = harness.start()
    await settle()
    await harness.caller.send(Do(n=1))
    await asyncio.sleep(5)
    harness.stop.set()
    await running
    assert Plain.diary == ["one starts", "one starts", "one ends"]
    assert harness.supervisor.runners[0].failed == 1


class Gone(Plain):
    """A module that raises a fatal error on its first message."""

    async def handle(self, endpoint: Endpoint, envelope: Envelope) -> None:
        raise RuntimeFailedError("the device is gone")


async def test_request_to_failed_module_does_not_delay_shutdown() -> None:
    errors: list[str] = []

    class Asks(Plain):
        async def run(self, endpoint: Endpoint) -> None:
            endpoint.ready()
            async for _ in endpoint.messages():
                """Wait for shutdown, whose final step needs the failed module."""
            try:
                await harness.caller.ask(Double(n=1), timeout=1000)
            except PeerFailedError as error:
                errors.append(str(error))

    harness = Harness(("gone", lambda: Gone("gone"), (Do, Double)), ("asks", lambda: Asks("asks"), ()))
    running = harness.start()
    await settle()
    await harness.caller.send(Do(n=1))
    before = harness.caller.ask(Double(n=2), timeout=1000)
    with pytest.raises(RuntimeFailedError, match="the device is gone"):
        await running
    with pytest.raises(PeerFailedError, match="gone has stopped"):
        await before
    assert errors == ["gone has stopped"]
    assert asyncio.get_running_loop().time() < 1


async def test_request_to_unstarted_module_fails_on_stop() -> None:
    class Slow(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            await asyncio.sleep(25)

    harness = Harness(("slow", lambda: Slow("slow"), ()), ("next", lambda: Plain("next"), (Double,)))
    running = harness.start()
    await settle()
    asked = harness.caller.ask(Double(n=1), timeout=1000)
    harness.stop.set()
    with pytest.raises(PeerFailedError, match="next has stopped"):
        await asked
    assert asyncio.get_running_loop().time() < 1
    await running


async def test_fatal_error_is_noticed_while_later_module_starts() -> None:
    class Patient(Plain):
        async def prepare(self, endpoint: Endpoint) -> None:
            while True:
                endpoint.waiting_for("the API server")
                await asyncio.sleep(20)

    first = ("first", lambda: Plain("first"), ())  # The supervisor starts the first module in another way.
    harness = Harness(first, ("gone", lambda: Gone("gone"), (Do,)), ("patient", lambda: Patient("patient"), ()))
    running = harness.start()
    await settle()
    await harness.caller.send(Do(n=1))
    with pytest.raises(RuntimeFailedError, match="the device is gone"):
        await asyncio.wait_for(running, timeout=3600)
    assert not harness.supervisor.was_ready
    assert asyncio.get_running_loop().time() == pytest.approx(10, abs=0.1)  # the stop timeout of `patient`

"""An ErrorBoundary contains one item's exception, counts it, and logs it under an incident ID."""

import asyncio
import logging

import pytest

from beehive.environment import Environment
from beehive.error_boundary import ErrorBoundary, Guard

LOG = logging.getLogger("beehive.test-boundary")


@pytest.fixture
def boundary() -> ErrorBoundary:
    ids = iter(["incident-1", "incident-2"])
    return ErrorBoundary("a message of a node", Environment(new_id=lambda: next(ids)), LOG)


def handled(boundary: ErrorBoundary, item: int) -> Guard:
    with boundary.guarding(node="edge-7") as outcome:
        _ = 1 // item
    return outcome


def test_success_is_not_logged_or_counted(boundary: ErrorBoundary, caplog: pytest.LogCaptureFixture) -> None:
    outcome = handled(boundary, 1)
    assert (outcome.incident, outcome.error, boundary.failures) == ("", None, 0)
    assert caplog.records == []


def test_exception_is_contained_and_logged(boundary: ErrorBoundary, caplog: pytest.LogCaptureFixture) -> None:
    outcomes = [handled(boundary, item) for item in (0, 1, 0)]
    assert [outcome.incident for outcome in outcomes] == ["incident-1", "", "incident-2"]
    assert isinstance(outcomes[0].error, ZeroDivisionError)
    assert boundary.failures == 2
    first = caplog.records[0]
    assert first.getMessage() == "internal error while handling a message of a node (incident incident-1)"
    assert vars(first)["node"] == "edge-7"
    assert first.exc_info is not None


async def test_cancellation_propagates(boundary: ErrorBoundary) -> None:
    async def work() -> None:
        with boundary.guarding():
            await asyncio.Event().wait()

    task = asyncio.create_task(work())
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert boundary.failures == 0


@pytest.mark.parametrize("ending", [KeyboardInterrupt, SystemExit, GeneratorExit])
def test_exit_exceptions_propagate(boundary: ErrorBoundary, ending: type[BaseException]) -> None:
    with pytest.raises(ending), boundary.guarding():
        raise ending
    assert boundary.failures == 0

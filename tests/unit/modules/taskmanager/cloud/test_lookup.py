"""The lookup helper, in a term of a running controller."""

import contextlib
from functools import partial
from unittest.mock import AsyncMock

import anyio
import pytest

from beehive.messages.kubernetes import ListPods
from modules.taskmanager.cloud.lookup import Lookup
from modules.taskmanager.cloud.requests import AsyncRequests
from modules.taskmanager.cloud.rules.result import OK, Failed, Pending
from tests.support.taskmanager.controller import ControllerHarness

pytestmark = pytest.mark.virtual_time


@contextlib.asynccontextmanager
async def leading(environment):
    cluster = ControllerHarness(environment)
    async with cluster.run_controller():
        await cluster.advance()
        yield cluster, cluster.manager._term


@pytest.mark.parametrize(
    ("answer", "settings", "times", "result"),
    [
        (OK, {}, [0], OK),
        (OK, {"ok_for": 25}, [0, 25, 50], OK),
        (Failed("no"), {"ok_for": 25}, [0], Failed("no")),
        (Failed("no"), {"failed_for": 40}, [0, 40], Failed("no")),
        (Pending("away"), {"max_tries": 3}, [0, 5, 10], Failed("away; gave up after 3 tries")),
        (Pending("away"), {"max_retry_after": 20}, [0, 5, 15, 35, 55], Pending("away")),
    ],
)
async def test_lookup_wakes_the_reconciler_when_it_is_due(environment, answer, settings, times, result):
    async with leading(environment) as (cluster, term):
        lookup, fetched, began = Lookup(term, lambda _: True, retry_after=5, **settings), [], term.timer.now

        async def fetch():
            fetched.append(round(term.timer.now - began))
            return answer

        term.cleanups.append(lambda: lookup.get("a", fetch))
        assert lookup.get("a", fetch) == Pending()
        await cluster.advance(60)
        assert (fetched, lookup.peek("a")) == (times, result)


async def test_forgotten_keys_get_no_result_and_leave_the_queue(environment):
    async with leading(environment) as (cluster, term):
        fetched, results = [], []
        lookup = Lookup(term, lambda key: key == "c", 5, max_concurrent=1, on_result=lambda key, _: results.append(key))

        async def fetch(key):
            fetched.append(key)
            await cluster.advance(10)
            return OK

        for key in "aabcc":
            lookup.get(key, partial(fetch, key))
        cluster.apply("missing")  # It causes a reconcile.
        await cluster.advance(60)
        assert (fetched, results, list(lookup.results())) == (["a", "c"], ["c"], [("c", OK)])


@pytest.mark.parametrize("ends", [False, True])
async def test_request_is_not_sent_after_its_term(ends):
    endpoint = AsyncMock()
    async with anyio.create_task_group() as group:
        requests = AsyncRequests(1, endpoint, group, timeout=30)
        requests.look_up(partial(requests.result, ListPods(node="a")), AsyncMock())
        if ends:
            requests.end()
    assert endpoint.ask.called == endpoint.send.called == (not ends)

"""The trace buffer: causal chains of messages, their formatting, redaction and size limits."""

import asyncio

import pytest
from msgspec import Struct

from beehive.bus import Bus
from beehive.bus.router import Declaration
from beehive.errors import RejectedError
from beehive.message import Command, Envelope
from beehive.module import Endpoint
from beehive.runtime.observe import describe
from beehive.runtime.tracing import TraceBuffer, format_body
from tests.support.core.messages import Do, Done, pair, settle

pytestmark = pytest.mark.virtual_time


async def relay(endpoint: Endpoint) -> None:
    """Publish a Done for each Do."""
    async for envelope in endpoint.messages():
        if isinstance(envelope.body, Do):
            endpoint.publish(Done(n=envelope.body.n))


async def test_trace_shows_causes_and_effects() -> None:
    bus = Bus(
        (
            Declaration("a", sends=(Do,)),
            Declaration("b", accepts=(Do,), sends=(Done,)),
            Declaration("c", accepts=(Done,)),
        ),
        {"a": 8, "b": 8, "c": 8},
    )
    a, b = Endpoint("a", bus), Endpoint("b", bus)
    record = TraceBuffer(clock=asyncio.get_running_loop().time)
    bus.trace(record)
    relaying = asyncio.create_task(relay(b))
    await a.send(Do(n=1))
    await a.send(Do(n=2))
    await settle()
    whole = [
        '#1 +0.000s a -> b  Do {"type":"talk.do","n":1}',
        '  #3 +0.000s b -> c  Done {"type":"talk.done","n":1}  (not taken)',
    ]
    assert record.format_trace(1) == whole
    assert record.format_trace(3) == whole
    b.inbox.close()
    await relaying


def test_buffer_is_bounded() -> None:
    record = TraceBuffer(most=3)
    for n in range(10):
        record.posted("b", Envelope("a", Do(n=n), None, n + 1, n))
    assert len(record.entries) == 3
    assert record.format_trace(10)[0] == "#7 (no longer in the buffer)"


def test_default_fields_are_omitted() -> None:
    assert format_body(Done(n=0)) == '{"type":"talk.done"}'


def test_exception_group_is_described_by_its_leaf() -> None:
    assert describe(ExceptionGroup("two", [ExceptionGroup("one", [RejectedError("no such image")])])) == "no such image"
    assert describe(KeyError("x")) == "KeyError: 'x'"
    assert describe(ValueError()) == "ValueError: no message"


# ---- redaction and limits -------------------------------------------------------------------------------------------


class Credentials(Struct, frozen=True, gc=False):
    token: str
    host: str


class Keep(Command, frozen=True, kw_only=True, gc=False, tag="record.keep"):
    data: dict[str, bytes] | None = None
    registry: Credentials | None = None
    names: tuple[str, ...] = ()
    text: str = ""


def test_bytes_and_secret_fields_are_redacted() -> None:
    kept = Keep(data={"ca.key": b"-----BEGIN"}, registry=Credentials(token="hunter2", host="registry"))
    assert format_body(kept) == (
        '{"type":"record.keep","data":{"ca.key":"(10 bytes)"},"registry":{"token":"(redacted)","host":"registry"}}'
    )


@pytest.mark.parametrize("name", ["token", "Password", "clientSecret", "Authorization", "privateKey", "joinTokens"])
def test_secret_names(name: str) -> None:
    assert "hunter2" not in format_body({"outer": [{name: "hunter2"}, {name: ["hunter2"]}]})


@pytest.mark.parametrize("body", [Keep(text="hunter2"), {"name": "hunter2"}, Credentials("", "me:hunter2@registry")])
def test_text_under_a_harmless_name_is_redacted(body) -> None:
    assert "hunter2" not in format_body(body)


def test_large_message_is_truncated() -> None:
    record = TraceBuffer()
    for body in (Keep(names=tuple(f"node-{n}" for n in range(5000))), Keep(names=("x" * 100_000,))):
        record.posted("b", Envelope("a", body, None, 1, 0))
        assert len(record.entries[-1].text) <= 1000
    assert "… 4980 more" in record.entries[0].text


def chain(record: TraceBuffer, long: int, cause: int = 0) -> None:
    """Record a chain of messages in which each causes the next."""
    for n in range(cause + 1, cause + long + 1):
        record.posted("b", Envelope("a", Do(n=n), None, n, n - 1))


def test_long_causal_chain_is_truncated() -> None:
    record = TraceBuffer()
    chain(record, 10_000)
    middle = record.format_trace(5_000)
    assert middle[0].startswith("#4980 ")
    assert middle[20].lstrip().startswith("#5000 ")
    assert len(middle) == 501
    assert middle[-1] == "… and at least 1 more"


def test_trace_excludes_sibling_messages() -> None:
    record = TraceBuffer(clock=iter(range(100)).__next__)
    for number, cause in ((1, 0), (2, 1), (3, 1), (4, 2), (5, 3), (6, 2)):
        record.posted("b", Envelope("a", Do(n=number), None, number, cause))
    lines = [line.partition(" a ")[0] for line in record.format_trace(2)]
    assert lines == ["#1 +0.000s", "  #2 +1.000s", "    #4 +3.000s", "    #6 +5.000s"]


def test_unknown_message_id() -> None:
    assert TraceBuffer().format_trace(7) == ["#7 (no longer in the buffer)"]


async def test_lagged_gets_an_id() -> None:
    caller, owner, bus = pair(capacity=1)
    record = TraceBuffer()
    bus.trace(record)
    for n in range(3):
        caller.publish(Done(n=n))
    assert [envelope.id for envelope in owner.inbox.take()] == [1, 4]  # 2 and 3 were missed
    posted = [entry.text for entry in record.entries if entry.what == "posted"]
    assert posted[-1] == 'Lagged {"type":"runtime.lagged","missed":2}'

"""The router's startup checks. Each error names the modules involved."""

import pytest

from beehive.bus.router import Declaration, routes, routing_errors
from beehive.message import Command, Event, Lagged, ModuleFailed, Request


class Do(Command, frozen=True, kw_only=True, tag="router.do"):
    pass


class Done(Event, frozen=True, kw_only=True, tag="router.done"):
    pass


class Ask(Request[int], frozen=True, kw_only=True, tag="router.ask"):
    pass


class Ask2(Request[int], frozen=True, kw_only=True, tag="router.ask2"):
    pass


class Ask3(Request[int], frozen=True, kw_only=True, tag="router.ask3"):
    pass


@pytest.mark.parametrize(
    ("declarations", "expected"),
    [
        pytest.param(
            [Declaration("a", accepts=(Do,)), Declaration("b", accepts=(Do,))],
            ["Do has two owners, a and b: exactly one module may accept it."],
            id="two owners of a command",
        ),
        pytest.param(
            [Declaration("a", accepts=(Ask,)), Declaration("b", accepts=(Ask,)), Declaration("c", accepts=(Ask,))],
            ["Ask has two owners, a and b and c: exactly one module may accept it."],
            id="three owners of a request",
        ),
        pytest.param(
            [Declaration("a", sends=(Do,))],
            ["a sends Do, but no module in this mode accepts it."],
            id="no owner of a command",
        ),
        pytest.param(
            [Declaration("a", asks=(Ask,))],
            ["a asks Ask, but no module in this mode accepts it."],
            id="no owner of a request",
        ),
        pytest.param(
            [Declaration("a", accepts=(Done,))],
            ["a waits for Done, but no module in this mode publishes it."],
            id="an event that nobody publishes",
        ),
        pytest.param(
            [Declaration("a", accepts=(Ask,), asks=(Ask2,)), Declaration("b", accepts=(Ask2,), asks=(Ask,))],
            ["Asks form a cycle: a asks b asks a. One of them must send a command instead."],
            id="a cycle of two",
        ),
        pytest.param(
            [
                Declaration("a", accepts=(Ask,), asks=(Ask2,)),
                Declaration("b", accepts=(Ask2,), asks=(Ask3,)),
                Declaration("c", accepts=(Ask3,), asks=(Ask,)),
            ],
            ["Asks form a cycle: a asks b asks c asks a. One of them must send a command instead."],
            id="a cycle of three",
        ),
        pytest.param(
            [Declaration("a", accepts=(Ask,), asks=(Ask,))],
            ["Asks form a cycle: a asks a. One of them must send a command instead."],
            id="a module that asks itself",
        ),
        pytest.param(
            [Declaration("a", sends=(Ask,)), Declaration("b", accepts=(Ask,))],
            ["a declares that it sends Ask, which is a request: it must be asked."],
            id="a request that is sent",
        ),
        pytest.param(
            [Declaration("a", asks=(Do,)), Declaration("b", accepts=(Do,))],
            ["a declares that it asks Do, which is not a request: it must be sent."],
            id="a command that is asked",
        ),
    ],
)
def test_invalid_declarations_are_rejected(declarations: list[Declaration], expected: list[str]) -> None:
    assert routing_errors(declarations) == expected


@pytest.mark.parametrize(
    "declarations",
    [
        pytest.param([Declaration("a", sends=(Done,))], id="an event that nobody wants"),
        pytest.param([Declaration("a", accepts=(Lagged, ModuleFailed))], id="the kernel's own events"),
        pytest.param(
            [Declaration("a", asks=(Ask, Ask2)), Declaration("b", accepts=(Ask,), asks=(Ask2,)),
             Declaration("c", accepts=(Ask2,))],
            id="asks that go downhill on two ways",
        ),
        pytest.param([Declaration("a", accepts=(Do,), sends=(Do,))], id="a command to oneself"),
    ],
)  # fmt: skip
def test_valid_declarations_are_accepted(declarations: list[Declaration]) -> None:
    assert routing_errors(declarations) == []


def test_messages_of_excluded_modules_are_allowed() -> None:
    lonely = [Declaration("a", sends=(Do,), asks=(Ask,), accepts=(Done,))]
    assert len(routing_errors(lonely)) == 3
    assert routing_errors(lonely, absent=(Do, Ask, Done)) == []


def test_table_lists_owner_and_subscribers() -> None:
    table = routes(
        [Declaration("a", sends=(Done, Do)), Declaration("b", accepts=(Do, Done)), Declaration("c", accepts=(Done,))]
    )
    assert table.owners == {Do: "b"}
    assert table.subscribers == {Done: ("b", "c")}

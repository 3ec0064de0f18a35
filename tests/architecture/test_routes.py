"""A golden-file test of the routing table, so that every routing change appears in the diff of `routes.txt`."""

import itertools
import re
from pathlib import Path

import pytest

from beehive_cli.inspect.routes import lines, mermaid, table
from modules.registry import MODULES

GOLDEN = Path(__file__).with_name("routes.txt")


def test_routing_table_matches_golden_file(pytestconfig: pytest.Config) -> None:
    now = "\n".join(table(MODULES, mode) for mode in ("cloud", "hub", "edge"))
    if pytestconfig.getoption("--rewrite"):
        GOLDEN.write_text(now, encoding="utf-8")
    assert now == GOLDEN.read_text(encoding="utf-8"), "run pytest tests/architecture --rewrite, and read the diff"


@pytest.mark.parametrize("mode", ["cloud", "edge"])
def test_diagram_matches_routing_table(mode: str) -> None:
    drawn, arrows = mermaid(MODULES, mode), 0
    for _, message, label, got in lines(MODULES, mode):
        for sender, receiver in itertools.product(label.split(", "), got.split(", ")):
            if sender not in ("kernel", "-", receiver) and receiver != "-":
                arrow = re.search(rf'^  {sender} --- \w+\["([^"]*)"\]:::words --> {receiver}$', drawn, re.MULTILINE)
                assert arrow is not None, (sender, message, receiver)
                assert message in [part.split()[-1] for part in arrow[1].split("<br>")]
                arrows += 1
    assert arrows > 8
    assert drawn.startswith(f"%% mode {mode}")


def test_module_start_order() -> None:
    assert [spec.name for spec in MODULES] == [
        "informer", "etcdmanager", "admission", "digests", "upgrader", "taskmanager", "inventory", "bridge",
        "cloudhub", "rollout", "rebootpolicy", "notifier", "edgehub", "control",
    ]  # fmt: skip

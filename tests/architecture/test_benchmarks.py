"""`make bench` knows every benchmark that the manual names, and prepares it. Its nodes are fair to KubeEdge."""

import asyncio
import json
import re

import pytest

from benchmarks.__main__ import NAMES, prepare
from benchmarks.kubeedge_nodes import EdgeCores
from tests import TOP
from tests.support.fakes.edges import Settings
from tests.support.runner import system
from tests.support.tools.source_tree import tracked


def test_every_documented_benchmark_can_be_named():
    texts = [path.read_text() for path in (*tracked("docs", ending=".md"), *tracked("benchmarks", ending=".py"))]
    assert set(re.findall(r"make bench NAME=(\w+)", "".join(texts))) <= set(NAMES)
    assert [name for name in NAMES if "__main__" not in (TOP / f"benchmarks/{name}.py").read_text()] == []


def test_unknown_benchmark_gets_the_choices():
    with pytest.raises(system.CannotRunError, match="choose from bus, controller"):
        prepare("waves")


def test_missing_packages_are_installed(monkeypatch):
    installed = []
    monkeypatch.setenv("PATH", "/nonexistent")
    monkeypatch.setattr(system, "install", installed.extend)
    prepare("delivery")
    assert installed == ["docker-registry", "skopeo"]


async def test_simulated_edgecore_sends_only_keepalives_while_idle():
    """Without them, CloudCore drops each node every 30 seconds, which would count against KubeEdge."""
    sent = asyncio.Queue()

    class Link:
        send = sent.put

        async def frames(self):
            for _ in range(3):
                assert json.loads(await asyncio.wait_for(sent.get(), 5))["route"]["operation"] == "keepalive"
            yield json.dumps({"header": {"msg_id": "1"}, "route": {"operation": "update"}})

        def cut(self):
            pass

    await EdgeCores(Settings(servers=(), identities="", nodes=("edge-1",), repeat=0.01))._talk("edge-1", "", Link())

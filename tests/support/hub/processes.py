"""Controllers and separate hubs as real processes, with a NATS cluster between them."""

import json
import re
from pathlib import Path
from typing import Any

import msgspec

from beehive_demo.children import COMMAND, Child, http_get
from beehive_demo.cloud import Cloud
from tests.support.fleets.scripted_agents import RolloutEnvironment
from tests.support.servers.nats import NatsCluster


class HubProcess(Cloud):
    """One `beehive --mode hub`. It has no credentials for the API server."""

    def __init__(self, directory: Path, nats: NatsCluster, **cloudhub: Any) -> None:
        super().__init__(directory, {}, bridge=msgspec.to_builtins(nats.config("hub")))
        settings = json.loads(self.config.read_text())
        settings["cloudhub"] |= cloudhub
        self.config.write_text(json.dumps({key: settings[key] for key in ("runtime", "cloudhub", "bridge")}))

    def start(self) -> None:
        self.process = Child("a hub", (*COMMAND, "--mode", "hub", "--config", str(self.config)), self.log)


def add_controller(field: RolloutEnvironment, nats: NatsCluster, **settings: Any) -> Cloud:
    """Add a replica that leaves the nodes to the hubs, without starting it."""
    return field.add_cloud(bridge=msgspec.to_builtins(nats.config("controller")), **settings)


def add_hub(field: RolloutEnvironment, nats: NatsCluster, **cloudhub: Any) -> HubProcess:
    """Add a hub without starting it. The edges connect to the hubs from now on."""
    field.hubs.append(hub := HubProcess(field.directory / f"hub-{len(field.hubs)}", nats, **cloudhub))
    return hub


def metric(process: Cloud, name: str) -> float:
    """Return the sum of the series that begin like this."""
    text = http_get(f"http://{process._admin()}/metrics", timeout=120).text
    return sum(float(value) for value in re.findall(rf"^{re.escape(name)}\S* (\S+)$", text, re.MULTILINE))


def busiest_member(nats: NatsCluster) -> int:
    """Return the number of the NATS member with the most clients."""
    return max(range(len(nats.members)), key=lambda number: len(nats.clients(number)))

"""What `controller.py` and `scale.py` share: their processes, the leader's death, and the figures that have goals."""

import json
import shutil
import sys
import tempfile
import time
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from datetime import datetime
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from beehive.api.objects.nodeupgradejob import FAILURE, UNKNOWN
from beehive.api.objects.reasons import ReasonCode
from beehive_demo.cloud import Cloud, reserved_port
from benchmarks import fleet
from benchmarks.measure import table
from benchmarks.wave import WORK, outcome, requests
from modules.clients.kube import kinds
from tests import TOP
from tests.support.fakes.edges import Records
from tests.support.fleets.scripted_agents import LEASE, EdgeProcess, RolloutEnvironment
from tests.support.hub.processes import add_controller, metric
from tests.support.servers.apiserver import ApiServer
from tests.support.servers.nats import NatsCluster
from tests.support.servers.rollout_crd import install

CPU, RSS = "controller CPU per node, ms", "controller RSS at most, MB"
RESUMED, LISTED = "from the new Lease to the next start, s", "one list of the Nodes by a bare client, s"
SKIPPED, LOST = "skips as NotConnected of hosts that are not offline", "Warning Events of failed nodes that are lost"
PER_HUB = 15_000
"""The chart's `hub.maxNodes`."""
_HEARTBEATS = 10.0
"""How many kubelets of a realistic fleet write each second, whatever its size. Two cores cannot serve them all."""


def new_cluster(stack: ExitStack, nodes: Sequence[str] = ()) -> RolloutEnvironment:
    """Start an API server with the CRDs and these plain Nodes."""
    directory = Path(tempfile.mkdtemp(prefix="beehive-scale-"))
    stack.callback(shutil.rmtree, directory, ignore_errors=True)
    server = ApiServer.started(directory)
    stack.callback(server.remove)
    field = RolloutEnvironment(server, directory, nodes)
    stack.callback(field.end)
    install(server)
    return field


def start(*processes: Cloud) -> None:
    for process in processes:
        process.start()
    for process in processes:
        process.wait_until_ready(900)


def start_like_the_chart(field: RolloutEnvironment, nats: NatsCluster, **informer: object) -> None:
    """Start two controllers with the default Lease, JSON logs, the admission policies and the webhooks.

    There is no Service, so the API server calls the webhooks of the standby, which outlives the first leader.
    `informer` are further settings of that module.
    """
    leader, standby = (add_controller(field, nats, lease={}, taskmanager={}) for _ in range(2))
    for cloud in (leader, standby):
        settings = json.loads(cloud.config.read_text())
        settings["runtime"]["logFormat"] = "json"
        settings["informer"] |= informer
        if cloud is standby:
            port = reserved_port(cloud)
            settings["admission"] = {"port": port, "register": {"url": f"https://127.0.0.1:{port}"}}
        cloud.config.write_text(json.dumps(settings))
    field.server.kubectl("apply", "-f", str(TOP / "configs/policies.yaml"), "-f", str(TOP / "configs/webhooks.yaml"))
    start(leader)
    field.wait_for_leader()
    start(standby)


def start_hosts(
    stack: ExitStack, field: RolloutEnvironment, nodes: Sequence[str], *, realistic: bool, **settings: Any
) -> list[EdgeProcess]:
    """Start the processes that simulate these hosts, and wait until all are connected."""
    processes, module = [], "benchmarks.hosts" if realistic else "tests.support.fakes.edges"
    if realistic:
        settings["api_server"] = field.server.url, str(field.server.ca_file), str(field.directory / "admin-token")
        settings["ca_digest"] = fleet.digest_of_ca(field)
    for at in range(0, len(nodes), PER_HUB):
        directory, share = Path(tempfile.mkdtemp(dir=field.directory)), tuple(nodes[at : at + PER_HUB])
        own = {
            "nodes": share,
            "records": str(directory / "records.json"),
            "heartbeats": _HEARTBEATS * len(share) / len(nodes),
        }
        processes.append(
            EdgeProcess(
                directory, field.settings(work=WORK, steps=True, repeat=15.0, linger=60.0, **own, **settings), module
            )
        )
        stack.callback(processes[-1].end)
    for process in processes:
        process.wait_until_ready(3600)
    return processes


def kill_leader(field: RolloutEnvironment, leader: Cloud) -> tuple[Cloud, float]:
    """Kill the leader. Return its successor, and when that acquired the Lease by `time.monotonic()`."""
    lease = field.server.get(LEASE)["spec"]
    assert field.leading() is leader, f"the leader has lost its Lease, so the figures are void: {lease}"
    (successor,) = (one for one in field.clouds if one is not leader)
    leader.process.kill()
    field.wait(lambda: field.leading() is successor, "the standby leads", 300)
    acquired = datetime.fromisoformat(field.server.get(LEASE)["spec"]["acquireTime"]).timestamp()
    return successor, acquired - time.time() + time.monotonic()


def resumed_after(leased: float, records: Sequence[Records]) -> float:
    """Return the seconds until the new leader started a node that its predecessor had not."""
    first_starts = {order.node: order.at for one in records for order in reversed(one.starts())}
    return min(at for at in first_starts.values() if at > leased) - leased


def time_to_list_nodes(server: ApiServer) -> float:
    """Return the seconds in which a client that decodes no Node reads all of them, in pages as kubectl does."""
    begun = time.monotonic()
    for _ in _items(server, kinds.NODES.path, limit=500):
        pass
    return time.monotonic() - begun


def _items(server: ApiServer, path: str, **query: object) -> Iterator[Any]:
    headers = {"Authorization": f"Bearer {server.admin_token}"}
    with closing(HTTPSConnection(server.url.removeprefix("https://"), timeout=300, context=server.tls())) as connection:
        while query.get("continue") != "":
            connection.request("GET", f"{path}?{urlencode(query)}", headers=headers)
            response = connection.getresponse()
            assert response.status == 200, response.read()
            page = kinds.page_of(response.read())
            query["continue"] = page.metadata.token
            yield from page.items or ()


def warned_nodes(server: ApiServer) -> set[str]:
    """Return the Nodes that have an Event for a failed upgrade. The API server keeps an Event for an hour.

    With a field selector, one request would scan all Events, and a busy server ends a request after a minute.
    """
    events = (json.loads(bytes(one)) for one in _items(server, "/api/v1/namespaces/default/events", limit=2000))
    return {one["involvedObject"]["name"] for one in events if one["reason"] == "UpgradeFailed"}


def count_mistakes(server: ApiServer, offline: Container[str], warned: set[str]) -> dict[str, float]:
    """Compare the jobs' entries with the hosts that are really offline, and with the Nodes that got a warning."""
    jobs = map(kinds.JOBS.read, _items(server, kinds.JOBS.path, limit=kinds.JOBS.page))
    entries = [entry for job in jobs for entry in job.status.node_status or ()]
    failed = {one.node_name for one in entries if one.phase in (FAILURE, UNKNOWN)}
    return {
        SKIPPED: sum(one.reason_code == ReasonCode.NOT_CONNECTED and one.node_name not in offline for one in entries),
        "failed nodes": len(failed),
        LOST: len(failed - warned),
    }


def summed_up(cloud: Cloud) -> float:
    return metric(cloud, "beehive_kubernetes_events_summed_up_total")


def until_quiet(server: ApiServer) -> None:
    """Wait until no Node or Event is written for 5 s. Listing the Nodes would be too expensive at this size."""
    before = None
    while True:
        calls = requests(server)
        if before == (now := (calls["PATCH nodes"], calls["POST events"])):
            return
        before = now
        time.sleep(5)


def show(found: Mapping[int, Mapping[str, float]], *more_goals: tuple[str, float, float]) -> None:
    """Print the figures by fleet size, and whether the largest fleet reaches each goal."""
    few, many = min(found), max(found)
    small, large = found[few], found[many]
    rows = [(name, *(f"{one[name]:,.2f}".removesuffix(".00") for one in found.values())) for name in small]
    print(table(("", *(f"{count:,} nodes" for count in found)), rows))
    goals = [
        (SKIPPED, large[SKIPPED], 0),
        (LOST, large[LOST], 0),
        ("from the new Lease to the next start, over the list", large[RESUMED] / large[LISTED], 1.5),
        *more_goals,
    ]
    if many > few:
        goals.append((f"CPU per node, {many:,} nodes over {few:,}", large[CPU] / small[CPU], 1.2))
        print(f"controller KB per further Node: {1000 * (large[RSS] - small[RSS]) / (many - few):.2f}")
    for name, value, limit in goals:
        print(f"{name}: {value:.2f}  {outcome(value, limit)}")


def note(text: str) -> None:
    print(f"{time.strftime('%X')} {text}", file=sys.stderr, flush=True)

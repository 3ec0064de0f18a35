"""Replay an hour of a real EdgeCore's traffic at sixty times the speed, against a real API server and two clouds.

The hour has keepalives, traffic from EdgeCore's other modules, two jobs, lost connections and a killed leader. The peer
must receive one `Check` per attempt and no other frame. Any other frame would crash EdgeCore, and a second `Check`
would make it upgrade twice.
"""

import json
import socket
import ssl
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from websockets.exceptions import ConnectionClosed, WebSocketException
from websockets.sync.client import ClientConnection, connect

from beehive.environment import rfc3339
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import RolloutEnvironment
from tests.support.servers.apiserver import ApiServer
from tests.vectors import KUBEEDGE

pytestmark = pytest.mark.exhaustive


FASTER = 60.0
HOUR = 3600.0 / FASTER
BEAT, OTHER, BETWEEN_REPORTS, AGAIN = 15.0 / FASTER, 10.0 / FASTER, 300.0 / FASTER, 10.0 / FASTER
(NODE,) = names(1)
ACTIONS = ("check_ok", "waitingconfirmation_ok", "backup_ok", "upgrade_ok_final")


def frame(name: str, job: str = "job-1") -> str:
    """Return a recorded frame, adapted to the test's node."""
    return (KUBEEDGE / f"{name}.json").read_text().replace("edge-a", NODE).replace("job-1", job)


def report(action: str, job: str, version: str) -> str:
    """Return the report of an action that has just ended."""
    recorded = frame(f"ws_upstream_v1alpha2_{action}", job).replace("v1.23.1", version)
    return recorded.replace("2026-01-01T00:00:05Z", rfc3339(time.time()))


def other(number: int, operation: str, resource: str, **header: Any) -> str:
    """Return a message from another EdgeCore module (metaManager or edged), which a real CloudCore would answer."""
    route = {"source": "edged", "group": "resource", "operation": operation, "resource": resource}
    return json.dumps(
        {"header": {"msg_id": f"o-{number}", "timestamp": 1, **header}, "route": route, "content": {"x": 1}}
    )


OTHERS = (
    lambda n: other(n, "update", f"default/nodestatus/{NODE}", sync=True),
    lambda n: other(n, "query", f"kube-node-lease/lease/{NODE}", sync=True),
    lambda n: other(n, "patch", f"default/podpatch/pod-{n}"),
    lambda n: other(n, "get", f"node/{NODE}/membership/detail"),
    lambda _: frame("ws_error_edge_to_cloud"),
    lambda _: frame("ws_ack_edge_to_cloud"),
)


class EdgeCore(threading.Thread):
    """A simulated EdgeCore. It tries each replica in turn, and answers each `Check` with four reports, minutes
    apart.
    """

    def __init__(self, servers: tuple[str, ...], context: ssl.SSLContext) -> None:
        super().__init__(daemon=True)
        self.received: list[dict[str, Any]] = []
        self.links = self.lost = 0
        self.ends: list[str] = []
        self.sent_count = 0
        self.silent = False
        """Holds back the reports."""
        self.lose = threading.Event()
        self.stop = threading.Event()
        self._servers, self._tls = servers, context
        self._reports: list[tuple[str, str, str]] = []

    def run(self) -> None:
        turn = 0
        while not self.stop.is_set():
            server = self._servers[turn % len(self._servers)]
            turn += 1
            headers = {"node_id": NODE, "project_id": "p", "ConnectionUse": "msg"}
            try:
                with connect(
                    f"wss://{server}/e632aba927ea4ac2b575ec1603d56f10/{NODE}/events", ssl=self._tls,
                    additional_headers=headers, compression=None, proxy=None, ping_interval=None, close_timeout=1,
                ) as link:  # fmt: skip
                    self.links += 1
                    self._talk(link)
            except ConnectionClosed as end:
                self.ends.append(str(end))
            except OSError, EOFError, WebSocketException:
                time.sleep(AGAIN)

    def _talk(self, link: ClientConnection) -> None:
        beat = another = time.monotonic()
        due = time.monotonic() + BETWEEN_REPORTS
        while not self.stop.is_set():
            now = time.monotonic()
            if self.lose.is_set():
                self.lose.clear()
                # EdgeCore sends this when it exits
                link.send('{"header":{"msg_id":"","timestamp":0},"route":{},"content":null}')
                link.socket.shutdown(socket.SHUT_RDWR)
                self.lost += 1
                return
            if now >= beat:
                beat = now + BEAT
                link.send(frame("ws_keepalive_edge_to_cloud"))
            if now >= another:
                another = now + OTHER
                link.send(OTHERS[self.sent_count % len(OTHERS)](self.sent_count))
                self.sent_count += 1
            if now >= due and self._reports and not self.silent:
                due = now + BETWEEN_REPORTS
                link.send(report(*self._reports.pop(0)))
            try:
                self._hear(link.recv(timeout=0.05))
            except TimeoutError:
                continue
        link.close()

    def _hear(self, text: str | bytes) -> None:
        frame = json.loads(text)
        self.received.append(frame)
        if frame["route"].get("operation") == "Check":
            job = frame["route"]["resource"].split("/")[3]
            self._reports += [(action, job, frame["content"]["version"]) for action in ACTIONS]


@pytest.fixture
def field(tmp_path: Path) -> Iterator[RolloutEnvironment]:
    (tmp_path / "server").mkdir()
    server = ApiServer.started(tmp_path / "server")
    made = RolloutEnvironment(server, tmp_path, (NODE,))
    try:
        for _ in range(2):
            cloud = made.add_cloud(taskmanager={"cloud": {"offlineAfter": "30s", "flush": "200ms"}})
            config = json.loads(cloud.config.read_text())
            config["cloudhub"]["keepalive"] = "2s"  # 30 s at only 15 times the speed, to allow for machine load
            cloud.config.write_text(json.dumps(config))
            cloud.start()
        for cloud in made.clouds:
            cloud.wait_until_ready()
        yield made
    finally:
        made.end()
        server.remove()


def test_edgecore_receives_one_check_per_attempt_over_an_hour(field: RolloutEnvironment) -> None:
    identities = field.directory / "identities"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(identities / "ca.pem")
    context.load_cert_chain(identities / f"{NODE}.pem")
    edgecore = EdgeCore(tuple(f"127.0.0.1:{cloud.websocket_port}" for cloud in field.clouds), context)
    began = time.monotonic()
    edgecore.start()
    try:
        field.wait(lambda: edgecore.links == 1, "it is connected")
        field.apply_job("job-a", timeoutSeconds=3600)
        field.wait(lambda: len(edgecore.received) >= 1, "it was told")
        edgecore.lose.set()  # before its first report
        field.wait(lambda: edgecore.links == 2, "it is back")
        field.wait(lambda: field.status("job-a")["nodeStatus"][0].get("actionFlow"), "its first report stands")

        first = field.wait_for_leader()
        assert first.process
        edgecore.silent = True
        first.process.kill()
        field.wait_for_leader(first)
        field.wait(lambda: edgecore.links == 3, "it is with the new leader")
        time.sleep(BETWEEN_REPORTS)  # long enough for a second Check to arrive
        edgecore.silent = False
        first.start()
        first.wait_until_ready()
        status = field.wait_for_end("job-a", 60)
        assert [entry["phase"] for entry in status["nodeStatus"]] == ["Successful"], status["nodeStatus"]

        field.apply_job("job-b", version="v1.24.0", timeoutSeconds=3600)
        field.wait(lambda: len(edgecore.received) == 2, "it was told of the second")
        edgecore.lose.set()
        field.wait_for_end("job-b", 90)
        time.sleep(max(0.0, began + HOUR - time.monotonic()))
        assert edgecore.links == 4, edgecore.ends
    finally:
        edgecore.stop.set()
        edgecore.join(10)
    jobs = [frame["route"]["resource"].split("/")[3] for frame in edgecore.received]
    assert jobs == ["job-a", "job-b"], "Check once for each attempt, and nothing else"
    for frame in edgecore.received:
        assert set(frame) == {"header", "route", "content"}
        assert (frame["route"]["group"], frame["route"]["operation"]) == ("taskmanager", "Check")
    assert len(edgecore.ends) == 1, "only the killed leader ended a link"
    assert edgecore.sent_count > 0.5 * HOUR / OTHER, "it talked all the time, as far as this machine let it"

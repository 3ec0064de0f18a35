"""Tests the version query to a running agent, which must detect hangs, other processes and stale responses."""

import json
import os
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import pytest

from beehive.config import Duration
from beehive.errors import RejectedError
from beehive.messages.uplink import Link
from beehive.unix_socket import listen
from modules.upgrader.attempt.verify import baseline, verify
from modules.upgrader.config import Config, Probing, Target
from modules.upgrader.host.health.agent_probe import agent_version
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.service import Service, Status

Answerer = Callable[[dict[str, str]], bytes]


def honest(question: dict[str, str]) -> bytes:
    return json.dumps({"version": "0.2.0", "nonce": question["nonce"]}).encode() + b"\n"


class Speaking:
    """A fake agent that serves a control socket from the test process."""

    def __init__(self, place: Path, how: Answerer, answers: int = 10**6) -> None:
        self._socket = listen(place)
        self._socket.setblocking(True)
        self._how, self._left = how, answers
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def _serve(self) -> None:
        while True:
            try:
                one, _ = self._socket.accept()
            except OSError:
                return
            with one:
                question = json.loads(one.makefile().readline() or "{}")
                if self._left > 0 and question:
                    self._left -= 1
                    one.sendall(self._how(question))

    def end(self) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()
        self._thread.join(5)


@pytest.fixture
def speaking(tmp_path: Path) -> Iterator[Callable[..., Path]]:
    made: list[Speaking] = []

    def make(how: Answerer = honest, **more: int) -> Path:
        made.append(Speaking(tmp_path / "control.sock", how, **more))
        return tmp_path / "control.sock"

    yield make
    for one in made:
        one.end()


def test_response_with_matching_nonce_is_accepted(speaking: Callable[..., Path]) -> None:
    assert agent_version(speaking(), os.getpid(), 5) == "v0.2.0"


@pytest.mark.parametrize(
    ("how", "why"),
    [
        (lambda _: b'{"version": "0.2.0", "nonce": "of yesterday"}\n', "sent an invalid response"),
        (lambda _: b"garbage\n", "sent an invalid response"),
        (lambda question: json.dumps({"nonce": question["nonce"]}).encode() + b"\n", "reports no version"),
        (lambda _: b"", "sent an incomplete response"),
        (lambda _: b"x" * 300_000, "sent an incomplete response"),
    ],
)
def test_invalid_response_is_rejected(speaking: Callable[..., Path], how: Answerer, why: str) -> None:
    with pytest.raises(RejectedError, match=why):
        agent_version(speaking(how), os.getpid(), 0.3)


def test_response_from_another_pid_is_rejected(speaking: Callable[..., Path]) -> None:
    with pytest.raises(RejectedError, match=f"pid {os.getpid()} responds at .* instead of the service's pid 4711"):
        agent_version(speaking(), 4711, 5)


def test_probe_waits_for_the_socket_until_the_timeout(tmp_path: Path) -> None:
    place = tmp_path / "control.sock"
    with pytest.raises(RejectedError, match="cannot connect"):
        agent_version(place, os.getpid(), 0.3)
    late = threading.Timer(0.3, lambda: made.append(Speaking(place, honest)))
    made: list[Speaking] = []
    late.start()
    try:
        assert agent_version(place, os.getpid(), 20) == "v0.2.0"
    finally:
        late.join()
        made[0].end()


# ---- Verification ---------------------------------------------------------------------------------------------------


class Up:
    """A service manager that reports the test process as the running service."""

    def status(self, service: Service) -> Status:
        del service
        return Status(active=True, pid=os.getpid())


def host(tmp_path: Path) -> Host:
    target = Target(executable=str(Path("/proc/self/exe").resolve()), control="/control.sock", service="beehive")
    config = Config(target=target, soak=Duration(0.2), start_timeout=Duration(0.5), version_timeout=Duration(0.5))
    made = Host(config, services=Up())  # type: ignore[arg-type]
    made.layout.control = tmp_path / "control.sock"
    return made


def test_verify_uses_the_version_reported_on_the_socket(tmp_path: Path, speaking: Callable[..., Path]) -> None:
    speaking()
    verify(host(tmp_path), "v0.2.0")
    with pytest.raises(RejectedError, match=r"runs v0\.2\.0, not v0\.3\.0"):
        verify(host(tmp_path), "v0.3.0")


def test_verify_fails_if_the_agent_hangs_during_the_soak(tmp_path: Path, speaking: Callable[..., Path]) -> None:
    speaking(answers=1)
    with pytest.raises(RejectedError, match="sent an incomplete response"):
        verify(host(tmp_path), "v0.2.0")


def test_verify_fails_if_the_socket_never_opens(tmp_path: Path) -> None:
    with pytest.raises(RejectedError, match="cannot connect"):
        verify(host(tmp_path), "v0.2.0")


def test_default_target_has_no_control_socket() -> None:
    assert Host(msgspec.structs.replace(Config(), service_manager="process")).layout.control is None


# ---- The connection to the cloud ------------------------------------------------------------------------------------


def linked(*states: bool, node: str = "edge-1") -> Answerer:
    """Answer with these states of the connection in turn, and then keep the last one."""
    left = list(states)

    def answer(question: dict[str, str]) -> bytes:
        if question["ask"] == "hello":
            return honest(question)
        if question["ask"] != "link":
            return b'{"problem": "invalid request"}\n'
        link = Link(left.pop(0) if len(left) > 1 else left[0], 0.0, "", 0, "connection refused", node)
        return msgspec.json.encode({"link": link}) + b"\n"

    return answer


def with_timeout(tmp_path: Path, timeout: float = 0.1) -> Host:
    made = host(tmp_path)
    probing = Probing(timeout=Duration(timeout), period=Duration(0.01))
    target = msgspec.structs.replace(made.config.target, control=str(tmp_path / "control.sock"))
    return Host(msgspec.structs.replace(made.config, probing=probing, target=target), services=made.services)


def test_agent_that_does_not_reconnect_fails(tmp_path: Path, speaking: Callable[..., Path]) -> None:
    speaking(linked(True, False))
    probes, _ = baseline(with_timeout(tmp_path), wait=True, by_job=True)
    with pytest.raises(RejectedError, match=r"did not pass probe cloud .* not connected: connection refused"):
        verify(with_timeout(tmp_path), "v0.2.0", probes)


def test_agent_may_lose_its_session_again(tmp_path: Path, speaking: Callable[..., Path]) -> None:
    speaking(linked(False, True, False))
    made = with_timeout(tmp_path, timeout=30)
    verify(made, "v0.2.0", made.probes(Status()))


def test_job_does_not_replace_a_disconnected_agent(tmp_path: Path, speaking: Callable[..., Path]) -> None:
    speaking(linked(False))
    with pytest.raises(RejectedError, match="the agent is not connected"):
        baseline(with_timeout(tmp_path), wait=True, by_job=True)
    assert baseline(with_timeout(tmp_path), wait=True) == ((), ("cloud",))


def test_host_that_has_not_joined_needs_no_connection(tmp_path: Path, speaking: Callable[..., Path]) -> None:
    speaking(linked(False, node=""))
    assert baseline(with_timeout(tmp_path), wait=True, by_job=True) == ((), ("cloud",))

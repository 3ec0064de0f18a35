"""The network between etcd members: a TCP proxy in front of each peer port that knows which member connects."""

import contextlib
import os
import socket
import struct
import threading
import time
from collections.abc import Callable, Mapping

from tests.support.servers.processes import free_ports

_SOCK_DIAG, _BY_FAMILY = 4, 20


class Links:
    """Links that a test can slow down or cut. `pids` returns the process ID of each running member, by name."""

    def __init__(self, pids: Callable[[], Mapping[str, int]]) -> None:
        self._pids = pids
        self._listeners: list[socket.socket] = []
        self.rates: dict[str, int] = {}
        """The bytes per second of each connection between this member and another."""
        self.cut: set[frozenset[str]] = set()
        """The pairs of members that cannot reach each other."""
        self.frozen: set[frozenset[str]] = set()
        """The pairs of members whose connections stay open but deliver nothing."""
        self.firewalled: set[str] = set()
        """The members that keep their connections but get no new ones."""

    def route(self, name: str, port: int) -> int:
        """Return a new port that leads to this member's peer port."""
        listener = socket.create_server(("127.0.0.1", free_ports(1)[0]))
        self._listeners.append(listener)
        _in_thread(self._accept, listener, name, port)
        return listener.getsockname()[1]

    def heal(self) -> None:
        self.rates, self.cut, self.frozen, self.firewalled = {}, set(), set(), set()

    def close(self) -> None:
        self.heal()
        for listener in self._listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener, name, port):
        with contextlib.suppress(OSError):
            while True:
                _in_thread(self._connect, listener.accept()[0], name, port)

    def _connect(self, near, name, port):
        with near, contextlib.suppress(OSError):
            pair = frozenset((name, self._caller(near)))
            if pair in self.cut or pair & self.firewalled or name not in self._pids():
                time.sleep(0.5)  # or etcd would retry ten times a second
                return
            with socket.create_connection(("127.0.0.1", port)) as far:
                back = _in_thread(self._copy, far, near, pair)
                self._copy(near, far, pair)
                back.join()

    def _copy(self, source, sink, pair):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(8192)) and pair not in self.cut:
                if "" not in pair and (rates := [rate for name, rate in self.rates.copy().items() if name in pair]):
                    time.sleep(len(data) / min(rates))
                while pair in self.frozen:
                    time.sleep(0.1)
                sink.sendall(data)
        for one in (source, sink):
            with contextlib.suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)

    def _caller(self, connection):
        """Return the member that owns the other end, or an empty string if it is another process."""
        wanted = f"socket:[{_inode_of_peer(connection)}]"
        for name, pid in self._pids().items():
            for descriptor in os.listdir(f"/proc/{pid}/fd"):
                with contextlib.suppress(OSError):
                    if os.readlink(f"/proc/{pid}/fd/{descriptor}") == wanted:
                        return name
        return ""


def _inode_of_peer(connection):
    """Ask the kernel for the socket at the other end; see sock_diag(7). /proc/net/tcp is too slow to read."""
    loopback = socket.inet_aton("127.0.0.1")
    ends = struct.pack("!HH16s16s", connection.getpeername()[1], connection.getsockname()[1], loopback, loopback)
    request = struct.pack("=BBHi", socket.AF_INET, socket.IPPROTO_TCP, 0, -1) + ends + struct.pack("=Iq", 0, -1)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHHQ", 16 + len(request), _BY_FAMILY, 1, 0) + request)
        kind, inode = struct.unpack_from("=4xH78xI", kernel.recv(4096))
    if kind != _BY_FAMILY:
        raise ConnectionAbortedError
    return inode


def _in_thread(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread

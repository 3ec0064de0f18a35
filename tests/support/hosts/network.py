"""A network namespace with only a loopback interface, so that a test host can use the ports that users do."""

import contextlib
import ctypes
import os
import select
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

_CLONE_NEWNET = 0x40000000


class Network:
    """A network namespace with no route out. `forward` exposes a test's server inside at the same loopback address."""

    def __init__(self):
        self._listeners = []
        # A namespace is per thread, so this thread creates every socket and process that must be inside.
        self._thread = ThreadPoolExecutor(1)
        self.path = self.call(_unshare)
        """The namespace's path for `nsenter --net`, valid until `close`."""

    def call(self, function, *arguments, **named):
        """Call the function inside the namespace and return its result."""
        return self._thread.submit(function, *arguments, **named).result()

    def forward(self, address):
        """Relay connections to ``HOST:PORT`` inside the namespace to the same address outside."""
        host, _, port = address.rpartition(":")
        if all(listener.getsockname() != (host, int(port)) for listener in self._listeners):
            self._listeners.append(self.call(socket.create_server, (host, int(port))))
            threading.Thread(target=_accept, args=(self._listeners[-1],), daemon=True).start()

    def close(self):
        while self._listeners:
            with self._listeners.pop() as listener:
                listener.shutdown(socket.SHUT_RDWR)  # wakes the thread in accept
        self._thread.shutdown()


def _unshare():
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return Path(f"/proc/{os.getpid()}/task/{threading.get_native_id()}/ns/net")


def _accept(listener):
    with contextlib.suppress(OSError):
        while True:
            threading.Thread(target=_relay, args=(listener.accept()[0],), daemon=True).start()


def _relay(inside):
    with contextlib.suppress(OSError), inside, socket.create_connection(inside.getsockname()) as outside:
        peers = {inside: outside, outside: inside}
        while peers:
            for source in select.select(list(peers), [], [])[0]:
                if data := source.recv(65536):
                    peers[source].sendall(data)
                else:
                    peers.pop(source).shutdown(socket.SHUT_WR)

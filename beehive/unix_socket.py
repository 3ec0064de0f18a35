"""A one-line request and response over a UNIX socket, with the peer identified by the kernel."""

import contextlib
import os
import socket
import struct
import time
from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct

from beehive.errors import RuntimeFailedError, UnavailableError

MAX_RESPONSE_BYTES = 256 * 1024
"""The maximum size of a response, in bytes."""
_SO_PEERGROUPS = 59
_CREDENTIALS = struct.Struct("3i")
_BACKLOG = 16


class Peer(Struct, frozen=True):
    """The credentials that the other process had when it connected (SO_PEERCRED and SO_PEERGROUPS, see unix(7))."""

    pid: int
    uid: int
    groups: frozenset[int]


def peer_of(connection: socket.socket) -> Peer:
    """Return the credentials of the process at the other end. Raises OSError."""
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, uid, gid = _CREDENTIALS.unpack(credentials)
    packed_groups = b""
    with contextlib.suppress(OSError):  # on an old kernel, or with more than 256 groups, only the primary group counts
        packed_groups = connection.getsockopt(socket.SOL_SOCKET, _SO_PEERGROUPS, 1024)
    return Peer(pid, uid, frozenset((gid, *(number for (number,) in struct.iter_unpack("i", packed_groups)))))


def listen(path: Path, *, group: int | None = None) -> socket.socket:
    """Listen at `path` with mode 0600, or 0660 if a group is given. A stale socket file is replaced.

    Raises RuntimeFailedError if another process listens there, and OSError if the socket cannot be created.
    """
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    if is_served(path):
        raise RuntimeFailedError(f"Another process serves {path}; give each agent on this host its own control.socket")
    with contextlib.suppress(FileNotFoundError):
        path.unlink()
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
    try:
        before = os.umask(0o177)  # so that the socket is never accessible to others
        try:
            with _short(path) as place:
                listener.bind(place)
        finally:
            os.umask(before)
        if group is not None:
            os.chown(path, -1, group)
            path.chmod(0o660)
        listener.listen(_BACKLOG)
    except OSError:
        listener.close()
        raise
    return listener


def is_served(path: Path) -> bool:
    """Return whether a process listens at `path`."""
    try:
        _connected(path, 1.0).close()
    except UnavailableError:
        return False
    return True


def ask(path: Path, line: bytes, timeout: float) -> tuple[bytes, Peer]:
    """Send one line, and return the response line without its newline and the peer. Raises UnavailableError."""
    deadline = time.monotonic() + timeout
    try:
        with _connected(path, timeout) as connection:
            peer = peer_of(connection)
            # the peer may have responded and closed without reading everything
            with contextlib.suppress(ConnectionError):
                connection.sendall(line + b"\n")
            answer = b""
            while not answer.endswith(b"\n"):
                connection.settimeout(max(0.01, deadline - time.monotonic()))
                piece = connection.recv(65536)
                if not piece or len(answer) > MAX_RESPONSE_BYTES:
                    raise UnavailableError(f"{path} sent an incomplete response")
                answer += piece
    except OSError as error:
        raise UnavailableError(f"{path} did not respond: {error.strerror or error}") from None
    return answer[:-1], peer


def _connected(path: Path, timeout: float) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    connection.settimeout(timeout)
    try:
        with _short(path) as place:
            connection.connect(place)
    except OSError as error:
        connection.close()
        raise UnavailableError(f"cannot connect to {path}: {error.strerror or error}") from None
    return connection


@contextlib.contextmanager
def _short(path: Path) -> Iterator[str]:
    """Yield a path to the socket through a descriptor of its directory, because the kernel allows only 107 bytes."""
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)

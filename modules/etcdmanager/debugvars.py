"""Read what etcd shows only over HTTP: the followers' progress, a member's flags, and its connections to its peers.

The leader's `/debug/vars` is the only way to get a learner's progress without attempting to promote it.
"""

import asyncio
import contextlib
import re
from urllib.parse import urlsplit

import anyio
import msgspec
from msgspec import Struct

from beehive.errors import RejectedError
from modules.etcdmanager.config import Config
from modules.etcdmanager.snapshot import Member, Progress
from modules.etcdmanager.tls_diagnosis import address, context

_MAX_BYTES = 4 * 1024 * 1024
_ACTIVE_PEER = re.compile(rb'^etcd_network_active_peers\{Local="\w+",Remote="([0-9a-f]+)"} ([0-9])', re.MULTILINE)
_FORCE = re.compile(r"--?force-new-cluster(=(1|t|true))?", re.IGNORECASE)


class _Follower(Struct, frozen=True):
    match: int = 0
    state: str = ""


class _Status(Struct, frozen=True):
    progress: dict[str, _Follower] | None = None


class _Vars(Struct, frozen=True):
    raft: _Status | None = msgspec.field(default=None, name="raft.status")
    cmdline: tuple[str, ...] = ()


_vars = msgspec.json.Decoder(_Vars)


def read(body: bytes) -> Progress | None:
    """Parse the progress from a response body. Return None if it has none, as on followers and learners."""
    try:
        raft = _vars.decode(body).raft
        followers = {int(name, 16): one for name, one in ((raft.progress if raft else None) or {}).items()}
    except (msgspec.MsgspecError, ValueError, RecursionError):
        return None
    if not followers:
        return None
    snapshot = frozenset(name for name, one in followers.items() if one.state == "StateSnapshot")
    return Progress({name: one.match for name, one in followers.items()}, snapshot)


def urls(leader: Member, config: Config) -> list[str]:
    """Return the base URLs at which to request the leader's `/debug/vars`."""
    if not config.http_url:
        return list(leader.client_urls)
    hosts = [urlsplit(url).hostname or "" for url in leader.client_urls[:1]]
    return [config.http_url.replace("{host}", f"[{host}]" if ":" in host else host) for host in hosts]


async def progress(leader: Member, config: Config) -> tuple[Progress | None, str]:
    """Fetch the progress from the leader. On failure, return None and the reason."""
    why = "the leader has no client URL"
    for url in urls(leader, config):
        try:
            with anyio.fail_after(float(config.probe_timeout)):
                found = read(await _get(url, "/debug/vars", config))
        except RejectedError as refused:
            why = refused.reason
        except TimeoutError:
            why = f"{url} did not respond in {float(config.probe_timeout):g} s"
        except (OSError, ValueError, asyncio.IncompleteReadError) as error:
            why = f"{url}: {getattr(error, 'strerror', None) or repr(error)}"
        else:
            if found:
                return found, ""
            why = f"{url}/debug/vars does not show the followers' progress"
    return None, why


async def peers_and_flag(url: str, config: Config, seconds: float) -> tuple[frozenset[int] | None, bool]:
    """Return the members to which this one is connected, if it shows them, and whether it has --force-new-cluster."""
    connected, forces = None, False
    with contextlib.suppress(OSError, ValueError, msgspec.MsgspecError), anyio.move_on_after(seconds):
        if peers := _ACTIVE_PEER.findall(await _get(url, "/metrics", config)):
            connected = frozenset(int(member, 16) for member, active in peers if active != b"0")
            forces = any(map(_FORCE.fullmatch, _vars.decode(await _get(url, "/debug/vars", config)).cmdline))
    return connected, forces


async def _get(url: str, path: str, config: Config) -> bytes:
    parts = address(url)
    own = context(config) if parts.scheme == "https" else None
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port, ssl=own)
    try:
        writer.write(f"GET {path} HTTP/1.0\r\nHost: {parts.netloc}\r\n\r\n".encode())
        response = await _all(reader)
    finally:
        writer.close()
    head, _, body = response.partition(b"\r\n\r\n")
    return body if b" 200 " in head.split(b"\r\n", 1)[0] + b" " else b""


async def _all(reader: asyncio.StreamReader) -> bytes:
    """Read until the end of the stream. Return no data if the response exceeds 4 MiB."""
    parts = bytearray()
    while chunk := await reader.read(65536):
        parts += chunk
        if len(parts) > _MAX_BYTES:
            return b""
    return bytes(parts)

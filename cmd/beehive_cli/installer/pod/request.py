"""The content of the Pod's projected volume."""

import re
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec import Struct

from beehive.documents import decode
from beehive.errors import RejectedError
from beehive.files import read_bytes, read_text

_FILE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")


class DesiredState(Struct, frozen=True, kw_only=True):
    """What the chart asks of each host. Each edit is a new Secret, so it arrives only as the Pods are replaced."""

    config: dict[str, Any] = {}
    """The settings for the drop-in."""
    files: dict[str, str] = {}
    """The text of each file to deliver, by name."""
    uninstall: bool = False


class Pod(NamedTuple):
    """The Pod for which the installer runs."""

    node: str
    uid: str
    request: DesiredState
    token: str
    """The CA's digest and the ServiceAccount token, in the form of a join token. It is empty for an uninstallation."""

    def __repr__(self) -> str:
        return f"Pod(node={self.node!r})"

    @property
    def ca(self) -> str:
        """The hex SHA-256 digest of the hub's CA certificate."""
        return self.token.partition(".")[0]


def read(directory: Path, node: str) -> Pod:
    """Read the whole volume at once, because it disappears with the Pod. Raises RejectedError or OSError."""
    try:
        request = msgspec.json.decode(read_bytes(directory / "request"), type=DesiredState)
    except msgspec.MsgspecError as error:
        raise RejectedError(f"the request in the Pod's volume is invalid: {error}") from None
    for name in request.files:
        if not _FILE_NAME.fullmatch(name):
            raise RejectedError(f"agent.files: {name[:100]!r} is not a file name; write one like cosign.pub")
    parts = () if request.uninstall else ("ca", "token")
    token = ".".join(decode(read_bytes(directory / name)).strip() for name in parts)
    return Pod(node, read_text(directory / "uid"), request, token)

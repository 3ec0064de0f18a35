"""What `beehive edge join` and `beehive edge install` share: the token, the settings and the request."""

import asyncio
import os
from pathlib import Path
from socket import gethostname

from beehive.documents import DocumentError, read_text
from beehive.errors import RejectedError
from beehive_cli.serve.command import load_settings
from modules.edgehub.config import Config as Uplink

TOKEN_VARIABLE = "BEEHIVE_JOIN_TOKEN"  # noqa: S105 - a name, not a secret


def own_name() -> str:
    """Return the default name of this host's Node."""
    return gethostname().lower()


def uplink(file: str | None) -> Uplink:
    """Return the `edgehub` section of the agent's settings."""
    settings: Uplink = load_settings(file, {})["edgehub"]
    return settings


def token(file: Path | None) -> str:
    """Read the join token from a file or the environment. An argument would be visible to other processes."""
    if file is not None:
        try:
            with file.open("rb") as opened:
                return read_text(opened)
        except DocumentError:
            raise RejectedError(f"{file} is too large to hold a join token. Create one: beehive token create") from None
    if TOKEN_VARIABLE in os.environ:
        return os.environ[TOKEN_VARIABLE].strip()
    raise RejectedError(
        "A join token is needed: --token-file FILE, or $BEEHIVE_JOIN_TOKEN. Create one: beehive token create"
    )


def join_cloud(url: str, secret: str, node: str, settings: Uplink) -> str:
    """Get this host's certificate, and return a sentence that says so."""
    from modules.edgehub.join import join  # noqa: PLC0415 - only joining needs certificates

    directory = Path(settings.identity)
    asyncio.run(join(url, secret, node, directory, proxy=settings.proxy, ca_file=settings.ca_file))
    return f"{node} has joined {url}; its identity is in {directory}."

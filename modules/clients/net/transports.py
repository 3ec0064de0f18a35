"""Closes asyncio's transports in the same way on every supported Python."""

import asyncio
import contextlib


def abort(transport: asyncio.WriteTransport) -> None:
    """Close a connection at once, without the TLS shutdown. Do nothing if it is closed already."""
    # In early releases of Python 3.11, a TLS transport that was closed twice has dropped its protocol, and raises.
    with contextlib.suppress(AttributeError):
        transport.abort()

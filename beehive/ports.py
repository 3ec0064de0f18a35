"""Binds the TCP ports of Beehive's servers."""

import errno
import socket

_ANY_IPV4 = "0.0.0.0"  # noqa: S104
_ANY_IPV6 = "::"


def bind(address: str, port: int) -> socket.socket:
    """Return a bound socket that does not listen yet. Raise OSError.

    As in Kubernetes' own components, `0.0.0.0` and `::` both mean every address of each family that the kernel has.
    """
    if address not in (_ANY_IPV4, _ANY_IPV6):
        return _bound(address, port)
    try:
        return _bound(_ANY_IPV6, port)
    except OSError as error:
        if error.errno in (errno.EADDRINUSE, errno.EACCES):
            raise
        return _bound(_ANY_IPV4, port)


def _bound(address: str, port: int) -> socket.socket:
    # IPPROTO_TCP is explicit because asyncio sets TCP_NODELAY only on sockets that have it.
    bound = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if address == _ANY_IPV6:
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        bound.bind((address, port))
    except OSError:
        bound.close()
        raise
    return bound

"""Gets a host's certificate with the Pod's token, when the host needs one."""

import asyncio
import random
import time
from pathlib import Path
from typing import Any

from beehive.backoff import doubling
from beehive.errors import RejectedError, UnavailableError
from beehive_cli.installer.host import print_progress
from beehive_cli.installer.pod.request import Pod
from modules.edgehub import identity, renewal
from modules.edgehub.config import Config as Uplink
from modules.edgehub.join import join


def has_identity(pod: Pod, uplink: Uplink) -> bool:
    """Return whether the host has a certificate of the Pod's Node. A cloned disk has that of another."""
    directory = Path(uplink.identity)
    return identity.read_or_none(directory).node == pod.node and (directory / identity.PAIR).exists()


def require_this_cloud(pod: Pod, uplink: Uplink) -> None:
    """Raise RejectedError if the host's own settings and identity are those of another cloud."""
    own_identity = identity.read_or_none(Path(uplink.identity))
    cluster_servers: Any = pod.request.config.get("edgehub", {}).get("servers", ())
    has_foreign_identity = bool(own_identity.node) and own_identity.ca != pod.ca
    # Another CA alone proves nothing, because this cloud's CA may have been replaced.
    if has_foreign_identity and set(uplink.servers).isdisjoint(cluster_servers):
        raise RejectedError(
            f"this host has joined another cloud, at {', '.join(uplink.servers)}. Nothing was changed. "
            "To take it over, remove edgehub.servers from its edge.yaml"
        )


def join_hub(pod: Pod, uplink: Uplink) -> None:
    """Get a new certificate. An existing one stays if that fails. Raises RejectedError or UnavailableError."""
    errors = []
    for url in renewal.places(uplink.cloud, uplink.servers):
        try:
            directory = Path(uplink.identity)
            asyncio.run(join(url, pod.token, pod.node, directory, proxy=uplink.proxy, ca_file=uplink.ca_file))
        except UnavailableError as error:
            errors.append(error.reason)
        else:
            print_progress(f"{pod.node} has joined {url}")
            return
    raise UnavailableError("; ".join(errors))


def join_when_reachable(pod: Pod, uplink: Uplink, timeout: float) -> None:
    """Like `join_hub`, but retry for `timeout` seconds: the hub may be starting, or busy with other hosts."""
    deadline = time.monotonic() + timeout
    for delay in doubling(1.0, 10.0):
        try:
            join_hub(pod, uplink)
        except UnavailableError as error:
            if time.monotonic() >= deadline:
                raise UnavailableError(f"this host cannot join: {error}") from None
            time.sleep(delay * random.uniform(0.5, 1.0))  # noqa: S311 - spreads the hosts' retries
        else:
            return

"""Fetch a manifest with the shared registry client, within a time limit."""

from functools import partial
from pathlib import Path

import anyio

from beehive.errors import RejectedError, UnavailableError
from modules.clients import oci
from modules.clients.oci import registry
from modules.clients.oci.credentials import canonical, credentials_for
from modules.digests.config import Config
from modules.digests.manifest import RegistryResponse

_CONNECT_SHARE = 0.45
"""The share of the timeout for TCP connect, and again for TLS. httpx leaks connections cancelled mid-handshake."""
_FIELD = "spec.imageDigestGatter.registryAPI.token"
_SETTING = "digests.authFile"


async def fetch_manifest(host: str, repository: str, tag: str, token: str, config: Config) -> RegistryResponse:
    """Return the registry's manifest. Raise UnavailableError (transient) or RejectedError (permanent)."""
    ca_file = config.ca_file
    timeout = config.timeout
    login = None
    if config.auth_file and not token:
        login = partial(credentials_for, host, Path(config.auth_file), repository, _SETTING)
    endpoint = registry.Endpoint(
        address=canonical(host),
        tls=registry.Tls(ca_files=(Path(ca_file),), system_cas=False) if ca_file else registry.Tls(),
        token=token,
        login=login,
        missing_login=f"set {_FIELD} or {_SETTING}",
        denied_login=f"check {_SETTING if login else _FIELD}",
        connect_timeout=timeout * _CONNECT_SHARE,
        read_timeout=timeout,
    )
    try:
        with anyio.fail_after(timeout):
            async with (
                registry.opened(endpoint, repository) as client,
                client.get(f"manifests/{tag}", {"Accept": oci.ACCEPT}) as response,
            ):
                body = await registry.read_bounded(response, oci.MAX_MANIFEST_BYTES)
    except TimeoutError:
        raise UnavailableError(f"Registry {host} did not respond within {timeout:g} s.") from None
    except registry.ImageNotFoundError:
        raise RejectedError(f"Registry {host} has no {repository}:{tag}.") from None
    headers = response.headers
    return RegistryResponse(headers.get("content-type", ""), headers.get("docker-content-digest", ""), body)

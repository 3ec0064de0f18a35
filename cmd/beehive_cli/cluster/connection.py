"""Connect an operator command to the API server."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from beehive.errors import UnavailableError
from modules.clients.kube.client import Client
from modules.clients.kube.config import Config
from modules.clients.kube.connection import Connection


@asynccontextmanager
async def reached(api: Config) -> AsyncIterator[Client]:
    """Open a client for the configured API server. If the server never responds, add advice to the error."""
    async with Connection(api) as connection:
        client = Client(connection, float(api.request_timeout))
        try:
            yield client
        except UnavailableError as error:
            status_codes = {code for _, code in client.calls}
            has_never_responded = status_codes == {"none"}
            if not has_never_responded:
                raise
            text = f"{error.reason[:1].upper()}{error.reason[1:]}"
            hint = "Check that it is running, and that the kubeconfig or --config FILE names the right server."
            raise UnavailableError(f"{text}. {hint}") from None

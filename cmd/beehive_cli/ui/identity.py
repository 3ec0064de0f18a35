"""Which cluster the page shows, and as whom it acts."""

import contextlib
import os

import msgspec
from msgspec import Struct

from beehive.errors import BeehiveError
from modules.clients.kube import kubeconfig
from modules.clients.kube.client import Client
from modules.clients.kube.config import Config
from modules.clients.kube.responses import succeeded

_REVIEWS = "/apis/authentication.k8s.io/v1/selfsubjectreviews"


class Identity(Struct, frozen=True):
    """The names that the header and every confirmation show."""

    cluster: str
    user: str


class _User(Struct, frozen=True):
    username: str


class _Status(Struct, frozen=True, rename="camel"):
    user_info: _User


class _Review(Struct, frozen=True):
    status: _Status


async def identify(client: Client, config: Config) -> Identity:
    """Return the kubeconfig's name for the cluster, and the user's name according to the API server.

    An API server before 1.28 does not tell, and the kubeconfig's name for the user stands in.
    """
    files = [] if config.server else kubeconfig.files(config.kubeconfig, os.environ)
    selection = kubeconfig.select(files, config.context)
    cluster, user = (selection.cluster_name, selection.user_name) if selection else ("", "")
    with contextlib.suppress(BeehiveError, msgspec.MsgspecError):
        reply = await client.create(_REVIEWS, b'{"apiVersion":"authentication.k8s.io/v1","kind":"SelfSubjectReview"}')
        if succeeded(reply):
            user = msgspec.json.decode(reply.body, type=_Review).status.user_info.username
    server_address = client.where.rpartition(" ")[2]  # The description of the API server ends with its URL.
    return Identity(cluster or server_address, user or "an unknown user")

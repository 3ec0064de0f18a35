"""Reads the registry logins of an ImagePrePullJob from its pull Secrets.

The job's creator may have no right to read these Secrets. So only those that an administrator has offered are used, a
login is returned only for an image of its own registry, and no error reveals anything about another Secret.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import product

import msgspec
from msgspec import Struct

from beehive.api.objects.meta import ObjectMeta
from beehive.errors import RejectedError, UnavailableError
from beehive.messages.logins import Logins, ReadLogins, RegistryLogin
from modules.clients.kube.client import Client
from modules.clients.kube.responses import error_message, is_missing, succeeded
from modules.clients.oci import credentials
from modules.clients.oci.credentials import Credentials
from modules.clients.oci.reference import Repository, parse_repository

LABEL = "beehive/pull-secret"
_TYPE = "kubernetes.io/dockerconfigjson"
_LEGACY_TYPE = "kubernetes.io/dockercfg"
_KEYS = {_TYPE: ".dockerconfigjson", _LEGACY_TYPE: ".dockercfg"}
_REFERENCE = re.compile(r"([a-z0-9][-a-z0-9]{0,62})/([a-z0-9][-.a-z0-9]{0,252})")
_NAMESPACES = "the chart's pullSecrets.namespaces"


class _Secret(Struct, frozen=True):
    metadata: ObjectMeta
    type: str = ""
    data: dict[str, bytes] = {}


async def read_logins(client: Client, namespaces: Sequence[str], request: ReadLogins) -> Logins:
    """Return the logins for the job's repositories, or why one of its Secrets cannot be used."""
    try:
        secrets = [await _read(client, namespaces, reference) for reference in request.secrets]
        repositories = dict.fromkeys(map(parse_repository, request.images))
    except (RejectedError, UnavailableError) as error:
        return Logins(problem=error.reason, is_transient=isinstance(error, UnavailableError))
    logins = [
        login for repository, secret in product(repositories, secrets) for login in logins_for(repository, secret)
    ]
    return Logins(items=tuple(dict.fromkeys(logins)))


def logins_for(repository: Repository, secret: Mapping[str, Credentials]) -> Iterator[RegistryLogin]:
    """Yield a Secret's logins for a repository, longest key first."""
    for key in sorted(secret, key=len, reverse=True):
        if credentials.applies_to(key, repository.host, repository.path):
            yield RegistryLogin(repository=repository.name, **msgspec.structs.asdict(secret[key]))


async def _read(client: Client, namespaces: Sequence[str], reference: str) -> dict[str, Credentials]:
    """Return the logins in the Secret `NAMESPACE/NAME`, if its namespace is allowed and it has the label."""
    if not (parts := _REFERENCE.fullmatch(reference)):
        raise RejectedError(f"{reference[:100]!r} in imageSecrets is not of the form NAMESPACE/NAME")
    namespace, name = parts.groups()
    if namespace not in namespaces:
        raise RejectedError(
            f"the Secret {reference} is not in a namespace for pull Secrets; "
            f"add {namespace} to {_NAMESPACES} (informer.pullSecretNamespaces)"
        )
    reply = await client.get(f"/api/v1/namespaces/{namespace}/secrets/{name}")
    if reply.status == 403:
        raise RejectedError(
            f"Beehive may not read Secrets in {namespace}; add it to {_NAMESPACES}, which creates a Role"
        )
    if not (succeeded(reply) or is_missing(reply)):
        raise UnavailableError(f"the Secret {reference} cannot be read: {error_message(reply)}")
    try:
        secret = None if is_missing(reply) else msgspec.json.decode(reply.body, type=_Secret)
    except msgspec.MsgspecError:
        raise UnavailableError(f"the API server's response for the Secret {reference} cannot be decoded") from None
    if secret is None or (secret.metadata.labels or {}).get(LABEL) != "true":
        raise RejectedError(
            f"the Secret {reference} is missing or not labelled; "
            f"run: kubectl -n {namespace} label secret {name} {LABEL}=true"
        )
    if secret.type not in _KEYS:
        raise RejectedError(f"the Secret {reference} is not a {_TYPE}; use kubectl create secret docker-registry")
    try:
        return credentials.entries(secret.data.get(_KEYS[secret.type], b""), is_legacy=secret.type == _LEGACY_TYPE)
    except ValueError as error:
        raise RejectedError(f"the Secret {reference} cannot be used: {error}") from None

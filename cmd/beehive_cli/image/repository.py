"""Reads and writes one repository, in a registry or in an OCI layout."""

import fcntl
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Protocol

import msgspec

from beehive.errors import RejectedError
from beehive.files import MAX_LARGE_BYTES, read_bytes
from beehive_cli.image.logins import find_login
from modules.clients.images.images import Images
from modules.clients.images.layout import read_layout
from modules.clients.images.registry import RegistryImages
from modules.clients.images.request import Limits
from modules.clients.images.sources import Access
from modules.clients.oci import MANIFEST, registry
from modules.clients.oci.layout import NAMES, blob_name, is_name
from modules.clients.oci.model import Descriptor
from modules.clients.oci.reference import Repository, content_digest

_, _REF_NAME = NAMES


class Writer(Protocol):
    """Adds to a repository. Methods raise RejectedError, UnavailableError or OSError."""

    async def put_blob(self, blob: Descriptor, data: bytes) -> None:
        """Store a blob."""

    async def put_manifest(self, tag: str, body: bytes, media_type: str = MANIFEST) -> None:
        """Store a manifest or an index whose parts are present, and point the tag at it, if there is one."""


class Location(msgspec.Struct, frozen=True, kw_only=True):
    """Where a repository is, and how to reach it."""

    repository: Repository
    layout: Path | None = None
    plain_http: bool = False
    ca_file: Path | None = None
    auth_file: Path | None = None
    names_in_full: bool = False
    """Whether the repository's first image in a layout is named with the repository, and not by its tag alone."""


def describe(media_type: str, data: bytes) -> Descriptor:
    """Return the descriptor of a blob."""
    return Descriptor(media_type, content_digest(data), len(data))


def create_layout(directory: Path) -> None:
    """Make an empty OCI layout, unless the directory already has content."""
    if not directory.exists() or not any(directory.iterdir()):
        (directory / "blobs/sha256").mkdir(parents=True)
        (directory / "oci-layout").write_text('{"imageLayoutVersion":"1.0.0"}')
        (directory / "index.json").write_text('{"schemaVersion":2,"manifests":[]}')


@asynccontextmanager
async def opened(location: Location) -> AsyncIterator[tuple[Images, Writer]]:
    """Yield the repository's reader and writer."""
    repository = location.repository
    limits = Limits()
    if location.layout:
        if not (location.layout / "index.json").is_file():
            raise RejectedError(f"{location.layout} is not an OCI layout, because it has no index.json.")
        writer = _LayoutWriter(location.layout, repository, names_in_full=location.names_in_full)
        yield read_layout(location.layout, repository, limits), writer
        return
    endpoint = registry.Endpoint(
        address=repository.address,
        plain_http=(repository.address,) if location.plain_http else (),
        tls=registry.Tls(ca_files=(location.ca_file,) if location.ca_file else ()),
        login=lambda: find_login(repository.address, repository.path, location.auth_file),
        will_push=True,
        missing_login="log in with docker or skopeo, or name a file with a login in --auth-file",
        denied_login="use a login that may pull from and push to this repository",
        missing_tls="pass --plain-http if that is intended",
        missing_ca="pass --ca-file",
        read_timeout=120,
    )
    async with registry.opened(endpoint, repository.path) as client:
        yield RegistryImages(endpoint.name, repository.path, Access(), limits, client), _RegistryWriter(client)


class _RegistryWriter:
    def __init__(self, client: registry.RegistryHttp) -> None:
        self._client = client

    async def put_blob(self, blob: Descriptor, data: bytes) -> None:
        upload = await self._client.send("POST", "blobs/uploads/", b"")
        address = f"{upload}{'&' if '?' in upload else '?'}digest={blob.digest}"
        await self._client.send("PUT", address, data)

    async def put_manifest(self, tag: str, body: bytes, media_type: str = MANIFEST) -> None:
        await self._client.send("PUT", f"manifests/{tag or content_digest(body)}", body, media_type)


class _LayoutWriter:
    def __init__(self, directory: Path, repository: Repository, *, names_in_full: bool) -> None:
        self._directory = directory
        self._repository = repository
        self._names_in_full = names_in_full

    async def put_blob(self, blob: Descriptor, data: bytes) -> None:
        self._replace(self._directory / blob_name(blob.digest), data)

    async def put_manifest(self, tag: str, body: bytes, media_type: str = MANIFEST) -> None:
        manifest = describe(media_type, body)
        await self.put_blob(manifest, body)
        if not tag:
            return
        lock = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self._tag(tag, manifest)
        finally:
            os.close(lock)

    def _tag(self, tag: str, manifest: Descriptor) -> None:
        """Name the manifest as the layout names this repository's images: in full, or by the tag alone."""
        file = self._directory / "index.json"
        index = msgspec.json.decode(read_bytes(file, limit=MAX_LARGE_BYTES))
        names = [name for entry in index["manifests"] for name in _names(entry)]
        name = self._name_for(tag, names)
        entry = {"mediaType": manifest.media_type, "digest": manifest.digest, "size": manifest.size}
        others = [listed for listed in index["manifests"] if not {name, tag} & set(_names(listed))]
        index["manifests"] = [*others, {**entry, "annotations": {_REF_NAME: name}}]
        self._replace(file, msgspec.json.encode(index))

    def _name_for(self, tag: str, names: list[str]) -> str:
        """Return the name of a tag in a layout that already has these names.

        If the layout already names an image of this repository in full, the same spelling is used. Otherwise
        `names_in_full` decides, except that a bare tag which exists already keeps its name.
        """
        own_name = next(filter(self._is_own, names), "")
        spelling_of_repository, _, _ = own_name.rpartition(":")
        if spelling_of_repository:
            return f"{spelling_of_repository}:{tag}"
        if self._names_in_full and tag not in names:
            return f"{self._repository.name}:{tag}"
        return tag

    def _is_own(self, name: str) -> bool:
        """Return whether a name in the layout's index is a full name in this repository, with any tag."""
        return is_name(name, self._repository, name.rpartition(":")[2])

    def _replace(self, file: Path, data: bytes) -> None:
        """Write a file atomically, because a hub may be serving the layout. It gets the permissions of index.json."""
        temporary = file.with_name(f".{file.name}.{os.getpid()}.new")
        try:
            with temporary.open("wb") as opened_file:
                opened_file.write(data)
                opened_file.flush()
                os.fchmod(opened_file.fileno(), (self._directory / "index.json").stat().st_mode & 0o666)
                os.fsync(opened_file.fileno())
            temporary.replace(file)
        finally:
            temporary.unlink(missing_ok=True)


def _names(entry: dict[str, Any]) -> list[str]:
    annotations = entry.get("annotations") or {}
    return [annotations[key] for key in NAMES if annotations.get(key)]

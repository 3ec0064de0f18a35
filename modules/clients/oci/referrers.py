"""Lists the manifests that are attached to an image, through all pages of a registry's referrers API."""

from typing import Final

import msgspec

from beehive.errors import RejectedError
from modules.clients import oci
from modules.clients.oci.documents import decode
from modules.clients.oci.model import Listing
from modules.clients.oci.registry import ImageNotFoundError, RegistryHttp, read_bounded

_MAX_PAGES: Final = 256


async def referrers_index(client: RegistryHttp, digest: str, limit: int = oci.MAX_MANIFEST_BYTES) -> bytes:
    """Return one index of all referrers, of at most `limit` bytes.

    Raises ImageNotFoundError if the registry lacks this API, another RejectedError if the list cannot be read to its
    end, or UnavailableError.
    """
    entries: list[msgspec.Raw] = []
    path = f"referrers/{digest}"
    for page in range(1, _MAX_PAGES + 1):
        try:
            async with client.get(path, {"Accept": oci.INDEX}) as response:
                body = await read_bounded(response, limit)
            entries += decode(Listing[msgspec.Raw], body, f"The list of {client.name}").manifests or ()
        except RejectedError as error:
            if page == 1:  # Registries without the API answer in many ways.
                raise ImageNotFoundError(error.reason) from None
            raise RejectedError(f"Page {page} of the referrers cannot be read: {error.reason}") from None
        if sum(map(len, entries)) > limit:
            break
        path = client.next_page(response)
        if not path:
            return msgspec.json.encode({"schemaVersion": 2, "mediaType": oci.INDEX, "manifests": entries})
    raise RejectedError(f"{client.name} lists more than {_MAX_PAGES} pages or {limit:,} bytes of referrers.")

"""Builds the registry request for the manifest of one tag in one repository."""

from beehive.api.version import image_tag

_DEFAULT_PORT = ":443"


def address(host: str) -> str:
    """Normalise `host[:port]` for comparison: lower case and without the default HTTPS port."""
    return host.lower().removesuffix(_DEFAULT_PORT)


def path(image: str, version: str) -> str:
    """Return the URL path of the manifest for an image and version.

    As in Docker, a single-component name gets the prefix `library/`. The version overrides any tag or digest in
    `image`.
    """
    return f"/v2/{repository(image)}/manifests/{image_tag(version)}"


def repository(image: str) -> str:
    """Return an image's repository path: `registry.io:5000/kubeedge/pause:v1` → `kubeedge/pause`."""
    text = image.partition("@")[0]
    head, colon, tail = text.rpartition(":")
    if colon and "/" not in tail:
        text = head
    first, slash, rest = text.partition("/")
    if slash and ("." in first or ":" in first or first == "localhost" or first != first.lower()):
        return rest
    return text if slash else f"library/{text}"

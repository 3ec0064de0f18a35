"""Read the notifier's URLs, and send a message to one of them with Apprise. No error ever contains a URL."""

import logging
from pathlib import Path
from typing import Any

from beehive.errors import UnavailableError
from beehive.files import read_bytes


def read_urls(file: str) -> list[str]:
    """Return the URLs in the file. Raise UnavailableError if it cannot be read."""
    try:
        return urls_in(read_bytes(Path(file)))
    except OSError as error:
        raise UnavailableError(f"{file} (notifier.urlsFile) cannot be read: {error.strerror}") from None


def urls_in(content: bytes) -> list[str]:
    """Return the lines that are neither empty nor comments."""
    lines = (line.strip() for line in content.decode("utf-8-sig", errors="replace").splitlines())
    return list(dict.fromkeys(line for line in lines if line and not line.startswith("#")))


def is_known(url: str) -> bool:
    """Return whether Apprise understands the URL. Nothing is sent."""
    return _client(url) is not None


def send(url: str, title: str, body: str) -> bool:
    """Send one message, and return whether the service took it. This blocks until Apprise's timeouts."""
    client = _client(url)
    return client is not None and bool(client.notify(title=title, body=body, body_format="text"))


def _client(url: str) -> Any:
    for name in ("apprise", "urllib3"):  # Their log lines may quote a URL.
        logger = logging.getLogger(name)
        logger.propagate = False
        logger.setLevel(logging.CRITICAL + 1)  # This also silences a handler that is attached to the logger itself.
    import apprise  # noqa: PLC0415 - it takes 27 MB, which a cloud without URLs does not need

    client = apprise.Apprise()
    return client if client.add(url) else None

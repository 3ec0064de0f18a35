"""Posts the result of a job's attempt to the cloud (`POST /nodeupgrade`), in case the agent does not start again.

The POST is keadm's last action. It is retried for a limited time, and again after each boot until the cloud responds.
The agent's own report carries the same result in more detail, and the cloud counts the attempt once. Nothing is posted
to KubeEdge's CloudCore (see `Order.is_posted`).
"""

import contextlib
import email.message
import http.client
import io
import logging
import ssl
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import IO
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from beehive.errors import UnavailableError
from beehive.messages.host import AttemptResult
from modules.upgrader.config import Cloud
from modules.upgrader.host.host import Host
from modules.upgrader.redaction import one_line, reason
from modules.upgrader.tool.record import Order

_log = logging.getLogger("beehive.tool")
_NO_CHECK_TIME = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME."""
_ONE_TRY = 15.0
"""The timeout of one request in seconds. The cloud responds within 10."""
_FIRST_PAUSE, _LONGEST_PAUSE = 0.5, 10.0
_SAID = 4096


class _About(Struct, frozen=True):
    """The fields read from the `identity.json` that `beehive edge join` writes."""

    node: str
    cloud: str = ""
    begins: float = 0.0


class Identity(Struct, frozen=True):
    """The node's name, the cloud's URL and the TLS context for connecting to it."""

    node: str
    url: str
    context: ssl.SSLContext


class Word(Struct, frozen=True, rename="pascal"):
    """The request body of `POST /nodeupgrade`, in KubeEdge's format."""

    upgrade_id: str = msgspec.field(name="UpgradeID")
    history_id: str = msgspec.field(name="HistoryID")
    node_name: str
    from_version: str
    to_version: str
    status: str
    reason: str


class Answer(Struct, frozen=True):
    """The cloud's response. Status 0 means that none was received."""

    status: int
    text: str = ""
    wait: float = 0.0
    """The `Retry-After` delay in seconds."""


def word_of(node: str, order: Order, verdict: AttemptResult) -> Word:
    """Convert a result to KubeEdge's format. `HistoryID` identifies the attempt."""
    if verdict.step == "Upgrade":
        status = "upgrade_success"
    else:
        status = f"upgrade_failed_rollback_{'success' if verdict.ok else 'failed'}"
    failed = order.to_version if order.event == "Upgrade" else order.from_version
    return Word(
        upgrade_id=order.job,
        history_id=f"{order.uid}.{order.attempt}",
        node_name=node,
        from_version=order.backup,
        to_version=failed,
        status=status,
        reason=verdict.reason,
    )


def is_final(status: int) -> bool:
    """Return whether a retry is pointless. Only missing responses, 408, 425, 429 and server errors are transient."""
    return not (status == 0 or status in (408, 425, 429) or status >= 500)


def tell(host: Host, order: Order, verdict: AttemptResult, *, now: Callable[[], float] = time.time) -> bool:
    """Post the result until it is accepted, rejected or time runs out. Return False if it should be retried later."""
    try:
        identity = load_identity(host.layout.identity, host.config.cloud, now())
    except UnavailableError as error:
        _log.info("the cloud is not told: %s", error)
        return False
    body = msgspec.json.encode(word_of(identity.node, order, verdict))
    end, pause = time.monotonic() + host.config.cloud.timeout, _FIRST_PAUSE
    while True:
        answer = post(identity, body, min(_ONE_TRY, max(0.1, end - time.monotonic())))
        if is_final(answer.status):
            _say(answer)
            return True
        pause = min(_LONGEST_PAUSE, max(pause, answer.wait))
        if time.monotonic() + pause > end:
            _log.warning("the cloud was not told: %s; the agent's own report will", answer.text)
            return False
        time.sleep(pause)
        pause *= 2


def load_identity(folder: Path, config: Cloud, now: float) -> Identity:
    """Load the node's identity. Raises UnavailableError if the host has not joined or the identity is unusable.

    If the clock is earlier than the start of the node certificate's validity, only the cloud's CA and name are verified
    and validity dates are ignored, as in the agent.
    """
    try:
        about = msgspec.json.decode((folder / "identity.json").read_bytes(), type=_About)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.load_verify_locations(folder / "ca.crt")
        if config.ca_file:
            context.load_verify_locations(config.ca_file)
        context.load_cert_chain(folder / "node.pem")
    except FileNotFoundError:
        raise UnavailableError(f"this host has no identity in {folder}") from None
    except (OSError, ssl.SSLError, msgspec.MsgspecError) as error:
        raise UnavailableError(f"the identity in {folder} cannot be used: {error}") from None
    if now < about.begins:
        context.verify_flags |= ssl.VerifyFlags(_NO_CHECK_TIME)
    url = (config.url or about.cloud).rstrip("/")
    parts = urlsplit(url)
    if parts.scheme != "https" or not parts.hostname:
        raise UnavailableError(f"{folder}/identity.json names no cloud like https://cloud.example.org:10002")
    return Identity(about.node, url, context)


def post(identity: Identity, body: bytes, timeout: float) -> Answer:
    """Send one request, using the environment's proxies and following no redirects. Status 0 means no response."""
    request = urllib.request.Request(  # noqa: S310 - load_identity accepts only https
        f"{identity.url}/nodeupgrade", data=body, headers={"Content-Type": "application/json"}, method="POST"
    )
    opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=identity.context), _Nowhere())
    try:
        with opener.open(request, timeout=timeout) as response:
            return Answer(response.status, _text(response))
    except urllib.error.HTTPError as error:
        text = f"{identity.url} answers {error.code}"
        with error, contextlib.suppress(OSError, http.client.HTTPException):
            text = _text(error)
        return Answer(error.code, text, _wait(error.headers))
    except (OSError, http.client.HTTPException) as error:
        cause = error.reason if isinstance(error, urllib.error.URLError) else error
        return Answer(0, f"{identity.url} does not answer: {one_line(str(cause) or type(error).__name__)}")


class _Nowhere(urllib.request.HTTPRedirectHandler):
    """A handler that blocks redirects, which would turn the POST into a GET and send the certificate elsewhere."""

    def redirect_request(
        self,
        req: urllib.request.Request,
        fp: IO[bytes],
        code: int,
        msg: str,
        headers: email.message.Message,
        newurl: str,
    ) -> None:
        """Decline the redirect."""


def _text(response: io.IOBase | urllib.error.HTTPError) -> str:
    return one_line(response.read(_SAID).decode("utf-8", "replace"))


def _wait(headers: email.message.Message) -> float:
    text = headers.get("Retry-After", "")
    return float(text) if text.isdigit() else 0.0


def _say(answer: Answer) -> None:
    if answer.status == http.client.OK:
        _log.info("the cloud has the verdict")
    else:
        _log.warning("the cloud does not take the verdict: %s %s", answer.status, reason(answer.text))

"""Posts the result of a job's attempt to the cloud (`POST /nodeupgrade`), in case the agent does not start again.

The POST is keadm's last action. It is retried for a limited time, and again after each boot until the cloud responds.
The agent's own report carries the same result in more detail, and the cloud counts the attempt once. Nothing is posted
to KubeEdge's CloudCore (see `Plan.is_posted`).
"""

import contextlib
import ssl
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

import msgspec
from msgspec import UNSET, Struct, UnsetType

from beehive.api.objects.remarks.codes import Remark
from beehive.errors import UnavailableError
from beehive.files import read_bytes
from beehive.messages.host import AttemptResult
from modules.clients.net import http, proxy, trust
from modules.upgrader.attempt.record import Plan
from modules.upgrader.config import Cloud
from modules.upgrader.host.host import Host
from modules.upgrader.host.names import keadm_log
from modules.upgrader.redaction import one_line, sanitised

_NO_CHECK_TIME = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME."""
_REQUEST_TIMEOUT = 15.0
"""The timeout of one request in seconds. The cloud responds within 10."""
_INITIAL_BACKOFF = 0.5
_MAX_BACKOFF = 10.0
_MAX_RESPONSE = 4096


class _IdentityFile(Struct, frozen=True):
    """The fields read from the `identity.json` that `beehive edge join` writes."""

    node: str
    cloud: str = ""
    begins: float = 0.0


class Identity(Struct, frozen=True):
    """The node's name, the cloud's URL and the TLS context for connecting to it."""

    node: str
    url: str
    context: ssl.SSLContext


class ResultBody(Struct, frozen=True, rename="pascal"):
    """The request body of `POST /nodeupgrade`, in KubeEdge's format."""

    upgrade_id: str = msgspec.field(name="UpgradeID")
    history_id: str = msgspec.field(name="HistoryID")
    node_name: str
    from_version: str
    to_version: str
    status: str
    reason: str
    remarks: tuple[Remark, ...] | UnsetType = UNSET
    """Beehive's addition. The cloud may act on this result before the agent's report arrives."""


class Response(Struct, frozen=True):
    """The cloud's response. Status 0 means that none was received."""

    status: int
    text: str = ""
    wait: float = 0.0
    """The `Retry-After` delay in seconds."""


def body_of(node: str, plan: Plan, result: AttemptResult) -> ResultBody:
    """Convert a result to KubeEdge's format. `HistoryID` identifies the attempt.

    The cloud expects the versions of the job: `from_version` is the one before the job, and `to_version` is its goal.
    """
    if result.step == "Upgrade":
        status = "upgrade_success"
    else:
        status = f"upgrade_failed_rollback_{'success' if result.ok else 'failed'}"

    # A plan goes from the version that it replaces to the one that it installs. For an upgrade, and for a job that asks
    # for a rollback (`is_rollback_job`), that is also the direction of the job.
    before = plan.from_version
    target = plan.to_version

    # Any other rollback runs against its job: it leaves the job's version, and restores the backup of the version
    # before the job. Its versions are therefore swapped.
    if plan.is_rollback and not plan.operation.is_rollback_job:  # It undoes the job's upgrade.
        before = plan.backup
        target = plan.from_version
    return ResultBody(
        upgrade_id=plan.job,
        history_id=f"{plan.uid}.{plan.attempt}",
        node_name=node,
        from_version=before,
        to_version=target,
        status=status,
        reason=result.reason,
        remarks=result.remarks or UNSET,
    )


def is_final(status: int) -> bool:
    """Return whether a retry is pointless. Only missing responses, 408, 425, 429 and server errors are transient."""
    return not (status == 0 or status in (408, 425, 429) or status >= 500)


def post_result(host: Host, plan: Plan, result: AttemptResult, *, now: Callable[[], float] = time.time) -> bool:
    """Post the result until it is accepted, rejected or time runs out. Return False if it should be retried later."""
    try:
        identity = load_identity(host.layout.identity, host.config.cloud, now())
    except UnavailableError as error:
        keadm_log.info("not reporting the result to the cloud: %s", error)
        return False
    body = msgspec.json.encode(body_of(identity.node, plan, result))
    end = time.monotonic() + host.config.cloud.timeout
    backoff = _INITIAL_BACKOFF
    while True:
        seconds_left = max(0.1, end - time.monotonic())
        reply = post(identity, body, min(_REQUEST_TIMEOUT, seconds_left), host.config.proxy)
        if is_final(reply.status):
            _log_response(reply)
            return True
        backoff = min(_MAX_BACKOFF, max(backoff, reply.wait))
        if time.monotonic() + backoff > end:
            keadm_log.warning("reporting the result to the cloud failed: %s; the agent will report it", reply.text)
            return False
        time.sleep(backoff)
        backoff *= 2


def load_identity(directory: Path, config: Cloud, now: float) -> Identity:
    """Load the node's identity. Raises UnavailableError if the host has not joined or the identity is unusable.

    If the clock is earlier than the start of the node certificate's validity, only the cloud's CA and name are verified
    and validity dates are ignored, as in the agent.
    """
    try:
        about = msgspec.json.decode(read_bytes(directory / "identity.json"), type=_IdentityFile)
        context = trust.client_context(filter(None, (directory / "ca.crt", config.ca_file)))
        context.load_cert_chain(directory / "node.pem")
    except FileNotFoundError:
        raise UnavailableError(f"this host has no identity in {directory}") from None
    except (OSError, ssl.SSLError, msgspec.MsgspecError) as error:
        raise UnavailableError(f"the identity in {directory} cannot be used: {error}") from None
    if now < about.begins:
        context.verify_flags |= ssl.VerifyFlags(_NO_CHECK_TIME)
    url = (config.url or about.cloud).rstrip("/")
    parts = urlsplit(url)
    if parts.scheme != "https" or not parts.hostname:
        raise UnavailableError(
            f"{directory}/identity.json contains no cloud URL such as https://cloud.example.org:10002"
        )
    return Identity(about.node, url, context)


def post(identity: Identity, body: bytes, timeout: float, configured_proxy: str = "") -> Response:
    """Send one request without following redirects. Status 0 means no response."""
    import httpx  # noqa: PLC0415 - an upgrade without a job does not need it

    url = f"{identity.url}/nodeupgrade"
    headers = {"Content-Type": "application/json"}
    through = None
    try:
        through = proxy.for_hub(url, configured_proxy)
        with (
            httpx.Client(timeout=timeout, **http.options(identity.context, through)) as client,
            client.stream("POST", url, content=body, headers=headers) as response,
        ):
            text = f"{identity.url} returned HTTP {response.status_code}"
            with contextlib.suppress(httpx.HTTPError):
                text = one_line(next(response.iter_raw(_MAX_RESPONSE), b"").decode("utf-8", "replace"))
            retry_after = response.headers.get("Retry-After", "")
            is_seconds = retry_after.isascii() and retry_after.isdigit()  # It may also be a date, which is ignored.
            return Response(response.status_code, text, float(retry_after) if is_seconds else 0.0)
    except (httpx.HTTPError, httpx.InvalidURL, OSError, UnavailableError) as error:
        return Response(0, f"{identity.url} is unreachable: {one_line(http.explain(error, through))}")


def _log_response(reply: Response) -> None:
    if reply.status == 200:
        keadm_log.info("the cloud accepted the result")
    else:
        keadm_log.warning("the cloud rejected the result: %s %s", reply.status, sanitised(reply.text))

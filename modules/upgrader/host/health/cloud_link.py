"""Finds out whether this host can reach the cloud on the route that its target takes."""

import contextlib
import re
import ssl
from urllib.parse import urlsplit

from beehive import config as configuration
from beehive.documents import read_yaml
from beehive.errors import ConfigError, UnavailableError
from modules.clients.rancher import Options
from modules.upgrader.host.discovery import setting
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.invocation import next_invocation
from modules.upgrader.presets import preset_of

_TIMEOUT = 5.0
_ADDRESS = re.compile(r"(?:[\w.-]++|\[[\w:.%]++\]):[0-9]{1,5}")


def starts_only_with_link(host: Host) -> bool:
    """Return whether the target is an agent of K3s or RKE2, whose cloud is its server."""
    return preset_of(host.config.target) in ("k3s-agent", "rke2-agent")


def cloud_of(host: Host) -> str:
    """Return how messages call the server to which the target connects."""
    if starts_only_with_link(host):
        return "its server"
    return "the hub" if host.layout.control else "CloudCore"


def servers_of(host: Host) -> tuple[str, ...]:
    """Return the addresses in the target's settings, without those that cannot be tried."""
    if host.layout.control:
        servers = _hub_addresses(host)
    elif starts_only_with_link(host):
        servers = _server_addresses(host)
    else:
        websocket = setting(read_yaml(host.layout.config), "modules.edgeHub.websocket", {})
        is_used = setting(websocket, "enable", True)  # QUIC cannot be tried in this way.
        servers = [setting(websocket, "server", "")] if is_used else []
    return tuple(server for server in servers if _ADDRESS.fullmatch(server))


def _server_addresses(host: Host) -> list[str]:
    """The agent's load balancer has stored the other servers, and uses any of them."""
    program = preset_of(host.config.target).removesuffix("-agent")
    stored = read_yaml(host.layout.below(f"{host.config.target.data_dir}/agent/etc/{program}-agent-load-balancer.json"))
    servers = [str(address) for address in setting(stored, "ServerAddresses", [])]
    with contextlib.suppress(UnavailableError, OSError, ValueError):
        invocation = next_invocation(host)
        options = Options(host.layout.config, invocation.arguments)
        urls = (options.get("server"), invocation.environment.get(f"{program.upper()}_URL", ""))
        for url in map(urlsplit, filter(None, urls)):
            servers.insert(0, url.netloc if url.port else f"{url.netloc}:443")
    return servers


def _hub_addresses(host: Host) -> list[str]:
    with contextlib.suppress(ConfigError, OSError):
        if host.layout.config:
            return configuration.texts_of(configuration.read_source(host.layout.config), "edgehub.servers")
    return []


def is_answering(host: Host, server: str) -> bool:
    """Return whether the server answers over TLS. A load balancer accepts a plain connection during an outage too.

    The agent's route may lead through a proxy, which EdgeCore never uses. No certificate is presented, because a second
    session would displace the program's own. So a refusal counts as an answer.
    """
    import httpx  # noqa: PLC0415 - only a lost link needs these

    from modules.clients.net import http, proxy  # noqa: PLC0415

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    url = f"https://{server}/"
    events: list[str] = []
    through = None
    try:
        through = proxy.for_hub(url, host.config.proxy) if host.layout.control else None
        with httpx.Client(timeout=_TIMEOUT, **http.options(context, through)) as client:
            client.head(url, extensions={"trace": lambda event, _: events.append(event)})
    except (httpx.HTTPError, httpx.InvalidURL, OSError, UnavailableError) as error:
        return f"{'proxy' if through else 'connection'}.start_tls.complete" in events or _is_alert(error)
    return True


def _is_alert(error: BaseException | None) -> bool:
    while error and not isinstance(error, ssl.SSLError):
        error = error.__cause__ or error.__context__
    return "_ALERT_" in str(getattr(error, "reason", ""))

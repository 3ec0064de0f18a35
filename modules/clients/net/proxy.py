"""Choose the proxy for a URL by the rules of Go's `httpproxy`, which kubectl, containerd and skopeo follow.

`HTTPS_PROXY` applies to https and wss, and `HTTP_PROXY` to http; the lower-case names count if those are unset. A proxy
without a scheme means `http://`. Loopback addresses and whatever `NO_PROXY` lists are reached directly. `NO_PROXY`
holds `*`, addresses, CIDR ranges and domains, optionally with a port. A domain includes its subdomains, and with a
leading dot it means only those.
"""

import contextlib
import os
import re
from collections.abc import Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from urllib.parse import urlsplit

from msgspec import Struct

from beehive.errors import UnavailableError

_DEFAULT_PORTS = {"http": 80, "https": 443, "wss": 443}
_USERINFO = re.compile(r"^((?:[A-Za-z][A-Za-z0-9+.-]*://)?).*@", re.DOTALL)


class Proxy(Struct, frozen=True):
    """An HTTP proxy. It prints without its credentials."""

    url: str
    """The URL, which may include a user name and password."""

    def __repr__(self) -> str:
        return without_credentials(self.url)

    def refusal(self, status: int | str) -> str:
        """Describe an error response of the proxy itself."""
        advice = "; check the user name and password in its URL" if str(status).startswith("407") else ""
        return f"the proxy {self} responded with HTTP {status}{advice}"


def without_credentials(url: str, placeholder: str = "") -> str:
    """Remove the user name and password from a proxy's URL, even from an invalid one."""
    return _USERINFO.sub(lambda match: match[1] + placeholder, url)


def parse(text: str) -> Proxy:
    """Parse a proxy's URL. Raise ValueError with a message that never contains the credentials."""
    text = text.strip()
    shown = without_credentials(text)
    invalid = ValueError(f"{shown!r} is not a proxy; write http://host:port, and percent-encode any password")
    try:
        parts = urlsplit(text if "://" in text else f"http://{text}")
        # An `@` after the host means that a password contains an unencoded `/`, `?` or `#`.
        valid = parts.hostname and parts.port != 0 and "@" not in parts.path + parts.query + parts.fragment
    except ValueError:
        raise invalid from None
    if not valid or not text.isprintable():
        raise invalid
    if parts.scheme not in ("http", "https"):
        raise ValueError(
            f"{shown} is not an HTTP proxy, and SOCKS is not supported; set edgehub.proxy to an HTTP proxy"
        )
    credentials = "" if parts.username is None else f"{parts.username}:{parts.password or ''}@"
    return Proxy(f"{parts.scheme}://{credentials}{parts.netloc.rpartition('@')[2]}")


def choose(url: str, configured: str = "", environment: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy for a URL, or None to connect directly. Raise UnavailableError if the proxy's URL is invalid.

    `configured` takes the place of `HTTPS_PROXY` and `HTTP_PROXY`. Loopback addresses and the hosts in `NO_PROXY` are
    still reached directly.
    """
    parts = urlsplit(url)
    variable = "HTTP_PROXY" if parts.scheme == "http" else "HTTPS_PROXY"
    text = configured or _variable(environment, variable)
    port = parts.port or _DEFAULT_PORTS.get(parts.scheme, 0)
    if not text or is_direct(parts.hostname or "", port, _variable(environment, "NO_PROXY")):
        return None
    return _checked(text, "the configured proxy" if configured else variable)


def for_hub(url: str, configured: str, environment: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy for a connection to the hub.

    A `configured` proxy is always used, even for a loopback address or a host in `NO_PROXY`.
    """
    return _checked(configured, "edgehub.proxy") if configured else choose(url, "", environment)


def _checked(text: str, origin: str) -> Proxy:
    try:
        return parse(text)
    except ValueError as error:
        raise UnavailableError(f"{origin}: {error}") from None


def _variable(environment: Mapping[str, str], name: str) -> str:
    return environment.get(name) or environment.get(name.lower(), "")


def is_direct(host: str, port: int, no_proxy: str) -> bool:
    """Return whether a host is a loopback address or matches an entry of `no_proxy`. Invalid entries are ignored."""
    address = _address(host)
    if host == "localhost" or (address is not None and address.is_loopback):
        return True
    entries = filter(None, (entry.strip().lower() for entry in no_proxy.split(",")))
    return any(_matches(entry, host.lower(), address, port) for entry in entries)


def _matches(entry: str, host: str, address: IPv4Address | IPv6Address | None, port: int) -> bool:
    """Return whether one entry of `NO_PROXY` covers a host. `address` is the host's IP address, or None for a name."""
    if entry == "*":
        return True
    if "/" in entry:
        with contextlib.suppress(ValueError):
            return address is not None and address in ip_network(entry, strict=False)
        return False
    name, colon, wanted_port = entry.rpartition(":")
    # The colons of a bare IPv6 address do not introduce a port.
    if not colon or _address(entry) is not None:
        name = entry
        wanted_port = ""
    if wanted_port not in ("", str(port)):
        return False
    listed_address = _address(name.removeprefix("[").removesuffix("]"))
    if listed_address is not None:
        return listed_address == address
    if address is not None or not name:
        return False
    return _is_in_domain(host, name)


def _is_in_domain(host: str, domain: str) -> bool:
    """Return whether a host is the domain or one of its subdomains. A leading `.` or `*.` means only the subdomains."""
    if domain.startswith((".", "*.")):
        return host.endswith(domain.removeprefix("*"))
    return host == domain or host.endswith(f".{domain}")


def _address(text: str) -> IPv4Address | IPv6Address | None:
    """Parse an IP address, or return None. An IPv4 address that is mapped into IPv6 is returned as IPv4."""
    try:
        address = ip_address(text)
    except ValueError:
        return None
    if isinstance(address, IPv6Address) and address.ipv4_mapped:
        return address.ipv4_mapped
    return address

"""The scripts that close two ports to a starting EdgeCore: its kubelet's, and CloudCore's.

EdgeCore loads its Pods once the first answers. Its tries are reset, because it repeats them after 50 ms, and the kernel
would repeat a dropped one only after a second. Those to CloudCore are dropped, because it repeats them after 5 s.
"""

import ipaddress
import shlex
from collections.abc import Sequence
from urllib.parse import urlsplit

from beehive.documents import read_yaml
from modules.upgrader.host.discovery import setting
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services.guard_unit import reversible

KUBELET = "open-port"
CLOUD = "open-cloud"
CLOUD_FOR_ALL = "open-cloud-for-all"
ALL = "open-*"
"""The names of the reversals."""
OWN_ADDRESS = "127.0.0.2"
"""The source address from which the guard itself reaches the kubelet's closed port."""
_IPV4 = "iptables"
_IPV6 = "ip6tables"
_COMMENT = "-m comment --comment beehive-edgecore-start"
_RESET = "REJECT --reject-with tcp-reset"


def close_kubelet(port: int) -> str:
    """Return the script that closes the kubelet's port. It drops packets only where the kernel cannot reject them."""
    match = f"OUTPUT -o lo -p tcp --syn --dport {port}"
    return _script(KUBELET, {_IPV4: f"{match} ! -s {OWN_ADDRESS}", _IPV6: match}, (_RESET, "DROP"))


def close_cloud(layout: Layout, cgroup: str = "") -> str:
    """Return the script that keeps new connections from CloudCore, or an empty one if there is nothing to do.

    EdgeCore's cgroup exists only once it has started. Without it, the rule concerns all programs of the host.
    A name is not resolved, since that takes long without a link, and EdgeCore may get another answer.
    """
    hub = setting(read_yaml(layout.config), "modules.edgeHub", {})
    is_quic = not setting(hub, "websocket.enable", True)
    try:
        server = urlsplit("//" + setting(hub, "quic.server" if is_quic else "websocket.server", ""))
        port = server.port
    except ValueError:
        return ""
    if not port or not setting(hub, "enable", True) or (is_quic and cgroup):
        return ""
    # A datagram that is dropped on its way out is an error for its sender, so QUIC loses the answers instead.
    match = f"INPUT -p udp --sport {port}" if is_quic else f"OUTPUT -p tcp --syn --dport {port}"
    if cgroup:
        match += f" -m cgroup --path {shlex.quote(cgroup)}"
    try:
        address = ipaddress.ip_address((server.hostname or "").partition("%")[0])
        matches = {_IPV6 if ":" in str(address) else _IPV4: f"{match} {'-s' if is_quic else '-d'} {address}"}
    except ValueError:
        matches = dict.fromkeys((_IPV4, _IPV6), match)
    return _script(CLOUD if cgroup else CLOUD_FOR_ALL, matches, ("DROP",))


def _script(name: str, matches: dict[str, str], targets: Sequence[str]) -> str:
    """Each command adds its rule with the first target that works. Only the first command has to succeed."""
    rules = {command: [f"{match} {_COMMENT} -j {target}" for target in targets] for command, match in matches.items()}
    first, *others = (" || ".join(f"{command} -w 10 -I {rule}" for rule in rules[command]) for command in rules)
    pairs = [(command, rule) for command in rules for rule in rules[command]]
    deletions = (f"while {command} -w 10 -D {rule} 2>/dev/null; do :; done" for command, rule in pairs)
    checks = " && ".join(f"! {command} -w 10 -C {rule} 2>/dev/null" for command, rule in pairs)
    return reversible(name, "\n".join((f"{first} || exit", *others, "true")), "\n".join((*deletions, checks)))

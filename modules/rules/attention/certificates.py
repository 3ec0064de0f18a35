"""Judge the certificates of all hosts as one problem, because those of a cluster usually expire together."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator

from beehive.api.nodes.certificates import YEAR, Certificate, Renewal, warning_time
from beehive.api.nodes.inventory import INVENTORY, Inventory, inventory_of
from beehive.api.nodes.node import Node, hold_of
from beehive.environment import parse_time, rfc3339
from beehive.text import listed, one_line
from modules.rules.attention import absence
from modules.rules.attention.model import FLEET, Problem, Topic

_OFF = "away"
_TRIED = "renewal failed"
_BY_POLICY = (
    "give a reboot policy renewCertificates: true, and for one or two servers allowQuorumLoss: true in its template"
)
RENEW_BY_HAND = "run kubeadm certs renew all and then reboot, or restart K3s or RKE2, and replace your kubeconfig"
_REMEDIES: dict[str, str] = {
    **dict.fromkeys(
        (Renewal.KUBEADM, Renewal.RESTART),
        f"{_BY_POLICY}; or, on one host after another, {RENEW_BY_HAND}",
    ),
    Renewal.KUBELET: "see in the kubelet's log why it does not rotate, and approve its pending requests",
    Renewal.EDGECORE: (
        "run systemctl restart edgecore on the host; if that renews nothing, read EdgeCore's log, and check that "
        "modules.edgeHub.rotateCertificates is true"
    ),
    Renewal.AGENT: "run beehive edge doctor where the agent does not renew",
    Renewal.EXTERNAL: "have your external CA issue new certificates, and then reboot one server after another",
    Renewal.AUTHORITY: "rotate the cluster's CA by hand",
    Renewal.UNKNOWN: "repair the file that cannot be read",
    _TRIED: f"where the renewal has failed, {RENEW_BY_HAND}",
    _OFF: "switch on and connect the hosts that are away before that date, so that they can renew",
}
_DATES = re.compile(r'"begins":(\d{1,12}),"ends":(\d{1,12})')
_AGENT_DATES = re.compile(r'"certificateEnds":"([^"]*)"(?:,"certificateBegins":(\d{1,12}))?')


def judge(nodes: Iterable[Node], now: float) -> Iterator[Problem]:
    """Yield the problem of the certificates in the last part of their lifetime. The most urgent one comes first."""
    groups: dict[str, list[tuple[str, Certificate]]] = defaultdict(list)
    for node in nodes:
        for group, certificate in _list_expiring(node, now) if _may_expire(node, now) else ():
            groups[group].append((node.metadata.name, certificate))
    if not groups:
        return
    for members in groups.values():
        members.sort(key=_urgency)
    order = sorted(groups, key=lambda group: _urgency(groups[group][0]))
    name, first = groups[order[0]][0]
    has_expired = 0 < first.ends <= now
    everything = [member for members in groups.values() for member in members]
    yield Problem(
        kind=FLEET,
        name="fleet",
        uid=FLEET,
        label="Certificates",
        topic=Topic.CERTIFICATES,
        summary="have expired" if has_expired else "expire soon" if first.ends else "cannot be read",
        since=first.ends if has_expired else 0.0,  # The warning's age would be taken for the time that is left.
        cause=one_line("; ".join(_describe(group, groups[group], now) for group in order)),
        remedy="; ".join(dict.fromkeys(_REMEDIES[group] for group in order if group in _REMEDIES)),
        command=f"beehive node describe {name}",
        occurrence=",".join(sorted({_describe_state(each, now) for _, each in everything})),
    ).with_hosts({name for name, _ in everything})


def remedy_for(certificate: Certificate) -> str:
    """Say what renews a certificate of a host that is switched on."""
    return _REMEDIES[_TRIED if certificate.is_tried else certificate.renewal]


def _describe_state(certificate: Certificate, now: float) -> str:
    """Each kind and each kind's expiry is news, so that a standing warning hides no other."""
    kind = certificate.renewal if certificate.renewal in _REMEDIES else "other"
    return f"{kind}/expired" if 0 < certificate.ends <= now else kind


def is_unrenewed(node: Node, now: float) -> bool:
    """Return whether the host was last known to have a certificate that needs a person, even if it is not reported."""
    return any(now >= certificate.warns_at for certificate in _list_all(inventory_of(node) or Inventory()))


def _may_expire(node: Node, now: float) -> bool:
    """Search the inventory's text instead of decoding it, which is quick for a large fleet."""
    text = (node.metadata.annotations or {}).get(INVENTORY, "")
    if any(now >= warning_time(int(begins), int(ends)) for begins, ends in _DATES.findall(text)):
        return True
    own = _AGENT_DATES.search(text)
    return own is not None and now >= _of_agent(own[1], int(own[2] or 0)).warns_at


def _of_agent(ends_text: str, begins: int) -> Certificate:
    """A hub before release 0.9.0 adds no beginning, and its certificates last a year by default."""
    ends = int(parse_time(ends_text))
    return Certificate(file="the agent's certificate", renewal=Renewal.AGENT, begins=begins or ends - YEAR, ends=ends)


def _list_all(inventory: Inventory) -> list[Certificate]:
    own = _of_agent(inventory.certificate_ends, inventory.certificate_begins)
    return [*inventory.certificates, own] if own.ends > 0 else inventory.certificates


def _list_expiring(node: Node, now: float) -> Iterator[tuple[str, Certificate]]:
    """Yield the certificates with the key of their remedy. A host that is away counts while its return would help."""
    inventory = inventory_of(node) or Inventory()
    is_away = absence.is_away(node)
    if is_away and (inventory.is_uninstalled or hold_of(node) is not None):
        return
    for certificate in _list_all(inventory):
        if now < certificate.warns_at or (is_away and now >= certificate.ends):
            continue
        renews_at_start = certificate.renewal in (Renewal.KUBELET, Renewal.EDGECORE, Renewal.AGENT)
        group = _TRIED if certificate.is_tried else certificate.renewal
        yield _OFF if is_away and renews_at_start else group, certificate


def _urgency(member: tuple[str, Certificate]) -> tuple[bool, int, str]:
    name, certificate = member
    return not certificate.ends, certificate.ends, name


def _describe(group: str, members: list[tuple[str, Certificate]], now: float) -> str:
    names = list(dict.fromkeys(name for name, _ in members))
    name, first = members[0]
    hosts = listed(names) + (f" ({group})" if group in (_OFF, _TRIED) else "")
    subject = first.file if len(names) == 1 else f"first, {first.file} on {name}"
    if not first.ends:
        return f"{hosts}: {subject} cannot be read"
    return f"{hosts}: {subject} {'expires' if now < first.ends else 'expired'} at {rfc3339(first.ends)}"

"""When a host's certificates expire, and from when that calls for a renewal or for a person."""

from enum import StrEnum

from msgspec import Struct

YEAR = 365 * 86400
_WARNING_SHARE = 0.08
"""The kubelet, EdgeCore and the agent have renewed their certificates before the last tenth of a lifetime."""
_RENEWAL_SHARE = 0.22
_RESTART_SECONDS = 89 * 86400
"""A server of K3s or RKE2 renews nothing that lasts for more than 90 days, however long its lifetime is."""


class Renewal(StrEnum):
    """What gives a certificate its successor."""

    KUBEADM = "kubeadm"
    RESTART = "restart"
    """A start of K3s or RKE2."""
    KUBELET = "kubelet"
    EDGECORE = "edgecore"
    AGENT = "agent"
    EXTERNAL = "external"
    """A CA whose key is not on the host."""
    AUTHORITY = "authority"
    """The certificate is that of a CA."""
    UNKNOWN = "unknown"
    """The file cannot be read, so it has no dates."""


class Certificate(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, gc=False):
    """Of a target's certificates with one kind of renewal, the one that needs it first."""

    file: str
    """The name of its file."""
    renewal: str
    """A `Renewal`, or a value of a later release."""
    begins: int
    """When it was issued, in seconds since the epoch."""
    ends: int
    is_tried: bool = False
    """Whether a renewal has failed to replace it, so that no policy tries again."""

    @property
    def is_renewable(self) -> bool:
        """Whether a NodeRebootJob can renew it."""
        return self.renewal in (Renewal.KUBEADM, Renewal.RESTART)

    @property
    def renews_at(self) -> float:
        lead = _RENEWAL_SHARE * max(0, self.ends - self.begins)
        return self.ends - (min(lead, _RESTART_SECONDS) if self.renewal == Renewal.RESTART else lead)

    def is_due(self, now: float) -> bool:
        """Return whether a policy with `renewCertificates` reboots its host for it."""
        return self.is_renewable and not self.is_tried and now >= self.renews_at

    @property
    def warns_at(self) -> float:
        return warning_time(self.begins, self.ends)


def warning_time(begins: float, ends: float) -> float:
    """Return from when a certificate with this lifetime needs a person."""
    return ends - _WARNING_SHARE * max(0, ends - begins)

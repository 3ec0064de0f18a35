"""The `admission` settings: the webhook's port, certificate and registration."""

from typing import ClassVar

from msgspec import Struct

from beehive.config import Duration, Port, Settings


class Files(Struct, frozen=True, kw_only=True, rename="camel"):
    """PEM files of a certificate that is issued and renewed outside Beehive. Give all three or none."""

    certificate: str = ""
    """File with the server certificate and its intermediates."""
    key: str = ""
    """File with the certificate's private key."""
    ca: str = ""
    """File with the CA certificate that the API server should trust."""


class Register(Struct, frozen=True, kw_only=True, rename="camel"):
    """How the API server reaches the webhook. Without `service` or `url`, this process does not register it."""

    name: str = "beehive"
    """Name of the ValidatingWebhookConfiguration and the MutatingWebhookConfiguration (`configs/webhooks.yaml`).
    Beehive writes only the address and the CA bundle, there and in the CRDs.
    """
    service: str = ""
    """Name of the Service in front of this process, if it runs inside the cluster."""
    namespace: str = "kubeedge"
    """Namespace of the webhook's Service."""
    service_port: Port = 443
    """Port of the webhook's Service."""
    url: str = ""
    """The webhook's URL, `https://host:port`, if this process runs outside the cluster."""


class Config(Settings, frozen=True, kw_only=True):
    """The webhook's port and certificate."""

    POSITIVE: ClassVar = ("lifetime", "resync_interval", "initial_backoff", "max_backoff")

    FORMER_NAMES: ClassVar = {"look": "resync_interval", "retry_first": "initial_backoff", "retry_cap": "max_backoff"}

    address: str = "0.0.0.0"  # noqa: S104 - the API server connects from another host
    """Address to listen on. The default means all IPv4 and IPv6 addresses."""
    port: Port = 9443
    """TCP port. With 0, the kernel chooses a free port, which is logged."""
    names: tuple[str, ...] = ("127.0.0.1", "localhost")
    """Addresses and DNS names in the certificate, in addition to the Service's."""
    secret: str = "beehive-admission"  # noqa: S105 - the Secret's name
    """Secret that holds `ca.crt`, `ca.key`, `tls.crt` and `tls.key`, in the namespace of this process. It is created if
    it is missing.
    """
    files: Files = Files()
    """Certificate files to use instead of the Secret."""
    lifetime: Duration = Duration(365 * 86400)
    """Validity of a new certificate. It is renewed after two thirds of this time."""
    resync_interval: Duration = Duration(60)
    """Interval at which the certificate and the registration are reconciled."""
    initial_backoff: Duration = Duration(1)
    """First retry delay while the API server is unavailable. It doubles up to `maxBackoff`."""
    max_backoff: Duration = Duration(30)
    """Longest retry delay while the API server is unavailable."""
    register: Register = Register()
    """How the webhook is registered with the API server."""

"""Certificates with chosen dates, as files of a host in a directory and as a Node's inventory."""

import base64
import datetime
import os
import time
from pathlib import Path

import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from msgspec.structs import replace

from beehive.api.nodes.certificates import YEAR, Certificate
from beehive.api.nodes.inventory import INVENTORY, encoded, inventory_of
from modules.upgrader.config import Config, NamedTarget
from modules.upgrader.host.host import Host
from modules.upgrader.targets import Targets
from tests.support.fakes.jobs import START

DAY = 86400
NOW = int(time.time())
PKI = "etc/kubernetes/pki"
KUBECONFIGS = ("admin", "super-admin", "controller-manager", "scheduler")
LEAVES = (
    *("apiserver", "apiserver-kubelet-client", "apiserver-etcd-client", "front-proxy-client"),
    *("etcd/server", "etcd/peer", "etcd/healthcheck-client"),
)


def pair(days_left: float, days: float = 365) -> tuple[bytes, bytes]:
    """Return a certificate with a lifetime of `days`, and its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "test")])
    ends = datetime.datetime.fromtimestamp(NOW + days_left * DAY, datetime.UTC)
    begins = ends - datetime.timedelta(days=days)
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), begins, ends)
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return builder.sign(key, hashes.SHA256()).public_bytes(pem), private


def write(root: Path, place: str, content: bytes, age_days: float = 0) -> Path:
    path = root / place
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    if age_days:
        os.utime(path, (NOW - age_days * DAY,) * 2)
    return path


def kubeconfig(**user: str) -> bytes:
    """Return a kubeconfig whose current user has these fields. They have `_` for `-`."""
    fields = {name.replace("_", "-"): value for name, value in user.items()}
    document = {
        "contexts": [{"name": "here", "context": {"user": "own"}}],
        "current-context": "here",
        "users": [{"name": "other", "user": {"client-certificate": "/missing"}}, {"name": "own", "user": fields}],
    }
    return yaml.safe_dump(document).encode()


def embedding(days_left: float) -> bytes:
    certificate, key = (base64.b64encode(part).decode() for part in pair(days_left))
    return kubeconfig(client_certificate_data=certificate, client_key_data=key)


def control_plane_leaves(days_left: float, pki: str = PKI) -> dict[str, bytes]:
    """Return the files that `kubeadm certs renew all` writes, by their places."""
    files = {f"etc/kubernetes/{name}.conf": embedding(days_left) for name in KUBECONFIGS}
    for name in LEAVES:
        files[f"{pki}/{name}.crt"], files[f"{pki}/{name}.key"] = pair(days_left)
    return files


def with_dates(pem: bytes, ca_key, begins: float, ends: float) -> bytes:
    """Return the first certificate in `pem`, signed again with other dates."""
    old = x509.load_pem_x509_certificate(pem)
    dates = (datetime.datetime.fromtimestamp(seconds, datetime.UTC) for seconds in (begins, ends))
    builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), x509.random_serial_number(), *dates)
    for extension in old.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return builder.sign(ca_key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def lay_control_plane(root: Path, days_left: float, pki: str = PKI) -> None:
    write(root, "var/lib/kubelet/kubeadm-flags.env", b"KUBELET_KUBEADM_ARGS=")
    command = ["kube-apiserver", f"--tls-cert-file=/{pki}/apiserver.crt"]
    manifest = yaml.safe_dump({"spec": {"containers": [{"command": command}]}})
    write(root, "etc/kubernetes/manifests/kube-apiserver.yaml", manifest.encode())
    scheduler = {
        "spec": {"containers": [{"command": ["kube-scheduler", "--kubeconfig=/etc/kubernetes/scheduler.conf"]}]}
    }
    write(root, "etc/kubernetes/manifests/kube-scheduler.yaml", yaml.safe_dump(scheduler).encode())
    for name in ("ca", "front-proxy-ca", "etcd/ca"):
        for suffix, content in zip(("crt", "key"), pair(3000, 3650), strict=True):
            write(root, f"{pki}/{name}.{suffix}", content)
    for place, content in control_plane_leaves(days_left, pki).items():
        write(root, place, content, age_days=365 - days_left)


def host_with(root: Path, preset: str) -> Host:
    targets = {} if preset == "edgecore" else {preset: NamedTarget()}
    return Host(Targets(Config(root=str(root), service_manager="process", targets=targets)).settings(preset))


def certificate(renewal: str, days_left: float, days: float = 365, file: str = "a.crt") -> Certificate:
    """Return a reported certificate that ends so many days after `START`."""
    ends = int(START + days_left * DAY)
    return Certificate(file=file, renewal=renewal, begins=ends - int(days * YEAR / 365), ends=ends)


def with_certificates(node, *certificates: Certificate, **fields):
    """Return the Node whose first target reports these certificates, and whose inventory has these fields."""
    inventory = inventory_of(node)
    targets = (replace(inventory.targets[0], certificates=certificates),)
    annotations = {**node.metadata.annotations, INVENTORY: encoded(replace(inventory, targets=targets, **fields))}
    return replace(node, metadata=replace(node.metadata, annotations=annotations))

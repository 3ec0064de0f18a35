"""Certificates and keys for a kube-apiserver."""

from pathlib import Path

import trustme
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec


def serving_certificate(directory: Path) -> list[str]:
    """Create a CA (``ca.crt``) and a loopback certificate, and return the kube-apiserver flags that use them."""
    authority = trustme.CA()
    leaf = authority.issue_cert("127.0.0.1", "localhost", "kubernetes.default.svc")
    authority.cert_pem.write_to_path(str(directory / "ca.crt"))
    leaf.cert_chain_pems[0].write_to_path(str(directory / "serving.crt"))
    leaf.private_key_pem.write_to_path(str(directory / "serving.key"))
    return [f"--tls-cert-file={directory / 'serving.crt'}", f"--tls-private-key-file={directory / 'serving.key'}"]


def signing_key(directory: Path) -> Path:
    """Create a key for signing and verifying ServiceAccount tokens."""
    path = directory / "service-accounts.key"
    key = ec.generate_private_key(ec.SECP256R1())
    form = serialization.PrivateFormat.TraditionalOpenSSL
    path.write_bytes(key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption()))
    return path

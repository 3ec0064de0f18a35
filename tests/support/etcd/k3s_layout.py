"""Real etcd members with the ports, timeouts and certificates that K3s and RKE2 give them."""

import shutil
import warnings
from dataclasses import replace

import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from tests.support.etcd.faults import FaultyCluster
from tests.support.servers.processes import free_ports


def with_serial_zero(authority):
    """Return the CA's certificate as PEM, signed again with the serial number 0."""
    old = x509.load_pem_x509_certificate(authority.cert_pem.bytes())
    builder = x509.CertificateBuilder(
        old.issuer, old.subject, old.public_key(), 0, extensions=list(old.extensions)
    ).not_valid_before(old.not_valid_before_utc)
    key = serialization.load_pem_private_key(authority.private_key_pem.bytes(), None)
    with warnings.catch_warnings(action="ignore"):
        made = builder.not_valid_after(old.not_valid_after_utc).sign(key, hashes.SHA256())
    return made.public_bytes(serialization.Encoding.PEM)


class K3sCluster(FaultyCluster):
    """The client ports speak only gRPC, the peers have their own CA, and each certificate file is a chain."""

    election_timeout = 5

    def __init__(self, directory, size, program=None):
        self._peer_authority, self._metrics = trustme.CA(), {}
        super().__init__(directory, size, program)
        own = self.issue("observer-peer")
        shutil.copy(own.ca, directory / "peer-ca.crt")
        shutil.copy(own.certificate, directory / "peer-server-client.crt")
        shutil.copy(own.key, directory / "peer-server-client.key")

    def observers(self):
        return [
            {"distribution": "k3s", "local_endpoint": self[name].client_url, "metrics_url": self._metrics[name]}
            for name in self.voters
        ]

    def issue(self, name, not_after=None):
        authority = self._peer_authority if name.endswith("-peer") else self.authority
        if not (ca := self._directory / f"{name}-ca.pem").exists():
            ca.write_bytes(with_serial_zero(authority))
        identity = self._write(name, authority, not_after)
        with identity.certificate.open("ab") as chain:
            chain.write(ca.read_bytes())
        return identity

    def _launch(self, name, client_port, peer_port, *joining, known_as=""):
        metrics, http = free_ports(2)
        self._metrics[name] = f"http://127.0.0.1:{metrics}"
        flags = (f"--listen-metrics-urls={self._metrics[name]}", f"--listen-client-http-urls=https://127.0.0.1:{http}")
        flags += ("--heartbeat-interval=500", "--election-timeout=5000")
        return super()._launch(name, client_port, peer_port, *joining, *flags, known_as=known_as)

    def wait_healthy(self, member, seconds=30):
        super().wait_healthy(replace(member, client_url=self._metrics[member.name]), seconds)

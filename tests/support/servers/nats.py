"""A cluster of real NATS servers on loopback, with mutual TLS and the chart's permissions."""

import datetime
import ipaddress
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from beehive_demo.children import http_get
from beehive_demo.cloud import reserved_port
from modules.bridge.config import Config
from tests import TOP
from tests.support.servers.build import NATS, build
from tests.support.servers.processes import Daemon

_AUTHORIZATION = TOP / "configs" / "helm" / "beehive" / "files" / "nats-authorization.conf"


class NatsCluster:
    """The members, which are not started yet, and the certificates `controller`, `hub` and `stranger`."""

    def __init__(self, directory: Path, size: int) -> None:
        self.directory = directory
        directory.mkdir(parents=True, exist_ok=True)
        _issue(directory, ("server", "controller", "hub", "stranger"))
        shutil.copy(_AUTHORIZATION, directory)
        self._ports = [[reserved_port(self) for _ in range(3)] for _ in range(size)]
        self.servers = tuple(f"127.0.0.1:{ports[0]}" for ports in self._ports)
        self.members = [self._member(number) for number in range(size)]

    def _member(self, number: int) -> Daemon:
        client, route, monitor = self._ports[number]
        routes = ", ".join(f'"nats://127.0.0.1:{ports[1]}"' for ports in self._ports)
        cluster = f'cluster {{ name: beehive, listen: "127.0.0.1:{route}", routes: [{routes}] }}'
        (self.directory / f"{number}.conf").write_text(
            f'listen: "127.0.0.1:{client}"\nhttp: "127.0.0.1:{monitor}"\ninclude "{_AUTHORIZATION.name}"\n'
            'tls { cert_file: "server.pem", key_file: "server.pem", ca_file: "ca.pem", verify_and_map: true, '
            "timeout: 10 }\n" + (cluster if len(self._ports) > 1 else "")
        )
        return Daemon(f"nats-{number}", [build(NATS), "-c", f"{number}.conf"], self.directory)

    def start(self, *numbers: int) -> None:
        """Start these members, or all."""
        for number in numbers or range(len(self.members)):
            self.members[number].start(lambda number=number: self._monitor(number, "healthz"))

    def clients(self, number: int) -> list[str]:
        """Return the names of a member's clients."""
        return [one.get("name", "") for one in self._monitor(number, "connz")["connections"]]

    def slow_consumers(self) -> int:
        """Return how many clients the running members have cut off because they did not keep up."""
        running = [number for number, member in enumerate(self.members) if member.running]
        return sum(self._monitor(number, "varz")["slow_consumers"] for number in running)

    def _monitor(self, number: int, page: str) -> Any:
        try:
            return http_get(f"http://127.0.0.1:{self._ports[number][2]}/{page}", timeout=30).json()
        except httpx.TransportError:
            return None

    def config(self, role: str, servers: Sequence[str] = ()) -> Config:
        """Return the `bridge` settings of a `controller` or a `hub`."""
        pair, ca = str(self.directory / f"{role}.pem"), str(self.directory / "ca.pem")
        return Config(servers=tuple(servers or self.servers), ca_file=ca, cert_file=pair, key_file=pair)


@contextmanager
def nats_cluster(directory: Path, size: int = 1) -> Iterator[NatsCluster]:
    """Run a cluster."""
    cluster = NatsCluster(directory, size)
    try:
        cluster.start()
        yield cluster
    finally:
        for member in cluster.members:
            member.kill()


def _issue(directory: Path, roles: Sequence[str]) -> None:
    now, ca_key = datetime.datetime.now(datetime.UTC), ec.generate_private_key(ec.SECP256R1())
    for role in ("ca", *roles):
        key = ca_key if role == "ca" else ec.generate_private_key(ec.SECP256R1())
        issuer, subject = (x509.Name.from_rfc4514_string(f"CN=beehive-{one}") for one in ("ca", role))
        valid = now - datetime.timedelta(days=1), now + datetime.timedelta(days=1)
        made = x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number(), *valid)
        made = made.add_extension(x509.BasicConstraints(role == "ca", None), critical=True)
        if role == "server":
            address = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))
            made = made.add_extension(x509.SubjectAlternativeName([address]), critical=False)
        private = b"" if role == "ca" else key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        (directory / f"{role}.pem").write_bytes(made.sign(ca_key, hashes.SHA256()).public_bytes(Encoding.PEM) + private)

"""Certificate requests and HTTPS clients for the tests of the hub."""

import ssl
from pathlib import Path

import httpx
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from modules.cloudhub.credentials import pki
from modules.edgehub import identity
from tests.support.hub.loopback import Hub


def csr(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | None = None, **names: str) -> bytes:
    """Build a CSR that requests far more than a node may have."""
    wanted = {"CN": "system:node:other", "O": "system:masters"} | names
    kinds = {"CN": NameOID.COMMON_NAME, "O": NameOID.ORGANIZATION_NAME}
    subject = x509.Name([x509.NameAttribute(kinds[name], value) for name, value in wanted.items()])
    builder = (
        x509.CertificateSigningRequestBuilder()
        .subject_name(subject)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("cloud.example.org")]), critical=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    )
    return builder.sign(key or ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(Encoding.DER)


def client(cloud: Hub, directory: Path | None = None) -> httpx.AsyncClient:
    """Build a client that trusts the hub's CA and presents the certificate in `directory`, if given."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=pki.to_pem(cloud.secrets.stored["beehive-ca"][1]["cadata"]).decode())
    if directory:
        context.load_cert_chain(directory / identity.PAIR)
    return httpx.AsyncClient(verify=context, base_url=cloud.url, timeout=10)


async def certificate(http: httpx.AsyncClient, node: str, body: bytes, authorization: str = "") -> httpx.Response:
    headers = {"NodeName": node} | ({"Authorization": authorization} if authorization else {})
    return await http.request("GET", "/edge.crt", headers=headers, content=body)

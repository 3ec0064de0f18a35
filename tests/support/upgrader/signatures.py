"""A key, and the signature that cosign would make with it."""

import json

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from modules.clients.images.request import Signature

KEY = ec.generate_private_key(ec.SECP256R1())
DIGEST = f"sha256:{'a' * 64}"


def signature(digest: str) -> Signature:
    critical = {"type": "cosign container image signature", "image": {"docker-manifest-digest": digest}}
    payload = json.dumps({"critical": critical}).encode()
    return Signature("simple", payload, KEY.sign(payload, ec.ECDSA(hashes.SHA256())))

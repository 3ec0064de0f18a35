"""Ed25519ph against the vector of RFC 8032, section 7.3. tests/integration/upgrader has signatures by cosign."""

import pytest
from cryptography.hazmat.primitives.asymmetric import ed25519

from modules.clients.images.cosign.ed25519ph import verifies

KEY = bytes.fromhex("ec172b93ad5e563bf4932c70e1245034c35467ef2efd4d64ebf819683467e2bf")
SIGNATURE = bytes.fromhex(
    "98a70222f0b8121aa9d30f813d683f809e462b469c7ff87639499bb94e6dae41"
    "31f85042463c2a355a2003d062adf5aaa10b8c61e636062aaad11c2a26083406"
)
ORDER = 2**252 + 27742317777372353535851937790883648493
UNREDUCED = SIGNATURE[:32] + (int.from_bytes(SIGNATURE[32:], "little") + ORDER).to_bytes(32, "little")


def test_vector():
    assert verifies(KEY, SIGNATURE, b"abc")
    assert not verifies(KEY, SIGNATURE, b"abd")
    assert not verifies(ed25519.Ed25519PrivateKey.generate().public_key().public_bytes_raw(), SIGNATURE, b"abc")


@pytest.mark.parametrize("at", [0, 15, 31, 32, 47, 63])
def test_changed_bit_is_refused(at):
    assert not verifies(
        KEY, SIGNATURE[:at] + bytes([SIGNATURE[at] ^ (0x80 if at == 31 else 1)]) + SIGNATURE[at + 1 :], b"abc"
    )


@pytest.mark.parametrize(
    "signature", [b"", SIGNATURE[:-1], SIGNATURE + b"\0", UNREDUCED, bytes(64), b"\xff" * 32 + SIGNATURE[32:]]
)
def test_malformed_signature_is_refused(signature):
    assert not verifies(KEY, signature, b"abc")

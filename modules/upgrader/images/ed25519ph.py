"""Verifies Ed25519ph signatures (RFC 8032, section 5.1), which cosign 3 makes and `cryptography` cannot verify.

Verification handles only public values, so it need not take constant time.
"""

import hashlib
from typing import Final, TypeAlias

_Point: TypeAlias = tuple[int, int]

_PRIME: Final = 2**255 - 19
_ORDER: Final = 2**252 + 27742317777372353535851937790883648493
_D: Final = -121665 * pow(121666, -1, _PRIME) % _PRIME
_BASE: Final = (4 * pow(5, -1, _PRIME) % _PRIME).to_bytes(32, "little")
_DOMAIN: Final = b"SigEd25519 no Ed25519 collisions\x01\x00"
"""The prefix for a prehashed message without a context."""


def verifies(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """Return whether the signature is valid for the message and the raw 32-byte key."""
    key, commitment, base = _decoded(public_key), _decoded(signature[:32]), _decoded(_BASE)
    scalar = int.from_bytes(signature[32:], "little")
    if len(signature) != 64 or scalar >= _ORDER or not (key and commitment and base):
        return False
    hashed = hashlib.sha512(_DOMAIN + signature[:32] + public_key + hashlib.sha512(message).digest()).digest()
    return _times(scalar, base) == _sum(commitment, _times(int.from_bytes(hashed, "little") % _ORDER, key))


def _decoded(data: bytes) -> _Point | None:
    """Return the point with this encoding, or None if there is none."""
    odd, y = divmod(int.from_bytes(data, "little"), 2**255)
    square = (y * y - 1) * pow(_D * y * y + 1, -1, _PRIME) % _PRIME
    x = pow(square, (_PRIME + 3) // 8, _PRIME)
    if x * x % _PRIME != square:
        x = x * pow(2, (_PRIME - 1) // 4, _PRIME) % _PRIME
    if len(data) != 32 or y >= _PRIME or x * x % _PRIME != square or (odd and x == 0):
        return None
    return (x if x % 2 == odd else _PRIME - x), y


def _sum(one: _Point, other: _Point) -> _Point:
    (x1, y1), (x2, y2) = one, other
    product = _D * x1 * x2 * y1 * y2 % _PRIME
    inverse = pow(1 - product * product, -1, _PRIME)
    x, y = (x1 * y2 + x2 * y1) * (1 - product), (y1 * y2 + x1 * x2) * (1 + product)
    return x * inverse % _PRIME, y * inverse % _PRIME


def _times(scalar: int, point: _Point) -> _Point:
    result = (0, 1)
    for bit in f"{scalar:b}":
        result = _sum(result, result)
        if bit == "1":
            result = _sum(result, point)
    return result

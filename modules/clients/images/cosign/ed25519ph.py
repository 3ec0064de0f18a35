"""Verifies Ed25519ph signatures (RFC 8032, section 5.1), which cosign 3 makes and `cryptography` cannot verify."""


def verifies(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """Return whether the signature is valid for the message and the raw 32-byte key."""
    from nacl import bindings, exceptions  # noqa: PLC0415 - an idle agent does not need libsodium

    state = bindings.crypto_sign_ed25519ph_state()
    bindings.crypto_sign_ed25519ph_update(state, message)
    try:
        return bindings.crypto_sign_ed25519ph_final_verify(state, signature, public_key)
    except exceptions.CryptoError:  # This includes a signature of the wrong length.
        return False

"""The released key derivation, which version 1 of the wire format still uses."""

from __future__ import annotations

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from flip.wire.seal import Cipher


def derive(key: bytes, sender: str, boot: int) -> AESGCM:
    """Return the cipher for one run of a sender."""
    return Cipher(key, sender, boot)._gcm

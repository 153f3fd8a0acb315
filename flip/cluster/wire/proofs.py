"""The tokens with which two nodes without gossip settle who keeps a VIP (R12).

A token travels in an ARP or neighbour discovery frame. It is authenticated, but not encrypted.
"""

from __future__ import annotations

import enum
import hmac
import struct
from collections.abc import Iterable
from typing import NamedTuple

_BODY = struct.Struct("!BBHII")  # kind, state, penalty, tenure, nonce
TAG_SIZE = 6
NONCE_BITS = 32
HIGHEST_PENALTY = 0xFFFF
LONGEST_TENURE = 0xFFFFFFFF


class TokenKind(enum.IntEnum):
    """The purpose of a token."""

    CHALLENGE = 1
    PROOF = 2


class OwnerRank(NamedTuple):
    """A node's right to a data point.

    :ivar state: its `flip.cluster.wire.eligibility.EligibilityState`.
    :ivar tenure: milliseconds since it acquired the data point; 0 if it does not hold it.
    """

    state: int
    penalty: int
    tenure: int

    def beats(self, other: OwnerRank) -> bool:
        """Return whether this node is more eligible, or as eligible and the earlier owner."""
        own = (self.state, self.penalty, -self.tenure)
        return own < (other.state, other.penalty, -other.tenure)


class ProofToken(NamedTuple):
    """A challenge, or the proof that repeats its nonce, with the rank of the sender."""

    kind: int
    rank: OwnerRank
    nonce: int


def sign(token: ProofToken, key: bytes, sender: str, ips: Iterable[str]) -> bytes:
    """Encode a token about the data point that consists of these IPs."""
    body = _BODY.pack(token.kind, *token.rank, token.nonce)
    return body + _tag(body, key, _context(sender, ips))


def verified(
    data: bytes, keys: Iterable[bytes], sender: str, ips: Iterable[str]
) -> ProofToken | None:
    """Decode a token; return None unless `sender` has signed it for exactly these IPs."""
    body = data[: _BODY.size]
    tag = data[_BODY.size :]
    context = _context(sender, ips)
    if not any(hmac.compare_digest(tag, _tag(body, key, context)) for key in keys):
        return None
    kind, state, penalty, tenure, nonce = _BODY.unpack(body)
    return ProofToken(kind, OwnerRank(state, penalty, tenure), nonce)


def _context(sender: str, ips: Iterable[str]) -> bytes:
    return "\0".join(["flip proof", sender, *sorted(ips), ""]).encode()


def _tag(body: bytes, key: bytes, context: bytes) -> bytes:
    return hmac.digest(key, context + body, "sha256")[:TAG_SIZE]

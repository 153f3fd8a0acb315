"""The summary of a configuration for one peer, and the gossiped result of comparing with it (R7).

A node that runs an outdated configuration fetches a *summary* of the newer one, and compares the
two to learn which data points are unchanged. A summary has names and hashes, but no settings: it
cannot be activated. docs/internals/protocol.md specifies both encodings.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Mapping

import msgspec

from flip.cluster.wire.messages import Digest, Name, Record, encode
from flip.errors import MalformedPacket

LARGEST_SUMMARY = 1 << 20  # bytes, compressed
LARGEST_INFLATED = 16 << 20  # bytes; more than a configuration can have
BLOCKED = b""  # in place of a hash: the data point must not be acquired yet
COMPLETE = bytes(4)  # the fingerprint of a node for which every data point is unchanged
ENTRY_SIZE = 8  # bytes per system in `Record.comparisons`: its name's CRC and a fingerprint


class SystemSummary(msgspec.Struct, array_like=True, frozen=True):
    """A system as the sender's configuration defines it for the receiver.

    :ivar settings: the hash of the effective settings of its data points on the receiver.
    :ivar special: the hash for each data point that has a different one, or `BLOCKED`.
    :ivar lease: in seconds; 0 unless the system is exclusive.
    """

    data: tuple[str, ...]
    servers: tuple[Name, ...]
    settings: Digest = b""
    special: dict[str, Digest] = {}
    lease: float = 0.0

    def settings_of(self, datum: str) -> bytes:
        """Return the hash of the effective settings of one of `data`."""
        return self.special.get(datum, self.settings)


class ConfigSummary(msgspec.Struct, array_like=True, frozen=True):
    """The rank and the systems of the sender's configuration."""

    config_version: int
    config_digest: Digest
    systems: dict[Name, SystemSummary]


_decoder = msgspec.msgpack.Decoder(ConfigSummary)


def encode_summary(summary: ConfigSummary) -> bytes:
    """Encode and compress a summary."""
    return zlib.compress(encode(summary), zlib.Z_BEST_SPEED)


def decode_summary(content: bytes) -> ConfigSummary:
    """Decode the output of `encode_summary`.

    :raises MalformedPacket: the content is not a summary, or is too large.
    """
    try:
        return _decoder.decode(zlib.decompressobj().decompress(content, LARGEST_INFLATED))
    except (zlib.error, msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise MalformedPacket(f"(summary: {error})") from error


def changes_fingerprint(changed: Iterable[str]) -> bytes:
    """Return four bytes that identify the data points which a node must not acquire."""
    names = sorted(changed)
    return _crc(encode(names)) if names else COMPLETE


def encode_comparisons(fingerprints: Mapping[str, bytes]) -> bytes:
    """Encode the `changes_fingerprint` of each system for `Record.comparisons`."""
    return b"".join(_crc(name.encode()) + fingerprint for name, fingerprint in fingerprints.items())


def comparison_of(record: Record | None, system: str) -> bytes | None:
    """Return a member's `changes_fingerprint` of a system, or None if it reports none.

    A member reports one only for a system of which it may acquire a part.
    """
    if record is None or not record.comparisons:
        return None
    key = _crc(system.encode())
    for start in range(0, len(record.comparisons), ENTRY_SIZE):
        entry = record.comparisons[start : start + ENTRY_SIZE]
        if entry.startswith(key):
            return entry.removeprefix(key)
    return None


def _crc(content: bytes) -> bytes:
    return zlib.crc32(content).to_bytes(4, "big")

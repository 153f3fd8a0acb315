"""The encoding of a member's claims as bitmaps over the configured data points.

A body is a msgpack map from system to [digest of the system's data list, {phase: bitmap}, {phase:
[names]}]. Bit i of a bitmap (least significant first, trailing zero bytes omitted) represents the
i-th data point. Names are used for data points left over from an older configuration. The encoding
is canonical, so a hash of the bytes identifies the claims.
"""

from __future__ import annotations

import enum
import hashlib
import re
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache, reduce
from itertools import compress
from operator import is_not, or_

import msgspec

from flip.errors import FlipError, MalformedPacket

DIGEST_SIZE = 8
DEFLATED = b"\x78"  # the first byte of a zlib stream, and never of a msgpack map
LARGEST = 1 << 20  # maximum uncompressed bytes of a body that is sent compressed


class Phase(enum.IntEnum):
    """The phase of a claim (rule R2)."""

    TAKING = 1
    HELD = 2
    RELEASING = 3
    UNSURE = 4


Claims = Mapping[str, Mapping[str, Phase]]
_Body = dict[str, tuple[bytes, dict[Phase, bytes], dict[Phase, list[str]]]]

_PHASES = tuple(Phase)
_IS_ONE = bytes(byte == ord("1") for byte in range(256))  # translates ASCII digits to 0 or 1

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_Body)


class Phases(dict[str, Phase]):
    """The claims of one system, by data point and as bitmaps; treated as immutable once built.

    Only a few of thousands of claims change at a time. The bitmaps allow encoding, decoding and
    diffing them without visiting the unchanged ones.

    :param points: the configured data points.
    :ivar bits: the bitmap of the data points in each phase; empty bitmaps are omitted.
    :ivar named: the claims to data points that are not in `points`.
    """

    __slots__ = ("bits", "named", "points")

    def __init__(self, points: Sequence[str]) -> None:
        self.points = points
        self.bits: dict[Phase, int] = {}
        self.named: dict[str, Phase] = {}

    def amended(self, changes: Mapping[str, Phase | None]) -> Phases:
        """Return a copy with `changes` applied; None removes a claim."""
        new, place = Phases(self.points), _index(tuple(self.points)).place
        new.update(self)
        new.named.update(self.named)
        toggled = {phase: bytearray(len(self.points) // 8 + 1) for phase in _PHASES}
        for datum, phase in changes.items():
            before, at = new.pop(datum, None), place.get(datum)
            if phase is not None:
                new[datum] = phase
            if at is not None:
                if before is not None:
                    toggled[before][at >> 3] ^= 1 << (at & 7)
                if phase is not None:
                    toggled[phase][at >> 3] ^= 1 << (at & 7)
            elif phase is not None:
                new.named[datum] = phase
            else:
                new.named.pop(datum, None)
        for one, bitmap in toggled.items():
            if bits := self.bits.get(one, 0) ^ int.from_bytes(bitmap, "little"):
                new.bits[one] = bits
        return new


def differing(
    old: Mapping[str, Phase], new: Mapping[str, Phase], phases: Sequence[Phase] = _PHASES
) -> list[str]:
    """Return the data points of one system whose claim was added, removed or changed phase.

    :param phases: changes that involve none of these may be omitted.
    """
    if isinstance(new, Phases) and not old:
        old = Phases(new.points)
    if isinstance(old, Phases) and isinstance(new, Phases) and old.points is new.points:
        toggled = reduce(or_, (old.bits.get(one, 0) ^ new.bits.get(one, 0) for one in phases))
        found = _marked(new.points, toggled)
        return list(dict.fromkeys(found + differing(old.named, new.named)))
    both = {**old, **new}
    return list(compress(both, map(is_not, map(old.get, both), map(new.get, both))))


class UnreadableClaims(FlipError):
    """The claims refer to data lists that this node does not have."""

    def __init__(self, missing: tuple[bytes, ...]) -> None:
        super().__init__(", ".join(digest.hex() for digest in missing))
        self.missing = missing


def data_digest(data: Sequence[str]) -> bytes:
    """Return the 8-byte digest that identifies a data list."""
    return hashlib.sha256(msgspec.msgpack.encode(list(data))).digest()[:DIGEST_SIZE]


def claims_hash(body: bytes) -> bytes:
    """Return the 8-byte hash that identifies a body, or empty bytes for an empty body."""
    return hashlib.sha256(body).digest()[:DIGEST_SIZE] if body else b""


def encode_claims(claims: Claims, data: Mapping[str, Sequence[str]]) -> bytes:
    """Encode claims; the result is empty if there are none.

    :param data: the configured data points of each system.
    """
    body: _Body = {}
    for system, phases in sorted(claims.items()):
        if phases:
            points = tuple(data.get(system, ()))
            body[system] = (_index(points).digest, *_split(phases, points))
    return _encoder.encode(body) if body else b""


def deflated(body: bytes) -> bytes:
    """Compress a body of up to `LARGEST` bytes; large bitmaps are usually runs or patterns."""
    return zlib.compress(body) if len(body) <= LARGEST else body


def inflated(sent: bytes | None) -> bytes | None:
    """Decompress a body if it was `deflated`, or return None; the caller verifies its hash."""
    if sent is None or not sent.startswith(DEFLATED):
        return sent
    try:
        return zlib.decompressobj().decompress(sent, LARGEST)
    except zlib.error:
        return None


def list_digests(body: bytes) -> frozenset[bytes]:
    """Return the digests of the data lists needed to decode a body.

    :raises MalformedPacket: the body is not valid output of `encode_claims`.
    """
    return frozenset(digest for digest, bitmaps, _ in _decode(body).values() if bitmaps)


def decode_claims(
    body: bytes, lists: Mapping[bytes, Sequence[str]], before: Claims | None = None
) -> dict[str, Phases]:
    """Decode a body into claims.

    :param lists: the known data lists, by `data_digest`.
    :param before: earlier, probably similar claims, which speed up decoding.
    :raises UnreadableClaims: the data list of a system is unknown.
    :raises MalformedPacket: the body is not valid output of `encode_claims`.
    """
    decoded = _decode(body)
    missing = {digest for digest, bitmaps, _ in decoded.values() if bitmaps} - lists.keys()
    if missing:
        raise UnreadableClaims(tuple(sorted(missing)))
    return {
        system: _join(system, bitmaps, names, lists.get(digest, ()), (before or {}).get(system))
        for system, (digest, bitmaps, names) in decoded.items()
    }


def _decode(body: bytes) -> _Body:
    if not body:
        return {}
    try:
        return _decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise MalformedPacket(f"(claims: {error})") from error


@dataclass(frozen=True, slots=True)
class _Index:
    digest: bytes
    place: Mapping[str, int]


@lru_cache(maxsize=64)
def _index(points: tuple[str, ...]) -> _Index:
    return _Index(data_digest(points), {datum: at for at, datum in enumerate(points)})


def _split(
    phases: Mapping[str, Phase], points: tuple[str, ...]
) -> tuple[dict[Phase, bytes], dict[Phase, list[str]]]:
    if not isinstance(phases, Phases) or phases.points != points:
        phases = Phases(points).amended(phases)
    names: dict[Phase, list[str]] = {}
    for datum, phase in sorted(phases.named.items()):
        names.setdefault(phase, []).append(datum)
    bitmaps = {
        phase: bits.to_bytes((bits.bit_length() + 7) // 8, "little")
        for phase, bits in sorted(phases.bits.items())
    }
    return bitmaps, dict(sorted(names.items()))


def _join(
    system: str,
    bitmaps: Mapping[Phase, bytes],
    names: Mapping[Phase, Sequence[str]],
    points: Sequence[str],
    before: Mapping[str, Phase] | None,
) -> Phases:
    claims, known = Phases(points), {}
    numbers = {phase: int.from_bytes(bitmap, "little") for phase, bitmap in bitmaps.items()}
    claims.bits = {phase: bits for phase, bits in numbers.items() if bits}
    claims.named = {datum: phase for phase, listed in names.items() for datum in listed}
    claimed = reduce(or_, claims.bits.values(), 0)
    if claimed.bit_length() > len(points):
        highest = claimed.bit_length() - 1
        raise MalformedPacket(f"(claims: {system[:80]!r} has no data point {highest})")
    if isinstance(before, Phases) and before.points is points and not before.named:
        claims.update(before)
        known = before.bits
        for datum in _marked(points, reduce(or_, known.values(), 0) & ~claimed):
            del claims[datum]
    for phase, bits in claims.bits.items():
        claims.update(dict.fromkeys(_marked(points, bits & ~known.get(phase, 0)), phase))
    claims.update(claims.named)
    if len(claims) != sum(map(int.bit_count, numbers.values())) + sum(map(len, names.values())):
        raise MalformedPacket("(claims: a data point is claimed twice)")
    return claims


def _marked(points: Sequence[str], bits: int) -> list[str]:
    """Return the data points whose bits are set."""
    if not bits:
        return []
    first = (bits & -bits).bit_length() - 1
    digits = f"{bits >> first:b}".encode()[::-1]  # least significant first
    if bits.bit_count() < len(digits) // 16:  # sparse, as for one of many members
        return [points[first + one.start()] for one in re.finditer(b"1", digits)]
    return list(compress(points[first : first + len(digits)], digits.translate(_IS_ONE)))

"""What a member holds, as bytes: bitmaps over the configured data.

A body is a msgpack map from system to [digest of the system's data list,
{phase: bitmap}, {phase: [names]}]. Bit i of a bitmap (least significant first,
trailing zero bytes left out) stands for the i-th data point. Names are for what
is left from an older configuration. Equal claims are equal bytes, so a hash of
the bytes names the claims.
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
DEFLATED = b"\x78"  # what zlib's streams begin with, and no map of msgpack
LARGEST = 1 << 20  # bytes of a body that is sent deflated


class Phase(enum.IntEnum):
    """How far a claim has come (rule R2)."""

    TAKING = 1
    HELD = 2
    RELEASING = 3
    UNSURE = 4


Claims = Mapping[str, Mapping[str, Phase]]
_Body = dict[str, tuple[bytes, dict[Phase, bytes], dict[Phase, list[str]]]]

_PHASES = tuple(Phase)
_IS_ONE = bytes(byte == ord("1") for byte in range(256))  # of a digit, as a truth value

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_Body)


class Phases(dict[str, Phase]):
    """The claims of one system, by data point and as bitmaps; never changed once they are made.

    Of thousands of claims a few change at a time. By the bitmaps it takes no look at the others to
    write them down, to read them, and to find which ones they are.

    :param points: the configured data.
    :ivar bits: by phase, which of them are in it; none is 0.
    :ivar named: the claims to what is not among them.
    """

    __slots__ = ("bits", "named", "points")

    def __init__(self, points: Sequence[str]) -> None:
        self.points = points
        self.bits: dict[Phase, int] = {}
        self.named: dict[str, Phase] = {}

    def amended(self, changes: Mapping[str, Phase | None]) -> Phases:
        """The same but for these; None is no claim."""
        new, place = Phases(self.points), _index(tuple(self.points)).place
        new.update(self)
        new.named.update(self.named)
        turned = {phase: bytearray(len(self.points) // 8 + 1) for phase in _PHASES}
        for datum, phase in changes.items():
            before, at = new.pop(datum, None), place.get(datum)
            if phase is not None:
                new[datum] = phase
            if at is not None:
                for one in filter(None, (before, phase)):
                    turned[one][at >> 3] ^= 1 << (at & 7)
            elif phase is not None:
                new.named[datum] = phase
            else:
                new.named.pop(datum, None)
        for one, bitmap in turned.items():
            if bits := self.bits.get(one, 0) ^ int.from_bytes(bitmap, "little"):
                new.bits[one] = bits
        return new


def differing(old: Mapping[str, Phase], new: Mapping[str, Phase]) -> list[str]:
    """The data points of one system whose claim began, ended or has another phase."""
    if isinstance(old, Phases) and isinstance(new, Phases) and old.points is new.points:
        turned = reduce(or_, (old.bits.get(one, 0) ^ new.bits.get(one, 0) for one in _PHASES))
        found = _marked(new.points, turned)
        return list(dict.fromkeys(found + differing(old.named, new.named)))
    both = {**old, **new}
    return list(compress(both, map(is_not, map(old.get, both), map(new.get, both))))


class UnreadableClaims(FlipError):
    """Claims were made over data lists that this node does not know."""

    def __init__(self, missing: tuple[bytes, ...]) -> None:
        super().__init__(", ".join(digest.hex() for digest in missing))
        self.missing = missing


def data_digest(data: Sequence[str]) -> bytes:
    """The 8 bytes that name a data list."""
    return hashlib.sha256(msgspec.msgpack.encode(list(data))).digest()[:DIGEST_SIZE]


def claims_hash(body: bytes) -> bytes:
    """The 8 bytes that name a body; empty for no claims at all."""
    return hashlib.sha256(body).digest()[:DIGEST_SIZE] if body else b""


def encode_claims(claims: Claims, data: Mapping[str, Sequence[str]]) -> bytes:
    """Claims as bytes, empty when there are none.

    :param data: system -> its configured data.
    """
    body: _Body = {}
    for system, phases in sorted(claims.items()):
        if phases:
            points = tuple(data.get(system, ()))
            body[system] = (_index(points).digest, *_split(phases, points))
    return _encoder.encode(body) if body else b""


def deflated(body: bytes) -> bytes:
    """A body in few bytes: who has thousands of data points has runs of them, or every third."""
    return zlib.compress(body) if len(body) <= LARGEST else body


def inflated(sent: bytes | None) -> bytes | None:
    """A body that may have been `deflated`; whether it is the right one says its hash."""
    if sent is None or not sent.startswith(DEFLATED):
        return sent
    try:
        return zlib.decompressobj().decompress(sent, LARGEST)
    except zlib.error:
        return None


def list_digests(body: bytes) -> frozenset[bytes]:
    """The digests of the data lists that it takes to read a body.

    :raises MalformedPacket: it is not what `encode_claims` makes.
    """
    return frozenset(digest for digest, bitmaps, _ in _decode(body).values() if bitmaps)


def decode_claims(
    body: bytes, lists: Mapping[bytes, Sequence[str]], before: Claims | None = None
) -> dict[str, Phases]:
    """Bytes as claims.

    :param lists: known data lists by their `data_digest`.
    :param before: claims that may be much the same.
    :raises UnreadableClaims: some systems' lists are not known.
    :raises MalformedPacket: it is not what `encode_claims` makes.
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
    """The data points whose bits are set."""
    if not bits:
        return []
    first = (bits & -bits).bit_length() - 1
    digits = f"{bits >> first:b}".encode()[::-1]  # the least significant first
    if bits.bit_count() < len(digits) // 16:  # one of many members
        return [points[first + one.start()] for one in re.finditer(b"1", digits)]
    return list(compress(points[first : first + len(digits)], digits.translate(_IS_ONE)))

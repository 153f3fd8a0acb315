"""The encoding of a member's claims as bitmaps over the configured data points.

A claim says that a member is acquiring, holds or is releasing a data point (`Phase`). A system's
*data list* has its data points in order, and is identified by a digest. The encoded claims of one
member are a *body*, which is identified by its hash.

A body is a msgpack map from system to [digest of the system's data list, {phase: bitmap}, {phase:
[names]}]. Bit i of a bitmap (least significant first, trailing zero bytes omitted) represents the
i-th data point. Data points left over from an older configuration are named, or follow as the
digest of a former data list and bitmaps over that.

A system can have thousands of data points, so the code works on whole bitmaps, held as integers,
and avoids loops in Python over all data points.
"""

from __future__ import annotations

import enum
import hashlib
import re
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache, reduce
from itertools import compress, repeat
from operator import is_not, or_

import msgspec

from flip.errors import FlipError, MalformedPacket

DIGEST_SIZE = 8
DEFLATED = b"\x78"  # the first byte of a zlib stream, and never of a msgpack map
LARGEST = 1 << 20  # maximum uncompressed bytes of a body that is sent compressed


class Phase(enum.IntEnum):
    """The phase of a claim (rule R2 in docs/internals/design.md)."""

    TAKING = 1
    HELD = 2
    RELEASING = 3
    UNSURE = 4  # an earlier run may have left the resource active (R4)


Claims = Mapping[str, Mapping[str, Phase]]  # by system, then data point


class _Entry(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    """The encoded claims of one system.

    `bitmaps` refer to the data list with `digest`. Claims to data points that it lacks are in
    `names`, or in `former_bitmaps` over the list with `former_digest`.
    """

    digest: bytes
    bitmaps: dict[Phase, bytes]
    names: dict[Phase, list[str]]
    former_digest: bytes = b""
    former_bitmaps: dict[Phase, bytes] = {}


_Body = dict[str, _Entry]

_PHASES = tuple(Phase)
_SPARSE = 16  # with fewer than one bit in this many set, searching for them beats a scan
_IS_ONE = bytes(byte == ord("1") for byte in range(256))  # translates ASCII digits to 0 or 1
# By phase: a table that translates the phase's value to ASCII 1, and any other byte to ASCII 0.
_DIGITS = {
    phase: bytes(ord("1" if byte == phase else "0") for byte in range(256)) for phase in Phase
}

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_Body)


@dataclass(frozen=True, slots=True)
class DataList:
    """The data points that a bitmap refers to, with their digest and the position of each."""

    points: tuple[str, ...]
    digest: bytes
    place: Mapping[str, int]

    @staticmethod
    def of(points: tuple[str, ...]) -> DataList:
        """Return the list of these data points."""
        # The cache may return a list with an equal but different tuple. Put the caller's back,
        # because the fast paths of this module recognize a list with `is`.
        return replace(_index(points), points=points)

    def covers(self, phases: Mapping[str, Phase]) -> bool:
        """Return whether the list has every data point of these claims."""
        return _is_listed(phases, self.points) or phases.keys() <= self.place.keys()


class Phases(dict[str, Phase]):
    """The claims of one system, by data point and as bitmaps; treated as immutable once built.

    Only a few of thousands of claims change at a time. The bitmaps allow encoding, decoding and
    diffing them without visiting the unchanged ones.

    The dict has every claim, and each is also in either `bits` or `named`. Only `amended` and the
    decoder keep these consistent, so never modify the dict directly.

    :param points: the configured data points.
    :ivar bits: the bitmap of the data points in each phase; empty bitmaps are omitted.
    :ivar named: the claims to data points that are not in `points`.
    """

    __slots__ = ("_list", "bits", "named", "points")

    def __init__(self, points: Sequence[str]) -> None:
        self.points = points
        self.bits: dict[Phase, int] = {}
        self.named: dict[str, Phase] = {}
        self._list: DataList | None = None

    @property
    def data_list(self) -> DataList:
        """The index of `points`. Copies inherit it, because finding it hashes every data point."""
        if self._list is None:
            self._list = _index(tuple(self.points))
        return self._list

    def has(self, phase: Phase) -> bool:
        """Return whether any claim has a phase, without visiting thousands of them."""
        return phase in self.bits or phase in self.named.values()

    def amended(self, changes: Mapping[str, Phase | None]) -> Phases:
        """Return a copy with `changes` applied; None removes a claim."""
        new = Phases(self.points)
        new._list = self.data_list
        place = self.data_list.place
        new.update(self)
        new.named.update(self.named)
        # Collect the bits to flip in byte arrays, because each change of an integer would copy it.
        toggled = {phase: bytearray(len(self.points) // 8 + 1) for phase in _PHASES}
        for datum, phase in changes.items():
            before = new.pop(datum, None)
            index = place.get(datum)
            if phase is not None:
                new[datum] = phase
            if index is not None:
                byte = index // 8
                mask = 1 << (index % 8)
                if before is not None:
                    toggled[before][byte] ^= mask
                if phase is not None:
                    toggled[phase][byte] ^= mask
            elif phase is not None:
                new.named[datum] = phase
            else:
                new.named.pop(datum, None)
        for phase, bitmap in toggled.items():
            bits = self.bits.get(phase, 0) ^ int.from_bytes(bitmap, "little")
            if bits:
                new.bits[phase] = bits
        return new


def differing(
    old: Mapping[str, Phase], new: Mapping[str, Phase], phases: Sequence[Phase] = _PHASES
) -> list[str]:
    """Return the data points of one system whose claim was added, removed or changed phase.

    :param phases: changes that involve none of these may be omitted.
    """
    if old is new or not (old or new):
        return []
    if isinstance(new, Phases) and not old:
        old = Phases(new.points)  # empty bitmaps, for the fast comparison
    if isinstance(old, Phases) and isinstance(new, Phases) and old.points is new.points:
        toggled = reduce(or_, (old.bits.get(phase, 0) ^ new.bits.get(phase, 0) for phase in phases))
        listed = _points_with_bits(new.points, toggled)
        named = sorted(datum for datum, _ in old.named.items() ^ new.named.items())
        return list(dict.fromkeys(listed + named))  # `named` has a changed phase twice
    # This is `old.get(datum) is not new.get(datum)` for each data point, without a loop in Python.
    claimed = {**old, **new}
    has_changed = map(is_not, map(old.get, claimed), map(new.get, claimed), strict=True)
    return list(compress(claimed, has_changed))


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


def unlisted(claims: Claims, data: Mapping[str, Sequence[str]]) -> Claims:
    """Return the claims on data points that `data` does not list, by system."""
    unlisted_claims = {}
    for system, phases in claims.items():
        _digest, _bits, named = _split(phases, data.get(system, ()))
        if named:
            unlisted_claims[system] = named
    return unlisted_claims


def encode_claims(
    claims: Claims,
    data: Mapping[str, Sequence[str]],
    former: Mapping[str, DataList] | None = None,
) -> bytes:
    """Encode claims; the result is empty if there are none.

    :param data: the configured data points of each system.
    :param former: by system, a list with all its `unlisted` claims, to be used instead of names.
    """
    body: dict[str, tuple[object, ...]] = {}  # the fields of `_Entry`, without unused former ones
    for system, phases in sorted(claims.items()):
        if phases:
            points = tuple(data.get(system, ()))
            digest, bits, named = _split(phases, points)
            bitmaps = _as_bitmaps(bits)
            if former and system in former:
                no_names: dict[Phase, list[str]] = {}
                former_bitmaps = _as_bitmaps(_bits_by_phase(named, former[system].points))
                body[system] = (digest, bitmaps, no_names, former[system].digest, former_bitmaps)
            else:
                body[system] = (digest, bitmaps, _names_by_phase(named))
    return _encoder.encode(body) if body else b""


def deflated(body: bytes) -> bytes:
    """Compress a body of up to `LARGEST` bytes; large bitmaps are usually runs or patterns."""
    return zlib.compress(body) if len(body) <= LARGEST else body


def inflated(sent: bytes | None) -> bytes | None:
    """Return a received body, decompressed if it was `deflated`; None if it is absent or invalid.

    Decompression stops at `LARGEST` bytes, so the caller must verify its hash.
    """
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
    return _needed_digests(_decode(body))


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
    missing = _needed_digests(decoded) - lists.keys()
    if missing:
        raise UnreadableClaims(tuple(sorted(missing)))
    return {
        system: _decode_system(system, entry, lists, (before or {}).get(system))
        for system, entry in decoded.items()
    }


def _decode_system(
    system: str,
    entry: _Entry,
    lists: Mapping[bytes, Sequence[str]],
    before: Mapping[str, Phase] | None,
) -> Phases:
    former = lists.get(entry.former_digest, ())
    if entry.former_bitmaps and not entry.bitmaps:
        # All claims are unlisted, as in an emptied system. Treat the former list as the system's
        # own: turning its bitmaps into names would prevent the reuse of `before`.
        return _build_phases(system, entry.former_bitmaps, entry.names, former, before)
    names = _decode_unlisted(system, entry, former)
    return _build_phases(system, entry.bitmaps, names, lists.get(entry.digest, ()), before)


def _needed_digests(body: _Body) -> frozenset[bytes]:
    configured = {entry.digest for entry in body.values() if entry.bitmaps}
    former = {entry.former_digest for entry in body.values() if entry.former_bitmaps}
    return frozenset(configured | former)


def _decode_unlisted(system: str, entry: _Entry, former: Sequence[str]) -> dict[Phase, list[str]]:
    """Return the data points of an entry that are not in its configured list, by phase."""
    names = dict(entry.names)
    for phase, bitmap in entry.former_bitmaps.items():
        bits = int.from_bytes(bitmap, "little")
        _check_range(system, bits, former)
        names[phase] = names.get(phase, []) + _points_with_bits(former, bits)
    return names


def _check_range(system: str, bits: int, points: Sequence[str]) -> None:
    if bits.bit_length() > len(points):
        highest = bits.bit_length() - 1
        raise MalformedPacket(f"(claims: {system[:80]!r} has no data point {highest})")


def _decode(body: bytes) -> _Body:
    if not body:
        return {}
    try:
        return _decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise MalformedPacket(f"(claims: {error})") from error


@lru_cache(maxsize=64)
def _index(points: tuple[str, ...]) -> DataList:
    return DataList(
        points, data_digest(points), {datum: index for index, datum in enumerate(points)}
    )


def _split(
    phases: Mapping[str, Phase], points: Sequence[str]
) -> tuple[bytes, Mapping[Phase, int], Mapping[str, Phase]]:
    """Return the digest of `points`, the bitmaps of the claims on them, and the other claims."""
    if not points:
        return _index(()).digest, {}, phases
    if not isinstance(phases, Phases) or not _is_same(phases.points, points):
        phases = Phases(points).amended(phases)
    return phases.data_list.digest, phases.bits, phases.named


def _is_listed(phases: Mapping[str, Phase], points: Sequence[str]) -> bool:
    """Return whether claims consist of nothing but bitmaps over `points`."""
    return isinstance(phases, Phases) and not phases.named and _is_same(phases.points, points)


def _is_same(first: Sequence[str], second: Sequence[str]) -> bool:
    return first is second or first == second


def _bits_by_phase(phases: Mapping[str, Phase], points: Sequence[str]) -> dict[Phase, int]:
    """Return the bitmap of each phase over `points`, which must have every claimed data point."""
    if isinstance(phases, Phases) and _is_listed(phases, points):
        return phases.bits
    # One byte per data point, last first: its phase, or 0. Each phase reads it as a binary number.
    codes = bytes(map(phases.get, reversed(points), repeat(0)))
    return {phase: int(codes.translate(_DIGITS[phase]), 2) for phase in _PHASES if phase in codes}


def _as_bitmaps(bits_by_phase: Mapping[Phase, int]) -> dict[Phase, bytes]:
    return {
        phase: bits.to_bytes((bits.bit_length() + 7) // 8, "little")
        for phase, bits in sorted(bits_by_phase.items())
    }


def _names_by_phase(phases: Mapping[str, Phase]) -> dict[Phase, list[str]]:
    names: dict[Phase, list[str]] = {}
    for datum in sorted(phases):
        names.setdefault(phases[datum], []).append(datum)
    return dict(sorted(names.items()))


def _build_phases(
    system: str,
    bitmaps: Mapping[Phase, bytes],
    names: Mapping[Phase, Sequence[str]],
    points: Sequence[str],
    before: Mapping[str, Phase] | None,
) -> Phases:
    """Build one system's claims from bitmaps over `points` and from names.

    :param before: earlier claims. If they use the same list, only the changed bits are visited.
    :raises MalformedPacket: a bit has no data point, or a data point has two phases.
    """
    bits_by_phase = {phase: int.from_bytes(bitmap, "little") for phase, bitmap in bitmaps.items()}
    earlier = None
    if isinstance(before, Phases) and before.points is points and not before.named:
        earlier = before
    if earlier is not None and earlier.bits == bits_by_phase and not names:
        return earlier  # the same object, so that comparisons skip this system
    claims = Phases(points)
    claims.bits = {phase: bits for phase, bits in bits_by_phase.items() if bits}
    claims.named = {datum: phase for phase, listed in names.items() for datum in listed}
    claimed = reduce(or_, claims.bits.values(), 0)
    _check_range(system, claimed, points)
    if earlier is not None:
        _fill_from_earlier(claims, earlier, claimed)
    else:
        for phase, bits in claims.bits.items():
            claims.update(dict.fromkeys(_points_with_bits(points, bits), phase))
    claims.update(claims.named)
    bit_count = sum(map(int.bit_count, bits_by_phase.values()))
    name_count = sum(map(len, names.values()))
    if len(claims) != bit_count + name_count:
        raise MalformedPacket("(claims: a data point is claimed twice)")
    return claims


def _fill_from_earlier(claims: Phases, before: Phases, claimed: int) -> None:
    """Fill the dict of `claims` to match its bitmaps, visiting only the bits that have changed.

    :param before: earlier claims over the same list, without named ones.
    :param claimed: the union of the bitmaps of `claims`.
    """
    claims.update(before)
    ended = reduce(or_, before.bits.values(), 0) & ~claimed
    for datum in _points_with_bits(claims.points, ended):
        del claims[datum]
    for phase, bits in claims.bits.items():
        entered = bits & ~before.bits.get(phase, 0)
        claims.update(dict.fromkeys(_points_with_bits(claims.points, entered), phase))


def _points_with_bits(points: Sequence[str], bits: int) -> list[str]:
    """Return the data points whose bits are set: 0b110 over a, b and c gives b and c."""
    if not bits:
        return []
    first = (bits & -bits).bit_length() - 1  # the position of the lowest set bit
    digits = f"{bits >> first:b}".encode()[::-1]  # least significant first
    if bits.bit_count() < len(digits) // _SPARSE:  # as for one of many members
        return [points[first + match.start()] for match in re.finditer(b"1", digits)]
    return list(compress(points[first : first + len(digits)], digits.translate(_IS_ONE)))

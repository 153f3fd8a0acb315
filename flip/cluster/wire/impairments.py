"""What is wrong with a member or its resources, as far as only the member itself can know.

Members gossip these *impairments* in their records, so that every node gives the same health
verdict. Only `no_grants` and `no_voters` affect decisions, about handovers and eligibility in
exclusive systems, `paused`, which keeps peers from stopping stray units, `detoured` and `stranded`,
and those about a cloud.

The field has a byte of flags, a byte with the number of entries, the entries, and a bitmap of
`indirect` over the sorted server IDs. An entry is the index of a field of `Defects` in one byte,
and a hash of the data point in three. Three further kinds of entry have a hash of server IDs
instead: `_NO_VOTERS`, `_DETOURED` and `_STRANDED`.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.wire.eligibility import ACQUIRE_PENALTY, check_penalty
from flip.cluster.wire.messages import Record

Voters = tuple[str, ...]

NAMED = 4  # data points that a record names per kind of defect, so that it fits into a datagram
# The bits of the byte of flags.
_NO_WITNESS = 1
_NO_GRANTS = 2
_FAILED_PROGRAM = 4
_PAUSED = 8
_NO_CLOUD = 16
_ACQUIRE_PENALTY = 32
# The kinds of the entries that are no defects.
_STRANDED = 253
_DETOURED = 254
_NO_VOTERS = 255
_HEADER = 2  # bytes
_ENTRY = 4  # bytes


class Defects(NamedTuple):
    """The data points whose state on a member differs from what its claims show.

    The order of the fields is part of the wire format.

    :ivar missing: held, but the resource is gone.
    :ivar failing: the last hook has failed.
    :ivar contested: held, and a different host also answers for the VIP.
    :ivar stray: the host answers for the VIP, although flip has not added it.
    :ivar leftover: it had the resource and has yet to release it, but a peer holds it already.
    :ivar unanswered: held, but a peer gets no answer for the VIP although the host answers.
    :ivar stray_units: a unit runs, although no node on the host claims its data point.
    :ivar blocked: wanted, but not acquired because a different host answers for the VIP.
    :ivar unconfirmed: held, but no verification has passed since it was started.
    :ivar overdue: unconfirmed, although it has been verified repeatedly.
    :ivar unreachable: on a link on which the member reaches no neighbour; it need not be held.
    :ivar unfinished: held, but `on_acquire` has yet to succeed.
    :ivar unrouted: claimed, but its cloud routes it elsewhere.
    :ivar routing: the same, during a takeover that is on schedule.
    :ivar route_unknown: claimed, but its cloud has never said where it routes it.
    :ivar lingering: released, but the host still answers, and its cloud routed it there last.
    :ivar diverted: not claimed, but its cloud routes it there, unknown to a holder without the API.
    :ivar unannounced: held, and `on_acquire` has kept failing.
    """

    missing: frozenset[Point] = frozenset()
    failing: frozenset[Point] = frozenset()
    contested: frozenset[Point] = frozenset()
    stray: frozenset[Point] = frozenset()
    leftover: frozenset[Point] = frozenset()
    unanswered: frozenset[Point] = frozenset()
    stray_units: frozenset[Point] = frozenset()
    blocked: frozenset[Point] = frozenset()
    unconfirmed: frozenset[Point] = frozenset()
    overdue: frozenset[Point] = frozenset()
    unreachable: frozenset[Point] = frozenset()
    unfinished: frozenset[Point] = frozenset()
    unrouted: frozenset[Point] = frozenset()
    routing: frozenset[Point] = frozenset()
    route_unknown: frozenset[Point] = frozenset()
    lingering: frozenset[Point] = frozenset()
    diverted: frozenset[Point] = frozenset()
    unannounced: frozenset[Point] = frozenset()

    @property
    def without_route(self) -> frozenset[Point]:
        """The claimed data points that their cloud is not known to route to the member."""
        return self.unrouted | self.routing | self.route_unknown


# These kinds name all their data points, because a cluster has few in a cloud.
_COMPLETE = range(Defects._fields.index("unrouted"), Defects._fields.index("diverted") + 1)


class Impairments(NamedTuple):
    """A member's report about itself.

    :ivar no_witness: none of its witnesses responds, except through a VIP or a peer.
    :ivar no_grants: it is a lease voter, but would not grant a lease now.
    :ivar indirect: the peers that it reaches only through other members.
    :ivar failed_program: a hook or notify script has failed, and has not succeeded since.
    :ivar paused: an operator has paused one of its systems.
    :ivar no_voters: the lists of lease voters of which no majority answers it. `reported` leaves
        this empty; see `lacks_voters`.
    :ivar no_cloud: it cannot use the API of a cloud.
    :ivar acquire_penalty: it has the penalty for a failing `on_acquire` in some system.
    :ivar detoured: the peers that it hears only on the second path. `reported` leaves this and
        `stranded` empty; see `has_lost_first_path` and `calls_stranded`.
    :ivar stranded: the peers that it has lost on a network that it otherwise finds working.
    """

    no_witness: bool = False
    no_grants: bool = False
    indirect: frozenset[str] = frozenset()
    failed_program: bool = False
    defects: Defects = Defects()
    paused: bool = False
    no_voters: frozenset[Voters] = frozenset()
    no_cloud: bool = False
    acquire_penalty: bool = False
    detoured: frozenset[str] = frozenset()
    stranded: frozenset[str] = frozenset()

    def encode(self, servers: Iterable[str]) -> bytes:
        """Return the field as docs/internals/protocol.md defines it; empty if nothing is wrong."""
        if self == Impairments():
            return b""
        conditions = {
            _NO_WITNESS: self.no_witness,
            _NO_GRANTS: self.no_grants,
            _FAILED_PROGRAM: self.failed_program,
            _PAUSED: self.paused,
            _NO_CLOUD: self.no_cloud,
            _ACQUIRE_PENALTY: self.acquire_penalty,
        }
        flags = sum(flag for flag, applies in conditions.items() if applies)
        entries = [
            bytes([kind]) + _tag(point)
            for kind, points in enumerate(self.defects)
            for point in sorted(points)[: None if kind in _COMPLETE else NAMED]
        ]
        entries += map(_voters_entry, sorted(self.no_voters)[:NAMED])
        for kind, ids in ((_DETOURED, self.detoured), (_STRANDED, self.stranded)):
            entries += (_server_entry(kind, id) for id in sorted(ids)[:NAMED])
        bits = sum(1 << place for place, id in enumerate(sorted(servers)) if id in self.indirect)
        indirect = bits.to_bytes((bits.bit_length() + 7) // 8, "little")
        return b"".join((bytes([flags, len(entries)]), *entries, indirect))


def reported(
    record: Record | None, servers: Iterable[str] = (), points: Iterable[Point] = ()
) -> Impairments:
    """Return the impairments in a record.

    :param servers: those of the member's configuration; empty if that is unknown.
    :param points: the configured data points; read only if the record names any.
    """
    if record is None or len(record.impairments) < _HEADER:
        return Impairments()
    flags, entry_count = record.impairments[:_HEADER]
    rest = record.impairments[_HEADER:]
    defects = _defects(_entries(record.impairments), points)
    bits = int.from_bytes(rest[entry_count * _ENTRY :], "little")
    return Impairments(
        no_witness=bool(flags & _NO_WITNESS),
        no_grants=bool(flags & _NO_GRANTS),
        indirect=frozenset(id for place, id in enumerate(sorted(servers)) if bits >> place & 1),
        failed_program=bool(flags & _FAILED_PROGRAM),
        defects=defects,
        paused=bool(flags & _PAUSED),
        no_cloud=bool(flags & _NO_CLOUD),
        acquire_penalty=bool(flags & _ACQUIRE_PENALTY),
    )


def _entries(field: bytes) -> set[bytes]:
    count = field[1] if len(field) >= _HEADER else 0
    starts = range(_HEADER, _HEADER + count * _ENTRY, _ENTRY)
    return {field[start : start + _ENTRY] for start in starts}


def _defects(entries: set[bytes], points: Iterable[Point]) -> Defects:
    """Return the defects that the entries of a record name, among the configured `points`."""
    if not entries:
        return Defects()
    tags = {entry[1:] for entry in entries}  # without the kind of defect
    named = [point for point in points if _tag(point) in tags]
    by_kind = (
        frozenset(point for point in named if bytes([kind]) + _tag(point) in entries)
        for kind in range(len(Defects._fields))
    )
    return Defects(*by_kind)


def _tag(names: Iterable[str]) -> bytes:
    """Return a short name of a data point or of voters, independent of the configuration."""
    return zlib.crc32("\0".join(names).encode()).to_bytes(4, "little")[: _ENTRY - 1]


def _voters_entry(voters: Voters) -> bytes:
    return bytes([_NO_VOTERS]) + _tag(sorted(voters))


def _server_entry(kind: int, id: str) -> bytes:
    return bytes([kind]) + _tag((id,))


def _names_server(record: Record | None, kind: int, id: str) -> bool:
    if record is None or not record.impairments:
        return False
    return _server_entry(kind, id) in _entries(record.impairments)


def has_lost_first_path(record: Record | None, peer: str) -> bool:
    """Return whether a member reports that it hears a peer only on the second path."""
    return _names_server(record, _DETOURED, peer)


def calls_stranded(record: Record | None, peer: str) -> bool:
    """Return whether a member reports that the cluster's network works, except for a peer."""
    return _names_server(record, _STRANDED, peer)


def lacked_voters(record: Record | None) -> set[bytes]:
    """Return the encoded entries of `Impairments.no_voters`."""
    if record is None or not record.impairments:
        return set()
    return {entry for entry in _entries(record.impairments) if entry[:1] == bytes([_NO_VOTERS])}


def lacks_voters(record: Record | None, voters: Voters) -> bool:
    """Return whether a member reports that no majority of these lease voters answers it."""
    lacked = lacked_voters(record)
    return bool(lacked) and _voters_entry(voters) in lacked


def withholds_grants(record: Record | None) -> bool:
    """Return `Impairments.no_grants`, without decoding the rest."""
    return bool(record and record.impairments and record.impairments[0] & _NO_GRANTS)


def has_acquire_penalty(record: Record | None, system: str) -> bool:
    """Return whether a member's penalty in a system is only that for a failing `on_acquire`."""
    has_any = record and record.impairments and record.impairments[0] & _ACQUIRE_PENALTY
    return bool(has_any) and check_penalty(record, system) == ACQUIRE_PENALTY


def fails_cloud(record: Record | None) -> bool:
    """Return `Impairments.no_cloud`, without decoding the rest."""
    return bool(record and record.impairments and record.impairments[0] & _NO_CLOUD)

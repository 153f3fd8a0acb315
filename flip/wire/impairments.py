"""What a member could not contribute to a failover, as far as only the member itself can know.

Impairments affect no decision. They let every node judge whether the cluster would survive a loss.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from flip.wire.messages import Record

_NO_WITNESS, _NO_GRANTS, _FAILED_PROGRAM, _MISSING = 1, 2, 4, 8
_FLAG_BITS = 8


class Impairments(NamedTuple):
    """A member's report about itself.

    :ivar no_witness: none of its witnesses responds.
    :ivar no_grants: it is a lease voter, but would not grant a lease now.
    :ivar indirect: the peers that it reaches only through other members.
    :ivar failed_program: a hook or notify script has failed, and has not succeeded since.
    :ivar missing: a resource that it claims to hold is gone, and is not restored yet.
    """

    no_witness: bool = False
    no_grants: bool = False
    indirect: frozenset[str] = frozenset()
    failed_program: bool = False
    missing: bool = False

    def encode(self, servers: Iterable[str]) -> bytes:
        """Return one byte of flags and one bit per server, without trailing zero bytes."""
        bits = _NO_WITNESS * self.no_witness | _NO_GRANTS * self.no_grants
        bits |= _FAILED_PROGRAM * self.failed_program | _MISSING * self.missing
        if self.indirect:
            places = enumerate(sorted(servers), _FLAG_BITS)
            bits |= sum(1 << place for place, id in places if id in self.indirect)
        return bits.to_bytes((bits.bit_length() + 7) // 8, "little")


def reported(record: Record | None, servers: Iterable[str]) -> Impairments:
    """Return the impairments in a record; older versions report none.

    :param servers: those of the member's configuration; empty if that is unknown.
    """
    if record is None or not record.impairments:
        return Impairments()
    bits = int.from_bytes(record.impairments, "little")
    places = enumerate(sorted(servers), _FLAG_BITS)
    indirect = frozenset(id for place, id in places if bits >> place & 1)
    return Impairments(
        no_witness=bool(bits & _NO_WITNESS),
        no_grants=bool(bits & _NO_GRANTS),
        indirect=indirect,
        failed_program=bool(bits & _FAILED_PROGRAM),
        missing=bool(bits & _MISSING),
    )

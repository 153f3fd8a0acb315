"""What a member gossips about each system that follows a primary.

Such a system has a role check, which says whether the service on a node, such as a database, is the
primary. The reports travel in the `roles` field of the member's record.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from functools import lru_cache

import msgspec

from flip.cluster.wire.messages import Incarnation, Name, Record


class ServiceRole(enum.IntEnum):
    """A member's role in a system. The values are part of the wire format."""

    UNKNOWN = 0  # the role check has no answer, or the member does not run the system
    STANDBY = 1
    PRIMARY = 2
    STALE = 3  # the check passes on a former owner that has not been demoted
    BARRED = 4  # the check has passed beside the owner's for too long

    @property
    def passes(self) -> bool:
        """True if the member's service considers itself primary."""
        return self >= ServiceRole.PRIMARY


class Term(msgspec.Struct, array_like=True, frozen=True, order=True):
    """The latest owner of a system. Every member keeps the greatest term that it has seen.

    :ivar appointed: true if an operator has named the owner, which has not acquired anything yet.
    """

    number: Incarnation = 0
    appointed: bool = False
    owner: Name = ""


class RoleReport(msgspec.Struct, array_like=True, frozen=True):
    """A member's role in one system, and the latest term that it knows."""

    role: ServiceRole = ServiceRole.UNKNOWN
    term: Term = Term()


NO_REPORT = RoleReport()

_reports = msgspec.msgpack.Decoder(dict[str, RoleReport])


def encode_roles(reports: Mapping[str, RoleReport]) -> bytes:
    """Encode a record's `roles`, given the reports by system."""
    return msgspec.msgpack.encode(dict(sorted(reports.items()))) if reports else b""


def role_report(record: Record | None, system: str) -> RoleReport:
    """Return a member's report on a system; `NO_REPORT` if it has none that can be read."""
    if record is None or not record.roles:
        return NO_REPORT
    return _decoded(record.roles).get(system, NO_REPORT)


@lru_cache(maxsize=64)
def _decoded(encoded: bytes) -> Mapping[str, RoleReport]:
    try:
        return _reports.decode(encoded)
    except msgspec.DecodeError, UnicodeDecodeError:
        return {}

"""Shared fixtures for membership tests: records, rosters and a clock."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import msgspec
from hamcrest import assert_that, empty
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import claims_hash, data_digest, encode_claims
from flip.cluster.wire.messages import Record, Status, Update

FIVE = ("a", "b", "c", "d", "e")
DATA = {"ip": ("one", "two", "three")}
LISTS: Mapping[bytes, tuple[str, ...]] = {data_digest(points): points for points in DATA.values()}


def record(member: str, incarnation: int = 5, version: int = 0, **fields: Any) -> Record:
    """Return the record of an active member's first run, with `fields` overridden."""
    plain = Record(
        member, incarnation, version, Status.ACTIVE, birth=5, boot=1, config_digest=b"same"
    )
    return msgspec.structs.replace(plain, **fields)


def with_claims(member: str, claims: Any, data: Any = None, **fields: Any) -> Update:
    """Return an update with a member's record and the matching claims."""
    body = encode_claims(claims, DATA if data is None else data)
    return Update(member, record(member, **fields, claims_hash=claims_hash(body)), body)


def votes(suspect: str, incarnation: int, *voters: str) -> Update:
    """Return an update with votes against one incarnation of a member."""
    return Update(suspect, accused=incarnation, voters=voters)


def roster(me: str = "a", servers: tuple[str, ...] = FIVE, quorum: int | None = None) -> Roster:
    """Return a roster without any records."""
    return Roster(me, servers, quorum or len(servers) // 2 + 1, LISTS)


def record_changes(roster: Roster) -> list[Change]:
    """Return a list that collects all future changes of a roster."""
    changes: list[Change] = []
    roster.subscribe(changes.append)
    return changes


class ClockTestCase(SynchronousTestCase):
    """A test case with a clock, which must have no pending calls when the test ends."""

    def setUp(self) -> None:
        super().setUp()
        self.clock = Clock()
        self.clock.advance(1000)
        self.addCleanup(lambda: assert_that(self.clock.getDelayedCalls(), empty()))

    def run_for(self, seconds: float, step: float = 0.01) -> None:
        """Advance the clock in small steps."""
        self.clock.pump([step] * round(seconds / step))

    def seconds_until(self, happened: Callable[[], object], limit: float) -> float:
        """Advance the clock until a condition holds, and return the elapsed seconds."""
        began = self.clock.seconds()
        while not happened():
            self.run_for(0.05)
            took = self.clock.seconds() - began
            assert took < limit, f"not within {limit} s"
        return self.clock.seconds() - began

    def errors(self, expected: type[Exception] = Exception) -> list[Exception]:
        """Flush and return the logged exceptions."""
        return [failure.value for failure in self.flushLoggedErrors(expected)]

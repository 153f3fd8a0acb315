"""This node's own record: its publication, and the refutation of suspicion.

A node that sees failure votes against itself, or a record of itself that it did not write, raises
its incarnation above every one seen, which voids the votes. Two live processes with the same ID
would outbid each other forever, so the one that started later must exit.

Each process, or *run*, has a random *boot ID*, which its records carry. A record of this node is
*foreign* if it supersedes the one that this process wrote.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from flip.base.log import Logger
from flip.cluster.membership.claim_encoder import ClaimEncoder, Lists
from flip.cluster.membership.member import OUTSIDERS, Change, Claims, supersedes, voter_names
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import claims_hash
from flip.cluster.wire.messages import INCARNATIONS, FaultAges, Record, Status, Update

# The incarnation increment on seeing a record from another run with this ID. Lagging peers may keep
# sending the records of a dead run, a few refutations apart. A record above the leap was written by
# a process that has seen the leap, and is therefore alive.
LEAP = 60_000

_log = Logger()


class OwnRecord:
    """The single writer of this node's record in the roster.

    :param data: the configured data points of each system, used to encode claims.
    :param published: called after each change of the record, with the members most affected.
    :param raised: called with each new incarnation before it is published, and with the voters
        whose votes it refutes.
    :param duplicate_found: called once for each other live process with this ID, with whether this
        process started later. The later process stops raising its incarnation.
    :param names: like `data`, but followed by the other members of groups.
    :param fits: returns whether an update fits a datagram with its claims.
    """

    def __init__(
        self,
        roster: Roster,
        record: Record,
        data: Mapping[str, tuple[str, ...]],
        *,
        published: Callable[[frozenset[str]], None],
        raised: Callable[[int, frozenset[str]], None],
        duplicate_found: Callable[[bool], None],
        names: Lists | None = None,
        fits: Callable[[Update], bool] = lambda update: True,
    ) -> None:
        self.record = record
        self.claims: Claims = {}
        self._roster = roster
        self._fits = fits
        self._encoder = ClaimEncoder(roster, data, names or data, self._has_room)
        self._body = b""
        self._published = published
        self._raised = raised
        self._duplicate_found = duplicate_found
        self._superseded: set[int] = set()  # boot IDs of the runs that this node has leapt above
        self._duplicates: set[int] = set()  # boot IDs of the live processes with this ID
        self._must_exit = False
        self._exhausted = False  # an incarnation too high to refute has been logged
        self._raised(record.incarnation, frozenset())
        self._declare(concerns=frozenset())
        roster.subscribe(self._changed)

    def amend(
        self,
        *,
        status: Status | None = None,
        claims: Claims | None = None,
        ineligible: tuple[str, ...] | None = None,
        standings: bytes | None = None,
        revision: int | None = None,
        restart: int | None = None,
        impairments: bytes | None = None,
        concerns: frozenset[str] = frozenset(),
        roles: bytes | None = None,
        subnets: bytes | None = None,
        files: bytes | None = None,
        comparisons: bytes | None = None,
        other_subnets: bytes | None = None,
        draining: bytes | None = None,
        alerts: bytes | None = None,
        silences: bytes | None = None,
        fault_ages: FaultAges | None = None,
        overloads: bytes | None = None,
    ) -> None:
        """Update the given fields and publish the record, unless nothing changed.

        A field that is None stays as it is. `Record` documents the fields.

        :param concerns: the members that should receive the new record first.
        """
        given = {
            "status": status,
            "ineligible": ineligible,
            "standings": standings,
            "revision": revision,
            "restart": None if restart is None else int(restart),
            "impairments": impairments,
            "roles": roles,
            "subnets": subnets,
            "files": files,
            "comparisons": comparisons,
            "other_subnets": other_subnets,
            "draining": draining,
            "alerts": alerts,
            "silences": silences,
            "fault_ages": fault_ages,
            "overloads": overloads,
        }
        changes = {name: value for name, value in given.items() if value is not None}
        if claims is not None and claims != self.claims:  # comparing is much cheaper than encoding
            self.claims = claims
            changes["claims_hash"] = self._encode()
        self._publish(concerns, **changes)

    def switch(
        self,
        data: Mapping[str, tuple[str, ...]],
        config_digest: bytes,
        config_version: int,
        names: Lists | None = None,
    ) -> None:
        """Publish a new active configuration, with the claims re-encoded for its data points."""
        self._encoder.switch(data, names or data, self.claims)
        self._publish(
            frozenset(),
            config_digest=config_digest,
            config_version=config_version,
            claims_hash=self._encode(),
        )

    def _encode(self) -> bytes:
        """Encode the claims, and return their hash."""
        self._body = self._encoder.encode(self.claims)
        return claims_hash(self._body)

    def _has_room(self, body: bytes) -> bool:
        """Return whether the next record would fit a datagram with these encoded claims."""
        record = msgspec.structs.replace(
            self.record, version=self.record.version + 1, claims_hash=claims_hash(body)
        )
        return self._fits(Update(record.member, record, body, accused=record.incarnation))

    def _publish(self, concerns: frozenset[str], **changes: object) -> None:
        """Declare the next version of the record, if `changes` alter any of its fields."""
        amended = msgspec.structs.replace(self.record, **changes)
        if amended != self.record:
            self.record = msgspec.structs.replace(amended, version=self.record.version + 1)
            self._declare(concerns)

    def _declare(self, concerns: frozenset[str]) -> None:
        """Put the current record into the roster, and have it sent to `concerns` first."""
        self._roster.merge((Update(self.record.member, self.record, self._body),), self._roster.me)
        self._published(concerns)

    def _changed(self, change: Change) -> None:
        """Refute votes and foreign records."""
        if self.record.status == Status.LEFT:
            return
        if change.member == self._roster.me:
            self._refute()

    def _refute(self) -> None:
        """Raise the incarnation if the roster has votes against this node, or a foreign record."""
        me = self._roster[self._roster.me]
        record = me.record
        foreign = record if record is not None and supersedes(record, self.record) else None
        if foreign is not None and self._has_live_writer(foreign):
            self._note_duplicate(foreign)
        seen = me.incarnation  # the highest in any record, packet or vote
        overtaken = seen > self.record.incarnation or foreign is not None
        must_refute = overtaken or bool(me.voters)
        if must_refute and not self._must_exit:
            self._raise_above(seen, me.voters, foreign)

    def _has_live_writer(self, foreign: Record) -> bool:
        """Return whether its writer has outbid this node's `LEAP`, or has this run's boot ID."""
        return foreign.boot in self._superseded or foreign.boot == self.record.boot

    def _note_duplicate(self, foreign: Record) -> None:
        if foreign.boot in self._duplicates:
            return
        self._duplicates.add(foreign.boot)
        # `birth` is a run's first incarnation, so the later run has the greater one.
        self._must_exit = (self.record.birth, self.record.boot) > (foreign.birth, foreign.boot)
        self._duplicate_found(self._must_exit)

    def _raise_above(self, seen: int, voters: frozenset[str], foreign: Record | None) -> None:
        """Publish an incarnation above `seen`, by `LEAP` if `foreign` is from an unknown run."""
        leaps = foreign is not None and foreign.boot not in self._superseded
        incarnation = min(seen + (LEAP if leaps else 1), INCARNATIONS - 1)
        if incarnation <= seen:  # the counter is at its limit
            self._give_up(seen)
            return
        if foreign is not None:
            self._superseded.add(foreign.boot)
        self.record = msgspec.structs.replace(
            self.record, incarnation=incarnation, version=self.record.version + 1
        )
        if voters:
            reason = f"refuting failure votes from {', '.join(voter_names(voters))}"
        else:
            reason = "saw a conflicting record of this node"
        _log.info(
            "raised incarnation to {incarnation}: {reason}", incarnation=incarnation, reason=reason
        )
        self._raised(incarnation, voters)
        self._declare(voters - OUTSIDERS)

    def _give_up(self, seen: int) -> None:
        if not self._exhausted:
            self._exhausted = True
            _log.critical(
                "a peer reported the invalid incarnation {seen} for this node, which is too high to"
                " refute. Stop all nodes, move their state databases aside, and start them again.",
                seen=seen,
            )

"""Keeps a newly exclusive resource from its next owner while a peer may serve it without a lease.

Such a peer has no deadline and no watchdog, so neither a verdict nor the time that has passed shows
that it has stopped. Its last known claim therefore counts until it drops it, leaves, is removed or
is confirmed down. A failed peer's claim also ends once a present peer holds the resource with a
lease. docs/internals/leases.md has the limits.

A former holder is a peer that could hold a slot (see `flip.config.resources`) without a lease
before a change. The reconciler registers `FormerHolders.obstacle` with the cluster view, so that
the new data point waits for those slots.

A peer follows a change once it runs this node's configuration. A data point may keep its name when
it becomes exclusive, so a following peer's claim on a slot is either the old one or a new one, made
with a lease. Only the old one blocks. A former holder passes through these stages:

    stage                        `since`  its slots that block
    its claims are unknown       as was   those that it last claimed
    does not follow              None     all that it claims now
    follows, but does not act    None     those that it has not been seen to drop or to take again
    follows and acts             a time   the same; after `REACTION`, held ones count as new too
    done                         -        none; it is deleted

It is done once it follows and blocks nothing, has left, or is confirmed down. The stage is
evaluated at each change of that peer or of the configuration, and at each `review`.

The journal has the blocking claims from the change on, because the next run cannot learn them if
the peer has failed meanwhile.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec
from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.base.raised_alarm import Alarm
from flip.cluster.journal.journal import Journal
from flip.cluster.membership.member import Change, Claims
from flip.cluster.wire.claims import Phase, differing
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.cluster.wire.messages import Record, Status
from flip.config import Config
from flip.config.resources import ResourceSlot, exclusive_slots, lost_slots
from flip.process.memories import Memory
from flip.reconciler.cluster.cluster_view import by_system
from flip.reconciler.cluster.membership import ClusterMembership

REACTION = 1.0  # seconds within which an active node that applies a change publishes its releases


class FormerHolder(msgspec.Struct):
    """A peer that has not yet shown that it follows a change.

    :ivar possible: the slots that it could hold without a lease before the change.
    :ivar claimed: those that it claimed when its claims were last known.
    :ivar since: since when it is known to be active with this node's configuration, or None.
    :ivar witnessed: the stamp of its last record with this configuration while it was reachable.
    """

    possible: set[ResourceSlot] = set()
    claimed: set[ResourceSlot] = set()
    since: float | None = None
    witnessed: tuple[int, int] | None = None


class _Activity(NamedTuple):
    """Since when one run of a peer has been acting on one configuration."""

    boot: int
    digest: bytes
    since: float


class _Examination(NamedTuple):
    """A holder's claims when they were last examined, and the phases that proved a release."""

    claims: Claims
    proofs: tuple[Phase | None, ...]


class FormerHoldersMemory(Memory, frozen=True):
    """The former holders, by ID."""

    lasting = True
    holders: dict[str, FormerHolder] = msgspec.field(default_factory=dict)


class FormerHolders:
    """Follows the claims that peers made under an earlier configuration, without a lease.

    The state is `_holders`, in which `claimed` is always a subset of `possible`. `_index` derives
    `_waits` and `_slots` from it and resets `_examined`; call it after `possible` has grown. The
    indexes may list slots of deleted holders, which is harmless, because only `claimed` blocks.
    """

    def __init__(
        self, config: Config, clock: IReactorTime, membership: ClusterMembership, journal: Journal
    ) -> None:
        self._config = config
        self._clock = clock
        self._roster = membership.roster
        self._tracker = membership.quorum_tracker
        self._journal = journal
        self._holders: dict[str, FormerHolder] = {}  # by peer
        self._activities: dict[str, _Activity] = {}  # by peer
        # By exclusive data point, the former slots that have one of its resources.
        self._waits: dict[Point, set[ResourceSlot]] = {}
        # By former data point, its slots that any holder may have.
        self._slots: dict[Point, set[ResourceSlot]] = {}
        self._examined: dict[str, _Examination] = {}  # by holder; only an optimization
        for id, *slot in journal.unleased:  # as `_store` recorded them in a previous run
            if id in self._roster.others:
                holder = self._holders.setdefault(id, FormerHolder())
                holder.possible.add(ResourceSlot(*slot))
                holder.claimed.add(ResourceSlot(*slot))
                holder.witnessed = journal.unleased_stamps.get(id)
        self._index()

    def memory(self) -> FormerHoldersMemory:
        """Return the state for the next run."""
        return FormerHoldersMemory(dict(self._holders))

    def resume(self, memory: FormerHoldersMemory) -> None:
        """Continue the previous run's waits, from which it derived those in the journal."""
        self._holders = {id: holder for id, holder in memory.holders.items() if id in self._roster}
        self._index()
        self._store()  # that run may have been an earlier version, which stores less

    def switch(self, config: Config) -> None:
        """Apply a new configuration, which the roster already uses."""
        before = self._config
        self._config = config
        if config.digest == before.digest:
            return
        ended = _ended(before, config)
        # Listing the resources is costly, and most changes do not need them.
        exclusive = _exclusive(before) if ended or self._holders else set()
        former = self._holders
        self._holders = {}
        self._examined = {}  # the earlier examinations did not cover the slots that are added here
        for id in self._roster.others:
            holder = former.get(id, FormerHolder())
            added = {
                slot
                for name, ended_slots in ended.items()
                if id in before.servers_of(name)
                for slot in ended_slots
                if slot.resource not in exclusive
            }
            self._add_slots(id, holder, added, exclusive)
            if holder.possible:
                self._holders[id] = holder
                self._update(id)
        self._index()
        self._store()

    def _add_slots(
        self, id: str, holder: FormerHolder, added: set[ResourceSlot], exclusive: set[str]
    ) -> None:
        """Record which slots a peer may hold without a lease after a change.

        :param added: the slots of its systems that the change has removed or made exclusive.
        :param exclusive: the resources that were exclusive before the change.
        """
        claims = self._roster[id].claims
        holder.possible |= added
        holder.since = self._following_since(id)
        if not (self._roster.present(id) or self._follows(id)):
            # It was down before this change, which was then forced or does not concern it. Only the
            # waits of earlier changes continue: those for resources that were already exclusive.
            holder.possible = {slot for slot in holder.possible if slot.resource in exclusive}
        elif self._tracker.reachable.get(id):
            holder.claimed |= added  # until its claims, which may be unknown, say otherwise
        elif claims is not None:
            # If this node is catching up, a following peer may have had a lease for a long time, so
            # its taking and held claims do not count.
            unleased = (Phase.RELEASING, Phase.UNSURE) if self._follows(id) else tuple(Phase)
            holder.claimed |= {slot for slot in added if _phase(claims, slot) in unleased}
        # An unreachable peer whose claims are unknown gains no claim here.
        holder.claimed &= holder.possible

    def member_changed(self, change: Change) -> list[Point]:
        """Handle a change of a member; return the data points that may no longer be blocked."""
        id = change.member
        self._note_activity(id, change.record)
        if not self._holders:
            return []
        awaited = self._holders if self._waits else {}  # without waits, nothing can be freed
        # `claimed` is replaced below, never changed in place, so these sets need no copy.
        claimed_before = {peer: holder.claimed for peer, holder in awaited.items()}
        is_holder = id in self._holders
        if is_holder:
            self._update(id)
        self._follow_leases()  # after `_update`, which restores a failed peer's last known claims
        freed = self._freed_since(claimed_before)
        if not self._holders:
            self._waits = {}
        if (freed or is_holder) and not self._is_stored_enough(id, claimed_before.get(id, set())):
            self._store()
        return freed

    def _is_stored_enough(self, id: str, claimed_before: set[ResourceSlot]) -> bool:
        """Return whether a peer has only made progress with its releases, which `review` stores.

        A write for each release would make the cost grow with the square of their number.
        """
        is_releasing = id in self._holders and self._roster.present(id)
        has_stamp = id in self._journal.unleased_stamps
        return is_releasing and has_stamp and self._claimed(id) <= claimed_before

    def review(self) -> bool:
        """Evaluate the reachable holders again; return whether a data point may now be free.

        Call this periodically. A peer that has acquired a lease may publish nothing further, and
        its stored claim would then block a run that starts much later.
        """
        if not self._waits:
            return False
        claimed_before = {id: holder.claimed for id, holder in self._holders.items()}
        for id in claimed_before:
            if self._tracker.reachable.get(id):
                self._update(id)
        freed = self._freed_since(claimed_before)
        if not self._holders:
            self._waits = {}
        self._store()
        return bool(freed)

    def alarms(self) -> Iterator[Alarm]:
        """Yield an alarm for each failed peer that blocks a data point."""
        for id in sorted(self._holders.keys() & self._roster.absent):
            if systems := self._systems_blocked_by(id):
                message = (
                    f"{id} is down and may still serve resources of {few(systems)} without a lease,"
                    " so this node neither acquires them nor grants a lease"
                )
                action = f"Start flip on {id}, or run 'flip confirm-down {id}' if its host is off"
                yield Alarm(AlarmCode.FORMER_HOLDER_DOWN, message, action=action, nodes=(id,))

    def _systems_blocked_by(self, id: str) -> list[str]:
        claimed = self._claimed(id)
        return sorted({system for (system, _), formers in self._waits.items() if formers & claimed})

    def _freed_since(self, claimed_before: Mapping[str, set[ResourceSlot]]) -> list[Point]:
        """Return the data points that waited for a slot that a peer no longer claims."""
        dropped: set[ResourceSlot] = set()
        for id, claimed in claimed_before.items():
            dropped |= claimed - self._claimed(id)
        if not dropped:
            return []
        return [point for point, formers in self._waits.items() if formers & dropped]

    def _note_activity(self, id: str, record: Record | None) -> None:
        """Record since when a peer has been active with its present configuration."""
        if record is None or record.status != Status.ACTIVE or _unchecked_systems(record):
            self._activities.pop(id, None)
            return
        activity = self._activities.get(id)
        run_and_config = record.boot, record.config_digest
        if activity is None or (activity.boot, activity.digest) != run_and_config:
            now = self._clock.seconds()
            self._activities[id] = _Activity(record.boot, record.config_digest, now)

    def _following_since(self, id: str) -> float | None:
        """Return since when a peer has had this configuration, to which this node may come late."""
        activity = self._activities.get(id)
        return activity.since if activity is not None and self._follows(id) else None

    def _claimed(self, id: str) -> set[ResourceSlot]:
        return self._holders[id].claimed if id in self._holders else set()

    def _follow_leases(self) -> None:
        """End the wait for failed peers where the voters have let a present one acquire."""
        failed = self._holders.keys() & self._roster.absent
        if not failed:
            return
        peers = (id for id in self._roster.others if id not in self._holders)
        # A following peer that is no former holder can hold an exclusive point only with a lease.
        for id in filter(self._roster.present, filter(self._follows, peers)):
            claims = self._roster[id].claims or {}
            for (system, datum), formers in self._waits.items():
                if claims.get(system, {}).get(datum) is Phase.HELD:
                    for failed_id in failed:
                        holder = self._holders[failed_id]
                        holder.claimed = holder.claimed - formers

    def _store(self) -> None:
        """Record the blocking claims for the next run."""
        blocking = set[ResourceSlot]().union(*self._waits.values())
        claims: list[tuple[str, ...]] = []
        stamps = {}
        for id, holder in self._holders.items():
            awaited = holder.claimed & blocking
            claims += ((id, *slot) for slot in awaited)
            if awaited and holder.witnessed is not None:
                stamps[id] = holder.witnessed
        self._journal.remember_unleased(claims, stamps)

    def concerns(self, system: str) -> bool:
        """Return whether any data point of a system may be blocked."""
        claimed = any(holder.claimed for holder in self._holders.values())
        return claimed and any(name == system for name, _ in self._waits)

    def obstacle(self, system: str, datum: str) -> str | None:
        """Return why a data point is blocked, or None if it is not."""
        awaited = self.awaited(system, datum)
        if not awaited:
            return None
        id, former = next(iter(awaited.items()))
        return self._describe(id, f"{former.datum} of {former.system}")

    def awaited(self, system: str, datum: str) -> dict[str, ResourceSlot]:
        """Return the peers that block a data point, each with a slot that it has to release."""
        if (formers := self._waits.get((system, datum))) is None:
            return {}
        claimed = {id: holder.claimed & formers for id, holder in self._holders.items()}
        return {id: min(blocking) for id, blocking in claimed.items() if blocking}

    def blocked(self) -> dict[str, tuple[str, ...]]:
        """Return the data points that wait for any peer, by system."""
        points = [point for point in self._waits if self.awaited(*point)]
        return {system: tuple(data) for system, data in by_system(sorted(points)).items()}

    def _describe(self, id: str, subject: str) -> str:
        if self._roster.present(id):
            return f"{id} must first release {subject}"
        return (
            f"{id} is down and may still serve {subject} without a lease; start flip there, or run"
            f" 'flip confirm-down {id}' if its host is off"
        )

    def _follows(self, id: str) -> bool:
        """Return whether a peer is known to run this node's configuration."""
        record = self._roster[id].record
        return record is not None and record.config_digest == self._config.digest

    def _update(self, id: str) -> None:
        """Derive from a holder's record what it still claims; forget it once it is done."""
        holder = self._holders[id]
        claims = self._roster[id].claims
        if id in self._roster.left or id in self._roster.confirmed:
            holder.claimed = set()
            del self._holders[id]
        elif claims is None:
            return
        elif self._follows(id):
            self._drop_released(id, holder, claims)
        else:
            self._copy_claims(id, holder, claims)

    def _copy_claims(self, id: str, holder: FormerHolder, claims: Claims) -> None:
        """Take every claim of a peer that does not follow for an old one."""
        holder.claimed = {slot for slot in holder.possible if _phase(claims, slot) is not None}
        holder.since = None
        self._examined.pop(id, None)

    def _drop_released(self, id: str, holder: FormerHolder, claims: Claims) -> None:
        """Drop the slots that a following peer has released, and the peer if none remains."""
        # No claim, or a new one, shows that the resource was released in between.
        proofs: tuple[Phase | None, ...] = (None, Phase.TAKING)
        if self._holds_are_new(id, holder):
            proofs += (Phase.HELD,)
        self._note_following(id, holder)  # only now: a record must not be compared with itself
        due = self._slots_to_examine(id, claims, proofs)
        released = {slot for slot in due if _phase(claims, slot) in proofs}
        holder.claimed = holder.claimed - released
        self._examined[id] = _Examination(claims, proofs)
        if not holder.claimed:
            del self._holders[id]

    def _slots_to_examine(
        self, id: str, claims: Claims, proofs: tuple[Phase | None, ...]
    ) -> set[ResourceSlot]:
        """Return the slots that a holder may have released since it was last examined.

        :param proofs: the phases of a claim that prove a release; None stands for no claim.
        """
        previous = self._examined.get(id)
        if previous is None or previous.proofs != proofs:
            return self._holders[id].claimed
        # Each slot that still blocks had a claim then, so only a changed claim can free it.
        return {
            slot
            for system, phases in previous.claims.items()
            for datum in differing(phases, claims.get(system, {}))
            for slot in self._slots.get((system, datum), ())
        }

    def _holds_are_new(self, id: str, holder: FormerHolder) -> bool:
        """Return whether a following peer has had time to begin its releases.

        What it holds then, it has acquired again with a lease. Gossip may have skipped the records
        between the release and that acquisition. The peer publishes, in this order:

            1. the new digest, with its old claim still held
            2. releasing, within `REACTION` of beginning to act
            3. no claim, then taking, then held with a lease

        Records 1 and 3 look alike. A hold is taken for 3 if the peer has answered a ping that was
        sent after the time for 2, or if it is unreachable and the record is not the one that this
        node saw while it could reach the peer.
        """
        answered = self._tracker.last_direct_ack.get(id, -math.inf)
        if holder.since is not None and answered > holder.since + REACTION:
            return True
        record = self._roster[id].record
        if record is None or self._tracker.reachable.get(id):
            return False
        # The record from before the releases is current only for a moment, so it is not one that
        # reaches this node after it has lost contact with the peer.
        return record.stamp != holder.witnessed

    def _note_following(self, id: str, holder: FormerHolder) -> None:
        """Update a following peer's `witnessed` and `since`, for the next `_holds_are_new`."""
        record = self._roster[id].record
        if record is not None and self._tracker.reachable.get(id):
            holder.witnessed = record.stamp
        unchecked = _unchecked_systems(record)
        health_unknown = bool(unchecked) and any(
            slot.system in unchecked for slot in holder.claimed
        )
        if record is None or record.status != Status.ACTIVE or health_unknown:
            holder.since = None  # it does not act yet (R1), so it has begun no release
        elif holder.since is None:
            holder.since = self._clock.seconds()

    def _index(self) -> None:
        """Rebuild `_slots` and `_waits` from the holders and the configuration."""
        formers: dict[str, set[ResourceSlot]] = {}
        self._slots = {}
        self._examined = {}
        possible = (holder.possible for holder in self._holders.values())
        for slot in set[ResourceSlot]().union(*possible):
            formers.setdefault(slot.resource, set()).add(slot)
            self._slots.setdefault((slot.system, slot.datum), set()).add(slot)
        self._waits = {}
        if not formers:
            return
        for slot in sorted(exclusive_slots(self._config.systems)):
            if slot.resource in formers:
                point = slot.system, slot.datum
                self._waits.setdefault(point, set()).update(formers[slot.resource])


def _ended(before: Config, after: Config) -> dict[str, set[ResourceSlot]]:
    """Return the slots without a lease that a change removes or makes exclusive, by system."""
    ended_by_system = {}
    for name, system in before.systems.items():
        successor = after.systems.get(name)
        if not system.exclusive and system != successor:
            keeps_any = successor is not None and not successor.exclusive
            if ended := lost_slots(system, successor if keeps_any else None):
                ended_by_system[name] = ended
    return ended_by_system


def _unchecked_systems(record: Record | None) -> set[str]:
    """Return the systems for which a peer does not know its health yet."""
    if record is None or EligibilityState.UNKNOWN not in record.standings:
        return set()
    names = record.ineligible
    return {name for name in names if eligibility_state(record, name) is EligibilityState.UNKNOWN}


def _exclusive(config: Config) -> set[str]:
    """Return the resources of the exclusive systems."""
    return {slot.resource for slot in exclusive_slots(config.systems)}


def _phase(claims: Mapping[str, Mapping[str, Phase]], slot: ResourceSlot) -> Phase | None:
    return claims.get(slot.system, {}).get(slot.datum)

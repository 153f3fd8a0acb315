"""Move events: a data point's previous and new owner, the cause, and the time without an owner.

Every node reports every move once, based on the gossiped claims, because a failed node cannot
report its own. Moves with the same source, target and cause at about the same time are merged into
one event.

When an owner begins a release or loses its claims, the tracker keeps an `OwnerLoss` for those data
points. The next acquisition completes the move and removes it. Gossip can deliver the two halves in
either order, so an early acquisition waits in `OwnerLoss.taken`. A data point is in one of these
states:

    state      its loss                  what happens                     next state  event
    steady     none                      the owner begins a release       releasing
                                         the owner loses its claim        vacant
                                         a second member acquires it      overtaken
                                         it gets its first owner          steady      taken
    releasing  `since` is `STILL_HELD`   the owner loses its claim        vacant
                                         the owner abandons the release   steady
                                         a second member acquires it      overtaken
    overtaken  the same, with `taken`    the owner loses its claim        steady      taken
                                         the second member gives it up    steady      released
    vacant     `since` is a time, or     a member acquires it             steady      taken
               None if that is unknown   `LATE` seconds pass after that   vacant      unserved

`_arrived` handles the acquisitions, `_lost` the lost claims, and `_phase_changed` the other
changes. A replica, or a data point that is no longer configured, is never vacant: it is reported as
released instead.

The *phase* of a claim is `TAKING`, `HELD`, `RELEASING` or `UNSURE`; None stands for no claim. A
*member* is a node, except in the `members` of an event: those are the resources of its data points.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Container, Iterator, Mapping, Sequence, Sized
from dataclasses import dataclass, field, replace
from typing import NamedTuple, TypeVar

from msgspec import structs
from twisted.internet.interfaces import IReactorTime

from flip.config import Config, ConfigHolder
from flip.config.declarations import ONE_OWNER
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger
from flip.membership.roster import NO_CLAIMS, Change, Claims, State
from flip.membership.service import Membership
from flip.monitoring.handovers import REQUESTED, STILL_HELD, Handovers, OwnerLoss
from flip.monitoring.move_causes import REANNOUNCED, RECOMPUTED, Cause, FailbackWaits, MoveCauses
from flip.monitoring.move_messages import RELEASED, TAKEN, UNSERVED, message
from flip.observers import call_each
from flip.timers import Timers
from flip.wire.claims import Phase, differing
from flip.wire.messages import Status

GATHER = 1.0  # seconds to wait for similar moves, in total
PAUSE = 0.1  # seconds between two checks for similar moves
LATE = 5.0  # seconds without an owner before an `unserved` event

T = TypeVar("T")
Holders = Callable[[str, str], Mapping[str, Phase]]

_Transition = tuple[str, Phase | None, Phase | None, Sequence[str]]  # system, old, new, data

_log = Logger()


class _Key(NamedTuple):
    """What the data points of one event have in common; see `MoveTracker._note`."""

    kind: str
    system: str
    source: str | None
    target: str | None
    cause: Cause


@dataclass(slots=True)
class _Move:
    """A pending event to which more data points may be added."""

    data: list[str] = field(default_factory=list)
    unserved: float | None = None


class MoveTracker:
    """A tracker that derives move events from changes in the members' claims.

    :param holders: returns the peers that claim a data point, regardless of their state.
    :param own: returns why this node is not eligible for a system, or None if it is eligible.
    :param yielded: a live view of the systems and data points that this node leaves to its only
        peer, which proves that it serves them although gossip fails (R12).
    :ivar observers: called with the kind and the details of each event.
    :ivar handovers: the planned moves that are under way.
    :ivar last_claims: the last known claims of each member whose current ones are unknown.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        membership: Membership,
        journal: Journal,
        holders: Holders,
        own: Callable[[str], str | None],
        yielded: Collection[tuple[str, str]] = (),
    ) -> None:
        self.observers: list[Callable[[str, EventDetails], None]] = []
        self._me = config.id
        self._former = config  # has the members of data points that were removed
        self._config = ConfigHolder(config)
        self._clock = clock
        self._membership = membership
        self._journal = journal
        self._holders = holders
        self._yielded = yielded
        waits = FailbackWaits(membership.roster, self._config)
        self._causes = MoveCauses(config.id, clock.seconds, own, waits)
        self.last_claims: dict[str, Claims] = {}
        self._suspected_at: dict[str, float] = {}  # by member: when it was first suspected
        # By system and data point. Data points that are lost together share one `OwnerLoss`.
        self._losses: defaultdict[str, dict[str, OwnerLoss]] = defaultdict(dict)
        self.handovers = Handovers(config, clock, self._losses)
        self._gathering: dict[_Key, _Move] = {}  # the events that `_flush` has yet to record
        self._gathered = 0.0  # seconds for which `_gathering` have waited for similar ones
        self._timers = Timers(clock)

    def start(self) -> None:
        """Start tracking; call this after the node has restored the claims of its previous run."""
        cause = Cause("restarted", f"{self._me} restarted")
        lost_in_restart = OwnerLoss(self._me, cause, since=None)
        claims = self._membership.own.claims
        now = self._clock.seconds()
        for held in self._journal.held():
            phase = claims.get(held.system, {}).get(held.datum)
            was_lost = held.phase is Phase.HELD and phase is not Phase.HELD
            if phase is Phase.RELEASING:  # continued after a graceful restart
                self._store_loss(held.system, (held.datum,), OwnerLoss(self._me, None, began=now))
            elif was_lost and self._has_one_owner(held.system):
                self._losses[held.system][held.datum] = lost_in_restart
        self._membership.roster.subscribe(self._changed)

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        self._former = self._config.current
        self._config.current = config
        self.handovers.switch(config)
        for system, losses in self._losses.items():
            configured = self._points(system)
            self._losses[system] = {
                datum: loss
                for datum, loss in losses.items()
                if datum in configured or loss.since == STILL_HELD
            }

    def stop(self) -> None:
        """Record the pending events and stop tracking."""
        self._timers.stop()
        self._flush()

    def pending(self, system: str, claims: Mapping[str, Phase]) -> set[str]:
        """Return the data points whose event is being gathered, or awaits a claim update.

        :param claims: this node's current claims, which it may not have published yet.
        """
        published = self._membership.own.claims.get(system, {})
        unpublished = set(differing(published, claims))
        gathered = (move.data for key, move in self._gathering.items() if key.system == system)
        return unpublished.union(*gathered)

    def report_released(self, system: str, members: Mapping[str, str]) -> None:
        """Report that this node released resources whose next owner is unknown.

        :param members: the data point of each member.
        """
        losses = map(self._losses[system].get, members.values())
        causes = [loss.cause if loss else None for loss in losses]
        for cause, part in _grouped(list(members), causes):
            data = tuple(dict.fromkeys(members[member] for member in part))
            about = EventDetails(system, data, self._me, members=tuple(part))
            self._record(RELEASED, about, cause or self._causes.of_placement(system))

    def report_kept(self, system: str, members: Mapping[str, str]) -> None:
        """Report that this node announced resources again."""
        data = tuple(dict.fromkeys(members.values()))
        about = EventDetails(system, data, self._me, self._me, members=tuple(members))
        self._record(TAKEN, about, REANNOUNCED)

    def _changed(self, change: Change) -> None:
        if self._timers.stopped:
            return
        member = change.member
        if change.state is State.ALIVE:
            self._suspected_at.pop(member, None)
        elif change.state_before is State.ALIVE:
            self._suspected_at[member] = self._clock.seconds()
        self._causes.learn(change)
        self.handovers.learn(change)
        before, after = self._known_claims(change)
        if before is None and after is not None and change.state.present:
            self._first_seen(change, after)
        if before is after and change.state.present is change.state_before.present:
            return  # the same claims still count, or still do not, so nothing has moved
        self._compare_claims(change, before, after)
        if self._gathering and not self._timers.pending(self._flush_soon):
            self._flush_soon()

    def _known_claims(self, change: Change) -> tuple[Claims | None, Claims | None]:
        """Return a member's claims before and after a change; the last known replace unknown ones.

        This also updates `last_claims`.
        """
        before = change.claims_before
        after = change.claims
        if before is None:
            before = self.last_claims.pop(change.member, None)
        if after is None:
            after = before
            if before is not None:
                self.last_claims[change.member] = before
        return before, after

    def _compare_claims(self, change: Change, before: Claims | None, after: Claims | None) -> None:
        """Handle each difference between a member's claims; an absent member claims nothing."""
        has = after if after is not None and change.state.present else NO_CLAIMS
        had = before if before is not None and change.state_before.present else NO_CLAIMS
        for system, old, new, changed in _transitions(had, has, self._losses):
            losses = self._losses[system]
            for loss, data in _grouped(changed, list(map(losses.get, changed))):
                was_releasing = old is Phase.RELEASING and _is_releasing(change.member, loss)
                if new is Phase.HELD and not was_releasing:
                    self._arrived(change, system, data, loss, was_known=before is not None)
                else:
                    self._phase_changed(change, system, data, loss, old, new)

    def _first_seen(self, change: Change, claims: Claims) -> None:
        """Handle the requested releases that a member began before this node started."""
        member = change.member
        now = self._clock.seconds()
        if change.record is None or change.record.status == Status.JOINING:
            return  # it is cleaning up after its previous run
        for system, phases in claims.items():
            data = [datum for datum, phase in phases.items() if phase is Phase.RELEASING]
            cause = self._causes.of_loss(change, system) if data else None
            if cause and (cause.reason in REQUESTED or self.handovers.remembers(system, member)):
                # No move is due for those that a different node holds already.
                owners = zip(data, self._owners(system, data, member), strict=True)
                data = [datum for datum, owner in owners if owner is None]
                self._store_loss(system, data, OwnerLoss(member, cause, began=now))

    def _phase_changed(
        self,
        change: Change,
        system: str,
        data: Sequence[str],
        loss: OwnerLoss | None,
        old: Phase | None,
        new: Phase | None,
    ) -> None:
        """Handle any change in the phase of a member's claims other than an acquisition.

        `new` is therefore `HELD` only if the member was releasing the data points.
        """
        member = change.member
        if new is Phase.HELD:
            self._forget(system, data)  # the release was abandoned
        elif loss is not None and _is_early_acquirer(member, loss):
            self._second_owner_gave_up(member, system, data, loss)
        elif old is Phase.HELD and new is Phase.RELEASING:
            if loss is None:  # an existing loss is kept
                self._release_began(change, system, data)
        elif old is Phase.HELD or (old is Phase.RELEASING and _is_releasing(member, loss)):
            self._lost(change, system, data, loss)
        elif old is Phase.TAKING and loss is not None and loss.cause is not None:
            # The intended next owner has given up, which the eventual event should mention.
            cause = self._causes.of_failure(change, system, loss.cause)
            if cause is not loss.cause:
                self._store_loss(system, data, replace(loss, cause=cause))

    def _release_began(self, change: Change, system: str, data: Sequence[str]) -> None:
        cause = self._causes.of_loss(change, system)
        self._store_loss(system, data, OwnerLoss(change.member, cause, began=self._clock.seconds()))

    def _second_owner_gave_up(
        self, member: str, system: str, data: Sequence[str], loss: OwnerLoss
    ) -> None:
        """Report the end of a split brain; the first owner has kept the data points."""
        self._forget(system, data)
        cause = _split_brain(member, loss.owner)
        self._note(RELEASED, system, data, cause, source=member, target=loss.owner)

    def _arrived(
        self,
        change: Change,
        system: str,
        data: Sequence[str],
        loss: OwnerLoss | None,
        *,
        was_known: bool,
    ) -> None:
        """Handle a member's acquisition of data points.

        :param was_known: whether the member is known not to have held them before.
        """
        member = change.member
        now = self._clock.seconds()
        if loss is not None and loss.since == STILL_HELD:
            # The update with the previous owner's release has not arrived yet.
            self._store_loss(system, data, replace(loss, taken=(member, now)))
        elif loss is not None:
            self._forget(system, data)
            unserved = None if loss.since is None else now - loss.since
            self._note(
                TAKEN, system, data, loss.cause, source=loss.owner, target=member, unserved=unserved
            )
        else:
            for owner, part in _grouped(data, self._owners(system, data, member)):
                if owner is not None:
                    # The owner's failure or release is probably about to be reported. However, a
                    # member that returns from a partition may have held them all along.
                    is_move = change.state_before.present and was_known
                    cause = None if is_move else _split_brain(owner, member)
                    self._store_loss(system, part, OwnerLoss(owner, cause, taken=(member, now)))
                elif was_known:
                    first = self._causes.of_first()
                    self._note(TAKEN, system, part, first, source=None, target=member)

    def _lost(
        self, change: Change, system: str, data: Sequence[str], loss: OwnerLoss | None
    ) -> None:
        """Handle a member's loss of data points."""
        member = change.member
        since = self._since(change)
        cause = loss.cause if loss is not None and loss.owner == member else None
        if cause is None or not change.state.present:
            cause = self._causes.of_loss(change, system)
        data = self._end_final_releases(member, system, data, cause)
        if loss is not None and loss.taken is not None:  # the acquisition has arrived first
            self._forget(system, data)
            target, at = loss.taken
            unserved = None if since is None else max(0.0, at - since)
            self._note(TAKEN, system, data, cause, source=member, target=target, unserved=unserved)
        elif data:
            # Without quorum this node learns of the next owner too late, if at all.
            alone = member == self._me and not self._membership.has_quorum
            if alone:
                cause = self._causes.of_lone_release(change, system)
                self._note(RELEASED, system, data, cause, source=member, target=None)
            self._store_loss(system, data, OwnerLoss(member, cause, since, released=alone))
            self._timers.ensure(LATE, self._report_unserved)
            self._attribute_yielded(system, data)

    def _end_final_releases(
        self, member: str, system: str, data: Sequence[str], cause: Cause
    ) -> Sequence[str]:
        """Report the lost data points that no acquisition will follow, and return the others.

        These are replicas, and data points that are no longer configured.
        """
        movable = self._movable(member, system, data)
        gone = [datum for datum in data if datum not in movable]
        if not gone:
            return data
        self._forget(system, gone)
        self._note(RELEASED, system, gone, cause, source=member, target=None)
        return [datum for datum in data if datum in movable]

    def _movable(self, member: str, system: str, data: Sequence[str]) -> Container[str]:
        """Return a container that has those of a member's lost data points that need an owner."""
        if not self._has_one_owner(system):
            return ()
        configured = self._points(system)
        former = self._former.systems.get(system)
        was_replicated = former is not None and former.type not in ONE_OWNER
        if not (configured and was_replicated):
            return configured
        # The release of a surplus replica leaves no gap.
        owners = zip(data, self._owners(system, data, member), strict=True)
        return {datum for datum, owner in owners if owner is None and datum in configured}

    def _attribute_yielded(self, system: str, data: Sequence[str]) -> None:
        """Make the peer the last owner of the vacant data points that this node yields to it.

        The peer serves them, but its claims do not count while gossip fails (R12). A loss at an
        unknown time is never reported as unserved, and a later acquisition is a move from the peer.
        """
        peers = self._membership.roster.others
        if not self._yielded or len(peers) != 1:
            return
        (peer,) = peers
        yielded = [datum for datum in data if (system, datum) in self._yielded]
        released = [datum for datum in yielded if self._losses[system][datum].owner == self._me]
        if released:
            split_brain = _split_brain(self._me, peer)
            self._note(RELEASED, system, released, split_brain, source=self._me, target=peer)
        gossip_failed = Cause("down", f"gossip with {peer} failed")
        self._store_loss(system, yielded, OwnerLoss(peer, gossip_failed, since=None))

    def _store_loss(self, system: str, data: Sequence[str], loss: OwnerLoss) -> None:
        self._losses[system].update(dict.fromkeys(data, loss))

    def _forget(self, system: str, data: Sequence[str]) -> None:
        losses = self._losses[system]
        for datum in data:
            losses.pop(datum, None)

    def _since(self, change: Change) -> float | None:
        """Estimate when a member last held its data points; return None if it has restarted."""
        member = change.member
        now = self._clock.seconds()
        before = change.record_before
        after = change.record
        if change.state is State.DOWN:
            heard = self._membership.quorum_tracker.last_any_ack.get(member, -math.inf)
            # In a large cluster the last direct contact may be old. The failed probe that raised
            # the suspicion then gives a tighter bound.
            config = self._config.current
            probed = config.ping_timeout + config.gossip_interval
            return max(heard, self._suspected_at.get(member, now) - probed)
        if before is not None and after is not None and before.boot != after.boot:
            return None
        return now

    def _owners(self, system: str, data: Sequence[str], acquirer: str) -> list[str | None]:
        """Return each data point's current owner other than `acquirer`, or None if it has none."""
        if not self._has_one_owner(system):
            return [None] * len(data)
        roster = self._membership.roster
        own_claims = (
            (roster[self._me].claims or NO_CLAIMS).get(system, {}) if acquirer != self._me else {}
        )
        owners: list[str | None] = []
        for datum in data:
            owner = self._me if own_claims.get(datum) is Phase.HELD else None
            for id, phase in self._holders(system, datum).items():
                if id != acquirer and phase is Phase.HELD and roster.present(id):
                    owner = id
            owners.append(owner)
        return owners

    def _has_one_owner(self, system: str) -> bool:
        configured = self._config.current.systems.get(system)
        return configured is not None and configured.type in ONE_OWNER

    def _points(self, system: str) -> Container[str]:
        configured = self._config.current.systems.get(system)
        return configured.points if configured is not None else ()

    def _report_unserved(self) -> None:
        """Report the data points that have had no owner for at least `LATE` seconds."""
        now = self._clock.seconds()
        again = False
        for system, losses in self._losses.items():
            ended = [datum for datum, loss in losses.items() if loss.since != STILL_HELD]
            self._attribute_yielded(system, ended)
            for loss, data in _grouped(list(losses), list(losses.values())):
                if loss.reported or loss.since is None or loss.since == STILL_HELD:
                    continue
                if loss.since > now - LATE or not self._membership.has_quorum:
                    again = True
                    continue
                self._store_loss(system, data, replace(loss, reported=True))
                duration = now - loss.since
                self._note(
                    UNSERVED,
                    system,
                    data,
                    loss.cause,
                    source=loss.owner,
                    target=None,
                    unserved=duration,
                )
        self._flush()
        if again:
            self._timers.start(LATE, self._report_unserved)

    def _note(
        self,
        kind: str,
        system: str,
        data: Sequence[str],
        cause: Cause | None,
        *,
        source: str | None,
        target: str | None,
        unserved: float | None = None,
    ) -> None:
        """Add data points to the pending event with the same kind, source, target and cause.

        :param source: the previous owner, if there was one.
        :param target: the new owner, or the one that remains after a split brain.
        :param unserved: the seconds without an owner, if known.
        """
        if kind == TAKEN and cause is RECOMPUTED:
            # The gossip about a release can overtake that about its cause.
            cause = self._causes.of_placement(system)
        key = _Key(kind, system, source, target, cause or RECOMPUTED)
        move = self._gathering.setdefault(key, _Move())
        move.data += data
        if unserved is not None:
            move.unserved = max(unserved, move.unserved or 0.0)

    def _flush_soon(self) -> None:
        """Record the pending events now, unless similar moves are expected shortly."""
        if self._gathered < GATHER and self._is_growing():
            self._gathered += PAUSE
            self._timers.start(PAUSE, self._flush_soon)
        else:
            self._flush()

    def _is_growing(self) -> bool:
        """Return whether more acquisitions, releases or losses may join a pending event."""
        return any(map(self._has_more_under_way, self._gathering)) or self._has_similar_loss()

    def _has_more_under_way(self, key: _Key) -> bool:
        """Return whether the member of a pending event has claims that lead to the same event."""
        if key.target is None:
            member = key.source
            coming = {Phase.RELEASING}
        else:
            member = key.target
            coming = {Phase.TAKING, Phase.UNSURE}
        roster = self._membership.roster
        if member is None or member not in roster:
            return False
        claims = roster[member].claims or NO_CLAIMS
        return not coming.isdisjoint(claims.get(key.system, {}).values())

    def _has_similar_loss(self) -> bool:
        """Return whether a loss with the cause of a pending event may still become a move."""
        causes = {key.cause for key in self._gathering}
        for losses in self._losses.values():
            distinct = set(losses.values())  # thousands of data points may share one loss
            if any(loss.cause in causes and not loss.released for loss in distinct):
                return True
        return False

    def _flush(self) -> None:
        self._timers.cancel(self._flush_soon)
        moves = self._gathering
        self._gathering = {}
        self._gathered = 0.0
        for (kind, system, source, target, cause), move in moves.items():
            data = tuple(move.data)
            members = self._members(system, move.data)
            about = EventDetails(
                system, data, source, target, unserved=move.unserved, members=members
            )
            self._record(kind, about, cause)

    def _members(self, name: str, data: Sequence[str]) -> tuple[str, ...]:
        """Return the resources that data points name, with each group replaced by its members."""
        current = self._config.current.systems.get(name)
        before = self._former.systems.get(name)
        members: list[str] = []
        for datum in data:
            system = current if current is not None and datum in current.points else before
            point = system.special.get(datum) if system is not None else None
            members += point.members if point is not None else (datum,)
        return tuple(members)

    def _record(self, kind: str, about: EventDetails, cause: Cause) -> None:
        # An event lists the members only if they differ from the data points.
        members = () if about.members == about.data else about.members
        about = structs.replace(about, reason=cause.reason, members=members)
        text = message(kind, about, cause.text)
        log = _log.warn if kind == UNSERVED else _log.info
        log("{text}", text=text)
        is_coalescing = bool(self._membership.backoff())  # this node lags, or its cluster starts
        self._journal.note_event(kind, text, about, defer=is_coalescing)
        call_each(self.observers, kind, about)


def _transitions(had: Claims, has: Claims, lost: Mapping[str, Sized]) -> Iterator[_Transition]:
    """Yield the data points whose phase changed, grouped by system, old phase and new phase.

    :param lost: the open losses by system. Without any, only changes that involve `HELD` matter.
    """
    for system in {**had, **has}:
        old = had.get(system, {})
        new = has.get(system, {})
        # A move begins with a change to or from the held phase.
        changed = differing(old, new) if lost.get(system) else differing(old, new, (Phase.HELD,))
        steps = list(zip(map(old.get, changed), map(new.get, changed), strict=True))
        for (before, after), data in _grouped(changed, steps):
            yield system, before, after, data


def _grouped(data: Sequence[str], marks: Sequence[T]) -> Iterator[tuple[T, Sequence[str]]]:
    """Group data points by their marks, preserving order; fast if all marks are equal."""
    distinct = dict.fromkeys(marks)
    if len(distinct) == 1:
        yield marks[0], data
        return
    for shared in distinct:
        yield shared, [datum for datum, mark in zip(data, marks, strict=True) if mark == shared]


def _is_releasing(member: str, loss: OwnerLoss | None) -> bool:
    """Return whether `loss` is a release that `member` has started but not finished."""
    return loss is not None and loss.since == STILL_HELD and loss.owner == member


def _is_early_acquirer(member: str, loss: OwnerLoss) -> bool:
    """Return whether `member` has acquired the data points ahead of their owner's release."""
    if loss.taken is None:
        return False
    acquirer, _ = loss.taken
    return acquirer == member


def _split_brain(first: str, second: str) -> Cause:
    return Cause("double", f"split brain between {first} and {second}")

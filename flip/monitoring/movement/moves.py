"""Move events: a data point's previous and new owner, the cause, and the length of the outage.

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
               None if that is unknown

A data point that is releasing or vacant for `LATE` seconds gets an `unserved` event, unless the
health verdict counts it as a planned move. A node that is shutting down leaves the gaps that
shutdowns cause to the nodes that stay.

`_arrived` handles the acquisitions, `_lost` the lost claims, and `_phase_changed` the other
changes. A replica, or a data point that is disabled or no longer configured, is never vacant: it is
reported as released instead.

The phase of a claim is `TAKING`, `HELD`, `RELEASING` or `UNSURE`; None stands for no claim. A
member is a node, except in the `members` of an event: those are the resources of its data points.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Container, Iterator, Mapping, Sequence, Sized
from dataclasses import replace
from functools import cache, partial

from twisted.internet.interfaces import IReactorTime

from flip.base.steps import Backlog, Stepper
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.membership.member import NO_CLAIMS, Change, Claims, State
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase, differing
from flip.cluster.wire.faults import has_fault
from flip.cluster.wire.messages import Status, active_revision
from flip.config import Config, ConfigHolder
from flip.config.declarations import ONE_OWNER
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.movement.handovers import (
    REQUESTED,
    STILL_HELD,
    Handovers,
    OwnerLoss,
    previous_run_crashed,
)
from flip.monitoring.movement.move_causes import (
    CONFIGURATION,
    DISABLED,
    ENABLED,
    REANNOUNCED,
    Cause,
    FailbackWaits,
    MoveCauses,
    restarted,
)
from flip.monitoring.movement.move_events import MoveEvents
from flip.monitoring.movement.move_messages import RELEASED, TAKEN, UNSERVED
from flip.monitoring.movement.outage_starts import OutageStarts
from flip.process.memories import RememberingObjects
from flip.process.part import Part
from flip.reconciler.cluster.exiting_voters import needed_exiting_voters

GATHER = 1.0  # seconds to wait for similar moves, in total
PAUSE = 0.1  # seconds between two checks for similar moves
LATE = 5.0  # seconds without service before an `unserved` event

Holders = Callable[[str, str], Mapping[str, Phase]]

_Transition = tuple[str, Phase | None, Phase | None, Sequence[str]]  # system, old, new, data


class MoveTracker(Part):
    """A tracker that derives move events from changes in the members' claims.

    :param holders: returns the peers that claim a data point, regardless of their state.
    :param own: returns why this node is not eligible for a system, or None if it is eligible.
    :param yielded: a live view of the systems and data points that this node leaves to its only
        peer, which proves that it serves them although gossip fails (R12).
    :param service: returns the health verdict's state of each system.
    :param lease_loss: see `MoveCauses`.
    :param is_removed: returns whether this node was removed, so that its peers ignore it.
    :param backlog: for events; the one that all parts of the node share.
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
        service: Callable[[], Mapping[str, DataStatus]] = dict,
        lease_loss: Callable[[str], str | None] = lambda system: None,
        is_removed: Callable[[], bool] = lambda: False,
        backlog: Backlog | None = None,
    ) -> None:
        self._is_removed = is_removed
        self._backlog = backlog or Backlog(Stepper(clock))
        self._me = config.id
        self._former = config  # before the last switch
        self._config = ConfigHolder(config)
        self._clock = clock
        self._membership = membership
        self._journal = journal
        self._holders = holders
        self._yielded = yielded
        waits = FailbackWaits(membership.roster, self._config)
        self._causes = MoveCauses(
            config.id, clock.seconds, own, waits, lease_loss, self._config, self._departing_voters
        )
        self.last_claims: dict[str, Claims] = {}
        self._starts = OutageStarts(self._config, clock.seconds, membership)
        self._service = service
        self._abandoned: set[tuple[str, str]] = set()  # by the previous run, and not held since
        # By system and data point. Data points that are lost together share one `OwnerLoss`.
        self._losses: defaultdict[str, dict[str, OwnerLoss]] = defaultdict(dict)
        has_crashed = previous_run_crashed(journal, config.id)
        self.handovers = Handovers(config, clock, self._losses, has_crashed)
        membership.on_quorum_change(lambda: self.handovers.quorum_changed(membership.has_quorum))
        self._events = MoveEvents(config, membership, journal, self._causes, service, self._backlog)
        self.observers = self._events.observers
        self._gathered = 0.0  # seconds for which the pending events have waited for similar ones
        self._timers = Timers(clock)

    def remembering(self) -> RememberingObjects:
        """Return the state that survives a restart, under the name of its memory."""
        return {"handovers": self.handovers}

    def start(self) -> None:
        """Start tracking; call this after the node has restored the claims of its previous run."""
        lost_in_restart = OwnerLoss(self._me, restarted(self._me), since=None)
        claims = self._membership.own.claims
        now = self._clock.seconds()
        for held in self._journal.held():
            phase = claims.get(held.system, {}).get(held.datum)
            was_lost = held.phase is Phase.HELD and phase is not Phase.HELD
            if phase not in (Phase.HELD, Phase.RELEASING):
                self._abandoned.add((held.system, held.datum))
            if phase is Phase.RELEASING:  # continued after a graceful restart
                self._store_loss(held.system, (held.datum,), OwnerLoss(self._me, None, began=now))
            elif was_lost and self._needs_one_owner(held.system):
                self._losses[held.system][held.datum] = lost_in_restart
        self._membership.roster.subscribe(self._changed)

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        self._former = self._config.current
        self._config.current = config
        self._events.switch(config)
        self.handovers.switch(config)
        for system, losses in self._losses.items():
            if config.is_disabled(system):
                self._attribute_to_disabling(system)
            configured = self._points(system)
            self._losses[system] = {
                datum: loss
                for datum, loss in losses.items()
                if datum in configured or loss.since == STILL_HELD
            }

    def _attribute_to_disabling(self, system: str) -> None:
        """Correct the releases whose news has arrived before the change that caused them."""
        losses = self._losses[system]
        for loss, data in _grouped(list(losses), list(losses.values())):
            if loss.cause is not CONFIGURATION:
                continue
            self._store_loss(system, data, replace(loss, cause=DISABLED))
            if loss.since != STILL_HELD:
                self._events.note(RELEASED, system, data, DISABLED, source=loss.owner, target=None)
        self._flush()

    def stop(self) -> None:
        """Record the pending events and stop tracking."""
        self._timers.stop()
        self._flush()
        self._backlog.flush()

    def pending(self, claims: Claims) -> set[tuple[str, str]]:
        """Return the data points whose event is yet to be recorded, or awaits a claim update.

        :param claims: this node's current claims, which it may not have published yet.
        """
        published = self._membership.own.claims
        unpublished = {
            (system, datum)
            for system in published.keys() | claims.keys()
            for datum in differing(published.get(system, {}), claims.get(system, {}))
        }
        return unpublished.union(self._events.pending_points())

    def report_released(self, system: str, members: Mapping[str, str]) -> None:
        """Report that this node released resources whose next owner is unknown.

        :param members: the data point of each member.
        """
        causes = [self._release_cause(system, datum) for datum in members.values()]
        for cause, part in _grouped(list(members), causes):
            data = tuple(dict.fromkeys(members[member] for member in part))
            about = EventDetails(system, data, self._me, members=tuple(part))
            self._events.record(RELEASED, about, cause)

    def _release_cause(self, system: str, datum: str) -> Cause:
        if (system, datum) in self._abandoned:
            return restarted(self._me)
        if self._config.current.is_disabled(system):
            return DISABLED
        loss = self._losses[system].get(datum)
        return loss.cause if loss and loss.cause else self._causes.of_placement(system)

    def report_kept(self, system: str, members: Mapping[str, str]) -> None:
        """Report that this node announced resources again."""
        data = tuple(dict.fromkeys(members.values()))
        about = EventDetails(system, data, self._me, self._me, members=tuple(members))
        self._events.record(TAKEN, about, REANNOUNCED)

    def _changed(self, change: Change) -> None:
        if self._timers.stopped:
            return
        self._starts.learn(change)
        self._causes.learn(change)
        self.handovers.learn(change)
        before, after = self._known_claims(change)
        if before is None and after is not None and change.state.present:
            self._first_seen(change, after)
        if before is after and change.state.present is change.state_before.present:
            return  # the same claims still count, or still do not, so nothing has moved
        self._compare_claims(change, before, after)
        if self._events and not self._timers.pending(self._flush_soon):
            self._flush_soon()

    def _known_claims(self, change: Change) -> tuple[Claims | None, Claims | None]:
        """Return a member's claims before and after a change; the last known replace unknown ones.

        Claims from before an absence replace nothing, because those resources have failed over.
        This also updates `last_claims`.
        """
        before = change.claims_before
        after = change.claims
        if before is None:
            before = self.last_claims.pop(change.member, None)
        if after is None and change.state_before.present:
            after = before
            if before is not None:
                self.last_claims[change.member] = before
        return before, after

    def _compare_claims(self, change: Change, before: Claims | None, after: Claims | None) -> None:
        """Handle each difference between a member's claims; an absent member claims nothing."""
        # Votes against this node release nothing here.
        absent = (State.LEFT,) if change.member == self._me else (State.LEFT, State.DOWN)
        has = after if after is not None and change.state not in absent else NO_CLAIMS
        had = before if before is not None and change.state_before not in absent else NO_CLAIMS
        for system, old, new, changed in _transitions(had, has, self._losses):
            losses = self._losses[system]
            for loss, data in _grouped(changed, list(map(losses.get, changed))):
                was_releasing = old is Phase.RELEASING and _is_releasing(change.member, loss)
                if new is Phase.HELD and not was_releasing:
                    if loss is not None and not self._ends_outage(change, system, loss, old):
                        loss = replace(loss, outage_start=None)
                    self._arrived(change, system, data, loss, was_known=before is not None)
                else:
                    self._phase_changed(change, system, data, loss, old, new)

    def _ends_outage(self, change: Change, system: str, loss: OwnerLoss, old: Phase | None) -> bool:
        """Return whether an acquisition is known to have restored the service just now."""
        if loss.outage_start is None or has_fault(change.record, system):
            return False
        is_fresh = change.member == self._me or old is Phase.TAKING
        return is_fresh or self._starts.has_watched_since(loss.outage_start)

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
        start = self._starts.of(change, system, data)
        loss = OwnerLoss(change.member, cause, began=self._clock.seconds(), outage_start=start)
        self._store_loss(system, data, loss)
        self._timers.ensure(LATE, self._report_unserved)

    def _second_owner_gave_up(
        self, member: str, system: str, data: Sequence[str], loss: OwnerLoss
    ) -> None:
        """Report the end of a split brain; the first owner has kept the data points."""
        self._forget(system, data)
        cause = _split_brain(member, loss.owner)
        self._events.note(RELEASED, system, data, cause, source=member, target=loss.owner)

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
        is_enabling = self._is_enabling(change, system, data)
        self._starts.acquired(member, system)
        self.handovers.acquired(system, loss, data)
        if member == self._me:
            self._abandoned.difference_update((system, datum) for datum in data)
        if loss is not None and loss.since == STILL_HELD:
            # The update with the previous owner's release has not arrived yet.
            self._store_loss(system, data, replace(loss, taken=(member, now)))
        elif loss is not None:
            self._forget(system, data)
            unserved = None if loss.outage_start is None else now - loss.outage_start
            self._events.note(
                TAKEN,
                system,
                data,
                loss.cause,
                source=loss.owner,
                target=member,
                unserved=unserved,
                release=loss.release_time,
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
                    first = ENABLED if is_enabling else self._causes.of_first()
                    self._events.note(TAKEN, system, part, first, source=None, target=member)

    def _is_enabling(self, change: Change, system: str, data: Sequence[str]) -> bool:
        """Return whether an acquisition is due to `flip enable`, even before that applies here."""
        config = self._config.current
        if config.is_disabled(system):
            return (active_revision(change.record) or 0) > config.revision
        return self.handovers.follows_enabling(system, data)

    def _lost(
        self, change: Change, system: str, data: Sequence[str], loss: OwnerLoss | None
    ) -> None:
        """Handle a member's loss of data points."""
        member = change.member
        since = self._since(change)
        cause = loss.cause if loss is not None and loss.owner == member else None
        if cause is None or not change.state.present:
            cause = self._causes.of_loss(change, system)
        saw_it_begin = loss is not None and loss.noticed is not None
        release = loss if saw_it_begin and _is_releasing(member, loss) else None
        start = release.outage_start if release else self._starts.of(change, system, data)
        data = self._end_final_releases(member, system, data, cause)
        if loss is not None and loss.taken is not None:  # the acquisition has arrived first
            self._forget(system, data)
            target, at = loss.taken
            unserved = None
            had_two_owners = cause.reason == "double"
            if start is not None and self._starts.has_watched_since(start) and not had_two_owners:
                unserved = max(0.0, at - start)
            self._events.note(
                TAKEN, system, data, cause, source=member, target=target, unserved=unserved
            )
        elif data:
            # Without quorum this node learns of the next owner too late, if at all.
            alone = member == self._me and not self._membership.has_quorum
            if alone:
                missing = self._membership.quorum_tracker.unreachable()
                cause = self._causes.of_lone_release(change, system, cause, missing)
                self._events.note(RELEASED, system, data, cause, source=member, target=None)
            began = self._clock.seconds() if since is None else since
            known = release or OwnerLoss(member, cause, began=began, outage_start=start)
            self._store_loss(system, data, replace(known, cause=cause, since=since, released=alone))
            self._timers.ensure(LATE, self._report_unserved)
            self._attribute_yielded(system, data)

    def _end_final_releases(
        self, member: str, system: str, data: Sequence[str], cause: Cause
    ) -> Sequence[str]:
        """Report the lost data points that no acquisition will follow, and return the others.

        These are replicas, and data points that are disabled or no longer configured.
        """
        movable = self._movable(member, system, data)
        gone = [datum for datum in data if datum not in movable]
        if not gone:
            return data
        self._forget(system, gone)
        self._events.note(RELEASED, system, gone, cause, source=member, target=None)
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
            self._events.note(RELEASED, system, released, split_brain, source=self._me, target=peer)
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
        before = change.record_before
        after = change.record
        if change.state is State.DOWN:
            return self._starts.last_contact(change.member)
        if before is not None and after is not None and before.boot != after.boot:
            return None
        return self._clock.seconds()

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

    def _departing_voters(self, name: str) -> list[str]:
        """Return the voters that have left or are exiting, if a system must stop for them (E17)."""
        system = self._config.current.systems.get(name)
        if system is None:
            return []
        roster = self._membership.roster
        exiting = needed_exiting_voters(system, roster, self._membership.quorum_tracker.reachable)
        return sorted({*exiting, *roster.left.intersection(system.voters)}) if exiting else []

    def _has_one_owner(self, system: str) -> bool:
        configured = self._config.current.systems.get(system)
        return configured is not None and configured.type in ONE_OWNER

    def _needs_one_owner(self, system: str) -> bool:
        return self._has_one_owner(system) and not self._config.current.is_disabled(system)

    def _points(self, system: str) -> Container[str]:
        """Return the data points of a system that should be served."""
        configured = self._config.current.systems.get(system)
        return () if configured is None or configured.disabled else configured.points

    def _report_unserved(self) -> None:
        """Report the data points that have been unserved for at least `LATE` seconds."""
        service = cache(self._service)
        for system in [system for system, losses in self._losses.items() if losses]:
            self._backlog.add(partial(self._find_unserved, system, service))
        self._backlog.add(self._flush)

    def _find_unserved(self, system: str, service: Callable[[], Mapping[str, DataStatus]]) -> None:
        """Do the work of `_report_unserved` for one system."""
        if self._timers.stopped:
            return
        now = self._clock.seconds()
        is_informed = self._membership.knows_all_owners and not self._is_removed()
        losses = self._losses[system]
        ended = [datum for datum, loss in losses.items() if loss.since != STILL_HELD]
        self._attribute_yielded(system, ended)
        for loss, data in _grouped(list(losses), list(losses.values())):
            noticed = loss.noticed
            if loss.reported or noticed is None or self._is_part_of_shutdown(loss):
                continue
            is_due = noticed + LATE <= now and is_informed
            unserved = _unexcused(service().get(system), loss, data) if is_due else []
            if len(unserved) < len(data):
                self._timers.ensure(LATE, self._report_unserved)
            if unserved:
                self._note_unserved(system, unserved, loss, noticed)

    def _is_part_of_shutdown(self, loss: OwnerLoss) -> bool:
        is_leaving = self._membership.own.record.status in (Status.LEAVING, Status.LEFT)
        return is_leaving and loss.cause is not None and loss.cause.reason in REQUESTED

    def _note_unserved(
        self, system: str, data: Sequence[str], loss: OwnerLoss, noticed: float
    ) -> None:
        self._store_loss(system, data, replace(loss, reported=True))
        start = noticed if loss.outage_start is None else loss.outage_start
        seconds = self._clock.seconds() - start
        self._events.note(
            UNSERVED, system, data, loss.cause, source=loss.owner, target=None, unserved=seconds
        )

    def _flush_soon(self) -> None:
        """Record the pending events now, unless similar moves are expected shortly."""
        if self._gathered < GATHER and self._is_growing():
            self._gathered += PAUSE
            self._timers.start(PAUSE, self._flush_soon)
        else:
            self._flush()

    def _is_growing(self) -> bool:
        """Return whether more acquisitions, releases or losses may join a pending event."""
        return self._events.expects_more() or self._has_similar_loss()

    def _has_similar_loss(self) -> bool:
        """Return whether a loss with the cause of a pending event may still become a move."""
        causes = self._events.pending_causes()
        for losses in self._losses.values():
            distinct = set(losses.values())  # thousands of data points may share one loss
            if any(loss.cause in causes and not loss.released for loss in distinct):
                return True
        return False

    def _flush(self) -> None:
        self._timers.cancel(self._flush_soon)
        self._gathered = 0.0
        self._events.flush()


def _transitions(had: Claims, has: Claims, lost: Mapping[str, Sized]) -> Iterator[_Transition]:
    """Yield the data points whose phase changed, grouped by system, old phase and new phase.

    :param lost: the open losses by system. Without any, only changes that involve `HELD` matter.
    """
    for system in {**had, **has}:
        old = had.get(system, {})
        new = has.get(system, {})
        if old is new or not (old or new):
            continue
        # A move begins with a change to or from the held phase.
        changed = differing(old, new) if lost.get(system) else differing(old, new, (Phase.HELD,))
        steps = list(zip(map(old.get, changed), map(new.get, changed), strict=True))
        for (before, after), data in _grouped(changed, steps):
            yield system, before, after, data


def _grouped[T](data: Sequence[str], marks: Sequence[T]) -> Iterator[tuple[T, Sequence[str]]]:
    """Group data points by their marks, preserving order; fast if all marks are equal."""
    if len(set(marks)) == 1:
        yield marks[0], data
        return
    groups: defaultdict[T, list[str]] = defaultdict(list)
    for datum, mark in zip(data, marks, strict=True):
        groups[mark].append(datum)
    yield from groups.items()


def _unexcused(service: DataStatus | None, loss: OwnerLoss, data: Sequence[str]) -> list[str]:
    """Return the data points of a loss that count as an outage, given the verdict's `service`."""
    if loss.since == STILL_HELD:
        unserved = set(service["unserved"] if service else ())
        return [datum for datum in data if datum in unserved]
    moving = set(service["moving"] if service else ())
    return [datum for datum in data if datum not in moving]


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

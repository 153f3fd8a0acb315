"""Which data moved from where to where, why, and for how long nobody had it: each move once.

Every node tells of all moves, from what members say of themselves: one that is dead cannot tell.
What moves from one member to another for the same cause at about the same time is one event.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from msgspec import structs
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.config import Config
from flip.config.declarations import ONE_OWNER
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger
from flip.membership.roster import NO_CLAIMS, Change, Claims, State
from flip.membership.service import Membership
from flip.monitoring.move_causes import DIVIDED, ISOLATED, REANNOUNCED, Cause, MoveCauses
from flip.monitoring.move_messages import RELEASED, TAKEN, UNSERVED, message
from flip.wire.claims import Phase, differing

GATHER, PAUSE = 1.0, 0.1  # seconds for which events wait for more of the same: at most, at a time
LATE = 5.0  # seconds without an owner after which that is an event by itself

T = TypeVar("T")
Holders = Callable[[str, str], Mapping[str, Phase]]

_Turn = tuple[str, Phase | None, Phase | None, Sequence[str]]
_Key = tuple[str, str, str | None, str | None, Cause]  # kind, system, source, target

_log = Logger()


@dataclass(frozen=True, slots=True, eq=False)
class _Loss:
    """Why, and since when, an owner has some of its data points no more, or is letting go of them.

    :ivar cause: None while there is no sign that the owner has to go.
    :ivar since: when it had them last; None: that is not known, and infinite: it has them still.
    :ivar taken: by whom, before it was heard that the owner has them no more, and when.
    :ivar told: that nobody has them.
    :ivar released: that this node, whose they were, has let go of them.
    """

    owner: str
    cause: Cause | None
    since: float | None = math.inf
    taken: tuple[str, float] | None = None
    told: bool = False
    released: bool = False


@dataclass(slots=True)
class _Move:
    """An event that may grow."""

    data: list[str] = field(default_factory=list)
    unserved: float | None = None


class MoveTracker:
    """Follows who has what.

    :param holders: who else claims a data point, whatever became of them.
    :param own: why this node must not have data of a system; None: it may.
    :ivar observers: called with the kind and the details of each event.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        membership: Membership,
        journal: Journal,
        holders: Holders,
        own: Callable[[str], str | None],
    ) -> None:
        self.observers: list[Callable[[str, EventDetails], None]] = []
        self._me = config.id
        self._former = config  # has the members of data points that were removed
        self._config = config
        self._clock = clock
        self._membership = membership
        self._journal = journal
        self._holders = holders
        self._causes = MoveCauses(config.id, clock.seconds, own)
        self._unclear: dict[str, Claims] = {}  # what members had that may have anything now
        self._doubted: dict[str, float] = {}  # since when, by member
        # By system and data point. A thousand data points that go as one have one loss.
        self._losses: defaultdict[str, dict[str, _Loss]] = defaultdict(dict)
        self._moves: dict[_Key, _Move] = {}
        self._telling: IDelayedCall | None = None
        self._looking: IDelayedCall | None = None
        self._stopped = False

    def start(self) -> None:
        """Begin, when this node has claimed what an earlier life has left."""
        loss = _Loss(self._me, Cause("restarted", f"{self._me} was restarted"), since=None)
        for held in self._journal.held():
            if held.phase is Phase.HELD and self._has_one_owner(held.system):
                self._losses[held.system][held.datum] = loss
        self._membership.roster.subscribe(self._heed)

    def switch(self, config: Config) -> None:
        """Go by another configuration."""
        self._former, self._config = self._config, config
        for system, losses in self._losses.items():
            configured = self._points(system)
            self._losses[system] = {
                datum: loss
                for datum, loss in losses.items()
                if datum in configured or loss.since == math.inf
            }

    def stop(self) -> None:
        """Tell what is known by now, and nothing more."""
        self._stopped = True
        self._tell()
        if self._looking is not None:
            self._looking.cancel()
            self._looking = None

    def report_released(self, system: str, members: Mapping[str, str]) -> None:
        """Report that this node released resources whose next owner is unknown.

        :param members: the data point of each member.
        """
        losses = map(self._losses[system].get, members.values())
        causes = [loss.cause if loss else None for loss in losses]
        for cause, part in _parts(list(members), causes):
            data = tuple(dict.fromkeys(members[one] for one in part))
            about = EventDetails(system, data, self._me, members=tuple(part))
            self._record(RELEASED, about, cause or self._causes.of_plan(system))

    def report_kept(self, system: str, members: Mapping[str, str]) -> None:
        """Report that this node announced resources again."""
        data = tuple(dict.fromkeys(members.values()))
        about = EventDetails(system, data, self._me, self._me, members=tuple(members))
        self._record(TAKEN, about, REANNOUNCED)

    def _heed(self, change: Change) -> None:
        if self._stopped:
            return
        try:
            self._changed(change)
        except Exception:  # noqa: BLE001
            # Whatever goes wrong with telling must not keep anybody from acting.
            _log.failure("a move could not be told")

    def _changed(self, change: Change) -> None:
        member = change.member
        if change.state is State.ALIVE:
            self._doubted.pop(member, None)
        elif change.state_before is State.ALIVE:
            self._doubted[member] = self._clock.seconds()
        self._causes.learn(change)
        before, after = change.claims_before, change.claims
        if before is None:
            before = self._unclear.pop(member, None)
        if after is None:
            after = before
            if before is not None:
                self._unclear[member] = before
        if before is after and change.state.present is change.state_before.present:
            return
        has = after if after is not None and change.state.present else NO_CLAIMS
        had = before if before is not None and change.state_before.present else NO_CLAIMS
        for system, old, new, turned in _turns(had, has):
            known = self._losses[system]
            for loss, data in _parts(turned, list(map(known.get, turned))):
                if new is Phase.HELD and not (old is Phase.RELEASING and _leaves(member, loss)):
                    self._arrived(change, system, data, loss, known=before is not None)
                else:
                    self._turned(change, system, data, loss, old, new)
        if self._moves and self._telling is None:
            self._tell_soon()

    def _turned(
        self,
        change: Change,
        system: str,
        data: Sequence[str],
        loss: _Loss | None,
        old: Phase | None,
        new: Phase | None,
    ) -> None:
        """What a member does about data points is something else now, but for taking them."""
        member = change.member
        if new is Phase.HELD:
            self._forget(system, data)  # it keeps them after all
        elif loss is not None and loss.taken is not None and loss.taken[0] == member:
            self._forget(system, data)
            both = _both(member, loss.owner)
            self._note(RELEASED, system, data, member, loss.owner, both, None)
        elif old is Phase.HELD and new is Phase.RELEASING:
            if loss is None:
                self._lose(system, data, _Loss(member, self._causes.of_loss(change, system)))
        elif old is Phase.HELD or (old is Phase.RELEASING and _leaves(member, loss)):
            self._lost(change, system, data, loss)
        elif old is Phase.TAKING and loss is not None and loss.cause is not None:
            cause = self._causes.of_failure(change, system, loss.cause)
            if cause is not loss.cause:
                self._lose(system, data, replace(loss, cause=cause))

    def _arrived(
        self,
        change: Change,
        system: str,
        data: Sequence[str],
        loss: _Loss | None,
        *,
        known: bool,
    ) -> None:
        """A member has data points.

        :param known: whether it is known that it had them not before.
        """
        member, now = change.member, self._clock.seconds()
        if loss is not None and loss.since == math.inf:
            # That their owner let go of them is heard a moment later.
            self._lose(system, data, replace(loss, taken=(member, now)))
        elif loss is not None:
            self._forget(system, data)
            unserved = None if loss.since is None else now - loss.since
            self._note(TAKEN, system, data, loss.owner, member, loss.cause, unserved)
        else:
            for owner, part in _parts(data, self._owners(system, data, member)):
                if owner is not None:
                    # It may be down, or let go of them, which is heard a moment later. But who is
                    # back after a cut may have had them all the time.
                    moves = change.state_before.present and known
                    cause = None if moves else _both(owner, member)
                    self._lose(system, part, _Loss(owner, cause, taken=(member, now)))
                elif known:
                    first = self._causes.of_first()
                    self._note(TAKEN, system, part, None, member, first, None)

    def _lost(self, change: Change, system: str, data: Sequence[str], loss: _Loss | None) -> None:
        """A member has data points no more."""
        member, since = change.member, self._since(change)
        cause = loss.cause if loss is not None and loss.owner == member else None
        if cause is None or not change.state.present:
            cause = self._causes.of_loss(change, system)
        configured = self._points(system) if self._has_one_owner(system) else ()
        if not all(map(configured.__contains__, data)):
            gone = [datum for datum in data if datum not in configured]
            data = [datum for datum in data if datum in configured]
            self._forget(system, gone)
            self._note(RELEASED, system, gone, member, None, cause, None)
        if loss is not None and loss.taken is not None:
            self._forget(system, data)
            target, at = loss.taken
            unserved = None if since is None else max(0.0, at - since)
            self._note(TAKEN, system, data, member, target, cause, unserved)
        elif data:
            # Who has no quorum hears too late, if at all, who takes what it lets go of.
            alone = member == self._me and not self._membership.in_touch
            if alone:
                cause = ISOLATED
                self._note(RELEASED, system, data, member, None, cause, None)
            self._lose(system, data, _Loss(member, cause, since, released=alone))
            if self._looking is None:
                self._looking = self._clock.callLater(LATE, self._look)

    def _lose(self, system: str, data: Sequence[str], loss: _Loss) -> None:
        self._losses[system].update(dict.fromkeys(data, loss))

    def _forget(self, system: str, data: Sequence[str]) -> None:
        known = self._losses[system]
        for datum in data:
            known.pop(datum, None)

    def _since(self, change: Change) -> float | None:
        """When a member had its data last, as far as this node can know."""
        member, now = change.member, self._clock.seconds()
        before, after = change.record_before, change.record
        if change.state is State.DOWN:
            heard = self._membership.quorum_tracker.last_word.get(member, -math.inf)
            # In a large cluster that is long ago: but then somebody's probe of it failed.
            probed = self._config.ping_timeout + self._config.gossip_interval
            return max(heard, self._doubted.get(member, now) - probed)
        if before is not None and after is not None and before.boot != after.boot:
            return None
        return now

    def _owners(self, system: str, data: Sequence[str], taker: str) -> list[str | None]:
        """Who has each of these data points, beside a member."""
        if not self._has_one_owner(system):
            return [None] * len(data)
        roster = self._membership.roster
        mine = (roster[self._me].claims or NO_CLAIMS).get(system, {}) if taker != self._me else {}
        found: list[str | None] = []
        for datum in data:
            owner = self._me if mine.get(datum) is Phase.HELD else None
            for id, phase in self._holders(system, datum).items():
                if id != taker and phase is Phase.HELD and roster.present(id):
                    owner = id
            found.append(owner)
        return found

    def _has_one_owner(self, system: str) -> bool:
        found = self._config.systems.get(system)
        return found is not None and found.type in ONE_OWNER

    def _points(self, system: str) -> Container[str]:
        found = self._config.systems.get(system)
        return found.points if found is not None else ()

    def _look(self) -> None:
        """Tell what nobody has for long by now."""
        self._looking = None
        now, again = self._clock.seconds(), False
        for system, losses in self._losses.items():
            for loss, data in _parts(list(losses), list(losses.values())):
                if loss.told or loss.since is None or loss.since == math.inf:
                    continue
                if loss.since > now - LATE or not self._membership.in_touch:
                    again = True
                    continue
                self._lose(system, data, replace(loss, told=True))
                since = now - loss.since
                self._note(UNSERVED, system, data, loss.owner, None, loss.cause, since)
        self._tell()
        if again:
            self._looking = self._clock.callLater(LATE, self._look)

    def _note(
        self,
        kind: str,
        system: str,
        data: Sequence[str],
        source: str | None,
        target: str | None,
        cause: Cause | None,
        unserved: float | None,
    ) -> None:
        key = kind, system, source, target, cause or DIVIDED
        move = self._moves.setdefault(key, _Move())
        move.data += data
        if unserved is not None:
            move.unserved = max(unserved, move.unserved or 0.0)

    def _tell_soon(self, waited: float = 0.0) -> None:
        """Tell at once, unless more of the same is to come."""
        self._telling = None
        if waited < GATHER and self._is_growing():
            self._telling = self._clock.callLater(PAUSE, self._tell_soon, waited + PAUSE)
        else:
            self._tell()

    def _is_growing(self) -> bool:
        """Whether a member takes more, or lets go of more, or more is lost for the same cause."""
        roster = self._membership.roster
        for _, system, source, target, _ in self._moves:
            who, coming = target, {Phase.TAKING, Phase.UNSURE}
            if target is None:
                who, coming = source, {Phase.RELEASING}
            claims = roster[who].claims if who is not None and who in roster else None
            if not coming.isdisjoint((claims or NO_CLAIMS).get(system, {}).values()):
                return True
        causes = {cause for *_, cause in self._moves}
        losses = (dict.fromkeys(known.values()) for known in self._losses.values())
        return any(loss.cause in causes and not loss.released for some in losses for loss in some)

    def _tell(self) -> None:
        if self._telling is not None:
            self._telling.cancel()
            self._telling = None
        moves, self._moves = self._moves, {}
        for (kind, system, source, target, cause), move in moves.items():
            data, members = tuple(move.data), self._members(system, move.data)
            about = EventDetails(
                system, data, source, target, unserved=move.unserved, members=members
            )
            self._record(kind, about, cause)

    def _members(self, name: str, data: Sequence[str]) -> tuple[str, ...]:
        now, before = self._config.systems.get(name), self._former.systems.get(name)
        members: list[str] = []
        for datum in data:
            system = now if now is not None and datum in now.points else before
            point = system.special.get(datum) if system is not None else None
            members += point.members if point is not None else (datum,)
        return tuple(members)

    def _record(self, kind: str, about: EventDetails, cause: Cause) -> None:
        members = () if about.members == about.data else about.members
        about = structs.replace(about, reason=cause.reason, members=members)
        text = message(kind, about, cause.text)
        log = _log.warn if kind == UNSERVED else _log.info
        log("{text}", text=text)
        self._journal.note_event(kind, text, about)
        for observer in self.observers:
            observer(kind, about)


def _turns(had: Claims, has: Claims) -> Iterator[_Turn]:
    """The data points whose phase changed, by system, old phase and new phase."""
    for system in {**had, **has}:
        old, new = had.get(system, {}), has.get(system, {})
        turned = differing(old, new)
        ways = list(zip(map(old.get, turned), map(new.get, turned), strict=True))
        for (before, after), data in _parts(turned, ways):
            yield system, before, after, data


def _parts(data: Sequence[str], marks: Sequence[T]) -> Iterator[tuple[T, Sequence[str]]]:
    """The data points by what goes with each, in order; a thousand that are alike cost little."""
    distinct = dict.fromkeys(marks)
    if len(distinct) == 1:
        yield marks[0], data
        return
    for one in distinct:
        yield one, [datum for datum, mark in zip(data, marks, strict=True) if mark == one]


def _leaves(member: str, loss: _Loss | None) -> bool:
    """Whether a member is letting go of something that it still has."""
    return loss is not None and loss.since == math.inf and loss.owner == member


def _both(one: str, other: str) -> Cause:
    return Cause("double", f"{one} and {other} both had it")

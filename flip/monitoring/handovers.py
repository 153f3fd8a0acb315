"""Tells a handover from an outage: which gaps in service are planned, and still on schedule.

A gap is planned if its cause is in `PLANNED`, and on schedule until the system's `allowance` and
one round of gossip have passed. `MoveTracker` feeds `Handovers` with membership and configuration
changes, and the health verdict reads the result as `Transitions`.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime

from flip.config import Config, System
from flip.config.declarations import ONE_OWNER
from flip.config.resources import changed_slots
from flip.membership.roster import Change
from flip.monitoring.move_causes import Cause
from flip.monitoring.verdict import Transitions, has_parts
from flip.process.memories import Memory
from flip.wire.messages import RESTART_GRACE, Record, Status

# The reasons of planned moves. After a request, the previous owner may also be the next one.
REQUESTED = frozenset({"configuration", "drained", "restarting", "stopped"})
# docs/reference/events.md explains each reason.
PLANNED = REQUESTED | {"back", "division", "fit", "penalty", "returned", "undrained"}
UNIT_JOB = 90.0  # seconds; systemd's default timeout for a start or a stop
QUEUED = 0.5  # seconds that each hook may delay those behind it
STILL_HELD = math.inf  # the `OwnerLoss.since` of an owner that has not finished its release
_NEVER = -math.inf  # the time of something that has not happened, or was not seen


@dataclass(frozen=True, slots=True, eq=False)
class OwnerLoss:
    """An owner's loss, or ongoing release, of some data points.

    :ivar cause: None while nothing indicates that the owner must release them.
    :ivar since: when the owner last held them; None if unknown, `STILL_HELD` if it still does.
    :ivar taken: the new owner and the time, if its claim arrived before the owner's release did.
    :ivar reported: whether the `unserved` event has been recorded.
    :ivar released: whether this node was the owner and has recorded the `released` event.
    :ivar began: when the owner started the release or lost them, if this node saw that.
    :ivar outage_start: the earliest time at which clients may have lost them; None if unknown.
    """

    owner: str
    cause: Cause | None
    since: float | None = STILL_HELD
    taken: tuple[str, float] | None = None
    reported: bool = False
    released: bool = False
    began: float = _NEVER
    outage_start: float | None = None

    @property
    def release_time(self) -> float:
        """The seconds that a release has taken, once it has ended; 0 if that is unknown."""
        return 0.0 if self.since is None or self.noticed is None else self.since - self.began

    @property
    def noticed(self) -> float | None:
        """Since when this node knows that the owner does not serve them; None if it does not."""
        return self.began if self.began > _NEVER else None


class HandoversMemory(Memory, frozen=True):
    """The state of `Handovers`.

    :ivar releases: the system, data point, owner and beginning of each release in progress.
    :ivar turned: each member, and when it last returned or its `_placement_inputs` changed.
    """

    releases: tuple[tuple[str, str, str, float], ...] = ()
    turned: tuple[tuple[str, float], ...] = ()


class Handovers:
    """The recent planned changes of ownership.

    :param losses: by system and data point; `MoveTracker` maintains them.
    """

    def __init__(
        self, config: Config, clock: IReactorTime, losses: Mapping[str, Mapping[str, OwnerLoss]]
    ) -> None:
        self._config = config
        self._clock = clock
        self._losses = losses
        # By system and added data point: when its acquisition can begin. That is in the future if
        # a different data point must release its resource first.
        self._added: dict[str, dict[str, float]] = {}
        self._reconfigured: dict[str, float] = {}  # by system: when it or its servers last changed
        self._narrowed: dict[str, float] = {}  # by system: when it ceased to be replicated
        self._planned_starts: dict[str, float] = {}  # by system: the last planned acquisition
        self._activated = _NEVER  # when a running member last changed its configuration
        # By member: when it returned, or its `_placement_inputs` changed.
        self._inputs_changed: dict[str, float] = {}
        # By member: when its run began or joined, or its configuration changed.
        self._started = {config.id: clock.seconds()}
        # By system, data point and owner: the beginning of each release that the last run saw.
        self._inherited_releases: dict[tuple[str, str, str], float] = {}
        self._resumed = _NEVER  # when this run took over the memory of the last one

    def memory(self) -> HandoversMemory:
        """Return the current state."""
        releases = (
            (name, datum, loss.owner, self._began(name, datum, loss))
            for name, losses in self._losses.items()
            for datum, loss in losses.items()
            if loss.since == STILL_HELD and loss.began > _NEVER
        )
        return HandoversMemory(tuple(releases), tuple(self._inputs_changed.items()))

    def resume(self, memory: HandoversMemory) -> None:
        """Give no release or peer more time because this node has restarted."""
        self._inherited_releases = {
            (name, datum, owner): at for name, datum, owner, at in memory.releases
        }
        self._inputs_changed = dict(memory.turned)
        self._resumed = self._clock.seconds()

    def remembers(self, system: str, owner: str) -> bool:
        """Return whether the previous run saw a member begin a release in a system."""
        return any((name, id) == (system, owner) for name, _, id in self._inherited_releases)

    def _began(self, system: str, datum: str, loss: OwnerLoss) -> float:
        """Return when a release began; the previous run may have seen it first."""
        if loss.began > self._resumed + RESTART_GRACE:
            return loss.began  # noticed so long after the restart that it counts as a new release
        return min(loss.began, self._inherited_releases.get((system, datum, loss.owner), math.inf))

    def learn(self, change: Change) -> None:
        """Apply a membership change."""
        if self._affects_placement(change):
            self._inputs_changed[change.member] = self._clock.seconds()
        before = change.record_before
        after = change.record
        if after is not None and _starts(before, after):
            self._started[change.member] = self._clock.seconds()
            if before is not None and before.boot == after.boot:  # so its configuration changed
                self._activated = self._clock.seconds()

    def acquired(self, system: str, loss: OwnerLoss | None) -> None:
        """Record an acquisition, and the loss that it follows, if any."""
        if loss is None or loss.cause is None or loss.cause.reason in PLANNED:
            self._planned_starts[system] = self._clock.seconds()

    def _affects_placement(self, change: Change) -> bool:
        """Return whether a member has returned, or its `_placement_inputs` have changed."""
        if change.state.present and not change.state_before.present:
            return True
        just_restarted = self._clock.seconds() < self._resumed + RESTART_GRACE
        if just_restarted and change.record_before is None:
            return False  # its record is new only to this run
        return _placement_inputs(change.record) != _placement_inputs(change.record_before)

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        before = self._config
        self._config = config
        now = self._clock.seconds()
        added = self._added
        self._added = {}
        waits = _release_waits(before, config)
        for name, system in config.systems.items():
            old = before.systems.get(name)
            added_earlier = added.get(name, {})
            self._added[name] = {}
            for datum in system.data:
                if datum in added_earlier:
                    self._added[name][datum] = added_earlier[datum]
                elif old is None or datum not in old.points:
                    self._added[name][datum] = now + waits.get((name, datum), 0.0)
            if system != old or config.servers_of(name) != before.servers_of(name):
                self._reconfigured[name] = now
            if old is not None and old.type not in ONE_OWNER and system.type in ONE_OWNER:
                self._narrowed[name] = now

    def of(self, system: System) -> Transitions:
        """Return the transitions of a system that have not yet lasted longer than they should."""
        now = self._clock.seconds()
        config = self._config
        gossip = config.gossip_interval + config.ping_timeout
        # Gossip has spread all news from before `spread`, and work begun before `cutoff` is late.
        spread = now - gossip
        cutoff = spread - allowance(system)
        releasing, overdue = self._releases(system, cutoff)
        overtaken = self._overtaken(system, spread)
        narrowed = self._narrowed.get(system.name, _NEVER)
        if narrowed > spread:
            overtaken.update(system.data)  # former replicas have yet to begin their releases
        return Transitions(
            moving=self._moving(system, cutoff),
            releasing=releasing,
            overtaken=frozenset(overtaken),
            arriving=frozenset(id for id, at in self._inputs_changed.items() if at > cutoff),
            reconfigured=self._reconfigured.get(system.name, _NEVER) > cutoff,
            overdue=frozenset(overdue),
            starting=frozenset(id for id, at in self._started.items() if at > cutoff),
            narrowed=narrowed > cutoff,
            activating=self._activated > spread,
            warming=self._planned_starts.get(system.name, _NEVER) > cutoff,
        )

    def _moving(self, system: System, cutoff: float) -> dict[str, str | None]:
        """Return the data points that were added, or began a planned step, after `cutoff`.

        The value is the previous owner if the data point should go to a different node, else None.
        """
        added = self._added.get(system.name, {})
        moving: dict[str, str | None] = {datum: None for datum, at in added.items() if at > cutoff}
        for datum, loss in self._losses.get(system.name, {}).items():
            moving.pop(datum, None)  # it has had an owner, so only its loss counts
            reason = _reason(loss)
            is_releasing = loss.since == STILL_HELD
            step_began = self._began(system.name, datum, loss) if is_releasing else loss.since
            if step_began is None or step_began <= cutoff:
                continue
            # A release that continues after a graceful restart has no cause.
            if reason is None or reason in REQUESTED:
                moving[datum] = None
            elif reason in PLANNED:
                moving[datum] = loss.owner
        return moving

    def _releases(self, system: System, cutoff: float) -> tuple[dict[str, str], set[str]]:
        """Return `Transitions.releasing`, and the late releases."""
        releasing = {}
        overdue = set()
        for datum, loss in self._losses.get(system.name, {}).items():
            if loss.since != STILL_HELD:
                continue  # the owner no longer holds it
            began = self._began(system.name, datum, loss)
            # A late release of several parts has probably stopped some, so it no longer serves.
            if began > cutoff or not has_parts(system, datum):
                releasing[datum] = loss.owner
            if _NEVER < began <= cutoff:
                overdue.add(datum)
        return releasing, overdue

    def _overtaken(self, system: System, spread: float) -> set[str]:
        """Return the data points whose new claim arrived after `spread`, ahead of the release."""
        overtaken = set()
        for datum, loss in self._losses.get(system.name, {}).items():
            if loss.taken is None or _reason(loss) == "double":  # the reason of a split brain
                continue
            _, taken_at = loss.taken
            if taken_at > spread:
                overtaken.add(datum)
        return overtaken


def allowance(system: System) -> float:
    """Return the seconds within which a node normally acquires or releases its data points."""
    members = max((len(point.members) for point in system.special.values()), default=1)
    # The hooks that may be ahead of the last one. Each member of a group gets the same time.
    queued = len(system.data) // system.hook_concurrency if system.runs_programs else 0
    return (
        system.delay
        + len(system.units) * UNIT_JOB
        + members * (system.hook_timeout + queued * QUEUED)
    )


def _release_waits(before: Config, after: Config) -> dict[tuple[str, str], float]:
    """Return, by system and data point, the seconds that a change may wait for a release.

    A resource that comes from a different data point must be released there first.
    """
    lost, gained = changed_slots(before.systems, after.systems)
    allowances = {name: allowance(system) for name, system in before.systems.items()}
    release_time = {slot.resource: allowances[slot.system] for slot in sorted(lost)}
    return {
        (slot.system, slot.datum): release_time[slot.resource]
        for slot in sorted(gained)
        if slot.resource in release_time
    }


def _reason(loss: OwnerLoss) -> str | None:
    return None if loss.cause is None else loss.cause.reason


def _starts(before: Record | None, after: Record) -> bool:
    """Return whether a record is the first of a run or configuration, as far as is known."""
    if before is None:
        return after.status == Status.JOINING
    return (before.boot, before.config_digest) != (after.boot, after.config_digest)


def _placement_inputs(record: Record | None) -> object:
    """Return the parts of a record that decide what the placement assigns to its member."""
    if record is None:
        return None
    return record.status, record.ineligible, record.standings, record.config_digest

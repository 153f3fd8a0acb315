"""Reacts to an `on_acquire` that keeps failing, because clients may depend on it.

Its data points are then `overdue`, which makes health critical. If they are ordinary VIPs, the node
also takes the least penalty, so they go to a peer that has none. The penalty lasts until an
operator acts, because the hook cannot be tested without the VIPs. Each node thus gets them once,
and when all have the penalty, they are placed as usual.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from msgspec import field
from twisted.internet.interfaces import IReactorTime

from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.base.raised_alarm import Alarm
from flip.base.timers import Timers
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.eligibility import ACQUIRE_PENALTY
from flip.cluster.wire.impairments import has_acquire_penalty
from flip.config import Config, System
from flip.config.resources import system_origins
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.penalty_room import follows_on_acquire, ranked_systems
from flip.reconciler.local.acquisitions import as_json
from flip.reconciler.supervision.state_hooks import StateHooks

PATIENCE = 10.0  # seconds from the first failure, in which the hook is retried four times
SUBJECT = " on_acquire"  # of the penalty; no health check can have this name


class AcquireFailuresMemory(Memory, frozen=True):
    """The attributes of `AcquireFailures` that have these names."""

    lasting = True
    since: dict[str, float] = field(default_factory=dict)
    demoted: frozenset[str] = frozenset()


class AcquireFailures(Part):
    """Follows the failures of `on_acquire` in each system.

    :param paused: returns whether this node does not react to failures in a system.
    :ivar demoted: the systems in which this node has the penalty.
    :ivar penalty_changed: is called before peers learn of a change in `demoted`.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        state_hooks: StateHooks,
        eligibility: Eligibility,
        roster: Roster,
        paused: Callable[[str], bool],
    ) -> None:
        self._config = config
        self._clock = clock
        self._state_hooks = state_hooks
        self._eligibility = eligibility
        self._roster = roster
        self._paused = paused
        self._timers = Timers(clock)
        self._movable = _movable_systems(config)
        self._since: dict[str, float] = {}  # the first of the present failures, by system
        self.demoted: frozenset[str] = frozenset()
        self.penalty_changed: Callable[[], None] = lambda: None

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"on_acquire failures": self}

    def memory(self) -> AcquireFailuresMemory:
        """Return the current state."""
        return AcquireFailuresMemory(dict(self._since), self.demoted)

    def resume(self, memory: AcquireFailuresMemory) -> None:
        """Let `start` continue with the previous run's failures."""
        self._since = dict(memory.since)
        self.demoted = memory.demoted & self._movable

    def start(self) -> None:
        """Impose the resumed penalties, and follow the calls."""
        self._demote(self.demoted)
        self._state_hooks.observers.append(self._called)
        for name in list(self._since):
            self._called(name)

    def switch(self, config: Config) -> None:
        """Apply a new configuration; a different hook or `config` ends the penalty."""
        demoted = self.foresee(config)
        unchanged = _unchanged_origins(self._config, config) if self._since else {}
        self._since = {
            name: min(times)
            for name, origins in unchanged.items()
            if (times := [self._since[origin] for origin in origins if origin in self._since])
        }
        self._config = config
        self._movable = _movable_systems(config)
        self._demote(demoted)

    def foresee(self, config: Config) -> frozenset[str]:
        """Return the systems that would have the penalty after `switch`."""
        if not self.demoted:
            return frozenset()
        origins = _unchanged_origins(self._config, config)
        movable = _movable_systems(config)
        return frozenset(name for name in movable if not self.demoted.isdisjoint(origins[name]))

    def stop(self) -> None:
        """Cancel the timers."""
        self._timers.stop()

    def retry(self, system: str | None = None) -> None:
        """End the penalty in one system, or in all."""
        self._demote(frozenset() if system is None else self.demoted - {system})

    def overdue(self) -> frozenset[Point]:
        """Return the held data points whose `on_acquire` has kept failing, here or before."""
        now = self._clock.seconds()
        return frozenset(
            (name, datum)
            for name, since in self._since.items()
            if now >= since + PATIENCE or self._has_failed_before(name)
            for datum in self._state_hooks.failing_acquisitions(name)
        )

    def _has_failed_before(self, name: str) -> bool:
        """Return whether the hook has demoted a server, so that clients have waited already."""
        present = filter(self._roster.present, self._config.servers_of(name))
        records = (self._roster[id].record for id in present)
        return name in self.demoted or any(has_acquire_penalty(record, name) for record in records)

    def alarms(self) -> Iterator[Alarm]:
        """Yield an alarm for each system in which this node has the penalty."""
        for name in sorted(self.demoted):
            text = f"{name}: on_acquire has kept failing on this node, which has a penalty for that"
            action = f"Fix the hook, then run 'flip retry {name}' on {self._config.id}"
            yield Alarm(AlarmCode.ON_ACQUIRE_FAILED, text, name, action)

    def _called(self, name: str) -> None:
        if self._state_hooks.failing_acquisitions(name):
            since = self._since.setdefault(name, self._clock.seconds())
            self._timers.by(since + PATIENCE, self._give_way, name)
        else:
            self._since.pop(name, None)
            self._timers.cancel(self._give_way, name)

    def _give_way(self, name: str) -> None:
        may_move = name in self._movable and not self._paused(name)
        if may_move and name in self._since and self._state_hooks.failing_acquisitions(name):
            self._demote(self.demoted | {name})

    def _demote(self, systems: frozenset[str]) -> None:
        """Have the penalty in exactly these systems."""
        before, self.demoted = self.demoted, systems
        if systems != before:
            self.penalty_changed()
        with self._eligibility.batch():
            for name in sorted(before | systems):
                self._eligibility.penalize(name, SUBJECT, ACQUIRE_PENALTY if name in systems else 0)


def _movable_systems(config: Config) -> frozenset[str]:
    """Return this node's systems that a failing `on_acquire` can move to a peer."""
    names = {name for name in config.me.systems if follows_on_acquire(config.systems[name])}
    if names:
        names &= ranked_systems(config.systems)
    return frozenset(name for name in names if len(config.servers_of(name)) > 1)


def _unchanged_origins(before: Config, after: Config) -> Mapping[str, list[str]]:
    """Return, for each new system, the old ones that it continues with the same hook."""

    def settings(system: System) -> object:
        return system.on_acquire, as_json(system.config)

    return {
        name: [
            origin
            for origin in origins
            if settings(before.systems[origin]) == settings(after.systems[name])
        ]
        for name, origins in system_origins(before.systems, after.systems).items()
    }

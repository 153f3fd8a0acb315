"""The `wait_for_lease` setting: delays failover until a failed node's VIPs have expired.

A killed daemon stops renewing, but its kernel serves the addresses until their valid lifetimes end.
Acquiring them earlier would create duplicates.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.cluster.membership.member import Change, State
from flip.cluster.membership.roster import Roster
from flip.config import Config, System
from flip.config.kernel_expiry import lateness
from flip.config.sections.address_settings import sweep
from flip.process.memories import Memory


class LeaseWaitMemory(Memory, frozen=True):
    """When the wait for each down node started."""

    down: tuple[tuple[str, float], ...] = ()


class LeaseWait:
    """Tracks how long the addresses of each down node must not be acquired.

    :param systems: the systems that use this provider, by name.
    :param mark: schedules reconciliation of a system when a wait has ended.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        roster: Roster,
        systems: Mapping[str, System],
        mark: Callable[[str], None],
    ) -> None:
        self._clock = clock
        self._roster = roster
        self._mark = mark
        self._wait_starts: dict[str, float] = {}  # by down node; it may be in the future
        self._timers = Timers(clock)
        self.switch(config, systems)

    def switch(self, config: Config, systems: Mapping[str, System]) -> None:
        """Apply a new configuration, also to the waits that have begun."""
        self._durations: dict[str, float] = {}  # seconds, by system
        for name, system in systems.items():
            addressing = system.addressing
            if addressing is not None and addressing.wait_for_lease:
                # The kernel may remove an address some time after its lifetime has ended.
                self._durations[name] = addressing.kernel_lease + lateness(addressing.kernel_lease)
        self._servers = {name: frozenset(config.servers_of(name)) for name in self._durations}
        self._wait_starts = {
            id: since for id, since in self._wait_starts.items() if id in self._roster
        }
        self._timers.clear()
        for member in self._wait_starts:
            self._schedule(member)

    def learn(self, change: Change) -> None:
        """Start the wait when a peer is declared down, and cancel it on any other state.

        A peer that left has released its addresses first. A peer that was already down when this
        node learned of it gets the full wait, because the time of its failure is unknown.
        """
        member = change.member
        if change.state is not State.DOWN:
            self._forget(member)
        elif member not in self._wait_starts and member != self._roster.me:
            claims = change.claims or {}
            claimed_points = sum(len(claims.get(name, ())) for name in self._durations)
            # The wait starts later by the time that its kernel needs to remove that many addresses.
            self._wait_starts[member] = self._clock.seconds() + sweep(claimed_points)
            self._schedule(member)

    def memory(self) -> LeaseWaitMemory:
        """Return the current state."""
        return LeaseWaitMemory(tuple(self._wait_starts.items()))

    def resume(self, memory: LeaseWaitMemory) -> None:
        """Continue the previous run's waits."""
        for member, since in memory.down:
            if member in self._roster and self._roster.state(member) is State.DOWN:
                self._forget(member)
                self._wait_starts[member] = since
                self._schedule(member)

    def _schedule(self, member: str) -> None:
        for name, wait in self._durations.items():
            left = self._wait_starts[member] + wait - self._clock.seconds()
            if left > 0 and member in self._servers[name]:
                self._timers.start(left, self._over, member, name)

    def concerns(self, system: str) -> bool:
        """Return whether a system's data points may currently have to wait."""
        return bool(self._wait_starts) and system in self._durations

    def obstacle(self, system: str, datum: str) -> str | None:
        """Return why a data point must not be acquired yet, or None."""
        wait = self._durations.get(system)
        if wait is None:
            return None
        for member, since in self._wait_starts.items():
            waiting = self._timers.pending(self._over, member, system)
            if waiting and self._may_have(member, system, datum):
                left = max(0.0, since + wait - self._clock.seconds())
                return (
                    f"{member} is down, and its kernel may keep the address for"
                    f" another {left:.1f} s (wait_for_lease)"
                )
        return None

    def stop(self) -> None:
        """Cancel all timers."""
        self._timers.stop()

    def _may_have(self, member: str, system: str, datum: str) -> bool:
        """Return whether a node has claimed a data point, or its claims are unknown."""
        claims = self._roster[member].claims
        return claims is None or datum in claims.get(system, {})

    def _over(self, member: str, system: str) -> None:
        """End a wait; `member` only identifies the timer."""
        self._mark(system)

    def _forget(self, member: str) -> None:
        self._wait_starts.pop(member, None)
        for name in self._durations:
            self._timers.cancel(self._over, member, name)

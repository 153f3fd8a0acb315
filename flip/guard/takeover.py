"""The takeover between a node's guards, which ensures that only one of them runs hooks.

A restarted daemon starts a new guard while the old one may still be releasing, and an old `down`
must never undo a new `alive`. The new guard therefore waits for the old one to exit, and kills it
after `longest` + `EVICTION` seconds. A `down` survives its guard, as can an `alive` that has
switched users; no hook starts for that data point until the orphaned hook has exited, or
has been killed with its session at its time limit.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from flip.base.points import Point
from flip.guard.notes import INFO
from flip.guard.running import LONGEST

POLL = 0.01  # seconds between attempts
EVICTION = 1.0  # seconds beyond the longest hook_timeout before an earlier guard is killed
# A forked child shares its parent's lock until exec closes the descriptor, so a short refusal does
# not prove that there is a different guard.
DENIED = 0.1  # seconds


class OrphanedHook(NamedTuple):
    """A hook that was running when its guard died.

    :ivar until: the time by which the hook will have exited, in seconds on the node's clock.
    :ivar pid: the process and session ID; None if the guard died before recording it.
    """

    until: float
    pid: int | None


class TakeoverLock(Protocol):
    """A lock that is released when its holder dies, with a record of the holder's hooks."""

    def take(self) -> Mapping[Point, OrphanedHook] | None:
        """Try to take the lock.

        :returns: the hooks that the previous holder left running, or None if the lock is refused.
        """

    def give_up(self) -> None:
        """Release the lock; the hooks that are still recorded pass to the next holder."""

    def extend(self, point: Point, until: float, pid: int | None = None) -> None:
        """Record that a hook may run until `until` if this guard dies; 0 means it has exited."""

    def remains(self, pid: int) -> bool:
        """Return whether a hook's session still has members."""

    def kill(self, pid: int, until: float) -> None:
        """Kill what is left of the session of a hook whose time ran out at `until`."""

    def evict(self) -> None:
        """Kill the guard that holds the lock."""


class LockWaiter:
    """Acquires the takeover lock for one guard, and tracks its predecessor's orphaned hooks.

    :ivar longest: the longest hook timeout of all exclusive systems, in seconds. The owner must set
        it before `take`.
    """

    def __init__(self, lock: TakeoverLock) -> None:
        self.longest = 0.0
        self.held = False
        self._lock = lock
        self._orphans: dict[Point, OrphanedHook] = {}
        # The first refusal of the present wait, or its last eviction.
        self._waiting_since: float | None = None
        self._next_attempt = 0.0

    def next_attempt(self, now: float) -> float:
        """Return the time of the next attempt, or `now` if the lock is already held."""
        return now if self.held else max(now, self._next_attempt)

    def take(self, now: float, note: Callable[[str], None]) -> bool:
        """Try to take the lock, evicting an overdue holder; return whether this guard holds it.

        :param note: called with a line for the log when the wait begins and on each eviction.
        """
        if self.held:
            return True
        if now < self._next_attempt:
            return False
        self._next_attempt = now + POLL
        orphans = self._lock.take()
        if orphans is None:
            self._wait_or_evict(now, note)
            return False
        self.held = True
        self._waiting_since = None
        self._adopt(orphans, now)
        return True

    def _adopt(self, orphans: Mapping[Point, OrphanedHook], now: float) -> None:
        """Remember the hooks that the previous holder has left running."""
        # Cap the recorded times, which may come from the clock of an earlier boot. A hook that
        # keeps timing out has its timeout extended, up to `LONGEST` seconds.
        latest = now + max(self.longest, LONGEST) + EVICTION
        self._orphans = {
            point: hook._replace(until=min(hook.until, latest)) for point, hook in orphans.items()
        }
        # Taking the lock has emptied the record. Write them back, in case this holder exits first.
        for point, hook in self._orphans.items():
            if hook.until > now:
                self._lock.extend(point, hook.until, hook.pid)
            elif hook.pid is not None:
                self._lock.kill(hook.pid, hook.until)

    def _wait_or_evict(self, now: float, note: Callable[[str], None]) -> None:
        """Handle a refusal: begin to wait, or kill a holder that has had its time."""
        if self._waiting_since is None:
            self._waiting_since = now
            note(f"{INFO}waiting for the previous instance to finish releasing resources")
        elif now - self._waiting_since > self.longest + EVICTION:
            self._waiting_since = now
            note("the previous instance did not exit in time; killing it")
            self._lock.evict()

    def denied(self, now: float) -> bool:
        """Return whether a different guard holds the lock, not just a child about to exec."""
        return self._waiting_since is not None and now - self._waiting_since > DENIED

    def blocked_until(self, point: Point, now: float) -> float | None:
        """Return when to check again on a data point's orphaned hook, or None if it has none."""
        orphan = self._orphans.get(point)
        if orphan is None:
            return None
        if now < orphan.until and (orphan.pid is None or self._lock.remains(orphan.pid)):
            return min(orphan.until, now + POLL)
        if now >= orphan.until and orphan.pid is not None:
            self._lock.kill(orphan.pid, orphan.until)  # its own timer has ended only the leader
        del self._orphans[point]
        self.ended(point)
        return None

    def cut_short(self, point: Point, now: float) -> None:
        """End the time of a data point's orphaned hook, so that `blocked_until` kills it."""
        orphan = self._orphans.get(point)
        if orphan is not None:
            self._orphans[point] = orphan._replace(until=min(orphan.until, now))

    def extend(self, point: Point, until: float, pid: int | None = None) -> None:
        """Record a starting or running hook that may outlive this guard."""
        self._lock.extend(point, until, pid)

    def ended(self, point: Point) -> None:
        """Record that a data point's hook has exited."""
        self._lock.extend(point, until=0.0)

    def give_up(self) -> None:
        """Release the lock, or stop waiting for it. Call this only when no hook is running."""
        self._waiting_since = None
        if self.held:
            self.held = False
            self._orphans = {}
            self._next_attempt = 0.0
            self._lock.give_up()

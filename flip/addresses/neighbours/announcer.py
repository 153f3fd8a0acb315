"""Schedules gratuitous ARP and unsolicited neighbour advertisements: at once, then for a minute.

The repeats reach devices that missed the first announcement: a switch port that starts forwarding
late (spanning tree takes 15 to 30 s), a switch that rate-limits ARP, or a busy router. They are
therefore paced and shuffled, and every address gets one packet before any gets a second.

A *series* is the schedule of one set of addresses. At each of its times it starts a round, which
announces every address with every kind of packet. Rounds are sent in bursts of `AT_ONCE` packets.
An address follows only the series that it joined last.

There are several kinds because devices differ in whether they accept a gratuitous ARP request or a
reply, and some gateways learn only from a query.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from heapq import heapify, heappop, heappush
from random import Random

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall
from twisted.python.failure import Failure

from flip.addresses.neighbours.gate import Transmitter
from flip.addresses.vips.managed import ManagedAddresses, ManagedPoint
from flip.base.log import Logger
from flip.base.throttle import Throttle
from flip.base.timers import Timers
from flip.cluster.membership.repeat import repeating
from flip.config import System
from flip.kernel.interface import Address, AnnouncementKind

# Late repeats, in seconds after an address is added; they outlast any switch's forwarding delay.
LATE = (10.0, 15.0, 20.0, 25.0, 30.0, 35.0, 45.0, 60.0)
PAUSE = 0.2  # seconds between two bursts of repeats
AT_ONCE = 10  # packets per burst: half a strict switch's rate limit
LARGE = 100  # addresses in a large batch
NEXT_BATCH = 0.1  # seconds to wait for another large batch
LOG_INTERVAL = 60.0  # minimum seconds between two logged send failures

_log = Logger()


class _Series:
    """Repeated rounds of announcements for one set of addresses.

    :param times: the seconds after `began` at which its rounds start.
    :ivar times: the start times of the remaining rounds, on the clock.
    :ivar round: the packets still to send in the current round.
    :ivar system: the system whose schedule it follows, if any.
    """

    def __init__(
        self, addresses: Sequence[Address], began: float, times: Iterable[float], system: str | None
    ) -> None:
        self.addresses = addresses
        self.began = began
        self.times = deque(began + after for after in times)
        self.system = system
        self.round: Iterator[tuple[AnnouncementKind, Address]] = iter(())


class Announcer:
    """Announces the addresses that this node holds.

    :param systems: the systems that use this provider, by name.
    :param holds: returns whether this node still holds an address.
    :param disputed: returns whether a peer also claims an address, for example after a network
        partition. Repeats are then suppressed, so that they cannot override the remaining owner's
        re-announcement (R6).
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Transmitter,
        systems: Mapping[str, System],
        holds: Callable[[Address], bool],
        disputed: Callable[[Address], bool],
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._times = _schedules(systems)
        self._holds = holds
        self._disputed = disputed
        self._latest: dict[Address, _Series] = {}  # the series that each address follows
        self._waiting: list[tuple[float, int, _Series]] = []  # a heap, by time of the next round
        self._active: deque[_Series] = deque()  # series with a round in progress, round-robin
        self._rounds = 0  # numbers the rounds, to break ties in the heap and to seed the shuffle
        self._timers = Timers(clock)
        self._incomplete: list[Address] = []  # announced with only one kind of packet so far
        self._last_sent = -PAUSE  # the time of the last burst; the first one need not wait
        self._log_throttle = Throttle(clock.seconds, LOG_INTERVAL)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration; the remaining rounds of a series follow its new schedule."""
        before = self._times
        self._times = _schedules(systems)
        now = self._clock.seconds()
        changed = {
            name for name, times in self._times.items() if name in before and before[name] != times
        }
        waiting = [series for _, _, series in self._waiting if series.system in changed]
        for series in (*waiting, *self._active):
            if series.system in changed:
                times = (series.began + after for after in self._times[series.system])
                series.times = deque(time for time in times if time > now)
        if waiting:  # their entries in the heap have the times of the old schedule
            self._waiting = [
                (due, number, series)
                for due, number, series in self._waiting
                if series.system not in changed
            ]
            heapify(self._waiting)
            self._timers.cancel(self._send_burst)
            for series in waiting:
                self._wait(series)
            self._rearm()

    def announce(self, points: Iterable[ManagedPoint]) -> None:
        """Start announcing these data points, with one series per system on its schedule."""
        addresses: dict[str, list[Address]] = {}
        for held in points:
            system, _ = held.point
            addresses.setdefault(system, []).extend(held.assignment.addresses)
        for system, system_addresses in addresses.items():
            self.begin(system_addresses, self._times[system], system)

    def begin(
        self, addresses: Iterable[Address], times: Sequence[float], system: str | None = None
    ) -> None:
        """Announce addresses at `times`, in seconds from now, replacing their previous schedule.

        An announcement at time 0 is sent immediately, without pacing. A large batch is probably
        one of several, so it sends only the first kind of packet until the last one is done.
        """
        announced = tuple(addresses)
        if 0.0 in times and len(announced) >= LARGE:
            self._announce(announced, AnnouncementKind.REQUEST)
            self._incomplete += announced
            self._timers.start(NEXT_BATCH, self._complete)
        elif 0.0 in times:
            self._announce(announced)
        self._plan(announced, [after for after in times if after != 0.0], system)

    def _complete(self) -> None:
        """Send the remaining kinds of packets for the large batches that `begin` has announced."""
        addresses = self._incomplete
        self._incomplete = []
        undisputed = [address for address in addresses if not self._disputed(address)]
        for kind in AnnouncementKind:
            if kind is not AnnouncementKind.REQUEST:
                self._announce(undisputed, kind)

    def remind(self, addresses: Iterable[Address]) -> None:
        """Queue one paced announcement for each address that has none scheduled."""
        self._plan([address for address in addresses if address not in self._latest], [0.0])

    def stop(self) -> None:
        """Cancel all scheduled announcements."""
        self._timers.stop()
        self._incomplete.clear()
        self._waiting.clear()
        self._active.clear()
        self._latest.clear()

    def _plan(
        self, addresses: Sequence[Address], times: Iterable[float], system: str | None = None
    ) -> None:
        """Make addresses follow a new series, or none if `times` is empty."""
        series = _Series(addresses, self._clock.seconds(), times, system)
        if series.times:
            self._latest.update(dict.fromkeys(addresses, series))
            self._wait(series)
        else:
            for address in addresses:
                self._latest.pop(address, None)

    def _wait(self, series: _Series) -> None:
        """Queue the next round of a series, or retire it if no rounds or addresses are left."""
        if series.addresses and series.times:
            self._rounds += 1
            heappush(self._waiting, (series.times.popleft(), self._rounds, series))
            self._rearm()
            return
        for address in series.addresses:
            if self._latest.get(address) is series:
                del self._latest[address]

    def _rearm(self) -> None:
        """Set the timer for the next round, or for the next burst of the current one."""
        if not self._active and not self._waiting:
            return
        due = self._last_sent + PAUSE
        if not self._active:
            due = max(due, self._next_round_at())
        self._timers.by(due, self._send_burst)

    def _next_round_at(self) -> float:
        due, _, _ = self._waiting[0]
        return due

    def _send_burst(self) -> None:
        """Send one burst of packets, shared round-robin among the active series."""
        self._last_sent = now = self._clock.seconds()
        while self._waiting and self._next_round_at() <= now:
            _, number, series = heappop(self._waiting)
            series.addresses = self._remaining(series)
            series.round = _round(series.addresses, Random(number))
            self._active.append(series)
        for kind, addresses in self._take_burst(now).items():
            self._announce(addresses, kind)
        self._rearm()

    def _take_burst(self, now: float) -> dict[AnnouncementKind, list[Address]]:
        """Take up to `AT_ONCE` packets from the active series, and return those to be sent."""
        burst: dict[AnnouncementKind, list[Address]] = {}
        left = AT_ONCE
        while self._active and left:
            series = self._active.popleft()
            packet = next(series.round, None)
            if packet is None:  # the round is complete
                while series.times and series.times[0] <= now:
                    series.times.popleft()  # skip a round that this one has overrun
                self._wait(series)
                continue
            kind, address = packet
            left -= 1
            self._active.append(series)
            if self._latest.get(address) is series and not self._disputed(address):
                burst.setdefault(kind, []).append(address)
        return burst

    def _remaining(self, series: _Series) -> list[Address]:
        """Return the addresses of a series that are still held and are not in a newer series."""
        following = [address for address in series.addresses if self._latest.get(address) is series]
        for address in following:
            if not self._holds(address):
                del self._latest[address]
        return [address for address in following if address in self._latest]

    def _announce(self, addresses: Iterable[Address], kind: AnnouncementKind | None = None) -> None:
        """Send one kind of packet, or with None every kind, for the addresses that are held."""
        held = [address for address in addresses if self._holds(address)]
        if held:
            self._kernel.announce(held, kind).addErrback(self._failed)

    def _failed(self, failure: Failure) -> None:
        if self._log_throttle.allows():
            _log.error(
                "cannot announce addresses, so neighbours may keep sending to the previous owner:"
                " {error}",
                error=failure.getErrorMessage(),
            )


class Reminders:
    """Announces the held addresses of each system that sets `repeat`, at that interval."""

    def __init__(
        self, clock: IReactorTime, announcer: Announcer, managed: ManagedAddresses
    ) -> None:
        self._clock = clock
        self._announcer = announcer
        self._managed = managed
        # Both by interval.
        self._systems: dict[float, set[str]] = {}
        self._loops: dict[float, LoopingCall] = {}

    def start(self, systems: Mapping[str, System]) -> None:
        """Announce these systems from now on; an interval that is running is not restarted."""
        self._systems = {}
        for name, system in systems.items():
            if system.addressing is not None and system.addressing.repeat:
                self._systems.setdefault(system.addressing.repeat, set()).add(name)
        for interval in self._loops.keys() - self._systems.keys():
            self._loops.pop(interval).stop()
        for interval in sorted(self._systems.keys() - self._loops.keys()):
            loop = repeating(self._clock, partial(self._remind, interval), "announcing")
            self._loops[interval] = loop
            loop.start(interval, now=False)

    def stop(self) -> None:
        """Stop announcing."""
        self.start({})

    def _remind(self, interval: float) -> None:
        systems = self._systems[interval]
        assignments = (held.assignment for held in self._managed if held.point[0] in systems)
        self._announcer.remind(
            [address for assignment in assignments for address in assignment.addresses]
        )


def _round(addresses: Sequence[Address], rng: Random) -> Iterator[tuple[AnnouncementKind, Address]]:
    """Yield the packets of one round, kind by kind, shuffling the addresses for each kind."""
    for kind in AnnouncementKind:
        if kind is AnnouncementKind.REPLY:  # only ARP has this kind
            order = [address for address in addresses if address.version == 4]
        else:
            order = list(addresses)
        rng.shuffle(order)
        for address in order:
            yield kind, address


def _schedules(systems: Mapping[str, System]) -> dict[str, tuple[float, ...]]:
    """Return the seconds after an acquisition at which each system announces."""
    return {
        name: _with_late_repeats(system.addressing.announcements)
        for name, system in systems.items()
        if system.addressing is not None
    }


def _with_late_repeats(times: Sequence[float]) -> tuple[float, ...]:
    """Return the configured times plus later ones from `LATE`; a single time is not extended."""
    late = [time for time in LATE if time > times[-1]] if len(times) > 1 else []
    return *times, *late

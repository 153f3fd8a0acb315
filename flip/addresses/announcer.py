"""Tells the neighbours where addresses are: at once, and again for a minute.

The first announcement is for whoever listens. The later ones are for what did not hear it: a
switch port that forwards only seconds after its link came up (spanning tree takes 15 to 30 s),
one that lets so many ARP packets a second pass, and drops the others, a router that was busy.
So they come slowly, in another order each time, and first one packet for each address.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from heapq import heappop, heappush
from random import Random

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.addresses.managed import ManagedPoint
from flip.config import System
from flip.kernel.interface import Address, AnnouncementKind, Kernel
from flip.log import Logger

# Seconds after an address was put: as long as any switch takes to forward, and some.
LATE = (10.0, 15.0, 20.0, 25.0, 30.0, 35.0, 45.0, 60.0)
PAUSE, AT_ONCE = 0.2, 10  # seconds, and packets after each: half of what strict switches let pass
QUIET = 60.0  # seconds between two reports that the kernel refuses

_log = Logger()


class _Series:
    """Rounds of announcements of the same addresses.

    :ivar times: when the rounds to come begin.
    :ivar round: what is still to be said in this one.
    """

    def __init__(self, addresses: Sequence[Address], times: Iterable[float]) -> None:
        self.addresses = addresses
        self.times = deque(times)
        self.round: Iterator[tuple[AnnouncementKind, Address]] = iter(())


class Announcer:
    """Announces what is kept.

    :param systems: by name, those with this provider.
    :param kept: whether an address is still kept here.
    :param disputed: whether another member claims it as well, after a partition, say. Then nothing
        is repeated: whoever keeps it has the last word (R6), and the other one must not spoil it.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        kept: Callable[[Address], bool],
        disputed: Callable[[Address], bool],
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self.switch(systems)
        self._kept = kept
        self._disputed = disputed
        self._latest: dict[Address, _Series] = {}
        self._waiting: list[tuple[float, int, _Series]] = []  # a heap, by their next round
        self._speaking: deque[_Series] = deque()  # those in a round, who take turns
        self._rounds = 0
        self._call: IDelayedCall | None = None
        self._spoke = -PAUSE
        self._reported = -QUIET

    def switch(self, systems: Mapping[str, System]) -> None:
        """Go by another configuration; series that have begun go on as they are."""
        self._times = {
            name: _with_late_ones(system.addressing.announcements)
            for name, system in systems.items()
            if system.addressing is not None
        }

    def tell(self, kept: Iterable[ManagedPoint]) -> None:
        """Begin a series for these, as their systems have it, in one announcement for each."""
        addresses: dict[str, list[Address]] = {}
        for one in kept:
            addresses.setdefault(one.point[0], []).extend(one.assignment.addresses)
        for system, some in addresses.items():
            self.begin(some, self._times[system])

    def begin(self, addresses: Iterable[Address], times: Sequence[float]) -> None:
        """Announce these at `times`, in seconds from now; what was planned for them is dropped.

        What is for now is said at once, whatever else is being said.
        """
        announced = tuple(addresses)
        if 0.0 in times:
            self._announce(announced)
        self._plan(announced, [after for after in times if after])

    def remind(self, addresses: Iterable[Address]) -> None:
        """Announce these once more, in good time; not those that are announced again anyway."""
        self._plan([address for address in addresses if address not in self._latest], [0.0])

    def stop(self) -> None:
        """Say nothing more."""
        if self._call is not None:
            self._call.cancel()
            self._call = None
        self._waiting.clear()
        self._speaking.clear()
        self._latest.clear()

    def _plan(self, addresses: Sequence[Address], times: Iterable[float]) -> None:
        now = self._clock.seconds()
        series = _Series(addresses, [now + after for after in times])
        if series.times:
            self._latest.update(dict.fromkeys(addresses, series))
            self._wait(series)
        else:
            for address in addresses:
                self._latest.pop(address, None)

    def _wait(self, series: _Series) -> None:
        """Wait for the next round of a series, if there is one, and something to say."""
        if series.addresses and series.times:
            self._rounds += 1
            heappush(self._waiting, (series.times.popleft(), self._rounds, series))
            self._rearm()
            return
        for address in series.addresses:
            if self._latest.get(address) is series:
                del self._latest[address]

    def _rearm(self) -> None:
        """Wake up for the next round, or to go on with one."""
        if not self._speaking and not self._waiting:
            return
        due = self._spoke + PAUSE
        if not self._speaking:
            due = max(due, self._waiting[0][0])
        if self._call is not None:
            if self._call.getTime() <= due:
                return
            self._call.cancel()
        self._call = self._clock.callLater(max(0.0, due - self._clock.seconds()), self._speak)

    def _speak(self) -> None:
        """Say a little of each series whose round it is, in turn."""
        self._call = None
        self._spoke = now = self._clock.seconds()
        while self._waiting and self._waiting[0][0] <= now:
            _, number, series = heappop(self._waiting)
            series.addresses = self._left(series)
            series.round = _round(series.addresses, Random(number))
            self._speaking.append(series)
        said: dict[AnnouncementKind, list[Address]] = {}
        left = AT_ONCE
        while self._speaking and left:
            series = self._speaking.popleft()
            notice, address = next(series.round, (None, None))
            if notice is None or address is None:
                while series.times and series.times[0] <= now:
                    series.times.popleft()  # this round took too long for that one
                self._wait(series)
                continue
            left -= 1
            self._speaking.append(series)
            if self._latest.get(address) is series and not self._disputed(address):
                said.setdefault(notice, []).append(address)
        for notice, addresses in said.items():
            self._announce(addresses, notice)
        self._rearm()

    def _left(self, series: _Series) -> list[Address]:
        """Those of a series that are kept still, and in no newer one."""
        own = [address for address in series.addresses if self._latest.get(address) is series]
        for address in own:
            if not self._kept(address):
                del self._latest[address]
        return [address for address in own if address in self._latest]

    def _announce(
        self, addresses: Iterable[Address], notice: AnnouncementKind | None = None
    ) -> None:
        here = [address for address in addresses if self._kept(address)]
        if here:
            self._kernel.announce(here, notice).addErrback(self._failed)

    def _failed(self, failure: Failure) -> None:
        now = self._clock.seconds()
        if now - self._reported >= QUIET:
            self._reported = now
            _log.error(
                "addresses cannot be announced, so neighbours may look for them where they were:"
                " {error}",
                error=failure.getErrorMessage(),
            )


def _round(addresses: Sequence[Address], rng: Random) -> Iterator[tuple[AnnouncementKind, Address]]:
    """All that is to be said, one kind after another, each in an order of its own."""
    for notice in AnnouncementKind:
        order = [
            one for one in addresses if notice is not AnnouncementKind.REPLY or one.version == 4
        ]
        rng.shuffle(order)
        for address in order:
            yield notice, address


def _with_late_ones(times: Sequence[float]) -> tuple[float, ...]:
    """The configured times, and `LATE`; whoever wants one announcement gets one."""
    late = [time for time in LATE if time > times[-1]] if len(times) > 1 else []
    return *times, *late

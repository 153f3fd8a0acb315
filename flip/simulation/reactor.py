"""A per-process reactor on virtual time, with timers, UDP, TCP and simulated stalls."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.base import DelayedCall
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from flip.simulation.clock import RESOLUTION, Agenda, Clock
from flip.simulation.network import Network
from flip.simulation.streams import Connector

WORK = 1e-6  # seconds per callback, so that no two callbacks see the same time
BACKLOG = 5000  # datagrams that a socket buffers while its process is not reading
WORK_KEPT = 3600.0  # seconds for which `busy_time` knows the callbacks of a slow process

_Call = Callable[[], object]


@implementer(IReactorTime)
class VirtualReactor:
    """The subset of a Twisted reactor that `flip.node.node.Node` needs, for one simulated process.

    Like a real reactor, each iteration runs the due timers and then reads pending input. The
    reactor schedules its next iteration on the world's agenda. A frozen process neither reads its
    sockets nor runs its timers; on resuming, it handles the whole backlog, with either timers or
    sockets first.

    While `work` is above `WORK`, the process is slow, and its iteration takes simulated time:
    `_begin_round` queues the callbacks in `_round`, and each call of `iterate` runs at most one of
    them, when `_busy_until` is reached. A round that has begun is finished in this way even if
    `work` is lowered.

    Methods that the agenda calls return False if they ran nothing, so that the event does not count
    as a step of the simulation (`Agenda.step`).

    :ivar work: seconds that each callback takes before it has any effect. A value above `WORK`
        models a slow process, whose callbacks queue behind one another.
    :ivar at_end: callbacks to run when the process dies.
    """

    def __init__(self, address: str, network: Network, agenda: Agenda, clock: Clock) -> None:
        self.address = address
        self.dead = False
        self.frozen = False
        self.work = WORK
        self.streams: dict[Any, None] = {}  # an ordered set, in creation order
        self.at_end: list[Callable[[], object]] = []
        self._network = network
        self._agenda = agenda
        self._clock = clock
        self._now = 0.0  # the latest result of `seconds`, which never decreases
        # A heap of (time, sequence number, call). A call that was moved to an earlier time has a
        # second, stale entry; `_next_timer` discards those.
        self._timers: list[tuple[float, int, DelayedCall]] = []
        self._count = 0  # the last sequence number
        self._inbox: deque[_Call] = deque()  # input that the process has not read yet
        self._round: deque[_Call] = deque()  # the rest of a slow process's current iteration
        self._busy_until: float | None = None  # when a slow process runs its next callback
        self._busy: deque[tuple[float, float]] = deque()  # the begin and end of its recent ones
        self._wakes_at: float | None = None  # simulation time; all other wake-ups are stale
        self._working = False  # true during an iteration, which calls `plan` at its end
        self._ports: list[Any] = []

    def seconds(self) -> float:
        """Return the machine's clock reading, or this process's own time if that is later.

        Each callback advances the process's own time by `WORK`, while the clock stands still.
        """
        reading = self._clock.seconds()
        if reading > self._now:
            self._now = reading
        return self._now

    def callLater(
        self, delay: float, callable: Callable[..., Any], *args: object, **kw: object
    ) -> DelayedCall:
        # Twisted calls `_ignore` on a cancellation, and `_push` on a move to an earlier time.
        call = DelayedCall(
            self.seconds() + delay, callable, args, kw, _ignore, self._push, self.seconds
        )
        self._push(call)
        return call

    def getDelayedCalls(self) -> list[DelayedCall]:
        return [call for _, _, call in self._timers if call.active()]

    def _push(self, call: DelayedCall) -> None:
        """Add a timer to the heap, and plan again if it is now the earliest."""
        if self.dead:
            return
        self._count += 1
        heapq.heappush(self._timers, (call.time, self._count, call))
        if not self._working and self._timers[0][2] is call:
            self.plan()

    def deliver(self, arrival: _Call) -> None:
        """Queue input from a stream or a child process."""
        if not self.dead:
            self._inbox.append(arrival)
            if not self._working:
                self.plan()

    def receive(self, arrival: _Call) -> bool:
        """Queue a datagram, or drop it if the socket buffer is full.

        If nothing else is scheduled for this instant, the iteration that reads the datagram would
        be the next event anyway. It then runs immediately, which avoids most agenda entries.

        :returns: whether the datagram was read immediately.
        """
        if self.dead or len(self._inbox) >= BACKLOG:
            return False
        occupied = self._working or self.frozen or self._inbox
        if occupied or self._is_slow or not self._agenda.clear:  # it must wait its turn
            self.deliver(arrival)
            return False
        self._inbox.append(arrival)
        return self.iterate()

    @property
    def _is_slow(self) -> bool:
        """True if the process is slow, or has yet to finish a round that it began while slow."""
        return self.work > WORK or bool(self._round)

    @property
    def waiting(self) -> int:
        """The number of queued callbacks: pending input and due timers.

        In a slow process, each one takes `work` seconds.
        """
        now = self.seconds() + RESOLUTION
        due = sum(call.active() and call.getTime() <= now for _, _, call in self._timers)
        return len(self._round) + len(self._inbox) + due

    @property
    def backlog(self) -> float:
        """The seconds until a slow process has handled its current iteration and its input."""
        if self._busy_until is None:
            return 0.0
        queued = len(self._round) - 1 + len(self._inbox)
        return max(0.0, self._busy_until - self._agenda.now) + queued * self.work

    def busy_time(self, seconds: float) -> float:
        """Return how many of the last `seconds` this process has spent on slow callbacks."""
        now = self._agenda.now
        return sum(max(0.0, min(end, now) - max(begin, now - seconds)) for begin, end in self._busy)

    def plan(self) -> None:
        """Schedule the next iteration; call this after anything that may change its time."""
        if self.dead or self.frozen:
            self._wakes_at = None
            return
        if self._busy_until is not None:
            when = self._busy_until
        elif self._inbox or self._round:
            when = self._agenda.now
        else:
            due = self._next_timer()
            if due is None:
                self._wakes_at = None
                return
            when = max(self._clock.when(due), self._agenda.now)
        if when != self._wakes_at:
            self._wakes_at = when
            self._agenda.at(when, partial(self._wake, when))

    def _wake(self, when: float) -> bool:
        """Run a planned iteration, unless `plan` has since chosen a different time."""
        if when != self._wakes_at:
            return False
        self._wakes_at = None
        return self.iterate()

    def _next_timer(self) -> float | None:
        """Return when the next timer is due, leaving its entry at the top of the heap."""
        timers = self._timers
        while timers:
            at, _, call = timers[0]
            if call.time == at and not (call.cancelled or call.called):
                if call.delayed_time == 0:
                    return at
                # The call was postponed, which Twisted records in `delayed_time`.
                heapq.heappop(timers)
                call.activate_delay()
                self._count += 1
                heapq.heappush(timers, (call.time, self._count, call))
            else:
                heapq.heappop(timers)  # a stale entry, or a call that is over
        return None

    def iterate(self, *, sockets_first: bool = False) -> bool:
        """Run one iteration, or one callback in a slow process; return False if none ran."""
        self._working = True
        try:
            if self._is_slow:
                return self._work_slowly(sockets_first)
            if sockets_first:
                had_input = self._handle_input()
                ran_timers = self._run_due()
            else:
                ran_timers = self._run_due()
                had_input = self._handle_input()
            return ran_timers or had_input
        finally:
            self._working = False
            self.plan()

    def _run_due(self) -> bool:
        """Run the timers that are due; return whether there were any."""
        # Timers added during this iteration wait for the next one, after the sockets are read.
        due = self._next_timer()
        now = self.seconds() + RESOLUTION
        last_old_timer = self._count
        if due is None or due > now:
            return False
        later = []
        while due is not None and due <= now:
            entry = heapq.heappop(self._timers)
            _, number, call = entry
            if number > last_old_timer:
                later.append(entry)
            else:
                self._run(call)
            due = self._next_timer()
        for entry in later:
            heapq.heappush(self._timers, entry)
        return True

    def _run(self, call: DelayedCall) -> None:
        # A timer must never see a time before its deadline, despite clock rounding.
        self._now = max(self._now, call.time)
        call.called = 1  # as Twisted's reactor does, so that `active` is false from now on
        call.func(*call.args, **call.kw)
        self._now += WORK

    def _handle_input(self) -> bool:
        """Handle the input that is queued now; return whether there was any."""
        count = len(self._inbox)
        for _ in range(count):
            if self.dead:
                break
            self._inbox.popleft()()
            self._now += WORK
        return count > 0

    def _work_slowly(self, sockets_first: bool) -> bool:
        """Run one callback at a time, each `work` seconds after the previous one."""
        if self._busy_until is None:  # not yet working on a callback
            self._begin_round(sockets_first)
            if not self._round:
                return False
            self._busy_until = self._agenda.now + self.work
            self._note_busy(self._agenda.now, self._busy_until)
        if self._agenda.now < self._busy_until:
            return False
        self._busy_until = None
        self.seconds()  # brings `_now` up to date
        self._round.popleft()()
        return True

    def _note_busy(self, begin: float, end: float) -> None:
        self._busy.append((begin, end))
        while self._busy[0][1] < begin - WORK_KEPT:
            self._busy.popleft()

    def _begin_round(self, sockets_first: bool) -> None:
        """Queue the due timers and the input as a slow process's next iteration."""
        if self._round:
            return
        timers: list[_Call] = []
        now = self.seconds() + RESOLUTION
        while (due := self._next_timer()) is not None and due <= now:
            timers.append(partial(self._run_if_due, *heapq.heappop(self._timers)))
        reads = list(self._inbox)
        self._inbox = deque()
        self._round.extend([*reads, *timers] if sockets_first else [*timers, *reads])

    def _run_if_due(self, at: float, number: int, call: DelayedCall) -> None:
        # The timer may have been cancelled or rescheduled since the iteration began.
        if call.time == at and call.active():
            if call.delayed_time:  # postponed; `_next_timer` moves it to its new time
                heapq.heappush(self._timers, (at, number, call))
            else:
                self._run(call)

    def freeze(self) -> None:
        """Pause the process, as SIGSTOP does."""
        self.frozen = True
        self.plan()

    def thaw(self, *, sockets_first: bool) -> None:
        """Resume the process, as SIGCONT does, and handle its backlog."""
        self.frozen = False
        self.iterate(sockets_first=sockets_first)

    def die(self, *, silently: bool = False) -> None:
        """Terminate the process, dropping its timers and closing its sockets.

        :param silently: send no TCP resets, as when the machine loses power.
        """
        self.dead = True
        self._timers.clear()
        self._inbox.clear()
        self._round.clear()
        self._wakes_at = self._busy_until = None
        for port in list(self._ports):
            port.close()
        for stream in self.streams:
            stream.break_off(silently=silently)
        self.streams.clear()
        for callback in self.at_end:
            callback()

    def listenUDP(
        self, port: int, protocol: Any, interface: str = "", maxPacketSize: int = 8192
    ) -> Any:
        self._refuse_foreign(interface, port)
        opened = self._network.open_udp(self, (interface, port), protocol)
        self._ports.append(opened)
        protocol.makeConnection(opened)
        return opened

    def listenTCP(self, port: int, factory: Any, backlog: int = 50, interface: str = "") -> Any:
        self._refuse_foreign(interface, port)
        opened = self._network.open_tcp(self, (interface, port), factory)
        self._ports.append(opened)
        return opened

    def connectTCP(
        self, host: str, port: int, factory: Any, timeout: float = 30, bindAddress: object = None
    ) -> Any:
        return Connector(self._network, self, factory, (host, port), timeout)

    def _refuse_foreign(self, interface: str, port: int) -> None:
        if interface != self.address:
            raise CannotListenError(interface, port, OSError("not an address of this host"))


def _ignore(call: DelayedCall) -> None:
    """Leave a cancelled call in the heap; it is discarded when it reaches the top."""

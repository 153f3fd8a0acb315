"""Fakes of the lease watchdog, and of the link to it."""

from collections.abc import Callable, Iterable, Mapping

from twisted.internet.defer import Deferred, succeed

from flip.base.points import Point
from flip.guard.interface import Deadline, ForcedRelease, GuardHealth
from flip.guard.messages import GuardPing, GuardPong, Order, Report
from flip.process.programs.call import HookCall, HookResult


class FakeGuard:
    """A lease watchdog that only records its calls.

    :param runner: runs the hooks; None if none may run.
    """

    fencing = None

    def __init__(self, runner=None) -> None:
        self.runner = runner
        self.deadlines: dict[Point, float] = {}
        self.disarmed: list[Point] = []
        self.killed: list[Point] = []
        self.observers: list[Callable[[ForcedRelease], None]] = []
        self.condition = GuardHealth(1, True, 0, 0, None)

    def run(self, call: HookCall) -> Deferred[HookResult]:
        assert self.runner is not None, "no hook runs in these tests"
        return self.runner.run(call)

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        assert deadlines
        self.deadlines.update({point: deadline.at for point, deadline in deadlines.items()})

    def disarm(self, points: Iterable[Point]) -> None:
        self.disarmed += points

    def kill(self, point: Point) -> None:
        self.killed.append(point)

    def on_let_go(self, observer: Callable[[ForcedRelease], None]) -> None:
        self.observers.append(observer)

    def on_trouble(self, observer: Callable[[str | None], None]) -> None: ...

    def on_absence(self, observer: Callable[[bool], None]) -> None: ...

    def start(self) -> None: ...

    def stop(self) -> Deferred[None]:
        return succeed(None)


class FakeLink:
    """A link to a guard that the test controls.

    :ivar orders: the orders received, except pings.
    """

    def __init__(self, received: Callable[[Report], None], lost: Callable[[], None]) -> None:
        self.pid = 7
        self.report = received
        self.die = lost
        self.orders: list[Order] = []
        self.pings: list[int] = []
        self.answers = True
        self.closed = self.killed = False
        self.groups: list[int] = []

    def send(self, order: Order) -> None:
        if isinstance(order, GuardPing):
            self.pings.append(order.number)
        else:
            self.orders.append(order)

    def pong(self) -> None:
        """Answer every ping."""
        while self.pings:
            self.report(GuardPong(self.pings.pop(0)))

    def take_orders(self) -> list[Order]:
        """Answer all pings and return the orders since the last call."""
        orders, self.orders = self.orders, []
        self.pong()
        return orders

    def close(self) -> Deferred[None]:
        self.closed = True
        return succeed(None)

    def kill(self) -> None:
        """Record the kill; the test reports the exit with `die`."""
        assert not self.killed
        self.killed = True

    def flush(self) -> None:
        """Do nothing, because orders are not buffered."""

    def kill_session(self, pid: int) -> None:
        self.groups.append(pid)

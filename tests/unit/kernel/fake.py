"""The simulator's `flip.kernel.interface.Kernel`, controlled by a test and its clock.

The code below that interface is tested with `tests.unit.kernel.scripted`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from errno import EPERM, ETIME
from random import Random
from types import SimpleNamespace

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock, deferLater

from flip.base.timers import Timers
from flip.errors import AddressError
from flip.kernel.fib.routing import Reroute, Route, Rule
from flip.kernel.interface import (
    AddAddress,
    Address,
    AddressObserver,
    AnnouncementKind,
    Assigned,
    InterfaceVips,
    Link,
    Macvlan,
    RemoveAddress,
)
from flip.simulation.clock import Agenda
from flip.simulation.kernel import PROBE_LIMIT, SimulatedRoutes, StackClient
from flip.simulation.stack import Stack
from tests.unit.kernel.scripted import MACS

ETH0 = Link(2, "eth0", MACS["eth0"], up=True, announces=True)


def on(ip: str, prefix: int | None = None, interface: str = "eth0") -> Address:
    """Return an address, by default a host address on eth0."""
    return Address(interface, ip, prefix or (128 if ":" in ip else 32))


class FakeRoutes(SimulatedRoutes):
    """Routes and rules.

    :ivar requests: the requested changes.
    :ivar refused: the error message for each entry that cannot be added.
    :ivar removed: called when an entry is removed externally.
    """

    def __init__(self) -> None:
        super().__init__()
        self.requests: list[Reroute] = []
        self.refused: dict[Route | Rule, str] = {}
        self.removed: Callable[[], None] = lambda: None
        self.closed = False

    def change(self, changes: Sequence[Reroute]) -> Deferred[list[bool | AddressError]]:
        self.requests += changes
        return super().change(changes)

    def close(self) -> None:
        self.closed = True

    def remove(self, entry: Route | Rule) -> None:
        """Remove an entry as another process would."""
        self.installed.remove(entry)
        self.removed()

    def _change(self, change: Reroute) -> bool | AddressError:
        if change.there and change.what in self.refused:
            return AddressError(self.refused[change.what])
        return super()._change(change)


class FaultyStack(Stack):
    """The simulator's stack on a test's clock. An address expires only if the test removes it.

    :ivar refused: the errno for each address that cannot be added or removed.
    :ivar stalls: whether additions take effect, but fail because the process stalled.
    """

    def __init__(self, clock: Clock) -> None:
        never_run = Agenda()
        machine_clock = SimpleNamespace(seconds=clock.seconds, when=float)
        super().__init__(never_run, machine_clock, Random(0), ["eth0"])
        self.refused: dict[Address, int] = {}
        self.stalls = False

    def change(self, change: AddAddress | RemoveAddress) -> AddressError | None:
        if change.address in self.refused:
            return AddressError(f"{change.address}: refused.", self.refused[change.address])
        error = super().change(change)
        if error is None and self.stalls and isinstance(change, AddAddress):
            return AddressError("stalled", ETIME)
        return error


class FakeKernel(StackClient):
    """The simulator's kernel, with recorded requests, injected faults and scripted neighbours.

    It works without `start`, and applies changes at once. Observers learn of requested changes when
    the clock advances, and of those that the test makes at once.

    :ivar batches: the changes of each `apply` call.
    :ivar announced: the time and the addresses of each announcement's first kind of packet.
    :ivar announced_kinds: the kind of each announcement, per address.
    :ivar probed: the probed addresses.
    :ivar refused: see `FaultyStack`.
    :ivar slow: seconds that a batch takes.
    :ivar neighbours: the MAC address that answers a probe, by IP.
    :ivar start_error: the reason why `start` fails.
    :ivar start_hangs: whether `start` never completes.
    :ivar on_overheard: the callback that `overhear` was given.
    """

    def __init__(self, clock: Clock) -> None:
        self.batches: list[list[AddAddress | RemoveAddress]] = []
        self.announced: list[tuple[float, tuple[Address, ...]]] = []
        self.announced_kinds: list[AnnouncementKind | None] = []
        self.resolved: list[tuple[Address, str | None]] = []
        self.probed: list[Address] = []
        self.refreshed: list[Macvlan] = []
        self.muted: set[Address] = set()
        self.muted_requests: set[Address] = set()
        self.prolonged: dict[int, tuple[set[Address], set[Address]]] = {}
        self.observers: list[AddressObserver] = []
        self.started = self.stopped = False

        self.stack = FaultyStack(clock)
        self.refused = self.stack.refused
        self.slow = 0.0
        self.start_error: str | None = None
        self.start_hangs = False
        self.neighbours: dict[str, str] = {}
        self.cached: dict[str, list[str]] = {}  # the neighbour cache, by MAC address
        self.routes = FakeRoutes()
        self.warning: str | None = None
        self.obstacle: Callable[[InterfaceVips], str | None] = lambda vips: None
        self.out_of_order: list[Address] = []

        self._clock = clock
        self._probes = Timers(clock)
        self._notifications = Clock()  # the notifier's, so that a test's change is seen at once
        super().__init__(self.stack, self._notifications)
        super().start()

    def start(self) -> Deferred[None]:
        if self.start_error is not None:
            return fail(AddressError(self.start_error, EPERM))
        self.started = True
        if not self._running:
            super().start()
        return Deferred() if self.start_hangs else succeed(None)

    def stop(self) -> None:
        super().stop()
        self.stopped = True
        self._probes.clear()

    def apply(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> Deferred[list[AddressError | None]]:
        self.batches.append(list(changes))
        before = set(self._addresses)
        done = super().apply(changes)
        if before != self._addresses.keys():
            self._clock.callLater(0, self._notifications.advance, 0)
        if self.slow:
            done.addCallback(lambda errors: deferLater(self._clock, self.slow, lambda: errors))
        return done

    def announce(
        self, addresses: Iterable[Address], kind: AnnouncementKind | None = None
    ) -> Deferred[None]:
        addresses = tuple(addresses)
        if kind in (None, AnnouncementKind.REQUEST):
            self.announced.append((self._clock.seconds(), addresses))
        self.announced_kinds += [kind] * len(addresses)
        return succeed(None)

    def refresh(self, macvlan: Macvlan) -> Deferred[None]:
        self.refreshed.append(macvlan)
        return super().refresh(macvlan)

    def probe(self, address: Address, source: str | None = None) -> Deferred[str | None]:
        self.probed.append(address)
        answer: Deferred[str | None] = Deferred()
        mac = self.neighbours.get(address.ip)
        self._probes.start(0.01 if mac else PROBE_LIMIT, answer.callback, mac)
        return answer

    def resolve(self, address: Address, source: str | None) -> Deferred[str | None]:
        self.resolved.append((address, source))
        return self.probe(address, source)

    def mute(self, entirely: Collection[Address], requests: Collection[Address]) -> None:
        self.muted, self.muted_requests = set(entirely), set(requests)

    def prolong_muting(
        self, entirely: Collection[Address], requests: Collection[Address], seconds: float
    ) -> int:
        self.mute((), ())
        self.prolonged[7] = set(entirely), set(requests)
        return 7

    def end_muting(self, descriptor: int) -> None:
        del self.prolonged[descriptor]

    def neighbours_on(self, interface: str) -> Deferred[list[str]]:
        return succeed([ip for ips in self.cached.values() for ip in ips])

    def overhear(self, ips: Collection[str], heard: Callable[[str, str, bool], None]) -> None:
        self.on_overheard = heard

    def neighbour_ips(self, mac: str) -> Deferred[list[str]]:
        return succeed(self.cached.get(mac, []))

    def observe(self, observer: AddressObserver) -> None:
        self.observers.append(observer)
        super().observe(observer)

    def supervise_order(self, changed: Callable[[], None]) -> None:
        self.order_changed = changed

    def expect_vips(self, ips: Collection[str]) -> None:
        self.expected_vips = set(ips)

    def misplaced(self) -> Collection[Address]:
        return self.out_of_order

    def setting_obstacle(self, vips: InterfaceVips) -> str | None:
        return self.obstacle(vips)

    def setting_warning(self, vips: InterfaceVips) -> str | None:
        return self.warning

    def watch_settings(self, changed: Callable[[], None]) -> None:
        self.settings_changed = changed

    def routing(self, removed: Callable[[], None]) -> FakeRoutes:
        self.routes.removed = removed
        return self.routes

    def _deliver(self, callback: Callable[[], None]) -> None:
        callback()

    # Test controls.

    def take_changes(self) -> list[AddAddress | RemoveAddress]:
        """Return and clear the changes of all recorded batches."""
        requests = [change for batch in self.batches for change in batch]
        self.batches.clear()
        return requests

    def ips(self) -> list[str]:
        """Return the IPs that are present, sorted."""
        return sorted(address.ip for address in self.stack.dump())

    def add(self, address: Address, assigned: Assigned | None = None) -> None:
        """Add an address as another process would; `stack.assign` does so without a kind yet."""
        self.stack.assign(address, assigned or Assigned())
        self._notifications.advance(0)

    def remove(self, address: Address) -> None:
        """Remove an address as another process or an expiry would."""
        assert address in self.stack, f"{address} is not present"
        self.stack.remove(address)
        self._notifications.advance(0)

    def link(self, name: str, link: Link | None) -> None:
        """Change an interface; None removes it with its addresses and macvlans."""
        if link is None:
            self.stack.pull_out(name)
        else:
            self.stack.put_link(link._replace(name=name))
        self._notifications.advance(0)

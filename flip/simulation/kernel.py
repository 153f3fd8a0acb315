"""The kernel as one process of the simulation sees it: `flip.kernel.interface.Kernel`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial

from twisted.internet.defer import Deferred, succeed

from flip.errors import AddressError
from flip.kernel.interface import (
    AddAddress,
    Address,
    AddressObserver,
    AnnouncementKind,
    Assigned,
    Link,
    RemoveAddress,
)
from flip.kernel.readers import TimeSlicer
from flip.kernel.routing import Entry, Reroute, Route, Routing, RoutingState
from flip.kernel.watch import ChangeNotifier
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor

AT_ONCE = 50  # changes that one call to the kernel makes
PROBE_LIMIT = 0.2  # seconds for which an answer to a probe is waited for

_Results = list[AddressError | None]


class SimulatedKernel:
    """Asks the stack of a process's machine, and hears what it tells.

    Like a real process it makes the first changes at once, by system calls, and those beyond
    `AT_ONCE` in steps between which other things happen to it. What the stack tells waits in
    a socket of a process that is frozen, and never comes to one that is dead. Where the
    machine's `overruns` make that socket too small, everything is asked for again. Observers
    are told by `flip.kernel.watch`, as the real kernel's are.
    """

    def __init__(self, machine: Machine, reactor: VirtualReactor) -> None:
        self._machine = machine
        self._stack = machine.stack
        self._reactor = reactor
        self._addresses: dict[Address, Assigned] = {}
        self._links: dict[str, Link] = {}
        self._telling = ChangeNotifier(reactor, TimeSlicer(reactor), self._addresses, self._links)
        self._asked: dict[Deferred[_Results], tuple[_Results, int]] = {}
        self._runs = False

    def start(self) -> Deferred[None]:
        self._stack.watch(self)
        self._reactor.at_end.append(partial(self._stack.unwatch, self))
        self._runs = True
        self._addresses.update(self._stack.dump())
        self._links.update(self._stack.links)
        self._telling.open()
        started: Deferred[None] = Deferred()
        self._tell(lambda: started.callback(None))
        return started

    def stop(self) -> None:
        self._runs = False
        self._stack.unwatch(self)
        self._telling.close()
        asked, self._asked = self._asked, {}
        for done, (results, count) in asked.items():
            done.callback([*results, *_unavailable(count - len(results))])

    def apply(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> Deferred[list[AddressError | None]]:
        if not self._runs:
            return succeed(_unavailable(len(changes)))
        done: Deferred[_Results] = Deferred()
        results: _Results = []
        self._asked[done] = results, len(changes)
        self._make(list(changes), results, done)
        return done

    def _make(
        self,
        changes: list[AddAddress | RemoveAddress],
        results: _Results,
        done: Deferred[_Results],
    ) -> None:
        results += map(self._stack.change, changes[:AT_ONCE])
        rest = changes[AT_ONCE:]

        def go_on() -> None:
            if rest:
                self._make(rest, results, done)
            else:
                del self._asked[done]
                done.callback(results)

        self._tell(go_on)

    def addresses(self) -> Mapping[Address, Assigned]:
        return self._addresses

    def places(self, ip: str) -> Collection[Address]:
        return [address for address in self._addresses if address.ip == ip]

    def links(self) -> Mapping[str, Link]:
        return self._links

    def announce(
        self, addresses: Iterable[Address], notice: AnnouncementKind | None = None
    ) -> Deferred[None]:
        if notice not in (None, AnnouncementKind.REQUEST):
            return succeed(None)  # the neighbours here heed the first kind
        for address in addresses:
            link = self._stack.links.get(address.interface)
            if link is not None and link.up and link.announces:
                self._machine.announce(address)
        return succeed(None)

    def probe(self, address: Address) -> Deferred[str | None]:
        link = self._stack.links.get(address.interface)
        if link is None or not link.up or not link.announces:
            return succeed(None)
        found: Deferred[str | None] = Deferred()
        limit = self._reactor.callLater(PROBE_LIMIT, found.callback, None)

        def hear(mac: str) -> None:
            if limit.active():
                limit.cancel()
                found.callback(mac)

        for after, mac in answers(self._machine, address.ip):
            arrives = partial(self._reactor.deliver, partial(hear, mac))
            self._machine.world.schedule(after, arrives)
        return found

    def observe(self, observer: AddressObserver) -> None:
        self._telling.observe(observer)

    def supervise_order(self, changed: Callable[[], None]) -> None:
        """Never call back: a simulated interface has no address of the host's own."""

    def misplaced(self) -> Collection[Address]:
        return ()

    def anchor_obstacle(self, interface: str, anchor: str) -> str | None:
        return None

    def routing(self, removed: Callable[[], None]) -> Routing:
        return SimulatedRoutes()

    def assigned(self, address: Address, assigned: Assigned) -> None:
        """Part of `flip.simulation.stack.Watcher`, as the next two."""
        self._hear(lambda: self._learn(address, assigned))

    def vanished(self, address: Address) -> None:
        self._hear(lambda: self._learn(address, None))

    def link_changed(self, name: str, link: Link | None) -> None:
        self._hear(lambda: self._learn_link(name, link))

    def _hear(self, news: Callable[[], None]) -> None:
        overruns = self._machine.overruns
        lost = overruns > 0 and self._machine.rng.random() < overruns
        self._tell(self._ask_again if lost else news)

    def _tell(self, news: Callable[[], None]) -> None:
        """Let the process read something, in the order in which it was said."""

        def read() -> None:
            if self._runs:
                news()

        self._reactor.deliver(read)

    def _learn(self, address: Address, assigned: Assigned | None) -> None:
        if assigned is None:
            self._addresses.pop(address, None)
        else:
            self._addresses[address] = assigned
        self._telling.touched(address)

    def _learn_link(self, name: str, link: Link | None) -> None:
        if link is None:
            self._links.pop(name, None)
        else:
            self._links[name] = link
        self._telling.touched(name)

    def _ask_again(self) -> None:
        links, addresses = self._stack.links, self._stack.dump()
        for name in list(self._links) + list(links):
            self._learn_link(name, links.get(name))
        for address in list(self._addresses) + list(addresses):
            self._learn(address, addresses.get(address))


class SimulatedRoutes:
    """Routes that no packet takes: the network knows one way to each machine."""

    def __init__(self) -> None:
        self.there: list[Entry] = []

    def read(self, routes: Sequence[Route]) -> Deferred[RoutingState]:
        return succeed(RoutingState(tuple(self.there)))

    def change(self, changes: Sequence[Reroute]) -> Deferred[list[bool | AddressError]]:
        return succeed([self._change(change) for change in changes])

    def _change(self, change: Reroute) -> bool | AddressError:
        if change.there:
            self.there.insert(len(self.there) if change.last else 0, change.what)
        elif change.what in self.there:
            self.there.remove(change.what)
        else:
            return False
        return True

    def close(self) -> None:
        """Nothing is open."""


def answers(asker: Machine, ip: str) -> Iterator[tuple[float, str]]:
    """Who answers a machine that asks for an address: after how many seconds, and its MAC.

    A kernel does, whatever the processes on its machine do, where the network carries that.
    """
    world, network = asker.world, asker.world.network
    if ip in world.strangers:
        yield 2 * network.delay(), world.strangers[ip]
    for machine in world.machines.values():
        mac = machine.stack.mac_of(ip)
        passes = network.mutual(asker.address, machine.address)
        if machine is not asker and mac is not None and passes:
            yield 2 * network.delay(), mac


def _unavailable(count: int) -> _Results:
    return [AddressError("(the kernel is not asked any more)")] * count

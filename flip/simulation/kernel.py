"""One simulated process's access to the kernel, implementing `flip.kernel.interface.Kernel`.

The state itself is in the machine's `Stack`. A process keeps a copy, which notifications update
with a delay, as netlink does. Methods without a docstring are described in the `Kernel` interface.

A process can ask its neighbours about an IP address in two ways:

- `probe` asks whether a different host has it. `answers` simulates that, without loss.
- `resolve` asks for it as a client would. `replies` simulates that, with loss.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from ipaddress import ip_network
from itertools import permutations

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.base.time_slicer import TimeSlicer
from flip.errors import AddressError
from flip.kernel.addressing.watch import ChangeNotifier
from flip.kernel.arp_ndp.budget import ProbeBudget
from flip.kernel.draining.interface import DrainingKernel
from flip.kernel.fib.routing import Entry, Reroute, Route, Routing, RoutingState
from flip.kernel.interface import (
    AddAddress,
    Address,
    AddressObserver,
    AnnouncementKind,
    Assigned,
    InterfaceVips,
    Link,
    Macvlan,
    Neighbour,
    RemoveAddress,
    parent_of,
)
from flip.kernel.netlink.rtnetlink import pack
from flip.kernel.subnets import Network
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor
from flip.simulation.stack import Stack

AT_ONCE = 50  # changes per system call
PROBE_LIMIT = 0.2  # seconds to wait for a reply to an address probe
OWN_MAC = "02:00:00:00:00:00"  # answers for the address of any machine
GATEWAY_MAC = "02:00:00:ff:ff:fe"

_EVERY_SUBNET = frozenset({ip_network("0.0.0.0/0"), ip_network("::/0")})
_Results = list[AddressError | None]


class StackClient:
    """The part of a `Kernel` that stays on the host: it changes a `Stack`, and mirrors it.

    As in a real process, the first `AT_ONCE` changes are applied synchronously, and the rest in
    batches interleaved with other events. Observers are notified through
    `flip.kernel.addressing.watch`, as in production. Subclasses add the neighbours.

    Every result and notification reaches the process through `_enqueue`, which drops it after
    `stop`. A subclass supplies the transport (`_deliver`), and may lose notifications (`_notify`).
    """

    def __init__(self, stack: Stack, clock: IReactorTime) -> None:
        self._stack = stack
        # The process's copy of the stack; after `start`, only the `_learn` methods change it.
        self._addresses: dict[Address, Assigned] = {}
        self._places: dict[str, dict[Address, None]] = {}  # `_addresses` in order, by IP
        self._links: dict[str, Link] = {}
        self.budget = ProbeBudget(clock.seconds, self._links)
        self._notifier = ChangeNotifier(clock, TimeSlicer(clock), self._addresses, self._links)
        # For each unfinished `apply`: its results so far, and its number of changes.
        self._pending: dict[Deferred[_Results], tuple[_Results, int]] = {}
        self._running = False

    def start(self) -> Deferred[None]:
        self._stack.remove_empty_macvlans()
        self._stack.watch(self)
        self._running = True
        self._addresses.update(self._stack.dump())
        for address in self._addresses:
            self._places.setdefault(address.ip, {})[address] = None
        self._links.update(self._stack.links)
        self._notifier.open()
        started: Deferred[None] = Deferred()
        self._enqueue(lambda: started.callback(None))
        return started

    def stop(self) -> None:
        self._running = False
        self._disconnect()
        self._notifier.close()
        pending = self._pending
        self._pending = {}
        for done, (results, count) in pending.items():
            done.callback([*results, *_unavailable(count - len(results))])

    def _disconnect(self) -> None:
        """Undo what the process's sockets do in the stack; `Stack.prolonged` outlasts them."""
        self._stack.unwatch(self)
        self._stack.draining.close()
        self._stack.muted = ()
        self._stack.requested = None
        self._stack.token_heard = None

    def apply(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> Deferred[list[AddressError | None]]:
        if not self._running:
            return succeed(_unavailable(len(changes)))
        done: Deferred[_Results] = Deferred()
        results: _Results = []
        self._pending[done] = results, len(changes)
        self._apply_batch(list(changes), results, done)
        return done

    def _apply_batch(
        self,
        changes: list[AddAddress | RemoveAddress],
        results: _Results,
        done: Deferred[_Results],
    ) -> None:
        """Apply one batch, extending `results` in place, and queue the rest or the completion."""
        results += map(self._stack.change, changes[:AT_ONCE])
        rest = changes[AT_ONCE:]

        def next_batch() -> None:
            if rest:
                self._apply_batch(rest, results, done)
            else:
                del self._pending[done]
                done.callback(results)

        self._enqueue(next_batch)

    def addresses(self) -> Mapping[Address, Assigned]:
        return self._addresses

    def places(self, ip: str) -> Collection[Address]:
        return list(self._places.get(ip, ()))

    def links(self) -> Mapping[str, Link]:
        return self._links

    def refresh(self, macvlan: Macvlan) -> Deferred[None]:
        return succeed(None)  # the simulated network has no switches

    def foreign_refreshes(self, macvlans: Collection[Macvlan]) -> Mapping[Macvlan, str | None]:
        return {}

    def hear_requests(self, heard: Callable[[str, bytes, bytes], None] | None) -> None:
        def queue(interface: str, mac: bytes, ip: bytes) -> None:
            if heard is not None:
                self._enqueue(partial(heard, interface, mac, ip))

        self._stack.requested = None if heard is None else queue

    def send_token(self, address: Address, token: bytes, *, claim: bool) -> Deferred[None]:
        return succeed(None)

    def hear_tokens(self, heard: Callable[[str, str, bytes], None] | None) -> None:
        def queue(interface: str, ip: str, token: bytes) -> None:
            if heard is not None:
                self._enqueue(partial(heard, interface, ip, token))

        self._stack.token_heard = None if heard is None else queue

    def mute(self, entirely: Collection[Address], requests: Collection[Address]) -> None:
        self._stack.muted = frozenset(entirely)  # a simulated kernel sends no requests

    def prolong_muting(
        self, entirely: Collection[Address], requests: Collection[Address], seconds: float
    ) -> int:
        return self._stack.prolong_muting(entirely, seconds)

    def end_muting(self, descriptor: int) -> None:
        self._stack.prolonged.pop(descriptor, None)

    def ask_neighbour(self, neighbour: Neighbour, source: str | None) -> None:
        self.budget.count(neighbour.interface)

    def neighbour_replies(self) -> list[Neighbour]:
        return []

    def gateways_on(self, interface: str) -> list[str]:
        return []

    def neighbours_on(self, interface: str) -> Deferred[list[str]]:
        return succeed([])  # the only neighbours are the other machines

    def overhear(self, ips: Collection[str], heard: Callable[[str, str, bool], None]) -> None:
        """Do nothing, because simulated hosts see each other's addresses only by probing."""

    def neighbour_ips(self, mac: str) -> Deferred[list[str]]:
        return succeed([])

    def observe(self, observer: AddressObserver) -> None:
        self._notifier.observe(observer)

    def supervise_order(self, changed: Callable[[], None]) -> None:
        """Do nothing, because simulated interfaces carry none of the host's own addresses."""

    def expect_vips(self, ips: Collection[str]) -> None:
        """Do nothing, like `supervise_order`."""

    def misplaced(self) -> Collection[Address]:
        return ()

    def outgoing(self, ip: str) -> int | None:
        return None

    def cached_settings(self) -> AbstractContextManager[None]:
        return nullcontext()

    def subnets_on(self, interface: str) -> frozenset[Network]:
        return _EVERY_SUBNET  # all machines share each link, so no VIP is routed

    def has_own_ipv4(self, interface: str) -> bool:
        return True  # the machine's own address is not modelled

    def has_route(self, interface: str, version: int) -> bool:
        return True

    def anchor_obstacle(self, interface: str, anchor: str) -> str | None:
        return None

    def setting_obstacle(self, vips: InterfaceVips) -> str | None:
        return None

    def sharing_obstacle(self, vips: InterfaceVips) -> str | None:
        return None

    def setting_warning(self, vips: InterfaceVips) -> str | None:
        return None

    def replacement(self, interface: str) -> str | None:
        return None

    def watch_settings(self, changed: Callable[[], None]) -> None:
        """Do nothing, because a simulated host has no sysctls."""

    def routing(self, removed: Callable[[], None]) -> Routing:
        return SimulatedRoutes()

    def draining(self) -> DrainingKernel:
        return self._stack.draining

    def assigned(self, address: Address, assigned: Assigned) -> None:
        """Queue a notification of an added or renewed address (`stack.Watcher`)."""
        self._notify(lambda: self._learn(address, assigned))

    def vanished(self, address: Address) -> None:
        self._notify(lambda: self._learn(address, None))

    def link_changed(self, name: str, link: Link | None) -> None:
        self._notify(lambda: self._learn_link(name, link))

    def _notify(self, callback: Callable[[], None]) -> None:
        """Queue the handling of a notification, which a subclass may lose."""
        self._enqueue(callback)

    def _enqueue(self, callback: Callable[[], None]) -> None:
        """Queue a callback for the process to run, preserving order."""

        def read() -> None:
            if self._running:
                callback()

        self._deliver(read)

    def _deliver(self, callback: Callable[[], None]) -> None:
        """Run a callback as the process reads its socket."""
        raise NotImplementedError

    def _learn(self, address: Address, assigned: Assigned | None) -> None:
        """Update the copy of an address; None means that it was removed."""
        if assigned is None:
            self._addresses.pop(address, None)
            self._places.get(address.ip, {}).pop(address, None)
        else:
            self._addresses[address] = assigned
            self._places.setdefault(address.ip, {})[address] = None
        self._notifier.touched(address)

    def _learn_link(self, name: str, link: Link | None) -> None:
        if link is None:
            self._links.pop(name, None)
        else:
            self._links[name] = link
        self._notifier.touched(name)


class SimulatedKernel(StackClient):
    """The `Kernel` of a process on a simulated machine, whose neighbours are the other machines.

    Notifications queue up while the process is frozen and are dropped once it is dead. After a
    socket overrun (`Machine.faults.overruns`), the full state is read again.
    """

    def __init__(self, machine: Machine, reactor: VirtualReactor) -> None:
        super().__init__(machine.stack, reactor)
        self._machine = machine
        self._reactor = reactor
        self._replies: list[Neighbour] = []  # like a socket, it also fills during a stall

    def start(self) -> Deferred[None]:
        self._reactor.at_end.append(self._disconnect)
        return super().start()

    def announce(
        self, addresses: Iterable[Address], kind: AnnouncementKind | None = None
    ) -> Deferred[None]:
        if kind not in (None, AnnouncementKind.REQUEST):
            return succeed(None)  # simulated neighbours act only on the first kind
        for address in addresses:
            link = self._stack.links.get(address.interface)
            if link is not None and link.up and link.announces:
                self._announce(address)
        return succeed(None)

    def _announce(self, address: Address) -> None:
        self.budget.count(address.interface)
        lans = self._machine.world.network.lans
        interface = parent_of(address.interface, self._stack.links)
        if lans is None or lans.works(self._machine.address, interface):
            self._machine.resources.announce(address)

    def probe(self, address: Address, source: str | None = None) -> Deferred[str | None]:
        return self._first_reply(address, answers(self._machine, address))

    def resolve(self, address: Address, source: str | None) -> Deferred[str | None]:
        return self._first_reply(address, replies(self._machine, address))

    def ask_neighbour(self, neighbour: Neighbour, source: str | None) -> None:
        super().ask_neighbour(neighbour, source)
        address = Address(neighbour.interface, neighbour.ip, 0)
        for delay, mac in replies(self._machine, address):
            reply = neighbour._replace(mac=bytes.fromhex(mac.replace(":", "")))
            self._machine.world.schedule(delay, partial(self._replies.append, reply))

    def neighbour_replies(self) -> list[Neighbour]:
        collected = self._replies.copy()
        self._replies.clear()
        return collected

    def gateways_on(self, interface: str) -> list[str]:
        lans = self._machine.world.network.lans
        return [] if lans is None else list(lans.gateways.get(interface, ()))

    def outgoing(self, ip: str) -> int | None:
        lans = self._machine.world.network.lans
        link = None if lans is None else self._links.get(lans.lan_of(ip))
        return None if link is None else link.number

    def send_token(self, address: Address, token: bytes, *, claim: bool) -> Deferred[None]:
        link = self._stack.links.get(address.interface)
        if link is None or not link.up or not link.announces:
            return succeed(None)
        if claim:  # the frame also announces the address
            self._announce(address)
        else:
            self.budget.count(address.interface)
        world = self._machine.world
        for machine in world.machines.values():
            if machine is not self._machine:
                arrive = partial(_receive_token, machine.stack, address, token)
                world.network.send_frame(
                    address.interface, self._machine.address, machine.address, arrive
                )
        return succeed(None)

    def _first_reply(
        self, address: Address, responses: Iterator[tuple[float, str]]
    ) -> Deferred[str | None]:
        """Return the MAC address of the first (delay, MAC) response, or None after a timeout."""
        link = self._stack.links.get(address.interface)
        if link is None or not link.up or not link.announces:
            return succeed(None)
        self.budget.count(address.interface)
        reply: Deferred[str | None] = Deferred()
        limit = self._reactor.callLater(PROBE_LIMIT, reply.callback, None)

        def on_reply(mac: str) -> None:
            if limit.active():
                limit.cancel()
                reply.callback(mac)

        for delay, mac in responses:
            arrives = partial(self._reactor.deliver, partial(on_reply, mac))
            self._machine.world.schedule(delay, arrives)
        return reply

    def _deliver(self, callback: Callable[[], None]) -> None:
        self._reactor.deliver(callback)

    def _notify(self, callback: Callable[[], None]) -> None:
        overruns = self._machine.faults.overruns
        lost = overruns > 0 and self._machine.rng.random() < overruns
        self._enqueue(self._resync if lost else callback)

    def _resync(self) -> None:
        """Read all links and addresses again, after a notification was lost."""
        links = self._stack.links
        addresses = self._stack.dump()
        for name in list(self._links) + list(links):
            self._learn_link(name, links.get(name))
        for address in list(self._addresses) + list(addresses):
            self._learn(address, addresses.get(address))


class SimulatedRoutes:
    """A routing table that stores routes but has no effect on the simulated network."""

    def __init__(self) -> None:
        self.installed: list[Entry] = []

    def read(self, routes: Sequence[Route]) -> Deferred[RoutingState]:
        return succeed(RoutingState(tuple(self.installed)))

    def change(self, changes: Sequence[Reroute]) -> Deferred[list[bool | AddressError]]:
        return succeed([self._change(change) for change in changes])

    def table_number(self, name: str) -> int | None:
        """Return a number for any name, because simulated hosts define all of them."""
        return zlib.crc32(name.encode()) or 1  # 0 is not a table

    def _change(self, change: Reroute) -> bool | AddressError:
        """Add or remove a route; return False if the route to remove is absent."""
        is_addition = change.there
        if is_addition:
            self.installed.insert(len(self.installed) if change.last else 0, change.what)
        elif change.what in self.installed:
            self.installed.remove(change.what)
        else:
            return False
        return True

    def close(self) -> None:
        """Do nothing, because there is no socket to close."""


def answers(asker: Machine, address: Address) -> Iterator[tuple[float, str]]:
    """Yield the delay in seconds and the MAC address of each reply to an address probe.

    The kernel of any reachable machine that has the address replies, regardless of the state of
    that machine's processes. The delay is a round trip: twice the one-way delay.
    """
    world = asker.world
    network = asker.world.network
    ip = address.ip
    yield from _gateway_reply(asker, address)
    if ip in world.foreign_hosts:
        yield 2 * network.delay(), world.foreign_hosts[ip]
    for machine in world.machines.values():
        mac = OWN_MAC if ip == machine.address else machine.stack.mac_of(ip)
        ways = permutations((asker.address, machine.address))
        passes = all(network.passes_frames(address.interface, *way) for way in ways)
        if machine is not asker and mac is not None and passes:
            yield 2 * network.delay(), mac


def replies(asker: Machine, address: Address) -> Iterator[tuple[float, str]]:
    """Broadcast a client's request, and yield the delay and the MAC address of each reply.

    Unlike a probe, it and its replies can be lost, by the rules of `Network.carries_frame`.
    Interfaces of the same name are on the same link.
    """
    world = asker.world
    network = asker.world.network
    name = address.interface
    yield from _gateway_reply(asker, address)
    if address.ip in world.foreign_hosts:
        yield network.delay(), world.foreign_hosts[address.ip]
    for machine in world.machines.values():
        stack = machine.stack
        linked = machine is not asker and name in stack.links and stack.links[name].up
        if linked and network.carries_frame(name, asker.address, machine.address):
            if stack.requested is not None:
                stack.requested(name, asker.stack.links[name].mac, pack(address.ip))
            mac = stack.mac_of(address.ip, name)
            if network.lans is not None and address.ip == machine.address:
                mac = stack.links[name].mac.hex(":")  # Linux answers for it on every link
            if mac is not None and network.carries_frame(name, machine.address, asker.address):
                yield 2 * network.delay(), mac


def _gateway_reply(asker: Machine, address: Address) -> Iterator[tuple[float, str]]:
    """Yield the delay and the MAC address of the reply, if the link's gateway is asked for."""
    network = asker.world.network
    ips = () if network.lans is None else network.lans.gateways.get(address.interface, ())
    if address.ip in ips:
        ways = permutations((asker.address, ips[0]))
        if all(network.carries_frame(address.interface, *way) for way in ways):
            yield 2 * network.delay(), GATEWAY_MAC


def _receive_token(stack: Stack, address: Address, token: bytes) -> None:
    """Pass a token to the process that listens, unless the link is down or a firewall drops it."""
    link = stack.links.get(address.interface)
    if link is not None and link.up and stack.token_heard and address.ip not in stack.filtered:
        stack.token_heard(address.interface, address.ip, token)


def _unavailable(count: int) -> _Results:
    return [AddressError("(the connection to the kernel is closed)")] * count

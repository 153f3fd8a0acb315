"""Decides what a node without quorum may send on one link (R10).

A check probes a batch of addresses `ROUNDS` times. Each round ends with a request to a neighbour,
so a link that has lost the probes or their replies is likely to lose that answer too. Whatever is
waiting for an address is sent right after a check in which every neighbour request was answered
and no probe was. No result is kept for a later announcement. Expired VIPs, which this host may no
longer have, wait for the same result (R13).

Urgent addresses are checked before the others. An address counts as contested from another host's
answer until that host has missed `SILENT` checks. `flip.addresses.neighbours.gate` has one
`PassiveLink` for each link, and mutes the contested addresses.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import islice
from random import Random
from typing import Protocol

from twisted.internet.defer import Deferred, FirstError, gatherResults
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.addresses.vips.view import ViewHolder
from flip.base.log import Logger
from flip.base.throttle import Throttle
from flip.base.timers import Timers
from flip.errors import AddressError
from flip.kernel.interface import Address, AnnouncementKind, Kernel, Macvlan, is_macvlan

ROUNDS = 2  # probes per address and check
AT_ONCE = 20  # addresses per check
ROUTINE = 5  # places in each check that are reserved for the routine pass over all addresses
NEIGHBOURS = 8  # asked together
PAUSE = 0.2  # minimum seconds between two checks
# Seconds between routine checks. The variation separates two owners that have both muted an
# address: the first to find it unanswered resumes, and the other then finds that owner.
IDLE = (1.0, 2.0)
FRESH = 1.0  # seconds after which a round proves nothing, because this process has stalled
SILENT = 3  # consecutive checks that another owner must miss, because packets get lost
DEAF = 2  # consecutive checks without a neighbour's answer before the kernel's requests are muted
LOG_INTERVAL = 60.0  # minimum seconds between two logged failures

_log = Logger()


class OwnerObserver(Protocol):
    """Receives what the checks find out about other owners."""

    def answered(self, address: Address) -> None:
        """Handle an address that another host has."""

    def unanswered(self, addresses: Sequence[Address]) -> None:
        """Handle addresses that no other host has, on a link where a neighbour has answered."""


class NeighbourCheck:
    """Tests whether a link works in both directions, by asking neighbours for their own addresses.

    The neighbours are its gateways, the peers, the hosts in the kernel's cache, and those that it
    has overheard. A VIP must not appear as the source of a request.
    """

    def __init__(self, kernel: Kernel, interface: str, view: ViewHolder) -> None:
        self._kernel = kernel
        self._interface = interface
        self._view = view
        self._responder: str | None = None
        self._asked: dict[str, None] = {}  # in the order in which they were last asked
        self._overheard: deque[str] = deque(maxlen=NEIGHBOURS)

    def overheard(self, ip: str) -> None:
        """Note a host that has sent a frame; Linux caches none that asks for an absent VIP."""
        if ip not in self._overheard:
            self._overheard.append(ip)

    async def ask(self) -> bool:
        """Return whether a neighbour answers now; the last one that did is asked alone.

        :raises AddressError: the neighbours cannot be listed or asked.
        """
        responder = self._responder
        self._responder = None
        ips = await self._next_neighbours() if responder is None else [responder]
        sources = self._sources()
        has_ipv6_source = 6 in sources
        askable = [ip for ip in ips if ":" not in ip or has_ipv6_source]
        asked = {ip: self._request(ip, sources) for ip in askable}
        macs = await gatherResults(list(asked.values()), consumeErrors=True)
        self._responder = next((ip for ip, mac in zip(asked, macs, strict=True) if mac), None)
        return self._responder is not None

    async def _next_neighbours(self) -> list[str]:
        """Return the neighbours that have not been asked for the longest time, new ones first."""
        cached = await self._kernel.neighbours_on(self._interface)
        config = self._view.current.config
        peers = (server.ip for id, server in config.servers.items() if id != config.id)
        candidates = dict.fromkeys([*self._overheard, *cached, *peers])
        # An IP with `places` is on this host, and so is no neighbour.
        new = [ip for ip in candidates if ip not in self._asked and not self._kernel.places(ip)]
        order = [*new, *(ip for ip in self._asked if ip in candidates)]
        chosen = order[:NEIGHBOURS]
        self._asked = dict.fromkeys([*order[NEIGHBOURS:], *chosen])
        return chosen

    def _sources(self) -> dict[int, str]:
        """Return one of the host's own IPs on the link for each IP version, link-local if any."""
        host_addresses = [
            address
            for address, assigned in self._kernel.addresses().items()
            if address.interface == self._interface
            and assigned.serving
            and not (assigned.marked or address.ip in self._view.current.vips)
        ]
        sources: dict[int, str] = {}
        link_local = [address for address in host_addresses if address.ip.startswith("fe80:")]
        for address in (*link_local, *host_addresses):
            sources.setdefault(address.version, address.ip)
        return sources

    def _request(self, ip: str, sources: dict[int, str]) -> Deferred[str | None]:
        # A neighbour that is just configuring its address takes an ARP request without a source
        # for a conflict, but there may be no alternative.
        neighbour = Address(self._interface, ip, 128 if ":" in ip else 32)
        return self._kernel.probe(neighbour, sources.get(neighbour.version))


class PassiveLink:
    """Holds back the announcements for one link, and tracks the other owners there.

    :param vips: returns the single-owner VIPs that are present on the link or its macvlans.
    :param changed: called when `contested` or `deaf` has changed.
    :param observers: receive the findings for each address.
    :ivar contested: the addresses that another host has, and the checks that it has missed since.
    :ivar deaf: whether no neighbour answers, so that another owner would go unnoticed.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        rng: Random,
        interface: str,
        neighbours: NeighbourCheck,
        vips: Callable[[], Collection[Address]],
        changed: Callable[[], None],
        observers: Sequence[OwnerObserver],
    ) -> None:
        self.contested: dict[Address, int] = {}
        self.deaf = False
        self.neighbours = neighbours
        self._clock = clock
        self._kernel = kernel
        self._rng = rng
        self._interface = interface
        self._vips = vips
        self._changed = changed
        self._observers = observers
        # What waits for a check to allow it.
        self._announcements: dict[Address, set[AnnouncementKind]] = {}
        self._refreshes: dict[Address, Macvlan] = {}
        self._expired: dict[Address, None] = {}
        # The addresses to check, in order.
        self._urgent: dict[Address, None] = {}
        self._routine: dict[Address, None] = {}  # the rest of the current pass over all addresses
        # The results.
        # Answered or announced by another host since the check began; `contest` adds to it.
        self._answered: set[Address] = set()
        self._checks_without_owner = 0  # in a row, of contested addresses, without any reply
        self._checks_without_neighbour = 0  # in a row, in which no neighbour answered
        self._earliest = clock.seconds()  # start of the next check
        self._log_throttle = Throttle(clock.seconds, LOG_INTERVAL)
        self._timers = Timers(clock)
        self._timers.start(0, self._begin)

    def announce(self, address: Address, kinds: Iterable[AnnouncementKind]) -> None:
        """Announce an address as soon as a check allows it."""
        self._announcements.setdefault(address, set()).update(kinds)
        self.hasten((address,))

    def refresh(self, address: Address, macvlan: Macvlan) -> None:
        """Refresh a virtual MAC if the next check of one of its addresses allows it."""
        self._refreshes[address] = macvlan
        self.hasten((address,))

    def look_for(self, expired: Collection[Address]) -> None:
        """Check these addresses too, present or not, instead of those of the previous call."""
        added = [address for address in expired if address not in self._expired]
        self._expired = dict.fromkeys(expired)
        self.hasten(added)

    def contest(self, address: Address) -> None:
        """Record that another host has answered for an address, or has announced it."""
        if self._timers.stopped:
            return
        self._answered.add(address)
        for observer in self._observers:
            observer.answered(address)
        if address in self._expired and address not in self._kernel.addresses():
            del self._expired[address]
            return  # there is nothing to mute
        first = not self.contested
        new = address not in self.contested
        self.contested[address] = 0
        self._checks_without_owner = 0
        if first:  # a host that took over one address has probably taken over the others
            self.hasten(vip for vip in self._vips() if vip != address)
        if new:
            self._changed()

    def deafen(self) -> None:
        """Assume that no neighbour answers, until one does."""
        self._set_checks_without_neighbour(DEAF)

    def hasten(self, addresses: Iterable[Address]) -> None:
        """Check these addresses before the others."""
        self._urgent.update(dict.fromkeys(addresses))
        self._begin_early_if_urgent()

    def _begin_early_if_urgent(self) -> None:
        """Advance the next check; during a check, `_schedule` does so afterwards."""
        if self._urgent and self._timers.pending(self._begin):  # no check is running
            self._timers.by(self._earliest, self._begin)

    def stop(self) -> None:
        """Stop checking, and discard what is waiting."""
        self._timers.stop()

    def _begin(self) -> None:
        Deferred.fromCoroutine(self._check()).addErrback(
            lambda failure: _log.failure("unexpected error while probing without quorum", failure)
        ).addCallback(lambda _: self._schedule())

    def _schedule(self) -> None:
        if not self._timers.stopped:
            self._timers.start(self._rng.uniform(*IDLE), self._begin)
            self._begin_early_if_urgent()

    async def _check(self) -> None:
        """Probe the next batch, update the contests, and send what the result allows."""
        self._earliest = self._clock.seconds() + PAUSE
        batch = self._next_batch()
        link = self._kernel.links().get(self._interface)
        if link is None or not link.up:  # silence means nothing, so other owners are remembered
            self._set_checks_without_neighbour(DEAF)
            return
        self._answered.clear()
        if not batch:
            return
        heard = True
        for _ in range(ROUNDS):
            heard &= await self._round(self._unanswered(batch))
            if self._timers.stopped:
                return
        self._set_checks_without_neighbour(0 if heard else self._checks_without_neighbour + 1)
        silent = self._unanswered(batch)
        self._count_misses(silent)  # even without a neighbour's answer, unlike the sending
        if heard:
            self._send(silent)
            self._report_unanswered(silent)
        for address in batch:  # sent or not, because the next refresh soon follows
            self._refreshes.pop(address, None)

    def _unanswered(self, batch: Iterable[Address]) -> list[Address]:
        return [address for address in batch if address not in self._answered]

    def _forget_absent(self, present: Collection[Address]) -> None:
        """Drop all state of the addresses that are no longer on this host."""
        for waiting in (self._announcements, self._refreshes):
            for address in [address for address in waiting if address not in present]:
                del waiting[address]
        self._urgent = dict.fromkeys(filter(self._needs_check, self._urgent))
        gone = [address for address in self.contested if address not in present]
        for address in gone:
            del self.contested[address]
        if gone:
            self._changed()

    def _needs_check(self, address: Address) -> bool:
        return address in self._expired or address in self._kernel.addresses()

    def _next_batch(self) -> list[Address]:
        """Take the addresses for one check off the queues, the urgent ones first."""
        self._forget_absent(self._kernel.addresses())
        if not self._routine:
            waiting = [*self.contested, *self._announcements, *self._expired]
            self._routine = dict.fromkeys([*waiting, *self._vips()])
        batch = dict.fromkeys(islice(self._urgent, AT_ONCE - ROUTINE))
        batch |= dict.fromkeys(islice(self._routine, AT_ONCE - len(batch)))
        for address in batch:
            self._urgent.pop(address, None)
            self._routine.pop(address, None)
        return [address for address in batch if self._needs_check(address)]

    async def _round(self, addresses: Iterable[Address]) -> bool:
        """Probe addresses once; return whether the lack of an answer can be trusted.

        That needs every probe to be sent, a neighbour to answer, and this process not to stall.
        """
        began = self._clock.seconds()
        probes_sent = [self._probe(address) for address in addresses]
        neighbour_answered = Deferred.fromCoroutine(self.neighbours.ask())
        requests = [*probes_sent, neighbour_answered]
        results = await gatherResults([request.addErrback(self._failed) for request in requests])
        return all(results) and self._clock.seconds() - began < FRESH

    def _probe(self, address: Address) -> Deferred[bool]:
        """Probe on the parent link; fire with True once it has ended, whatever the answer."""

        def probed(mac: str | None) -> bool:
            if mac is not None:
                self.contest(address)
            return True

        return self._kernel.probe(address._replace(interface=self._interface)).addCallback(probed)

    def _set_checks_without_neighbour(self, checks: int) -> None:
        """Set the number of consecutive checks without a neighbour's answer, and update `deaf`."""
        if self._checks_without_neighbour and not checks:  # the link works again
            self.hasten([*self._announcements, *self._expired])
        self._checks_without_neighbour = checks
        if self.deaf != (checks >= DEAF):
            self.deaf = not self.deaf
            self._report_deafness()
            self._changed()

    def _report_deafness(self) -> None:
        if self.deaf:
            _log.warn(
                "no neighbour answers on {interface} and this node has no quorum, so it cannot"
                " detect another owner there, and announces nothing; check the link",
                interface=self._interface,
            )
        else:
            _log.info("a neighbour answers on {interface} again", interface=self._interface)

    def _count_misses(self, silent: Iterable[Address]) -> None:
        """Count a miss for these addresses, and end the contests that have enough of them."""
        missed = [address for address in silent if address in self.contested]
        if missed and not self._answered:
            self._checks_without_owner += 1
        for address in missed:
            self.contested[address] += 1
        ended = [address for address in missed if self._owner_is_gone(address)]
        for address in ended:
            del self.contested[address]
            self._announcements[address] = set(AnnouncementKind)  # neighbours still use that host
        still_contested = (address for address in missed if address in self.contested)
        self._urgent = dict.fromkeys(still_contested) | self._urgent  # check them again first
        if ended:
            self._contests_ended()

    def _owner_is_gone(self, address: Address) -> bool:
        """Return whether the contest for an address that was just missed is over.

        It takes `SILENT` misses of its own. One is enough after `SILENT` checks in which no host
        answered for any address, so that thousands of contests end in one pass.
        """
        return self.contested[address] >= SILENT or self._checks_without_owner >= SILENT

    def _contests_ended(self) -> None:
        """Report that some contests are over, and hasten the checks that this makes worthwhile."""
        self._changed()
        if self._checks_without_owner == SILENT:  # one more miss now ends each other contest
            self.hasten(self.contested)
        if not self.contested:
            self.hasten(self._announcements)

    def _send(self, silent: Collection[Address]) -> None:
        """Send the announcements and refreshes that wait for these unanswered addresses."""
        # A frame from a virtual MAC draws the traffic of all its addresses.
        contested_macvlans = set(
            filter(is_macvlan, {address.interface for address in self.contested})
        )
        present = self._kernel.addresses()
        free = [
            address
            for address in silent
            if address in present
            and not (address in self.contested or address.interface in contested_macvlans)
        ]
        due = {
            address: self._announcements.pop(address)
            for address in free
            if address in self._announcements
        }
        for address in due:
            self._urgent.pop(address, None)
        for kind in AnnouncementKind:
            if addresses := [address for address in due if kind in due[address]]:
                self._kernel.announce(addresses, kind).addErrback(self._failed)
        for address in free:
            if address in self._refreshes:
                self._kernel.refresh(self._refreshes[address]).addErrback(self._failed)

    def _report_unanswered(self, silent: Iterable[Address]) -> None:
        uncontested = [address for address in silent if address not in self.contested]
        for address in uncontested:
            self._expired.pop(address, None)
        for observer in self._observers:
            observer.unanswered(uncontested)

    def _failed(self, failure: Failure) -> bool:
        """Log a failure to send, at a limited rate; return False as the result of the request."""
        if isinstance(failure.value, FirstError):
            failure = failure.value.subFailure
        failure.trap(AddressError)
        if not self._timers.stopped and self._log_throttle.allows():
            _log.error(
                "cannot probe or announce on {interface}, so neighbours may not find this node's"
                " VIPs until it has quorum: {error}",
                interface=self._interface,
                error=failure.getErrorMessage(),
            )
        return False

"""Keeps the address table in sync with the kernel, and notifies observers of changes.

The table follows netlink notifications, and is rebuilt from a dump if any are lost.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from itertools import islice
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from flip.base.log import Logger
from flip.base.time_slicer import TimeSlicer
from flip.errors import AddressError, MalformedMessage
from flip.kernel.addressing.table import Table
from flip.kernel.interface import Address, AddressObserver, Assigned, Link
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.rtnetlink import (
    DELETE_ADDRESS,
    DELETE_LINK,
    DELETE_SETTINGS,
    IPV4_ADDRESSES,
    IPV6_ADDRESSES,
    LINKS,
    NEW_ADDRESS,
    NEW_LINK,
    NEW_SETTINGS,
    Message,
    all_addresses,
    all_links,
    read_address,
    read_link,
    read_new_address,
    read_new_link,
    read_settings,
    split,
)
from flip.kernel.readers import NetlinkReader
from flip.kernel.sockets import HostSockets, Sock, socket_error

SETTINGS = 1 << 23 | 1 << 24  # the multicast groups RTNLGRP_IPV4_NETCONF and RTNLGRP_IPV6_NETCONF
GROUPS = LINKS | IPV4_ADDRESSES | IPV6_ADDRESSES | SETTINGS
AGAIN = 1.0  # seconds before a failed dump is retried
AT_ONCE = 20  # changes reported between checks of the time slice

_log = Logger()


class KernelWatch:
    """Applies netlink notifications to the table, and resynchronizes it when some are lost.

    :param opened: opens a socket that is subscribed to the given multicast groups.
    :param addresses: whether to follow addresses as well as links.
    :ivar notifications: the number of notifications about addresses and links received so far.
    :ivar reconfigured: called with the index of an interface whose attributes or sysctls changed.
    """

    def __init__(
        self,
        reactor: Any,
        pace: TimeSlicer,
        table: Table,
        exchange: KernelRequests,
        opened: Callable[[int], Sock],
        *,
        addresses: bool = True,
    ) -> None:
        self._addresses = addresses
        self._reactor = reactor
        self._pace = pace
        self._table = table
        self._exchange = exchange
        self._opened = opened
        self.notifications = 0
        self.reconfigured: Callable[[int], None] = lambda number: None
        self._reader: NetlinkReader | None = None
        self._replay: list[Callable[[], None]] | None = None  # changes to replay after a dump
        self._stale = False  # notifications were lost since the last dump began
        self._dumping = False  # `open` or `_resync` is running, and dumps until not `_stale`

    @property
    def in_sync(self) -> bool:
        """True if the table reflects every notification, with no resynchronization pending."""
        return self._reader is not None and not self._stale and not self._dumping

    async def open(self) -> None:
        """Subscribe to notifications, and dump the current state.

        :raises AddressError: subscribing or the dump fails.
        """
        try:
            sock = self._opened(GROUPS if self._addresses else LINKS)
        except OSError as error:
            raise socket_error("Cannot subscribe to netlink notifications", error) from error
        self._reader = NetlinkReader(
            self._reactor, sock, self._pace, self._received, self.mark_stale
        )
        self._dumping = self._stale = True
        try:
            while self._stale:
                await self._dump()
        finally:
            self._dumping = False

    def close(self) -> None:
        """Stop receiving notifications."""
        if self._reader:
            self._reader.close()
            self._reader = None

    def drain(self) -> None:
        """Process all queued notifications."""
        if self._reader:
            self._reader.drain()

    def change(self, change: Callable[[], None]) -> None:
        """Apply a change to the table immediately, and again after any dump in progress."""
        if self._replay is not None:
            self._replay.append(change)
        change()

    def mark_stale(self) -> None:
        """Mark the table as stale after lost notifications, and start a new dump."""
        if not self._reader:
            return
        self._stale = True
        if not self._dumping:
            self._dumping = True
            Deferred.fromCoroutine(self._resync()).addErrback(
                lambda failure: _log.failure("unexpected error while listing addresses", failure)
            )

    async def _resync(self) -> None:
        try:
            while self._stale and self._reader:
                _log.warn("netlink notifications were lost; listing all addresses again")
                try:
                    await self._dump()
                except AddressError as error:
                    self._stale = True
                    _log.error(
                        "cannot list this host's addresses, retrying in {again} s: {error}",
                        again=AGAIN,
                        error=error,
                    )
                    await deferLater(self._reactor, AGAIN)
        finally:
            self._dumping = False

    async def _dump(self) -> None:
        """Replace the table with a dump, without losing the changes that happen meanwhile."""
        # After an overflow, the kernel drops notifications until the queue is empty. The queued
        # ones predate the dump, and replaying them on top of it would resurrect deleted addresses.
        self.drain()
        self._stale = False
        self._replay = []
        try:
            links = await self._exchange.listing(all_links(), read_new_link)
            addresses = []
            if self._addresses:
                addresses = await self._exchange.listing(all_addresses(), read_new_address)
            # The dumps may or may not include concurrent changes, so replay those in order.
            self.drain()
            self._table.replace(links, addresses)
            for change in self._replay:
                change()
        finally:
            self._replay = None

    def _received(self, datagram: memoryview) -> None:
        try:
            for message in split(datagram):
                self._dispatch(message)
        except MalformedMessage as error:
            _log.warn("malformed netlink notification: {error}", error=error)
            self.mark_stale()

    def _dispatch(self, message: Message) -> None:
        table = self._table
        if message.kind in (NEW_SETTINGS, DELETE_SETTINGS):
            if message.kind == NEW_SETTINGS:
                self.reconfigured(read_settings(message.payload))
            return
        self.notifications += 1
        if message.kind in (NEW_ADDRESS, DELETE_ADDRESS):
            address = read_address(message.payload)
            if address is not None:
                added = message.kind == NEW_ADDRESS
                record = table.update_address if added else table.remove_address
                self.change(lambda: record(address))
        elif message.kind in (NEW_LINK, DELETE_LINK):
            link = read_link(message.payload)
            if link is not None:
                update = table.update_link if message.kind == NEW_LINK else table.remove_link
                self.change(lambda: update(link))
                self.reconfigured(link.number)


class ChangeNotifier:
    """Notifies observers of the net change since the last report, in a later event-loop iteration.

    An address that disappeared and came back in between is not reported, and neither is an outdated
    notification that was read late.
    """

    def __init__(
        self,
        reactor: Any,
        pace: TimeSlicer,
        addresses: Mapping[Address, Assigned],
        links: Mapping[str, Link],
    ) -> None:
        self._reactor = reactor
        self._pace = pace
        self._addresses = addresses
        self._links = links
        self._observers: list[AddressObserver] = []
        self._reported_addresses: set[Address] = set()
        self._reported_links: dict[str, Link] = {}
        self._touched: dict[Address | str, None] = {}  # in notification order
        self._notifying = False  # `_notify` is scheduled or running
        self._open = False

    def observe(self, observer: AddressObserver) -> None:
        """Register an observer."""
        self._observers.append(observer)

    def open(self) -> None:
        """Start reporting changes, with the current state as the baseline."""
        self._touched.clear()
        self._reported_addresses = set(self._addresses)
        self._reported_links = dict(self._links)
        self._open = True

    def close(self) -> None:
        """Stop reporting changes."""
        self._open = False
        self._touched.clear()

    def touched(self, what: Address | str) -> None:
        """Schedule a check of an address or interface name that may have changed."""
        if self._open:
            self._touched[what] = None
            if not self._notifying:
                self._notifying = True
                self._reactor.callLater(0, self._begin)

    def _begin(self) -> None:
        Deferred.fromCoroutine(self._notify()).addErrback(
            lambda failure: _log.failure("unexpected error while reporting changes", failure)
        )

    async def _notify(self) -> None:
        while self._touched:
            await self._pace.checkpoint()
            for subject in list(islice(self._touched, AT_ONCE)):
                if subject not in self._touched:
                    break  # an observer has closed this notifier
                del self._touched[subject]
                self._compare(subject)
        self._notifying = False

    def _compare(self, subject: Address | str) -> None:
        """Notify the observers if an address or a named interface differs from the last report."""
        if isinstance(subject, str):
            self._compare_link(subject)
        elif (assigned := self._addresses.get(subject)) is None:
            if subject in self._reported_addresses:
                self._reported_addresses.discard(subject)
                self._each(lambda observer: observer.vanished(subject))
        elif subject not in self._reported_addresses:
            self._reported_addresses.add(subject)
            self._each(lambda observer: observer.appeared(subject, assigned))

    def _compare_link(self, name: str) -> None:
        link = self._links.get(name)
        if link == self._reported_links.get(name):
            return
        if link is None:
            del self._reported_links[name]
        else:
            self._reported_links[name] = link
        self._each(lambda observer: observer.link_changed(name, link))

    def _each(self, notify: Callable[[AddressObserver], None]) -> None:
        for observer in self._observers:
            try:
                notify(observer)
            except Exception:  # noqa: BLE001 - the other observers must still be notified
                _log.failure("unexpected error in an address observer")


class TableWatch:
    """The part of `flip.kernel.interface.Kernel` that only reports; it needs no capabilities.

    :param addresses: whether to follow addresses as well as links.
    """

    def __init__(self, reactor: Any, *, addresses: bool) -> None:
        pace = TimeSlicer(reactor)
        netlink = HostSockets().netlink
        table = Table(reactor.seconds, lambda subject: self._notifier.touched(subject))
        self._table = table
        self._notifier = ChangeNotifier(reactor, pace, table.addresses, table.links)
        self._exchange = KernelRequests(
            reactor, pace, lambda: netlink(0), lambda: self._watch.mark_stale()
        )
        self._watch = KernelWatch(
            reactor, pace, table, self._exchange, netlink, addresses=addresses
        )

    def start(self) -> Deferred[None]:
        """Open the sockets, and dump the current state; fail with `AddressError`."""
        return Deferred.fromCoroutine(self._start())

    async def _start(self) -> None:
        self._exchange.open()
        await self._watch.open()
        self._notifier.open()

    def stop(self) -> None:
        """Close the sockets."""
        self._notifier.close()
        self._watch.close()
        self._exchange.close()

    def links(self) -> Mapping[str, Link]:
        """Return the interfaces by name."""
        return self._table.links

    def places(self, ip: str) -> Collection[Address]:
        """Return the addresses that have an IP."""
        return self._table.places(ip)

    def catch_up(self) -> bool:
        """Process the queued notifications; return whether the table is up to date."""
        self._watch.drain()
        return self._watch.in_sync

    def observe(self, observer: AddressObserver) -> None:
        """Register an observer of changes."""
        self._notifier.observe(observer)

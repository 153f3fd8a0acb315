"""Keeps the table of addresses and interfaces true, and tells observers what has changed.

By the kernel's news, or by asking again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import islice
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from flip.errors import AddressError, MalformedMessage
from flip.kernel.exchange import KernelRequests
from flip.kernel.interface import Address, AddressObserver, Assigned, Link
from flip.kernel.readers import NetlinkReader, TimeSlicer
from flip.kernel.rtnetlink import (
    DELETE_ADDRESS,
    DELETE_LINK,
    IPV4_ADDRESSES,
    IPV6_ADDRESSES,
    LINKS,
    NEW_ADDRESS,
    NEW_LINK,
    Message,
    all_addresses,
    all_links,
    read_address,
    read_link,
    read_new_address,
    read_new_link,
    split,
)
from flip.kernel.sockets import Sock
from flip.kernel.table import Table
from flip.log import Logger

GROUPS = LINKS | IPV4_ADDRESSES | IPV6_ADDRESSES
AGAIN = 1.0  # seconds until the kernel is asked again that could not be
AT_ONCE = 20  # changes that are told without a look at the clock

_log = Logger()


class KernelWatch:
    """Listens; whenever news were lost, lists everything and makes up the difference.

    :param opened: opens a socket that is a member of these groups.
    :ivar heard: how many news there were so far.
    """

    def __init__(
        self,
        reactor: Any,
        pace: TimeSlicer,
        table: Table,
        exchange: KernelRequests,
        opened: Callable[[int], Sock],
    ) -> None:
        self._reactor = reactor
        self._pace = pace
        self._table = table
        self._exchange = exchange
        self._opened = opened
        self.heard = 0
        self._reader: NetlinkReader | None = None
        self._later: list[Callable[[], None]] | None = None  # changes while all is being listed
        self._stale = False  # news were lost
        self._asking = False

    @property
    def sure(self) -> bool:
        """Whether the table shows all that the kernel has told, and nothing was lost."""
        return self._reader is not None and not self._stale and not self._asking

    async def open(self) -> None:
        """Listen, and list what is there.

        :raises AddressError: it cannot be.
        """
        try:
            sock = self._opened(GROUPS)
        except OSError as error:
            raise AddressError(f"It gives no news: {error.strerror}.", error.errno or 0) from error
        self._reader = NetlinkReader(self._reactor, sock, self._pace, self._received, self.doubt)
        self._asking = self._stale = True
        try:
            while self._stale:
                await self._list()
        finally:
            self._asking = False

    def close(self) -> None:
        """Listen no more."""
        if self._reader:
            self._reader.close()
            self._reader = None

    def drain(self) -> None:
        """Hear what the kernel has told by now."""
        if self._reader:
            self._reader.drain()

    def change(self, change: Callable[[], None]) -> None:
        """Make a change of the table: now, and again on top of a listing that is under way."""
        if self._later is not None:
            self._later.append(change)
        change()

    def doubt(self) -> None:
        """News were lost: list everything again."""
        if not self._reader:
            return
        self._stale = True
        if not self._asking:
            self._asking = True
            Deferred.fromCoroutine(self._ask_again()).addErrback(
                lambda failure: _log.failure("an error in listing the addresses", failure)
            )

    async def _ask_again(self) -> None:
        try:
            while self._stale and self._reader:
                _log.warn("some of the kernel's news of addresses were lost: all are listed again")
                try:
                    await self._list()
                except AddressError as error:
                    self._stale = True
                    _log.error(
                        "this host's addresses cannot be listed, tried again in {again} s: {error}",
                        again=AGAIN,
                        error=error,
                    )
                    await deferLater(self._reactor, AGAIN)
        finally:
            self._asking = False

    async def _list(self) -> None:
        # When the queue runs over, the kernel drops news until it has been read to its end. Its
        # older news are part of the list: on top of that they would bring back what is gone.
        self.drain()
        self._stale, self._later = False, []
        try:
            links = await self._exchange.listing(all_links(), read_new_link)
            addresses = await self._exchange.listing(all_addresses(), read_new_address)
            # What happened meanwhile may be in the lists or not: it is done again, in order.
            self.drain()
            self._table.replace(links, addresses)
            for change in self._later:
                change()
        finally:
            self._later = None

    def _received(self, datagram: memoryview) -> None:
        try:
            for message in split(datagram):
                self._hear(message)
        except MalformedMessage as error:
            _log.warn("the kernel's news of an address cannot be understood: {error}", error=error)
            self.doubt()

    def _hear(self, message: Message) -> None:
        table = self._table
        self.heard += 1
        if message.kind in (NEW_ADDRESS, DELETE_ADDRESS):
            address = read_address(message.payload)
            if address is not None:
                there = message.kind == NEW_ADDRESS
                take = table.address_there if there else table.address_gone
                self.change(lambda: take(address))
        elif message.kind in (NEW_LINK, DELETE_LINK):
            link = read_link(message.payload)
            if link is not None:
                heed = table.link_there if message.kind == NEW_LINK else table.link_gone
                self.change(lambda: heed(link))


class ChangeNotifier:
    """Remembers what was told; in a turn of the reactor of its own it tells the difference.

    So an address that went and came back meanwhile is no news, and nobody is told of old news
    that was read late.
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
        self._told_addresses: set[Address] = set()
        self._told_links: dict[str, Link] = {}
        self._touched: dict[Address | str, None] = {}  # in the order of the news
        self._telling = self._open = False

    def observe(self, observer: AddressObserver) -> None:
        """Tell this one, too."""
        self._observers.append(observer)

    def open(self) -> None:
        """Tell of all that changes from now on; what is there is known."""
        self._touched.clear()
        self._told_addresses = set(self._addresses)
        self._told_links = dict(self._links)
        self._open = True

    def close(self) -> None:
        """Tell nothing more."""
        self._open = False
        self._touched.clear()

    def touched(self, what: Address | str) -> None:
        """An address, or the interface of a name, may have changed."""
        if self._open:
            self._touched[what] = None
            if not self._telling:
                self._telling = True
                self._reactor.callLater(0, self._begin)

    def _begin(self) -> None:
        Deferred.fromCoroutine(self._tell()).addErrback(
            lambda failure: _log.failure("an error in telling what changed", failure)
        )

    async def _tell(self) -> None:
        while self._touched:
            await self._pace.turn()
            for what in list(islice(self._touched, AT_ONCE)):
                if what not in self._touched:
                    break  # it was closed meanwhile
                del self._touched[what]
                self._compare(what)
        self._telling = False

    def _compare(self, what: Address | str) -> None:
        if isinstance(what, str):
            link = self._links.get(what)
            if link == self._told_links.get(what):
                return
            if link is None:
                del self._told_links[what]
            else:
                self._told_links[what] = link
            self._each(lambda observer: observer.link_changed(what, link))
        elif (assigned := self._addresses.get(what)) is None:
            if what in self._told_addresses:
                self._told_addresses.discard(what)
                self._each(lambda observer: observer.vanished(what))
        elif what not in self._told_addresses:
            self._told_addresses.add(what)
            self._each(lambda observer: observer.appeared(what, assigned))

    def _each(self, tell: Callable[[AddressObserver], None]) -> None:
        for observer in self._observers:
            try:
                tell(observer)
            except Exception:  # noqa: BLE001 - the others have to hear of it all the same
                _log.failure("an error in hearing of an address")

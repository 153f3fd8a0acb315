"""Keeps this node's own address reachable on the second path, where Linux alone would not.

- A network manager removes an address when its interface loses the carrier, which is just when the
  second path is needed. The loopback interface then gets a *stand-in* with a short lifetime.
- A virtual MAC needs `arp_ignore` 1 on its link, so Linux no longer answers there for the addresses
  of other interfaces. flip answers those requests with an announcement.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from twisted.internet.interfaces import IReactorTime

from flip.addresses.vips.view import ViewHolder
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.errors import AddressError
from flip.kernel.interface import AddAddress, Address, AnnouncementKind, Kernel, RemoveAddress
from flip.process.memories import Memory

LOOPBACK = "lo"
LIFETIME = 30  # seconds for which a stand-in outlasts this process, and so a restart
RENEWAL = 10.0  # seconds

_log = Logger()


class GossipAddressMemory(Memory, frozen=True):
    """See `GossipAddress.place`."""

    place: Address | None = None


class GossipAddress:
    """The address on which this node receives gossip.

    :param changed: called when `resume` has set `place`.
    :ivar place: where the host has the address, or last had it; None behind NAT.
    """

    def __init__(
        self, clock: IReactorTime, kernel: Kernel, view: ViewHolder, changed: Callable[[], None]
    ) -> None:
        self.place: Address | None = None
        self._kernel = kernel
        self._view = view
        self._changed = changed
        self._timers = Timers(clock)

    def locate(self) -> None:
        """Update `place`."""
        config = self._view.current.config
        places = [*self._kernel.places(config.me.ip), *self._kernel.places(config.bind or "")]
        self.place = next((place for place in places if not self._is_stand_in(place)), self.place)

    def keep(self, *, is_needed: bool) -> None:
        """Add or remove the stand-in; call `locate` first.

        :param is_needed: whether this node has a second path.
        """
        if self.place is None:
            return
        stand_in = Address(LOOPBACK, self.place.ip, 32)
        if self.place in self._kernel.addresses() or not is_needed:
            self._timers.clear()
            if self._is_stand_in(stand_in):
                self._apply(RemoveAddress(stand_in))
        elif not (self._timers.pending(self._renew, stand_in) and self._is_stand_in(stand_in)):
            self._renew(stand_in)

    def requested(self, interface: str, ip: str) -> None:
        """Answer a request on a link with a virtual MAC, if it is for this address."""
        if self.place is None or ip != self.place.ip or interface == self.place.interface:
            return
        if self._kernel.places(ip) and self._kernel.budget.room(interface):
            sent = self._kernel.announce([Address(interface, ip, 32)], AnnouncementKind.REQUEST)
            sent.addErrback(lambda failure: failure.trap(AddressError))  # the peer asks again

    def memory(self) -> GossipAddressMemory:
        """Return the current state."""
        return GossipAddressMemory(self.place)

    def resume(self, memory: GossipAddressMemory) -> None:
        """Learn the place of an address that is missing."""
        config = self._view.current.config
        if self.place is None and memory.place and memory.place.ip in (config.me.ip, config.bind):
            self.place = memory.place
            self._changed()

    def stop(self) -> None:
        """Leave any stand-in to expire, because the node has yet to say goodbye."""
        self._timers.stop()

    def _renew(self, stand_in: Address) -> None:
        """Add or renew the stand-in. An address that vanishes from a working link is not kept."""
        self._timers.clear()
        link = self._kernel.links().get(self.place.interface if self.place else "")
        if link is not None and link.up:
            return
        if not self._is_stand_in(stand_in):
            _log.info(
                "{ip} has vanished with its link; flip keeps it on lo meanwhile", ip=stand_in.ip
            )
        self._timers.start(RENEWAL, self._renew, stand_in)
        self._apply(AddAddress(stand_in, valid=LIFETIME))

    def _is_stand_in(self, address: Address) -> bool:
        """Return whether an address is a present stand-in; an operator's own is permanent."""
        assigned = self._kernel.addresses().get(address)
        return address.interface == LOOPBACK and assigned is not None and assigned.until is not None

    def _apply(self, change: AddAddress | RemoveAddress) -> None:
        self._kernel.apply([change]).addCallback(_log_errors)


def _log_errors(errors: Sequence[AddressError | None]) -> None:
    for error in filter(None, errors):
        _log.warn("cannot keep this node's address for the second path: {error}", error=error)

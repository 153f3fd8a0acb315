"""What the rest of flip asks of the kernel, and hears from it, about IP addresses.

`flip.kernel.linux.LinuxKernel` is the real one; the simulation has one on virtual time.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import Enum
from typing import TYPE_CHECKING, NamedTuple, Protocol, overload

from flip.errors import AddressError
from flip.kernel.frames import BROADCAST

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred  # hooks do without Twisted

    from flip.kernel.routing import Routing

# What marks an address of flip's in the kernel (IFA_PROTO, since Linux 5.18), for IPv4 and IPv6
# alike. Up to 3 are the kernel's own, see rt_addrprotos of iproute2.
PROTOCOL = 0xF1
LONGEST_LABEL = 15  # bytes of "INTERFACE:LABEL" (IFNAMSIZ without its closing zero)


class Address(NamedTuple):
    """One address on one interface: its identity, for the kernel and for flip.

    :ivar interface: the name of the interface, not one of its alternative names.
    :ivar ip: as `ipaddress` spells it.
    :ivar prefix: the length of the network's part, in bits.
    """

    interface: str
    ip: str
    prefix: int

    @property
    def version(self) -> int:
        """4 or 6."""
        return 6 if ":" in self.ip else 4

    def __str__(self) -> str:
        return f"{self.ip}/{self.prefix} on {self.interface}"


class Assigned(NamedTuple):
    """How an address that is there was put there.

    :ivar until: when its lifetime ends, in seconds of the reactor; None: never. The kernel looks
        at most once a second, so it may remove the address up to a second later; and it tells
        whole seconds only, rounded up, so that this may itself be up to a second late. What a
        `Renewal` has added to that is not told.
    :ivar label: what follows ``INTERFACE:`` in an IPv4 address's label; IPv6 has none.
    :ivar marked: whether it has flip's `PROTOCOL`; before Linux 5.18 none has.
    :ivar serving: whether the kernel answers for it: it does not while duplicate address
        detection runs, or has failed.
    """

    until: float | None = None
    label: str | None = None
    marked: bool = False
    serving: bool = True


class AddAddress(NamedTuple):
    """Add an address, or give one that is there this lifetime.

    IPv6 gets no duplicate address detection; a /128 is never the source of this host's own
    packets (it is born deprecated: preferred lifetime 0).

    :ivar valid: for how many seconds (1 ... 2**32 - 2) the kernel keeps it; None: for ever.
    :ivar label: IPv4 only, see `label_fits`; one that is there keeps the label that it has.
    :ivar by: when the lifetime has to end at the latest, in seconds of the reactor: it is cut down
        to that when the kernel is told, however long others were told before. Where no whole
        second is left, the change is refused with ``ETIME``; so it is when this process stood
        still while the kernel was told, and then the address may be there, and has to go.
    :ivar marked: whether with flip's `PROTOCOL`: what a hook puts is the hook's to remove.
    :ivar anchor: an address of the loopback's network. Where the kernel can do that, it is the
        anchor that gets the lifetime, and all that were put on the interface with it end with it.
    """

    address: Address
    valid: int | None = None
    label: str | None = None
    by: float | None = None
    marked: bool = True
    anchor: str | None = None


class RemoveAddress(NamedTuple):
    """Remove an address and nothing else; one that is not there is removed already.

    :ivar resets: whether TCP connections to it are reset just before, so that who is at their
        other end connects to the next owner; never where the address stays on another interface or
        with another prefix length.
    """

    address: Address
    resets: bool = False


class Renewal(Sequence[AddAddress]):
    """One lifetime that many addresses get anew together, time and again.

    `Kernel.apply` takes it like any other changes; when it is given the same object again, and
    nothing else has changed, most of the work is done already.

    :ivar valid: of all of them, whatever `puts` say, as `by`; both may change between two times.
    :ivar packed: what the kernel's side has made of it, by lifetime.
    """

    def __init__(self, puts: Iterable[AddAddress]) -> None:
        self.puts = tuple(puts)
        self.valid, self.by = self.puts[0].valid, self.puts[0].by
        self.packed: dict[int | None, object] = {}

    def __len__(self) -> int:
        return len(self.puts)

    @overload
    def __getitem__(self, at: int) -> AddAddress: ...
    @overload
    def __getitem__(self, at: slice) -> list[AddAddress]: ...
    def __getitem__(self, at: int | slice) -> AddAddress | list[AddAddress]:
        if isinstance(at, slice):
            return list(map(self._renewed, self.puts[at]))
        return self._renewed(self.puts[at])

    def _renewed(self, put: AddAddress) -> AddAddress:
        if put.valid == self.valid and put.by == self.by:
            return put
        return AddAddress(put.address, self.valid, put.label, self.by, put.marked, put.anchor)


class Link(NamedTuple):
    """An interface.

    :ivar number: its index; one that went and came back has another.
    :ivar mac: its hardware address, 6 bytes for Ethernet; empty when it has none.
    :ivar up: whether it is up and has a carrier: its addresses can be reached.
    :ivar announces: whether it has neighbours to tell: Ethernet or InfiniBand, not ``lo``, not
        NOARP.
    :ivar broadcast: the hardware address of all of them.
    :ivar port: the kind of device that receives its frames, such as "bridge" or "bond"; or None.
    """

    number: int
    name: str
    mac: bytes
    up: bool
    announces: bool
    broadcast: bytes = BROADCAST
    port: str | None = None


class AnnouncementKind(Enum):
    """One kind of packet that tells the neighbours of an address; they differ in what they heed."""

    REQUEST = "a gratuitous ARP request, or an unsolicited neighbour advertisement"
    REPLY = "a gratuitous ARP reply; nothing for IPv6"
    QUESTION = "a question to each gateway, which comes from the address"


class AddressObserver(Protocol):
    """Hears what changed, whoever changed it, after the kernel did.

    Never called from inside a call to the kernel; what it raises is logged.
    """

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """An address is there that was not; a renewed lifetime is no news."""

    def vanished(self, address: Address) -> None:
        """An address is gone: removed, run out, or its interface is gone."""

    def link_changed(self, name: str, link: Link | None) -> None:
        """An interface appeared, changed, or (None) is gone."""


class Kernel(Protocol):
    """Puts, removes, announces and watches the addresses of this host."""

    def start(self) -> Deferred[None]:
        """Begin; fires when what is there now is known, of which no observer is told.

        Fails with `AddressError` when the kernel cannot be asked or a capability is missing; then
        `addresses` and `links` are what was there just now, empty where not even that was told.
        """

    def stop(self) -> None:
        """End; addresses stay, observers hear nothing more, what is under way fails."""

    def apply(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> Deferred[list[AddressError | None]]:
        """Make changes, in this order and after those of earlier calls, in batches.

        Fires with what became of each of them; None: it is so now. It never fails: where nothing
        can be done, every change says why.
        """

    def addresses(self) -> Mapping[Address, Assigned]:
        """What is there now, as far as the kernel told; a view, do not keep it."""

    def places(self, ip: str) -> Collection[Address]:
        """Where an address is, on whatever interface and with whatever prefix length."""

    def links(self) -> Mapping[str, Link]:
        """The interfaces by name; a view, do not keep it."""

    def announce(
        self, addresses: Iterable[Address], notice: AnnouncementKind | None = None
    ) -> Deferred[None]:
        """Tell all neighbours, once and now, that these addresses are here.

        With one kind of packet, or with all kinds: one after another, so that the first packet for
        each address is not behind the second one for any.
        Those on interfaces that are gone, are down or have no neighbours are left out:
        announce again when the link comes up. Fails with `AddressError` when the kernel refuses.
        """

    def probe(self, address: Address) -> Deferred[str | None]:
        """Ask the neighbours once whether somebody else has an address.

        Fires with the MAC of the first who answers, or None at the end of the limit, or at once
        where nobody can be asked. Fails with `AddressError` when the kernel refuses.
        """

    def observe(self, observer: AddressObserver) -> None:
        """Tell an observer of all later changes."""

    def supervise_order(self, changed: Callable[[], None]) -> None:
        """Add IPv4 /32 addresses behind the host's own from now on; see `flip.kernel.order`.

        :param changed: must schedule a `AddAddress` of each `misplaced` address.
        """

    def misplaced(self) -> Collection[Address]:
        """Return flip's addresses that could be mistaken for the host's own."""

    def anchor_obstacle(self, interface: str, anchor: str) -> str | None:
        """Return why addresses on an interface cannot share this anchor's lifetime, or None."""

    def routing(self, removed: Callable[[], None]) -> Routing:
        """What changes routes and rules, once this has started; see `flip.kernel.routing`.

        :raises AddressError: the kernel refuses.
        """


def room_for_label(interface: str) -> int:
    """The most bytes that a label can have on this interface."""
    return max(0, LONGEST_LABEL - len(os.fsencode(f"{interface}:")))


def label_fits(interface: str, label: str) -> bool:
    """Whether an IPv4 address on this interface can have this label."""
    return "\0" not in label and 1 <= len(os.fsencode(label)) <= room_for_label(interface)

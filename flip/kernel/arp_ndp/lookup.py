"""Probes many addresses at once, for a command or a thread. It blocks.

The daemon's own probes (`flip.kernel.arp_ndp.probe`) need a running `Kernel`, which a host has only
once it manages addresses. These use the same frames, so they too claim nothing.
"""

from __future__ import annotations

import select
import socket
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack, closing, suppress
from itertools import batched

from flip.kernel.addressing.table import Table
from flip.kernel.arp_ndp import tokens
from flip.kernel.arp_ndp.probe import IPV6, READ, SIZE, question, read_advertisement, read_arp
from flip.kernel.interface import Address, can_probe
from flip.kernel.netlink.rtnetlink import format_ip, pack
from flip.kernel.sockets import Sock, Sockets, listen_to_arp, socket_error

ROUNDS = 2  # a frame may be lost
BURST = 100  # probes
BURST_PAUSE = 0.01  # seconds between two bursts
PATIENCE = 0.2  # seconds after the last probe of a round


def responders(
    sockets: Sockets, table: Table, addresses: Collection[Address], now: Callable[[], float]
) -> dict[Address, str]:
    """Return the MAC address of the first neighbour that answers for each address, if any does.

    An address is skipped if its interface is missing or down, or is not Ethernet.

    :param table: this host's interfaces and addresses.
    :param now: a monotonic clock, in seconds.
    :raises AddressError: the sockets cannot be opened.
    """
    usable = {name for name, link in table.links.items() if link.up and can_probe(link)}
    asked = [address for address in addresses if address.interface in usable]
    if not asked:
        return {}
    with ExitStack() as stack:
        try:
            sender = stack.enter_context(closing(sockets.packets()))
            arp = stack.enter_context(closing(sockets.arp()))
            listen_to_arp(arp, listening=True)
            ndp = stack.enter_context(closing(sockets.advertisement_frames()))
        except OSError as error:
            raise socket_error("Cannot open a packet socket", error) from error
        return _Lookup(table, sender, arp, ndp, now).run(asked)


class _Lookup:
    """The probes of one call, and the claims that neighbours have made meanwhile."""

    def __init__(
        self, table: Table, sender: Sock, arp: Sock, ndp: Sock, now: Callable[[], float]
    ) -> None:
        self._table = table
        self._sender = sender
        self._arp = arp
        self._ndp = ndp
        self._now = now
        self._own_macs = {link.mac for link in table.links.values()}
        self._sources: dict[str, str] = {}  # of IPv6 probes, by interface
        self._claims: dict[tuple[str, bytes], str] = {}  # MAC addresses, by interface and packed IP

    def run(self, addresses: Sequence[Address]) -> dict[Address, str]:
        for _ in range(ROUNDS):
            unanswered = [address for address in addresses if self._responder(address) is None]
            for burst in batched(unanswered, BURST, strict=False):
                for address in burst:
                    self._send(address)
                self._listen(BURST_PAUSE)
            if unanswered:
                self._listen(PATIENCE)
        return {address: mac for address in addresses if (mac := self._responder(address))}

    def _responder(self, address: Address) -> str | None:
        return self._claims.get((address.interface, pack(address.ip)))

    def _send(self, address: Address) -> None:
        link = self._table.links[address.interface]
        source = None
        if address.version == 6:
            if link.name not in self._sources:
                packed = tokens.link_local_source(link, self._table.addresses)
                self._sources[link.name] = format_ip(socket.AF_INET6, packed)
            source = self._sources[link.name]
        interface, frame = question(address, link.mac, source)
        with suppress(OSError):  # the queue is full, or the link has gone down; like a lost frame
            self._sender.sendto(frame, (interface, 0))

    def _listen(self, seconds: float) -> None:
        poller = select.poll()
        for sock in (self._arp, self._ndp):
            poller.register(sock.fileno(), select.POLLIN)
        deadline = self._now() + seconds
        while (remaining := deadline - self._now()) > 0:
            poller.poll(1000 * remaining)
            self._read(self._arp)
            self._read(self._ndp)

    def _read(self, sock: Sock) -> None:
        """Note the claims in up to `READ` queued frames."""
        for _ in range(READ):
            try:
                frame, _, _, (interface, *_) = sock.recvmsg(SIZE, 0)
            except OSError:  # none is left
                return
            claim = read_arp(frame) if sock is self._arp else read_advertisement(frame[IPV6.size :])
            if claim is not None:
                mac, ip = claim
                if mac not in self._own_macs:
                    self._claims.setdefault((interface, ip), mac.hex(":"))

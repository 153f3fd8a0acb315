"""A program that runs a `LinuxKernel` in a namespace, under the control of a test.

Usage: ``python kernel_agent.py [CAPABILITY...]``. With capabilities, it first becomes the user
nobody and keeps only those. It reads JSON lines, ``[VERB, ARGUMENT...]``, from its standard input,
and answers each with ``["done", RESULT]`` or ``["failed", TEXT]``. Observer events come in between
as ``["event", KIND, TEXT, SECONDS]``, in seconds of the monotonic clock.
"""

from __future__ import annotations

import ctypes
import json
import os
import socket
import struct
import sys
import time
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.stdio import StandardIO
from twisted.internet.task import react
from twisted.protocols.basic import LineOnlyReceiver

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests
from flip.kernel.capabilities import missing
from flip.kernel.fib.route_plan import plan_changes
from flip.kernel.fib.routing import Route, Rule
from flip.kernel.interface import (
    AddAddress,
    Address,
    Assigned,
    InterfaceVips,
    Link,
    Macvlan,
    RemoveAddress,
    Renewal,
)
from flip.kernel.linux import LinuxKernel
from flip.kernel.netlink.rtnetlink import one_link, pack, read_new_link
from flip.kernel.sockets import HostSockets

NOBODY = 65534
PR_SET_KEEPCAPS = 8
CAPABILITY_VERSION_3 = 0x20080522
BITS = {"net_admin": 1 << 12, "net_raw": 1 << 13}
ETH_P_ALL = 3


def become_nobody(capabilities: list[str]) -> None:
    """Drop root, and keep only these capabilities."""
    missing()  # triggers imports, which the user nobody may be unable to read
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_KEEPCAPS, 1, 0, 0, 0)
    os.setgroups([])
    os.setgid(NOBODY)
    os.setuid(NOBODY)
    bits = sum(BITS[name] for name in capabilities if name in BITS)
    header = struct.pack("=Ii", CAPABILITY_VERSION_3, 0)
    if libc.capset(header, struct.pack("=6I", bits, bits, 0, 0, 0, 0)):
        raise OSError(ctypes.get_errno(), "capset")


def texts(errors: Sequence[AddressError | None]) -> list[str | None]:
    """Return the error text of each change, or None."""
    return [str(error) if error else None for error in errors]


class Session(LineOnlyReceiver):
    """Executes one command per line, and observes the kernel."""

    delimiter = b"\n"

    def __init__(self, reactor: Any) -> None:
        self.reactor = reactor
        self.kernel = LinuxKernel(reactor)
        self.kernel.observe(self)
        self.ended: Deferred[None] = Deferred()
        self.renewal: Renewal | None = None
        self._capture: socket.socket | None = None

    def lineReceived(self, line: bytes) -> None:
        verb, *arguments = json.loads(line)
        done = Deferred.fromCoroutine(getattr(self, f"do_{verb}")(*arguments))
        done.addCallbacks(
            lambda result: self.send("done", result),
            lambda failure: self.send("failed", str(failure.value)),
        )

    def connectionLost(self, reason: Any = None) -> None:
        self.ended.callback(None)

    def send(self, *args: object) -> None:
        assert self.transport is not None
        self.transport.write(json.dumps(args).encode() + b"\n")

    def appeared(self, address: Address, assigned: Assigned) -> None:
        self.send("event", "appeared", str(address), time.monotonic())

    def vanished(self, address: Address) -> None:
        self.send("event", "vanished", str(address), time.monotonic())

    def link_changed(self, name: str, link: Link | None) -> None:
        state = "gone" if link is None else "up" if link.up else "down"
        self.send("event", state, name, time.monotonic())

    async def do_start(self) -> None:
        await self.kernel.start()

    async def do_add(
        self,
        addresses: list[list[Any]],
        valid: int | None = None,
        label: str | None = None,
        anchor: str | None = None,
    ) -> list[str | None]:
        changes = [
            AddAddress(Address(*address), valid, label, anchor=anchor) for address in addresses
        ]
        return texts(await self.kernel.apply(changes))

    async def do_add_virtual(
        self, addresses: list[list[Any]], parent: str, mac: str, valid: int | None
    ) -> list[str | None]:
        macvlan = Macvlan(parent, bytes.fromhex(mac.replace(":", "")))
        changes = [AddAddress(Address(*address), valid, macvlan=macvlan) for address in addresses]
        return texts(await self.kernel.apply(changes))

    async def do_obstacle(
        self, addresses: list[list[Any]], interface: str, mac: str | None
    ) -> str | None:
        macvlan = mac and Macvlan(interface, bytes.fromhex(mac.replace(":", "")))
        vips = InterfaceVips(interface, macvlan, (Address(*address) for address in addresses))
        return self.kernel.setting_obstacle(vips)

    async def do_remove_and_list(self, addresses: list[list[Any]]) -> list[str]:
        """Return the interfaces that exist at the moment when the removal is reported."""
        await self.do_remove(addresses)
        return [name for _, name in socket.if_nameindex()]

    async def do_refresh(self, parent: str, mac: str) -> None:
        await self.kernel.refresh(Macvlan(parent, bytes.fromhex(mac.replace(":", ""))))

    async def do_foreign_refreshes(self, parent: str, *macs: str) -> list[str | None]:
        macvlans = [Macvlan(parent, bytes.fromhex(mac.replace(":", ""))) for mac in macs]
        return list(self.kernel.foreign_refreshes(macvlans).values())

    async def do_send(self, interface: str, *frames: str) -> None:
        with HostSockets().packets() as sock:
            for frame in frames:
                sock.sendto(bytes.fromhex(frame), (interface, 0))

    async def do_renew(
        self, addresses: list[list[Any]], valid: int, anchor: str | None = None
    ) -> list[str | None]:
        """Renew addresses; later calls reuse the first call's `Renewal`."""
        if self.renewal is None:
            self.renewal = Renewal(
                AddAddress(Address(*address), valid, anchor=anchor) for address in addresses
            )
        return texts(await self.kernel.apply(self.renewal))

    async def do_remove(self, addresses: list[list[Any]]) -> list[str | None]:
        changes = [RemoveAddress(Address(*address)) for address in addresses]
        return texts(await self.kernel.apply(changes))

    async def do_supervise(self) -> None:
        """Start again with no memory, as the daemon does."""
        self.kernel.stop()
        self.kernel, self.renewal = LinuxKernel(self.reactor), None
        self.kernel.observe(self)
        self.kernel.supervise_order(lambda: None)
        await self.kernel.start()

    async def do_misplaced(self) -> list[Address]:
        await self.kernel.apply([])  # reads the pending notifications
        return list(self.kernel.misplaced())

    async def do_renew_twice(self, addresses: list[list[Any]], valid: int) -> list[str | None]:
        """The second renewal reuses the packed messages."""
        renewal = Renewal(AddAddress(Address(*address), valid) for address in addresses)
        return texts([*await self.kernel.apply(renewal), *await self.kernel.apply(renewal)])

    async def do_hand_over(self, address: list[Any]) -> list[str | None]:
        """Remove an address to which a local client is connected."""
        interface, ip, _ = address
        family, *_, place = socket.getaddrinfo(f"{ip}%{interface}" if "fe80" in ip else ip, 0)[0]
        with socket.socket(family) as server, socket.socket(family) as client:
            server.bind(place)
            server.listen()
            client.connect(server.getsockname())
            return texts(await self.kernel.apply([RemoveAddress(Address(*address), resets=True)]))

    async def do_hook(self, up: bool, address: list[Any]) -> int:
        """Change an address as ip_up or ip_down does."""
        change = (
            AddAddress(Address(*address), marked=False) if up else RemoveAddress(Address(*address))
        )
        with BlockingRequests(HostSockets()) as kernel:
            return kernel.change(
                change, kernel.listing(one_link(address[0]), read_new_link)[0]
            ).errno

    async def do_advertise(self, interface: str, prefix: str, flags: int, valid: int) -> None:
        """Send a router advertisement for a /64."""
        option = struct.pack("!BBBBIII", 3, 4, 64, flags, valid, valid, 0) + pack(prefix)
        with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as sock:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
            everyone = "ff02::1", 0, 0, socket.if_nametoindex(interface)
            sock.sendto(struct.pack("!BBHBBHII", 134, 0, 0, 64, 0, 0, 0, 0) + option, everyone)

    async def do_addresses(self) -> dict[str, Any]:
        now = time.monotonic()
        return {
            str(address): [assigned.until and assigned.until - now, *assigned[1:]]
            for address, assigned in self.kernel.addresses().items()
        }

    async def do_route(self, routes: list[list[Any]], rules: list[list[Any]]) -> list[Any]:
        """Install exactly these in a single pass; return what the kernel lists afterwards."""
        wanted = [*(Route(*one) for one in routes), *(Rule(*one) for one in rules)]
        with closing(self.kernel.routing(lambda: None)) as routing:
            await routing.change(plan_changes((await routing.read([])).installed, wanted))
            return list((await routing.read([])).installed)

    async def do_links(self) -> dict[str, Any]:
        return {link.name: [link.up, link.announces] for link in self.kernel.links().values()}

    async def do_announce(self, addresses: list[list[Any]]) -> None:
        await self.kernel.announce([Address(*address) for address in addresses])

    async def do_probe(self, address: list[Any]) -> str | None:
        return await self.kernel.probe(Address(*address))

    async def do_mute(self, entirely: list[list[Any]], requests: list[list[Any]]) -> None:
        self.kernel.mute(*([Address(*one) for one in some] for some in (entirely, requests)))

    async def do_stall(self, seconds: float) -> None:
        time.sleep(seconds)

    async def do_capture(self, interface: str) -> None:
        self._capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        self._capture.bind((interface, ETH_P_ALL))
        self._capture.setblocking(False)

    async def do_captured(self) -> list[str]:
        assert self._capture is not None
        frames = []
        while True:
            try:
                frames.append(self._capture.recv(2048).hex())
            except BlockingIOError:
                return frames


async def serve(reactor: Any) -> None:
    """Serve until the standard input ends."""
    reactor.seconds = time.monotonic
    session = Session(reactor)
    StandardIO(session, reactor=reactor)
    session.send("ready")
    await session.ended


if __name__ == "__main__":
    if sys.argv[1:]:
        become_nobody(sys.argv[1:])
    react(lambda reactor: Deferred.fromCoroutine(serve(reactor)))

"""A kernel that answers on fake sockets with scripted faults, and a harness around it.

Requests are parsed and replies built with `struct` alone, so that it cannot share a bug with flip's
codec.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections import deque
from collections.abc import Callable
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.testing import MemoryReactorClock

from flip.kernel.interface import Address, Assigned, Link
from flip.kernel.linux import LinuxKernel
from tests.support.sockets import FakeSocket
from tests.unit.kernel.diagnosis import ScriptedDiagnosis

HEADER = struct.Struct("=IHHII")
UP, RUNNING, LOOPBACK, NO_ARP = 0x1, 0x40, 0x8, 0x80
NEW_LINK, DELETE_LINK, GET_LINK, SET_LINK = 16, 17, 18, 19
NEW_ADDRESS, DELETE_ADDRESS, GET_ADDRESS = 20, 21, 22
NEW_ROUTE, DELETE_ROUTE, GET_ROUTE, NEW_RULE, DELETE_RULE = 24, 25, 26, 32, 33
LOCAL_TABLE = 255
ERROR, DONE, MULTIPART = 2, 3, 2
LINKS, ADDRESSES4, ADDRESSES6 = 0x1, 0x10, 0x100
FOREVER = REPEATED = 0xFFFFFFFF
ACK = 0x4
DEPRECATED = 0x20
MACS = {"eth0": bytes.fromhex("020000000001"), "eth1": bytes.fromhex("020000000002")}


def padded(data: bytes) -> bytes:
    """Pad to a multiple of 4 bytes."""
    return data + bytes(-len(data) % 4)


def attribute(kind: int, value: bytes) -> bytes:
    """Encode a netlink attribute."""
    return padded(struct.pack("=HH", 4 + len(value), kind) + value)


def message(kind: int, payload: bytes, sequence: int = 0, flags: int = 0) -> bytes:
    """Encode a netlink message."""
    return HEADER.pack(16 + len(payload), kind, flags, sequence, 0) + padded(payload)


def parse(attributes: bytes) -> dict[int, bytes]:
    """Decode attributes into a mapping by kind."""
    found = {}
    while attributes:
        length, kind = struct.unpack_from("=HH", attributes)
        found[kind] = attributes[4:length]
        attributes = attributes[length + -length % 4 :]
    return found


class Entry(NamedTuple):
    """An address in the kernel."""

    valid: int = FOREVER
    preferred: int = FOREVER
    flags: int = 0
    label: bytes = b""
    protocol: int = 0
    scope: int = 0
    metric: int = 0  # recorded only for an IPv6 /128


PERMANENT = Entry()


class Interface(NamedTuple):
    """An interface in the kernel."""

    name: str
    flags: int = UP | RUNNING
    hardware: int = 1
    mac: bytes = b"\2\0\0\0\0\1"
    promotes: bool = True
    broadcast: bytes = b"\xff" * 6


Place = tuple[int, bytes, int]  # an interface's number, an address, its prefix length


class ScriptedKernel:
    """Opens fake sockets, and answers the requests sent on them.

    :ivar refuse: the (errno, text) with which changes fail, by packed address.
    :ivar answers: maps each reply datagram to the datagrams that are queued instead.
    :ivar working: called after each request is carried out.
    :ivar interruptions: the number of further dumps that are marked as interrupted.
    :ivar routed: the errnos of the next changes of routes and rules.
    :ivar routes: the payloads that a dump of routes reiterations.
    :ivar requests: the (kind, flags, payload) of every request.
    :ivar diagnosed: the TCP connections, which are queried on separate sockets.
    """

    def __init__(self) -> None:
        self.links = {
            1: Interface("lo", UP | RUNNING | LOOPBACK, 772, bytes(6)),
            2: Interface("eth0"),
            3: Interface("eth1", mac=MACS["eth1"]),
        }
        self.alternative_names: dict[str, int] = {}
        self.addresses: dict[Place, Entry] = {}
        self.refuse: dict[bytes, tuple[int, str]] = {}
        self.answers: Callable[[bytes], list[bytes]] = lambda datagram: [datagram]
        self.working: Callable[[], None] = lambda: None
        self.routed: deque[int] = deque()
        self.routes: list[bytes] = []
        self.interruptions = 0
        self.requests: list[tuple[int, int, bytes]] = []
        self.diagnosed = ScriptedDiagnosis()
        self.opened: dict[str, list[FakeSocket]] = {}
        self.unopenable: dict[str, OSError] = {}

    # The sockets.

    def netlink(self, groups: int) -> FakeSocket:
        sock = self._open("notifications" if groups else "requests")
        sock.sent_to = self._handle_requests
        return sock

    def diagnosis(self) -> FakeSocket:
        sock = self._open("diagnosis")
        sock.sent_to = self.diagnosed.asked
        return sock

    def packets(self) -> FakeSocket:
        return self._open("packets")

    def cooked(self) -> FakeSocket:
        return self._open("cooked")

    def arp(self) -> FakeSocket:
        return self._open("arp")

    def rarp(self) -> FakeSocket:
        return self._open("rarp")

    def advertisements(self) -> FakeSocket:
        return self._open("advertisements")

    def advertisement_frames(self) -> FakeSocket:
        return self._open("advertisement_frames")

    def sock(self, kind: str) -> FakeSocket:
        """Return the newest socket of a kind."""
        return self.opened[kind][-1]

    # External events.

    def notify(self, kind: int, payload: bytes) -> None:
        """Send a notification to all subscribed sockets."""
        for sock in self.opened.get("notifications", []):
            sock.queue.append((message(kind, payload), (0, 0)))

    def lose_notifications(self, kept: int = 0) -> None:
        """Overflow the notification queue: the error comes first, then `kept` older messages."""
        queue = self.sock("notifications").queue
        held = [item for item in queue if not isinstance(item, OSError)][:kept]
        queue.clear()
        queue.append(OSError(errno.ENOBUFS, "No buffer space available"))
        queue.extend(held)

    def add(self, place: Place, entry: Entry = PERMANENT) -> None:
        """Add an address, and send its notification."""
        self.addresses[place] = entry
        self.notify(NEW_ADDRESS, self.describe(place))

    def remove(self, place: Place) -> None:
        """Remove an address, and send its notification."""
        payload = self.describe(place)
        del self.addresses[place]
        self.notify(DELETE_ADDRESS, payload)

    def set_link(self, number: int, link: Interface) -> None:
        """Add or change an interface."""
        self.links[number] = link
        self.notify(NEW_LINK, self.describe_link(number))

    def remove_link(self, number: int) -> None:
        """Remove an interface with its addresses."""
        for place in [place for place in self.addresses if place[0] == number]:
            self.remove(place)
        payload = self.describe_link(number)
        del self.links[number]
        self.notify(DELETE_LINK, payload)

    def address(self, place: Place) -> Address:
        """Convert a place to flip's `Address`."""
        number, packed, prefix = place
        family = socket.AF_INET if len(packed) == 4 else socket.AF_INET6
        return Address(self.links[number].name, socket.inet_ntop(family, packed), prefix)

    def describe(self, place: Place) -> bytes:
        """Encode an address as the kernel reports it."""
        number, packed, prefix = place
        entry = self.addresses[place]
        entry = entry._replace(flags=entry.flags | (0 if entry.preferred else DEPRECATED))
        family = socket.AF_INET if len(packed) == 4 else socket.AF_INET6
        name = self.links[number].name.encode()
        return b"".join(
            (
                struct.pack("=BBBBI", family, prefix, entry.flags & 0xFF, entry.scope, number),
                attribute(1, packed),
                attribute(2, packed) if len(packed) == 4 else b"",
                attribute(3, (entry.label or name) + b"\0") if len(packed) == 4 else b"",
                attribute(8, struct.pack("=I", entry.flags)),
                attribute(6, struct.pack("=IIII", entry.preferred, entry.valid, 1, 2)),
                attribute(11, bytes((entry.protocol,))) if entry.protocol else b"",
                attribute(9, struct.pack("=I", entry.metric)) if entry.metric else b"",
            )
        )

    def describe_link(self, number: int, family: int = 0) -> bytes:
        """Encode an interface as the kernel reports it."""
        link = self.links[number]
        settings = [0] * 32
        settings[19] = int(link.promotes)
        inet = attribute(1, struct.pack("=32I", *settings))
        return b"".join(
            (
                struct.pack("=BxHiII", family, link.hardware, number, link.flags, 0),
                attribute(3, link.name.encode() + b"\0"),
                attribute(1, link.mac),
                attribute(2, link.broadcast),
                attribute(26, attribute(socket.AF_INET, inet)),
            )
        )

    # Answers.

    def _open(self, kind: str) -> FakeSocket:
        if kind in self.unopenable:
            raise self.unopenable[kind]
        count = sum(len(sockets) for sockets in self.opened.values())
        sock = FakeSocket(number=100 + count)
        self.opened.setdefault(kind, []).append(sock)
        return sock

    def _handle_requests(self, sock: FakeSocket, data: bytes) -> None:
        while data:
            length, kind, flags, sequence, _ = HEADER.unpack_from(data)
            payload, data = data[16:length], data[length + -length % 4 :]
            self.requests.append((kind, flags, payload))
            messages = [list(one.queue) for one in self.opened.get("notifications", [])]
            answers = self._execute(kind, flags, payload, sequence)
            self.working()
            if sequence == REPEATED:  # the notification socket's filter drops these
                for one, queue in zip(self.opened["notifications"], messages, strict=True):
                    one.queue = deque(queue)
            for datagram in answers:
                for answer in self.answers(datagram):
                    sock.queue.append((answer, (0, 0)))

    def _execute(self, kind: int, flags: int, payload: bytes, sequence: int) -> list[bytes]:
        if kind == GET_LINK and (asked := parse(payload[16:])).keys() & {3, 53}:
            name = asked.get(3, asked.get(53, b"")).rstrip(b"\0").decode()
            names = {link.name: n for n, link in self.links.items()} | self.alternative_names
            ended = struct.pack("=i", 0 if name in names else -errno.ENODEV) + bytes(16)
            entries = [self.describe_link(names[name])] if name in names else []
            messages = [message(NEW_LINK, entry, sequence) for entry in entries]
            return [*messages, message(ERROR, ended, sequence, 0x100)]
        if kind == GET_LINK:
            entries = [message(NEW_LINK, self.describe_link(n), sequence, 2) for n in self.links]
            return self._listed(entries, sequence)
        if kind == GET_ADDRESS:
            entries = [message(NEW_ADDRESS, self.describe(p), sequence, 2) for p in self.addresses]
            return self._listed(entries, sequence)
        if kind == GET_ROUTE:
            return self._listed([message(NEW_ROUTE, r, sequence, 2) for r in self.routes], sequence)
        number, text = self._changed(kind, payload)
        if not (flags & ACK or number):
            return []
        answer = struct.pack("=i", -number) + HEADER.pack(16 + len(payload), kind, 5, sequence, 0)
        words = attribute(1, text.encode() + b"\0") if text else b""
        return [message(ERROR, answer + words, sequence, 0x100 | (0x200 if text else 0))]

    def _listed(self, entries: list[bytes], sequence: int) -> list[bytes]:
        interrupted = 0x10 if self.interruptions else 0
        self.interruptions = max(0, self.interruptions - 1)
        done = message(DONE, struct.pack("=i", 0), sequence, MULTIPART | interrupted)
        # The kernel packs several messages into a datagram.
        chunks = [b"".join(entries[n : n + 7]) for n in range(0, len(entries), 7)]
        return [*chunks, done]

    def _changed(self, kind: int, payload: bytes) -> tuple[int, str]:
        if kind == SET_LINK:
            number = struct.unpack_from("=4xi", payload)[0]
            self.links[number] = self.links[number]._replace(promotes=True)
            return 0, ""
        if kind in (NEW_ROUTE, DELETE_ROUTE, NEW_RULE, DELETE_RULE) and payload[4] != LOCAL_TABLE:
            return self.routed.popleft() if self.routed else 0, ""
        if kind == DELETE_ROUTE:
            return (0, "") if self.diagnosed.remove_local_route(payload) else (errno.ESRCH, "")
        _, prefix, flags, scope, number = struct.unpack_from("=BBBBI", payload)
        found = parse(payload[8:])
        place = number, found[2], prefix
        if found[2] in self.refuse:
            return self.refuse[found[2]]
        if number not in self.links:
            return errno.ENODEV, "Device not found"
        if kind == DELETE_ADDRESS:
            if place not in self.addresses:
                return errno.EADDRNOTAVAIL, "Address not found"
            self.remove(place)
            return 0, ""
        preferred, valid, _, _ = struct.unpack("=IIII", found[6])
        (flags,) = struct.unpack("=I", found[8])
        label = found.get(3, b"").rstrip(b"\0")
        if place in self.addresses:
            label, scope = self.addresses[place].label, self.addresses[place].scope
        metric = struct.unpack("=I", found[9])[0] if 9 in found and place[2] == 128 else 0
        protocol = found.get(11, b"\0")[0]
        self.add(place, Entry(valid, preferred, flags, label, protocol, scope, metric))
        return 0, ""


class Recorder:
    """An observer that records its notifications."""

    def __init__(self) -> None:
        self.events: list[tuple[object, ...]] = []

    def appeared(self, address: Address, assigned: Assigned) -> None:
        self.events.append(("appeared", str(address)))

    def vanished(self, address: Address) -> None:
        self.events.append(("vanished", str(address)))

    def link_changed(self, name: str, link: Link | None) -> None:
        self.events.append(("link", name, link.up if link else None))


class Harness:
    """A `LinuxKernel` over a scripted kernel, with a reactor on virtual time.

    :ivar kernel: the `LinuxKernel` under test.
    :ivar host: the scripted kernel.
    :ivar observer: records the notifications of `kernel`.
    """

    def __init__(self) -> None:
        self.reactor = MemoryReactorClock()
        self.host = ScriptedKernel()
        self.kernel = LinuxKernel(self.reactor, sockets=self.host, missing=lambda: ())
        self.observer = Recorder()
        self.kernel.observe(self.observer)

    def advance(self, seconds: float = 0) -> None:
        """Advance the clock, and read all queued messages."""
        self.reactor.advance(seconds)
        for _ in range(20):
            for reader in list(self.reactor.readers):
                if reader in self.reactor.readers and reader.sock.queue:
                    reader.doRead()
            self.reactor.advance(0)

    def pass_time(self, seconds: float) -> None:
        """Advance the clock without running timers, as blocking work does."""
        self.reactor.rightNow += seconds

    def iterate(self) -> None:
        """Run one reactor iteration: the timers that are due, then one read of each socket.

        `Clock.advance` would also run the timers that become due meanwhile.
        """
        now = self.reactor.seconds()
        calls: list[Any] = [*self.reactor.getDelayedCalls()]
        for call in [call for call in calls if call.getTime() <= now]:
            if call.active():
                function, arguments, keywords = call.func, call.args, call.kw
                call.cancel()
                function(*arguments, **keywords)
        for reader in list(self.reactor.readers):
            if reader.sock.queue:
                reader.doRead()

    def run_timed[T](self, begin: Callable[[], Deferred[T]]) -> tuple[Deferred[T], int, float]:
        """Run an operation; return its Deferred, its iterations and the longest one in seconds."""
        begun: list[Deferred[T]] = []
        self.reactor.callLater(0, lambda: begun.append(begin()))
        iterations, longest = 0, 0.0
        while not (begun and begun[0].called):
            began = self.reactor.seconds()
            self.iterate()
            longest = max(longest, self.reactor.seconds() - began)
            iterations += 1
            assert iterations < 10_000, "the operation does not finish"
        return begun[0], iterations, longest

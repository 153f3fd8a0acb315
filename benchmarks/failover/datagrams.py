"""Batched datagram I/O with ``sendmmsg`` and ``recvmmsg``, which Python lacks.

The lab's instruments handle about 10,000 datagrams per second alongside the programs that they
measure. The arrays are allocated once, and each batch costs one system call.
"""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import struct
from collections.abc import Iterator, Sequence
from ctypes import POINTER, Structure, c_char, c_int, c_size_t, c_uint32, c_void_p, pointer, sizeof
from ipaddress import ip_address
from typing import NamedTuple

PORT = 7007
NUMBER = struct.Struct("=I")  # the tick at which a probe was sent
ANSWER = struct.Struct("=IB")  # that tick, and the number of the answering node
IP_PKTINFO = 8
BATCH = 256

_libc = ctypes.CDLL(None, use_errno=True)


class _Layout(NamedTuple):
    """The kernel's structures for one IP version.

    :ivar name: a socket address, as its family, port and packed address.
    :ivar control: the bytes of a control message with a packet's destination, aligned.
    :ivar interface: the offset of the interface's index in that message.
    """

    name: struct.Struct
    control: int
    interface: int


_LAYOUTS = {
    # struct sockaddr_in and struct in_pktinfo, and their counterparts for IPv6
    socket.AF_INET: _Layout(struct.Struct("=HH4s8x"), socket.CMSG_SPACE(12), socket.CMSG_LEN(0)),
    socket.AF_INET6: _Layout(
        struct.Struct("=HH4x16s4x"), socket.CMSG_SPACE(20), socket.CMSG_LEN(16)
    ),
}


class _Vector(Structure):
    _fields_ = [("base", c_void_p), ("length", c_size_t)]


class _Message(Structure):
    """``struct mmsghdr``: a ``struct msghdr`` and the length that was sent or received."""

    _fields_ = [
        ("name", c_void_p),
        ("name_length", c_uint32),
        ("vectors", POINTER(_Vector)),
        ("vector_count", c_size_t),
        ("control", c_void_p),
        ("control_length", c_size_t),
        ("flags", c_size_t),  # an int and the padding after it
        ("length", c_uint32),
    ]


def _address(buffer: ctypes.Array[c_char], offset: int = 0) -> int:
    return ctypes.addressof(buffer) + offset


def family_of(address: str) -> socket.AddressFamily:
    """Return the family of the sockets that reach an address."""
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def udp(
    port: int = 0, *, asked: bool = False, family: socket.AddressFamily = socket.AF_INET
) -> socket.socket:
    """Return a non-blocking socket whose buffers can absorb a stall of its process.

    Packets that wait for address resolution stay in the send buffer, so with a small one a few
    unreachable addresses would block the probes of all others.

    :param asked: whether the kernel records each datagram's destination address. This is set before
        binding, or the first datagrams would lack the record.
    """
    one = socket.socket(family, socket.SOCK_DGRAM)
    for option in (33, 32):  # SO_RCVBUFFORCE, SO_SNDBUFFORCE
        one.setsockopt(socket.SOL_SOCKET, option, 1 << 29)
    if family == socket.AF_INET6:
        one.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, True)
        one.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, asked)
    else:
        one.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, asked)
    one.setblocking(False)
    one.bind(("", port))
    return one


class Probes:
    """Sends the same short payload to ranges of addresses."""

    def __init__(self, client: socket.socket, addresses: Sequence[str]) -> None:
        self._descriptor = client.fileno()
        name = _LAYOUTS[client.family].name
        names = b"".join(
            name.pack(client.family, socket.htons(PORT), ip_address(address).packed)
            for address in addresses
        )
        self._names = ctypes.create_string_buffer(names, len(names))
        self._payload = ctypes.create_string_buffer(NUMBER.size)
        self._vector = _Vector(_address(self._payload), NUMBER.size)
        self._messages = (_Message * len(addresses))()
        for index, message in enumerate(self._messages):
            message.name = _address(self._names, index * name.size)
            message.name_length = name.size
            message.vectors = pointer(self._vector)
            message.vector_count = 1

    def send(self, number: int, begin: int, end: int) -> None:
        """Send `number` to the addresses [begin, end), skipping those that fail."""
        NUMBER.pack_into(self._payload, 0, number)
        while begin < end:
            begin += max(1, _call(_libc.sendmmsg, self._descriptor, self._messages, begin, end))


class Answers:
    """Receives the answers to probes."""

    def __init__(self, client: socket.socket) -> None:
        self._descriptor = client.fileno()
        name = _LAYOUTS[client.family].name
        self._name = name
        self._names = ctypes.create_string_buffer(BATCH * name.size)
        self._payloads = ctypes.create_string_buffer(BATCH * ANSWER.size)
        self._vectors = (_Vector * BATCH)()
        self._messages = (_Message * BATCH)()
        for index, (vector, message) in enumerate(zip(self._vectors, self._messages, strict=True)):
            vector.base = _address(self._payloads, index * ANSWER.size)
            vector.length = ANSWER.size
            message.name = _address(self._names, index * name.size)
            message.name_length = name.size
            message.vectors = pointer(vector)
            message.vector_count = 1

    def receive(self) -> Iterator[tuple[bytes, int, int]]:
        """Yield the packed address, tick and node of every pending answer."""
        count = BATCH
        while count == BATCH:
            count = _call(_libc.recvmmsg, self._descriptor, self._messages, 0, BATCH)
            for index in range(count):
                number, node = ANSWER.unpack_from(self._payloads, index * ANSWER.size)
                *_, address = self._name.unpack_from(self._names, index * self._name.size)
                yield address, number, node


class Echo:
    """Answers each probe from its destination address, and appends this node's number.

    The receive and send headers share the sender's name and the control data (IP_PKTINFO, where the
    kernel stores the destination and reads the source), so no datagram is parsed.

    :param server: a socket that was created with `asked`.
    """

    def __init__(self, server: socket.socket, node: int) -> None:
        self._descriptor = server.fileno()
        name, control, interface = _LAYOUTS[server.family]
        self._names = ctypes.create_string_buffer(BATCH * name.size)
        self._numbers = ctypes.create_string_buffer(BATCH * NUMBER.size)
        self._controls = ctypes.create_string_buffer(BATCH * control)
        self._node = ctypes.create_string_buffer(bytes([node]), 1)
        self._vectors = (_Vector * (2 * BATCH))()
        self._received, self._sent = (_Message * BATCH)(), (_Message * BATCH)()
        for index in range(BATCH):
            number, sender = self._vectors[2 * index], self._vectors[2 * index + 1]
            number.base, number.length = _address(self._numbers, index * NUMBER.size), NUMBER.size
            sender.base, sender.length = _address(self._node), 1
            for message, count in ((self._received[index], 1), (self._sent[index], 2)):
                message.name = _address(self._names, index * name.size)
                message.name_length = name.size
                message.vectors = pointer(number)
                message.vector_count = count
                message.control = _address(self._controls, index * control)
                message.control_length = control
        # The kernel overwrites the lengths in each header; this copy restores them.
        self._fresh = bytes(self._received)
        # An answer that names its interface needs no route, unlike that of a real service.
        words = memoryview(self._controls).cast("B").cast("I")
        self._interfaces = words[interface // words.itemsize :: control // words.itemsize]
        self._unspecified = memoryview(bytes(BATCH * words.itemsize)).cast("I")

    def answer(self) -> None:
        """Answer all pending probes."""
        count = BATCH
        while count == BATCH:
            count = _call(_libc.recvmmsg, self._descriptor, self._received, 0, BATCH)
            if count:
                ctypes.memmove(self._received, self._fresh, count * sizeof(_Message))
                self._interfaces[:count] = self._unspecified[:count]
            begin = 0
            while begin < count:  # sending from an address that was just removed fails
                sent = _call(_libc.sendmmsg, self._descriptor, self._sent, begin, count)
                begin += max(1, sent)


# An empty or full queue, or a missing or unreachable address: at most one datagram is lost.
_LOST = {
    errno.EAGAIN,
    errno.EINTR,
    errno.EINVAL,
    errno.ENETUNREACH,
    errno.EHOSTUNREACH,
    errno.EADDRNOTAVAIL,
    errno.ENOBUFS,
    errno.ENETDOWN,
    errno.ENODEV,
}


def _call(
    function: ctypes._NamedFuncPointer,
    descriptor: int,
    messages: ctypes.Array[_Message],
    begin: int,
    end: int,
) -> int:
    """Return the number of datagrams transferred; 0 if the first one failed.

    :raises OSError: for an error that is not a normal network condition.
    """
    first = ctypes.byref(messages, begin * sizeof(_Message))
    arguments = [c_int(descriptor), first, c_uint32(end - begin), c_int(socket.MSG_DONTWAIT)]
    if function is _libc.recvmmsg:
        arguments.append(None)
    done = int(function(*arguments))
    if done >= 0:
        return done
    error = ctypes.get_errno()
    if error not in _LOST:
        raise OSError(error, os.strerror(error))
    return 0

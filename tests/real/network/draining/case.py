"""Servers on a LAN, and a client behind a router.

This process enters the namespaces itself, so it has every `LinuxKernel` and both ends of each
connection. Their reactors have virtual time; only the kernel's timeouts are real.
"""

import ctypes
import os
import re
import select
import socket
import struct
import subprocess
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from hamcrest import assert_that, equal_to, only_contains
from twisted.internet.defer import maybeDeferred
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.draining.interfaces import copy_of
from flip.kernel.draining.interface import Forward
from flip.kernel.interface import COPY_LABEL, AddAddress, Address, Macvlan, RemoveAddress
from flip.kernel.linux import LinuxKernel
from tests.real.network.namespaces import Lan, unavailable
from tests.support.required import require
from tests.support.waiting import wait_until

VIPS = V4, V6 = "10.77.0.100", "fd77::100"
CLIENT = "10.78.0.1", "fd78::1"
VIRTUAL_MAC = bytes.fromhex("020000000133")
LIMIT = 15  # seconds; only a failing test waits this long
_libc = ctypes.CDLL(None)


def single(ip, interface="eth0"):
    return Address(interface, ip, 128 if ":" in ip else 32)


def family(ip):
    return socket.AF_INET6 if ":" in ip else socket.AF_INET


def abort(sock):
    """Close a socket so that nothing remains of it."""
    with suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


class Machine:
    """A namespace; `start` gives it a `kernel` and a `draining`."""

    def __init__(self, case, host):
        self.case = case
        self.host = host
        self.reactor = MemoryReactorClock()

    @contextmanager
    def entered(self):
        with (
            open("/proc/thread-self/ns/net") as home,
            open(f"/run/netns/{self.host.namespace}") as there,
        ):
            assert _libc.setns(there.fileno(), 0) == 0
            try:
                yield
            finally:
                assert _libc.setns(home.fileno(), 0) == 0

    def run(self, *command, text=""):
        """Return the output of a command, which must succeed."""
        require(command[0])
        with self.entered():
            done = subprocess.run(command, input=text, text=True, capture_output=True, check=False)
        assert_that(done.returncode, equal_to(0), f"{text}: {done.stderr}")
        return done.stdout

    def ip(self, *commands):
        return self.run("ip", "-batch", "-", text="\n".join(commands) + "\n")

    def nft(self, text):
        return self.run("nft", text)

    def sysctl(self, name, value=None):
        """Return a setting below net, after changing it if there is a value."""
        with self.entered():
            path = Path("/proc/sys/net", *name.split("."))
            if value is not None:
                path.write_text(str(value))
            return int(path.read_text())

    def socket(self, *arguments):
        with self.entered():
            sock = socket.socket(*arguments)
        self.case.addCleanup(abort, sock)
        sock.settimeout(LIMIT)
        return sock

    def start(self):
        self.kernel = LinuxKernel(self.reactor)
        self.call(self.kernel.start)
        self.kernel.supervise_order(lambda: None)
        self.draining = self.kernel.draining()
        self.case.addCleanup(self.call, self.kernel.stop)
        self.case.addCleanup(self.draining.close)

    @property
    def mac(self):
        return self.call(self.kernel.links)["eth0"].mac

    def call(self, function, *arguments):
        """Call a function in the namespace, and run the reactor until it has a result."""
        results = []
        with self.entered():
            self._iterate()
            maybeDeferred(function, *arguments).addBoth(results.append)
            wait_until(lambda: self._iterate() or results, str(function), LIMIT)
        if isinstance(results[0], Failure):
            results[0].raiseException()
        return results[0]

    def _iterate(self):
        for reader in self.reactor.getReaders():
            reader.doRead()
        self.reactor.advance(0)

    def apply(self, changes):
        assert_that(self.call(self.kernel.apply, list(changes)), only_contains(None))

    def add(self, additions):
        """Add addresses, and wait until they receive; for IPv6, a kernel thread sees to that."""
        self.apply(additions)
        for interface, ip, _ in (addition.address for addition in additions):
            if ":" in ip:
                route = rf"{socket.inet_pton(socket.AF_INET6, ip).hex()} 80 .* {interface}\n"
                wait_until(partial(self._has_route, route), route, LIMIT)

    def _has_route(self, pattern):
        with self.entered():
            return re.search(pattern, Path("/proc/thread-self/net/ipv6_route").read_text())

    def keep_copies(self, ips=VIPS):
        self.call(self.draining.hide_copies, "eth0")
        self.add([AddAddress(copy_of(ip), 600, None if ":" in ip else COPY_LABEL) for ip in ips])

    def count(self, ips=VIPS):
        return self.call(self.draining.count_connections, ips)

    def tables(self):
        return self.nft("list tables netdev").splitlines()


class Pair(NamedTuple):
    """Both ends of a connection."""

    client: socket.socket
    server: socket.socket


def transfer(sender, receiver, size=1):
    data = os.urandom(size)
    sent = 0
    received = b""
    while len(received) < size:
        readable, writable, _ = select.select([receiver], [sender] * (sent < size), [], LIMIT)
        assert readable or writable, "the connection hangs"
        if writable:
            sent += sender.send(data[sent:])
        if readable:
            chunk = receiver.recv(size)
            assert chunk, "the connection was closed"
            received += chunk
    assert received == data


class DrainingKernelCase(SynchronousTestCase):
    """The servers `a` and `b` listen on port 80, and `a` has the VIPs.

    :ivar spares: how many further machines `others` has.
    """

    skip = unavailable()
    spares = 0
    macvlan: Macvlan | None = None

    def setUp(self):
        self.lan = Lan(4 + self.spares, alone=False).__enter__()
        self.addCleanup(self.lan.close)
        machines = [Machine(self, host) for host in self.lan.hosts]
        self.a, self.b, self.router, self.client, *self.others = machines
        self.listeners = {}
        self.old_owners = set()
        self.prepare_links()
        self.put_behind(self.router, self.client, 78)
        self.serve(self.a)
        self.serve(self.b)
        self.acquire(self.a)

    def prepare_links(self):
        """Change the interfaces before anything uses them."""

    def put_behind(self, router, machine, subnet):
        """Take a machine off the LAN, and give it the first address of a routed subnet."""
        router.sysctl("ipv4.ip_forward", 1)
        router.sysctl("ipv6.conf.all.forwarding", 1)
        router.ip(
            f"link add eth1 up type veth peer name eth1 netns {machine.host.namespace}",
            f"addr add 10.{subnet}.0.9/24 dev eth1",
            f"addr add fd{subnet}::9/64 dev eth1 nodad",
        )
        machine.ip(
            "link set eth0 down",
            "link set eth1 up",
            f"addr add 10.{subnet}.0.1/24 dev eth1",
            f"addr add fd{subnet}::1/64 dev eth1 nodad",
            f"route add default via 10.{subnet}.0.9",
            f"route add default via fd{subnet}::9",
        )
        # Asking for a link makes Linux notice its carrier now, and not within a second.
        for end in (router, machine):
            end.ip("link show eth0", "link show eth1")

    def serve(self, machine):
        gateway = self.router.host
        routes = (f"route add default via {ip}" for ip in (gateway.address, gateway.address6))
        machine.ip("link show eth0", *routes)
        machine.start()
        self.listen(machine)

    def listen(self, machine, ip="::", port=80):
        listener = self.listeners[machine, port] = machine.socket(family(ip))
        listener.bind((ip, port))
        listener.listen()

    def accept(self, machine, port=80):
        server, _ = self.listeners[machine, port].accept()
        self.addCleanup(abort, server)
        server.settimeout(LIMIT)
        return server

    def connect(self, machine, ips=VIPS, port=80, *, source_port=0, origin=None):
        """Return a working connection to each IP, which this machine must accept."""
        pairs = []
        for ip in ips:
            client = (origin or self.client).socket(family(ip))
            if source_port:
                client.bind((CLIENT[":" in ip], source_port))
            client.connect((ip, port))
            pairs.append(Pair(client, self.accept(machine, port)))
        self.assert_working(pairs)
        return pairs

    def vip(self, ip):
        return single(ip, self.macvlan.name if self.macvlan else "eth0")

    def forwards(self, target, ips=VIPS, until=600):
        macs = frozenset(machine.mac for machine in {target, *self.old_owners})
        forward = Forward("", "eth0", self.macvlan and self.macvlan.mac, target.mac, macs, until)
        return [forward._replace(ip=ip) for ip in ips]

    def release(self, machine):
        machine.keep_copies()
        machine.apply(RemoveAddress(self.vip(ip), resets=True) for ip in VIPS)
        if self.macvlan:
            machine.ip(f"link del {self.macvlan.name}")
        self.old_owners.add(machine)

    def acquire(self, machine):
        machine.add([AddAddress(self.vip(ip), macvlan=self.macvlan) for ip in VIPS])
        machine.apply(RemoveAddress(copy_of(ip)) for ip in VIPS)
        if self.macvlan:
            machine.call(machine.kernel.refresh, self.macvlan)
        self.point_at(self.macvlan.mac if self.macvlan else machine.mac)

    def point_at(self, mac):
        self.router.ip(
            *(f"neigh replace {ip} dev eth0 lladdr {mac.hex(':')} nud reachable" for ip in VIPS)
        )

    def move(self, old, new, until=600):
        self.release(old)
        self.old_owners.discard(new)
        new.call(new.draining.start_forwarding, self.forwards(old, until=until))
        self.acquire(new)

    def assert_working(self, pairs):
        for client, server in pairs * 2:
            transfer(client, server)
            transfer(server, client)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)  # leaves no ACK pending

    def assert_reset(self, pairs):
        """Assert that each client is reset, at the latest when it sends."""
        for client, _ in pairs:
            with self.assertRaises(ConnectionError):
                client.send(b"x")
                client.recv(1)

    def assert_move_keeps_downloads(self):
        """Move the VIPs, and then lower the path MTU, which both servers must learn."""
        pairs = self.connect(self.a)
        self.move(self.a, self.b)
        pairs += self.connect(self.b)
        self.router.ip(*(f"route add {ip} dev eth1 mtu lock 1280" for ip in CLIENT))
        for client, server in pairs:
            transfer(server, client, 100_000)
            transfer(client, server, 100_000)

    def stack(self, machine, *commands):
        """Rename eth0 to low0, and let commands create a new eth0 on top of it."""
        machine.ip(
            "addr flush dev eth0",
            "link set eth0 down",
            "link set eth0 name low0",
            *commands,
            "link set low0 up",
            "link show low0",
            "link set eth0 up",
            f"addr add {machine.host.address}/24 dev eth0",
            f"addr add {machine.host.address6}/64 dev eth0 nodad",
        )

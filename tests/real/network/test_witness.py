"""Two nodes and a witness on a real LAN: pings that are sent, answered, refused and lost."""

from __future__ import annotations

import ast
import subprocess
import sys
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.cli.demo.workspace import TRACEBACK
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.lan import DEFAULT_VIP, LanCluster
from tests.real.network.namespaces import Host, Lan, unavailable
from tests.support.marks import first_tier

PAIR = ("flip", "flip1")
ONE, TWO = DEFAULT_VIP["flip"], DEFAULT_VIP["flip1"]
CS6 = 0xC0
SOURCE = str(Path(flip.__file__).parent.parent)
NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups")
RANGE = "net.ipv4.ping_group_range"

ASK = """
import random, sys
sys.path.insert(0, sys.argv.pop(1))
from twisted.internet import reactor
from flip.cluster.membership.ping import Pinger
ping, replies = Pinger(reactor, random.Random(1)), []
ping.start(lambda address, nonce: replies.append((address, nonce)))
for nonce, address in enumerate(sys.argv[1:]):
    ping.ask(address, nonce)
def end():
    reactor.stop()  # first, so that an error below cannot leave the program running
    print(sorted(replies), [reader._raw for reader in ping._readers.values()], ping.trouble)
reactor.callLater(1.5, end)
reactor.run()
"""
# Prints the ICMP type of each packet that reaches flip's socket, until the reply to its own ping.
# Before that, the host pings itself as a client would, and another program gets those replies.
RECEIVE = """
import socket, sys
sys.path.insert(0, sys.argv[1])
from flip.cluster.membership import icmp
from flip.cluster.membership.ping import open_ping_socket
loopbacks = (socket.AF_INET, icmp.V4, "127.0.0.1"), (socket.AF_INET6, icmp.V6, "::1")
for family, kind, address in loopbacks:
    sock = open_ping_socket(family).socket
    sock.settimeout(30)
    with socket.socket(family, socket.SOCK_RAW, sock.proto) as other:
        own = icmp.request(kind, 1, 0, 42)
        other.sendto(own.replace(b"flip", b"ipfl"), (address, 0))  # with the same checksum
    sock.sendto(own, (address, 0))
    packet = b""
    while not icmp.read_reply(kind, packet):
        packet = sock.recv(100)[-len(own):]
        print(packet[0])
"""
# Prints the protocol and TOS of the packets that a host sends.
SNIFF = """
import socket, struct, sys, time
line = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(3))
line.settimeout(0.2)
print("ready", flush=True)
wanted, seen, until = {(1, 192), (6, 192), (17, 192)}, set(), time.monotonic() + 100
while time.monotonic() < until:
    try:
        packet, address = line.recvfrom(2000)
    except TimeoutError:
        continue
    protocol, tos = packet[9], packet[1]
    payload = packet[(packet[0] & 15) * 4:]
    flags = payload[13] if protocol == 6 else 0
    outgoing = address[1] == 0x0800 and address[2] == socket.PACKET_OUTGOING
    if outgoing and not flags & 4:  # a RST may have no socket
        seen.add((protocol, tos))
        if wanted and wanted <= seen:
            wanted, until = None, time.monotonic() + 2  # is there anything else?
print(sorted(seen))
"""


class TwoNodes(LanCluster):
    """flip and flip1; the client is their witness."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        del self.servers["flip2"]
        self.configuration["witness"] = {"ping": [self.client.address, self.client.address6]}

    def start(self, *ids: str, **options: Any) -> None:
        super().start(*(ids or PAIR), **options)


class WitnessTests(SynchronousTestCase):
    """The pair under the faults that a witness exists for."""

    skip = unavailable()

    def setUp(self) -> None:
        self.cluster = TwoNodes(**QUICK_GOSSIP)
        self.cluster.__enter__()
        self.addCleanup(self.cluster.close)

    def assert_no_traceback(self) -> None:
        for id in PAIR:
            self.assertNotIn(TRACEBACK, self.cluster.logged(id))

    def reached(self, id: str) -> object:
        status = self.cluster.status(id)
        return status and status["witness"]["reached"]

    def test_survivor_takes_over_from_a_dead_node(self) -> None:
        cluster = self.cluster
        cluster.wait(lambda: self.reached("flip"), 10, "a witness answers")
        cluster.lan.unplug(cluster.hosts["flip1"])
        cluster.kill("flip1")
        cluster.await_addresses({"flip": {ONE, TWO}})
        self.assert_no_traceback()

    @first_tier  # guarantees
    def test_unplugged_node_acquires_nothing_and_its_peer_takes_over(self) -> None:
        cluster = self.cluster
        cluster.wait(lambda: self.reached("flip"), 10, "a witness answers")
        cluster.lan.unplug(cluster.hosts["flip"])
        cluster.await_addresses({"flip1": {ONE, TWO}})
        cluster.wait(lambda: self.reached("flip") is False, 10, "the witness is unreachable")
        assert_that(cluster.addresses("flip"), equal_to({ONE}))
        cluster.lan.unplug(cluster.hosts["flip"], False)
        cluster.await_default_placement()
        self.assert_no_traceback()

    def test_all_traffic_is_marked_as_network_control(self) -> None:
        sniffer = self.cluster.hosts["flip1"]
        self.cluster.kill("flip")
        sniffing = sniffer.popen(sys.executable, "-c", SNIFF, stdout=subprocess.PIPE, text=True)
        assert sniffing.stdout is not None
        assert_that(sniffing.stdout.readline(), equal_to("ready\n"))
        self.cluster.start("flip")
        seen = ast.literal_eval(sniffing.communicate()[0])
        icmp, udp, tcp = 1, 17, 6
        assert_that({(icmp, CS6), (udp, CS6), (tcp, CS6)} - set(seen), empty())
        assert_that({(protocol, tos) for protocol, tos in seen if tos != CS6}, empty())


class PingTests(SynchronousTestCase):
    """Permissions for pings, and their results."""

    skip = unavailable()

    def setUp(self) -> None:
        self.lan = Lan(2)
        self.lan.__enter__()
        self.addCleanup(self.lan.close)
        self.sender, self.target = self.lan.hosts

    def ask(self, host: Host, *addresses: str, by: tuple[str, ...] = ()) -> str:
        args = (*by, sys.executable, "-c", ASK, SOURCE, *addresses)
        return host.run(*args).stdout.strip()

    @first_tier
    def test_raw_socket_receives_only_the_replies_to_flip(self) -> None:
        self.sender.run("sysctl", "-qw", f"{RANGE}=1 0")
        received = self.sender.run(sys.executable, "-c", RECEIVE, SOURCE).stdout.split()
        assert_that(received, equal_to(["0", "129"]))

    def test_root_falls_back_to_raw_sockets_for_both_families(self) -> None:
        self.sender.run("sysctl", "-qw", f"{RANGE}=1 0")
        target = self.target
        expected = f"{sorted([(target.address, 0), (target.address6, 1)])} [True, True] None"
        assert_that(self.ask(self.sender, target.address, target.address6), equal_to(expected))

    def test_unprivileged_user_pings_if_its_group_is_permitted(self) -> None:
        self.sender.run("sysctl", "-qw", f"{RANGE}=0 2147483647")
        target = self.target
        expected = f"{sorted([(target.address, 0), (target.address6, 1)])} [False, False] None"
        output = self.ask(self.sender, target.address, target.address6, by=NOBODY)
        assert_that(output, equal_to(expected))

    def test_link_local_address_is_pinged_on_the_named_interface(self) -> None:
        """`flip init` writes such a witness if the gateway comes from a router advertisement."""
        self.target.run("ip", "addr", "add", "fe80::1/64", "dev", "eth0", "nodad")
        self.sender.run("ip", "addr", "add", "fe80::2/64", "dev", "eth0", "nodad")
        self.sender.run("ip", "link", "add", "other", "up", "type", "veth", "peer", "name", "end")
        self.sender.run("ip", "link", "set", "end", "up")
        self.sender.run("ip", "route", "add", "fe80::1/128", "dev", "other")
        for groups, raw in (("0 0", False), ("1 0", True)):
            self.sender.run("sysctl", "-qw", f"{RANGE}={groups}")
            expected = f"[('fe80::1%eth0', 0)] [{raw}] None"
            assert_that(self.ask(self.sender, "fe80::1%eth0"), equal_to(expected))

    def test_missing_permission_is_reported_with_remedies(self) -> None:
        self.sender.run("sysctl", "-qw", f"{RANGE}=1 0")
        output = self.ask(self.sender, self.target.address, by=NOBODY)
        for word in ("[] [] ", "CAP_NET_RAW", f"sysctl -w {RANGE}=", "65534"):
            assert_that(output, contains_string(word))

    def test_local_and_remote_unreachable_errors_are_reported(self) -> None:
        self.sender.run("ip", "route", "add", "10.78.0.0/24", "via", self.target.address)
        self.target.run("sysctl", "-qw", "net.ipv4.ip_forward=1")
        self.target.run("ip", "route", "add", "unreachable", "10.78.0.0/24")
        output = self.ask(self.sender, "10.78.0.1", "10.79.0.1")
        for reason in ("10.78.0.1: No route to host", "10.79.0.1: Network is unreachable"):
            assert_that(output, contains_string(reason))

"""What a host can send for the VIPs of another owner, during a cutover and after it."""

import sys
from subprocess import PIPE

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.real.network.namespaces import Lan, unavailable
from tests.support.required import require
from tests.support.waiting import LIMIT, wait_until

MUTED_IPS, OWN_IPS = ("10.77.0.100", "fd77::100"), ("10.77.0.101", "fd77::101")
MUTED_MAC, OWN_MAC = "00:00:5e:00:01:33", "00:00:5e:00:01:34"
ABSENT = "10.77.0.102", "fd77::102"  # muted VIPs that the host does not take
MUTE = f"""
import sys
from contextlib import ExitStack
from flip.migration.cutover.host import LinuxHost
with ExitStack() as cleanup:
    LinuxHost(None).mute({ABSENT + MUTED_IPS}, cleanup, [{MUTED_MAC!r}])
    print("muted", flush=True)
    sys.stdin.read()
"""
HOLD = """
from contextlib import ExitStack
from flip.migration.cutover.hold import hold
with ExitStack() as cleanup:
    hold([], cleanup)
"""
# These two exit with ENOBUFS if their packet is dropped.
ADVERTISE = """
import ipaddress, socket, sys
vip = ipaddress.ip_address(sys.argv[1])
if vip.version == 4:
    family, group, receive_errors = socket.AF_INET, "224.0.0.18", (socket.IPPROTO_IP, 11)
else:
    family, group, receive_errors = socket.AF_INET6, "ff02::12", (socket.IPPROTO_IPV6, 25)
sock = socket.socket(family, socket.SOCK_RAW, 112)
sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
sock.setsockopt(*receive_errors, 1)
sock.sendto(bytes([0x31, 51, 100, 1, 0, 100, 0, 0]) + vip.packed, (group, 0))
"""
SEND_FROM = """
import socket, sys
frame = bytes.fromhex("ff" * 6 + sys.argv[1].replace(":", "") + "88b5") + bytes(46)
socket.socket(socket.AF_PACKET, socket.SOCK_RAW).sendto(frame, ("eth0", 0))
"""


class MutingTests(SynchronousTestCase):
    skip = unavailable()

    def setUp(self):
        require("nft")
        lan = Lan(2, alone=False)
        self.addCleanup(lan.close)
        self.host, self.client = lan.__enter__().hosts
        self.command = self.host.popen(sys.executable, "-c", MUTE, stdin=PIPE, stdout=PIPE)
        assert_that(self.command.stdout.readline(), equal_to(b"muted\n"))

    def can_send(self, script, argument):
        done = self.host.run(sys.executable, "-IS", "-c", script, argument, check=False)
        assert done.returncode == 0 or "No buffer space" in done.stderr, done.stderr
        return done.returncode == 0

    def test_vrrp_advertises_only_the_own_vips(self):
        sent = tuple(ip for ip in MUTED_IPS + OWN_IPS if self.can_send(ADVERTISE, ip))
        assert_that(sent, equal_to(OWN_IPS))

    def test_only_the_own_virtual_mac_reaches_the_switch(self):
        sent = [mac for mac in (MUTED_MAC, OWN_MAC) if self.can_send(SEND_FROM, mac)]
        assert_that(sent, equal_to([OWN_MAC]))

    def test_vips_that_the_daemon_has_kept_are_announced_afterwards(self):
        for ip in ABSENT + MUTED_IPS:
            entry = ip, "lladdr", MUTED_MAC, "dev", "eth0", "nud", "stale"
            self.client.run("ip", "neighbour", "add", *entry)
        for ip in MUTED_IPS:
            self.host.run("ip", "address", "add", ip, "dev", "eth0")
        self.command.communicate(timeout=LIMIT)
        mac = self.host.mac()
        wait_until(lambda: {*map(self.client.neighbour, MUTED_IPS)} == {mac}, "the announcements")
        assert_that({*map(self.client.neighbour, ABSENT)}, equal_to({MUTED_MAC}))

    def test_nft_can_list_the_rules(self):
        """nft 1.0.6 accepts some raw matches with a set, and then crashes when it lists them."""
        for options in ((), ("--json",)):
            listing = self.host.run("nft", *options, "list", "ruleset").stdout
            assert_that(listing, contains_string("flip_cutover_mute"))

    def test_next_cutover_deletes_only_the_table_of_a_killed_command(self):
        self.command.kill()
        self.command.communicate(timeout=LIMIT)
        self.host.run("nft", "add", "table", "netdev", "other")
        self.host.run(sys.executable, "-c", HOLD)
        assert_that(self.host.run("nft", "list", "tables").stdout, equal_to("table netdev other\n"))

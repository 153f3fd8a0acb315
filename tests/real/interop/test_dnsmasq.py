"""dnsmasq answers on a VIP without a label, and does not advertise the lifetime of a VIP."""

import signal
import sys

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than

from tests.real.network.host import NODE, VIP, HostTestCase
from tests.support.marks import first_tier, needs_prompt_restart
from tests.support.required import require

QUERY = r"""
import socket, sys
sock = socket.socket(type=socket.SOCK_DGRAM)
sock.settimeout(1)
sock.connect((sys.argv[1], 53))
try:
    sock.send(b"\1\1\1\0\0\1\0\0\0\0\0\0\1x\4test\0\0\1\0\1")
    print(socket.inet_ntoa(sock.recv(512)[-4:]))
except OSError:
    pass
"""
# Prints the lesser lifetime of each prefix in the answer to a router solicitation.
SOLICIT = r"""
import socket, struct
sock = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
sock.settimeout(1)
try:
    sock.sendto(b"\x85" + bytes(7), ("ff02::2", 0, 0, socket.if_nametoindex("eth0")))
    while (packet := sock.recv(1500))[0] != 134:
        pass
except OSError:
    packet = b""
options = packet[16:]
while options:
    if options[0] == 3:
        print(min(struct.unpack("!II", options[4:12])))
    options = options[8 * options[1] :]
"""
SIX = "fd77::101"
ANSWER = "203.0.113.1"
OPTIONS = f"-k -C /dev/null --pid-file= --no-resolv --no-hosts --address=/x.test/{ANSWER}"


class DnsmasqTests(HostTestCase):
    def resolve(self, server=VIP):
        return self.client.run(sys.executable, "-c", QUERY, server).stdout.strip()

    def test_dnsmasq_answers_only_after_the_label_is_removed(self):
        require("dnsmasq")
        self.host.popen("dnsmasq", *OPTIONS.split(), "--interface=eth0", "--bind-dynamic")
        self.promote_secondaries(0)
        self.start(kernel_lease=600_000, shared_lease=True, label="flip")
        self.eventually(lambda: self.resolve(self.host.address), ANSWER)
        assert_that(self.resolve(), equal_to(""))
        self.reload(label=False)
        self.eventually(self.resolve, ANSWER)


@first_tier
class AdvertisementTests(HostTestCase):
    def setUp(self):
        require("dnsmasq")
        super().setUp()
        self.cluster.system["data"] = [f"{SIX}/64"]

    def start(self, **config):
        self.cluster.system["config"].update(config)
        self.cluster.start(NODE)
        self.eventually(lambda: SIX in self.addresses(), True)

    def assert_advertisements_are_long(self):
        advertising = ["--enable-ra", "--dhcp-range=::,constructor:eth0,ra-stateless,64"]
        self.host.popen("dnsmasq", *OPTIONS.split(), "--leasefile-ro", *advertising)
        lifetimes = []

        def is_advertised():
            lifetimes.extend(self.client.run(sys.executable, "-c", SOLICIT).stdout.split())
            return bool(lifetimes)

        self.eventually(is_advertised, True)
        assert_that(min(map(int, lifetimes)), greater_than(600))

    def assert_vip_is_released(self):
        assert_that(self.cluster.event_texts(NODE, "address-removed"), empty())
        self.cluster.nodes[NODE].send(signal.SIGTERM)
        self.cluster.nodes[NODE].wait(20)
        assert_that(SIX in self.addresses(), equal_to(False))

    def test_lease_does_not_shorten_the_prefix(self):
        self.start(kernel_lease=60_000)
        self.assert_advertisements_are_long()
        self.assert_vip_is_released()

    def test_nor_does_a_lease_that_a_change_adds(self):
        self.start()
        self.reload(kernel_lease=60_000)
        self.eventually(lambda: "dynamic" in self.host.run("ip", "address").stdout, True)
        self.assert_advertisements_are_long()
        self.assert_vip_is_released()

    @needs_prompt_restart
    def test_vip_is_a_source_across_a_restart(self):
        self.ip(f"address del {self.host.address6}/64 dev eth0")
        self.start(kernel_lease=60_000)
        socket = str(self.cluster.workspace.control(NODE))
        assert_that(self.cluster.flip("restart", "--socket", socket).returncode, equal_to(0))
        route = self.host.run("ip", "route", "get", self.client.address6).stdout
        assert_that(route, contains_string(f"src {SIX}"))
        self.assert_vip_is_released()

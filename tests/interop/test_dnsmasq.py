"""dnsmasq, bound to an interface, answers on a VIP without a label."""

import sys

from hamcrest import assert_that, equal_to

from tests.network.host import VIP, HostTestCase
from tests.required import require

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
ANSWER = "203.0.113.1"
OPTIONS = f"-k -C /dev/null --pid-file= --no-resolv --no-hosts --address=/x.test/{ANSWER}"


class DnsmasqTests(HostTestCase):
    def resolve(self, server=VIP):
        return self.client.run(sys.executable, "-c", QUERY, server).stdout.strip()

    def test_dnsmasq_answers_only_after_the_label_is_removed(self):
        require("dnsmasq")
        self.host.popen("dnsmasq", *OPTIONS.split(), "--interface=eth0", "--bind-dynamic")
        self.promote_secondaries(0)
        self.start(kernel_lease=600_000, shared_lease=True)
        self.eventually(lambda: self.resolve(self.host.address), ANSWER)
        assert_that(self.resolve(), equal_to(""))
        self.reload(label=False)
        self.eventually(self.resolve, ANSWER)

"""A node that root runs in the foreground, on a host where the service has its own user."""

import re

from hamcrest import assert_that, contains_string, empty, is_not

from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase
from tests.support.waiting import wait_until

FOREGROUND = "/usr/lib/flip-ha/bin/twistd -n flip -c /etc/flip/flip.json"
STATE = "/var/lib/flip/web1"


class ForegroundTests(ClusterCase):
    def setUp(self):
        self.boot(1)
        (self.host,) = self.hosts
        self.host.run(INSTALL)
        self.host.run(f"flip init --node web1={self.host.address} --vip {VIPS[0]}")

    def add_as_root(self, vip, signal):
        """Commit a new VIP in a foreground run, and end that run with a signal."""
        node = self.host.start(f"echo $$ >/root/pid; exec {FOREGROUND} >/root/log 2>&1")
        self.wait_until_serving(VIPS[0])
        self.host.run(f"flip data add ip {vip} --yes")
        self.host.run(f"kill -{signal} $(cat /root/pid)")
        node.communicate(timeout=60)

    def wait_until_serving(self, vip):
        self.wait_until_healthy()
        wait_until(lambda: self.holders(vip), f"{vip} is served")

    def test_service_starts_with_the_state_of_roots_run(self):
        # The first run precedes the service's first start, and the last one leaves its socket.
        for vip, signal in ((VIPS[1], "TERM"), (VIPS[2], "TERM"), ("192.0.2.13", "KILL")):
            self.add_as_root(vip, signal)
            self.host.run(ENABLE)
            self.wait_until_serving(vip)
            assert_that(self.host.run("find /var/lib/flip /run/flip ! -user flip"), empty())
            self.host.run("systemctl stop flip")

    def test_advised_command_repairs_state_that_belongs_to_root(self):
        self.host.run(ENABLE)
        self.host.run(f"flip data add ip {VIPS[1]} --yes; systemctl stop flip")
        self.host.run(f"chown root: {STATE}/agreement.json")
        self.host.attempt("systemctl start flip")
        wait_until(lambda: "cannot be read" in self.host.run("journalctl -u flip"), "the refusal")
        log = self.host.run("journalctl -u flip")
        assert_that(log, is_not(contains_string("away")))
        remedy = re.search(r"chown .*", log)[0]
        assert_that(self.host.attempt("flip check").stdout, contains_string(remedy))
        self.host.run(f"{remedy}; systemctl start flip")
        self.wait_until_serving(VIPS[1])

"""`flip check` says beforehand why connections could not drain, on a real kernel."""

import json
import os
import sys
from pathlib import Path

from hamcrest import assert_that, contains_exactly, empty, equal_to, string_contains_in_order
from twisted.trial.unittest import SynchronousTestCase

from tests.real.network.namespaces import Lan, unavailable
from tests.support.checkout import ROOT

VIP = "10.77.0.100"
PLACE = "cluster.system.ip.config.connection_draining"
CHECK = "import sys; from flip.cli import main; sys.exit(main())"
WITHOUT_CAPABILITIES = ("setpriv", "--bounding-set=-all", "--inh-caps=-all")
# Stands for a kernel that lacks the expression which forwards.
WITHOUT_MODULE = (
    "from flip.kernel.netlink import nftables;"
    " nftables.forward = lambda number: nftables._expression('missing', b'');"
)


class DiagnosisTests(SynchronousTestCase):
    skip = unavailable()

    def setUp(self):
        lan = Lan(1, alone=False)
        self.addCleanup(lan.close)
        (self.host,) = lan.__enter__().hosts

    def warnings(
        self, *data, id="a", interface="eth0", draining=20000, wrapper=(), patch="", **settings
    ):
        """Return the warnings of `flip check` about draining; the host is that of server a."""
        config = {"connection_draining": draining} | ({"interface": interface} if interface else {})
        system = {"provider": "address", "type": "failover", "data": data, "config": config}
        file = {
            "key": "ujEgJmvZFyIQtFHPKSwzG7/bPo005GawlAa49sLLjb0=",
            "state_dir": "state",
            "servers": {
                "a": {"ip": "10.77.0.1", "systems": ["ip"]},
                "b": {"ip": "10.77.0.2", "systems": ["ip"]},
            },
            "cluster": {"system": {"ip": system}},
            **settings,
        }
        path = Path(self.mktemp()).resolve()
        path.write_text(json.dumps(file))
        path.chmod(0o600)
        command = [sys.executable, "-c", patch + CHECK, "check", "--json", "-c", path, "--id", id]
        done = self.host.run(*wrapper, *command, env={**os.environ, "PYTHONPATH": str(ROOT)})
        found = json.loads(done.stdout)["warnings"]
        return [warning["message"] for warning in found if warning["place"] == PLACE]

    def assert_warns(self, warnings, *words):
        assert_that(warnings, contains_exactly(string_contains_in_order(*words)))

    def sysctl(self, path, value):
        self.host.run("sh", "-c", f"echo {value} > /proc/sys/net/{path}")

    def test_working_host_has_no_warning_and_stays_unchanged(self):
        state = ("sh", "-c", "grep . /proc/sys/net/ipv4/conf/*/arp_*; nft list ruleset")
        before = self.host.run(*state).stdout
        assert_that(self.warnings(VIP, "10.77.0.101/24", "203.0.113.10", "fd77::100"), empty())
        assert_that(self.host.run(*state).stdout, equal_to(before))

    def test_subnet_that_only_vips_provide(self):
        warnings = self.warnings(VIP, "203.0.113.10/29", "203.0.113.11")
        self.assert_warns(warnings, "203.0.113.10", "203.0.113.11", "give eth0 an address")

    def test_vip_is_not_an_address_of_the_host(self):
        self.host.run("ip", "-6", "addr", "flush", "dev", "eth0", "scope", "global")
        self.host.run("ip", "addr", "add", "fd77::100/128", "dev", "eth0", "nodad")
        self.assert_warns(self.warnings(VIP, "fd77::100"), "fd77::100", "no IPv6 address of its")

    def test_loopback_without_ipv6(self):
        self.sysctl("ipv6/conf/lo/disable_ipv6", 1)
        self.assert_warns(self.warnings(VIP, "fd77::100"), "fd77::100", "disable_ipv6")

    def test_arp_settings_that_cannot_hide_the_copy(self):
        self.sysctl("ipv4/conf/all/arp_ignore", 4)
        self.assert_warns(self.warnings(VIP, "fd77::100"), VIP, "arp_ignore is 4")

    def test_kernel_that_cannot_forward(self):
        self.assert_warns(self.warnings(VIP, patch=WITHOUT_MODULE), VIP, "nft_fwd_netdev")

    def test_unprivileged_user_gets_only_true_warnings(self):
        warnings = self.warnings(VIP, "203.0.113.10/29", wrapper=WITHOUT_CAPABILITIES)
        self.assert_warns(warnings, "203.0.113.10", "give eth0 an address")

    def test_host_of_a_different_node_is_not_judged(self):
        self.sysctl("ipv4/ip_nonlocal_bind", 1)
        assert_that(self.warnings("203.0.113.10/29", id="b"), empty())
        assert_that(self.warnings("203.0.113.10/29", id="b", bind="0.0.0.0"), empty())

    def test_undetected_interface_has_only_its_own_warning(self):
        assert_that(self.warnings("203.0.113.10", interface=None), empty())

    def test_system_that_does_not_drain_is_not_judged(self):
        assert_that(self.warnings("203.0.113.10/29", draining=False), empty())

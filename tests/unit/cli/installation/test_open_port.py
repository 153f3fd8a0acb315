"""Tests for `flip.cli.installation.open_port`.

tests/labs/hosts/firewalld.py has the real firewalld.
"""

from subprocess import CompletedProcess

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.installation import open_port
from flip.errors import NoExitStatus

PLAIN = "If this host has a firewall, open port 2300 to the other nodes, for UDP and TCP."
PORTS = "--add-port=2300/udp --add-port=2300/tcp"


class AdviceTests(SynchronousTestCase):
    """A node on the loopback interface, with two peers."""

    def advice(self, zones, status=0, ip="127.0.0.1", **options):
        def run_command(command, timeout):
            if isinstance(zones, Exception):
                raise zones
            return CompletedProcess(command, status, zones, "")

        self.patch(open_port, "run_command", run_command)
        return open_port.advice(ip, 2300, ["10.0.0.2", "10.0.1.3"], **options)

    def commands(self, zones, **options):
        return [line.strip() for line in self.advice(zones, **options).splitlines()[1:]]

    def test_port_is_opened_now_and_permanently_in_the_zone_of_the_interface(self):
        zones = "public (default)\n  interfaces: eth0\nwork\n  interfaces: eth1 lo\n"
        expected = [
            f"firewall-cmd --zone=work {PORTS}",
            f"firewall-cmd --permanent --zone=work {PORTS}",
        ]
        assert_that(self.commands(zones), equal_to(expected))

    def test_interface_without_a_zone_is_in_the_default_zone(self):
        expected = [f"firewall-cmd {PORTS}", f"firewall-cmd --permanent {PORTS}"]
        assert_that(self.commands("work\n  interfaces: eth1\n"), equal_to(expected))
        assert_that(self.commands("work\n  interfaces: lo\n", ip="10.9.9.9"), equal_to(expected))

    def test_zone_of_a_peers_address_takes_precedence(self):
        zones = (
            "internal\n  sources: ipset:admins fd00::/8 10.0.1.0/24\n"
            "public (default)\n  interfaces: lo\n"
        )
        expected = [f"firewall-cmd --zone={zone} {PORTS}" for zone in ("internal", "public")]
        assert_that(self.commands(zones)[::2], equal_to(expected))

    def test_port_of_the_cutover_is_not_opened_permanently(self):
        expected = [
            f"firewall-cmd {PORTS} --add-port=2301/udp",
            f"firewall-cmd --permanent {PORTS}",
        ]
        assert_that(self.commands("", cutover_port=2301), equal_to(expected))
        assert_that(self.advice("", status=252, cutover_port=2301), contains_string("2301"))

    def test_one_line_names_the_port_unless_firewalld_answers(self):
        assert_that(self.advice("", status=252), equal_to(PLAIN))
        assert_that(self.advice(NoExitStatus("not installed")), equal_to(PLAIN))

    def test_node_without_peers_needs_no_port(self):
        assert_that(open_port.advice("127.0.0.1", 2200, []), equal_to(""))

"""The simulated reboot, on which the comparisons with keepalived rely."""

from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.real.network.namespaces import unavailable
from tests.real.network.site import Site
from tests.support.waiting import wait_until

MAC, LINK_LOCAL = "02:00:00:00:01:83", "fe80::ff:fe00:183/64"


class CrashTests(SynchronousTestCase):
    skip = unavailable()

    def test_crash_removes_only_the_addresses_that_the_program_added(self):
        directory = Path(mkdtemp())
        self.addCleanup(rmtree, directory)
        site = self.enterContext(Site("a", directory))
        site.ip(
            "a",
            f"link add eth1 address {MAC} type veth peer name eth1-end",
            "address add 10.78.0.150/24 dev eth1",
        )
        site.commands["a"] = ["sleep", "infinity"]
        site.act("start", "a")
        # The kernel may assign a link-local address after the start.
        site.ip("a", "link set eth1 up", "link set eth1-end up")
        wait_until(lambda: ["eth1", LINK_LOCAL] in site.addresses("a"), "a link-local address")
        site.ip("a", *(f"address add {vip} dev eth1" for vip in ("10.78.0.7/32", "fd78::101/64")))

        site.act("crash", "a")

        left = [address for interface, address in site.addresses("a") if interface == "eth1"]
        assert_that(left, equal_to(["10.78.0.150/24", LINK_LOCAL]))

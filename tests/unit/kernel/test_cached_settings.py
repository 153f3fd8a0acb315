"""One poll of the host's settings reads each of them once."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel import linux
from flip.kernel.fib.interface_routes import InterfaceRoutes
from flip.kernel.interface import Address, InterfaceVips
from tests.unit.kernel.scripted import Harness


class CachedSettingsTests(SynchronousTestCase):
    def test_values_are_read_once_inside_the_context_and_afresh_after_it(self):
        reads = []
        self.patch(linux, "sysctl", lambda version, interface, name: reads.append(interface))
        self.patch(InterfaceRoutes, "exist", lambda *arguments: reads.append("route"))
        kernel = Harness().kernel
        self.successResultOf(kernel.start())
        self.addCleanup(kernel.stop)

        def ask(ip):
            kernel.setting_obstacle(InterfaceVips("eth0", None, [Address("eth0", ip, 32)]))
            kernel.has_route("eth0", 4)

        with kernel.cached_settings():
            ask("10.0.0.1")
            ask("10.0.0.2")
        assert_that(reads, equal_to(["all", "eth0", "route"]))
        ask("10.0.0.1")
        assert_that(reads, equal_to(2 * ["all", "eth0", "route"]))

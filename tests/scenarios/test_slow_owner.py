"""An owner whose timers and packets arrive faster than it can handle them."""

from hamcrest import assert_that, empty, equal_to

from flip.addresses.assignment.maintainer import AddressMaintainer
from flip.cluster.wire.claims import Phase
from flip.simulation.invariants.addresses import LeaseExpiry
from tests.scenarios.case import SETTLING
from tests.scenarios.service_case import POINT, PROVIDER, VIP, ServiceCase
from tests.simulation.rules_off import switched_off

LEASED = PROVIDER | {"config": {"interface": "eth0", "kernel_lease": 3000}}
CHECK = {"http": "http://127.0.0.1:80/"}


class SlowOwnerTests(ServiceCase):
    def overload(self, milliseconds, **settings):
        """Slow the owner down for a while; the invariants check the run."""
        self.running(check=CHECK, **settings)
        fault = f"slow n0:{milliseconds}ms"
        self.fault(fault)
        self.world.run(15)
        self.lift(fault)
        self.world.run(2 * SETTLING)
        owners = [id for id, machine in self.world.machines.items() if machine.held()]
        assert_that(owners, equal_to(["n0"]))

    def test_vip_with_a_kernel_lease(self):
        for milliseconds in (50, 100, 2000):
            self.overload(milliseconds, **LEASED)

    def test_exclusive_vip(self):
        for milliseconds in (50, 100):
            self.overload(milliseconds, **PROVIDER, exclusive=True)

    def test_time_bounds_apply_again_after_the_overload(self):
        self.overload(50, **LEASED)
        assert_that(self.invariants.truth.lossy, equal_to(False))

    def test_announcement_does_not_restore_an_expired_vip(self):
        """The node has yet to read that the VIP has expired, and a peer may have it by now."""
        self.patch(LeaseExpiry, "lapsed", lambda self, machine, point: None)
        self.running(**LEASED)
        machine = self.world["n0"]
        reconciler = machine.running_node.parts.reconciler
        self.patch(AddressMaintainer, "expire", lambda self, points: None)
        with switched_off("A-renew"):
            self.world.run(4)
            self.expect_claim("n0", Phase.HELD)
            reconciler.systems[POINT[0]].announce([VIP])
            self.world.run(0.5)
        assert_that(machine.held(), empty())

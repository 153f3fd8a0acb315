"""An owner whose timers and packets arrive faster than it can handle them."""

from hamcrest import assert_that, calling, empty, equal_to, greater_than, raises

from flip.addresses.assignment.maintainer import AddressMaintainer
from flip.cluster.wire.claims import Phase
from flip.reconciler.per_system.placement import SystemPlacement
from flip.simulation.invariants.addresses import LeaseExpiry
from flip.simulation.world import Violation
from tests.simulated.mutations.rules_off import switched_off
from tests.simulated.scenarios.case import SETTLING, larger
from tests.simulated.scenarios.service_case import POINT, PROVIDER, VIP, ServiceCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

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
        assert_that(self.invariants.truth.slow.lagging, empty())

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


class ExcuseTests(ServiceCase):
    """n0 is overloaded, and serves only "ip". The other four servers have "other"."""

    def overload(self, **settings):
        description = larger(5, 0)
        description["cluster"]["system"] = {
            "ip": {"type": "failover", "data": [VIP], "check": CHECK, **LEASED},
            "other": {"type": "failover", "data": ["192.0.2.21"], **PROVIDER, **settings},
        }
        for id, server in description["servers"].items():
            server["systems"] = ["ip"] if id == "n0" else ["ip", "other"]
        self.world = self.cluster(description)
        self.world.start()
        self.world.run(12)
        self.fault("slow n0:100ms")
        self.world.run(10)
        self.truth = self.invariants.truth
        assert_that(self.world["n0"].reactor.backlog, greater_than(1))

    def unreliable(self):
        return list(filter(self.truth.is_system_unreliable, ("ip", "other")))

    def test_missing_failover_of_an_unrelated_system_is_found(self):
        self.overload()
        self.patch(SystemPlacement, "update", lambda self: [])
        self.fault("reboot n1")
        assert_that(
            calling(self.world.run).with_args(60), raises(Violation, "of other has been unserved")
        )

    def test_unrelated_system_fails_over_in_time(self):
        self.overload()
        self.fault("reboot n1")
        self.world.run(30)
        assert_that(self.unreliable(), equal_to(["ip"]))
        assert_that(self.world["n2"].held("other"), equal_to({"192.0.2.21"}))

    def test_system_in_which_the_machine_votes_is_excused(self):
        self.overload(exclusive=True, voters=["n0", "n1", "n2"])
        assert_that(self.unreliable(), equal_to(["ip", "other"]))

    def test_system_whose_quorum_needs_the_machine_is_excused(self):
        self.overload()
        self.fault("reboot n3", "reboot n4")
        self.world.run(1)
        assert_that(self.unreliable(), equal_to(["ip", "other"]))

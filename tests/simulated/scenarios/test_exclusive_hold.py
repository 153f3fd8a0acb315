"""`"on_isolation": "hold"` in an exclusive system, with the figures of lease-timing.md."""

from hamcrest import assert_that, close_to, empty, equal_to, less_than

from flip.cluster.leases.lease import LeaseTerms
from flip.simulation.observer import WorldObserver
from tests.simulated.scenarios.fence_case import Resets
from tests.simulated.scenarios.role_case import ROLE
from tests.simulated.scenarios.service_case import DB, MOUNT, PROVIDER, VIP, ServiceCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

HOOKS = {"alive": "start", "down": "stop"}
UNITS = {**PROVIDER, "units": [MOUNT, DB], "hook_timeout": 1000}
LONG = {"exclusive": True, "lease": 12_000}
FENCED = {**UNITS, "fence": "watchdog", "lease": 24_000, "hook_timeout": 60_000}
NETWORK = "cut n0/n1/n2"
OWNER = "cut n0"
PING_TIMEOUT = 1.5


class Changes(WorldObserver):
    """Records each machine that begins or ceases to serve."""

    def __init__(self):
        self.seen = []

    def served_changed(self, machine, point, serves):
        self.seen.append((machine.id, serves))


class HoldCase(ServiceCase):
    def serve(self, **settings):
        self.start(**LONG | settings)
        self.owner = self.world["n0"]
        self.world.run_until(self.owner.held, 30)
        self.world.run(2)
        self.steps.seen.clear()
        self.changes = Changes()
        self.resets = Resets()
        self.world.observe(self.changes)
        self.world.observe(self.resets)
        self.terms = LeaseTerms.of(self.owner.config.systems["ip"])

    def hold(self, **settings):
        self.serve(on_isolation="hold", **settings)

    def deadline(self):
        return self.owner.running_node.parts.lease_client.permits["ip"].claimant.deadline(VIP)

    def time_left(self):
        return self.deadline() - self.owner.clock.seconds()

    def await_old_renewal(self):
        """Run until the last renewal is almost a whole interval old."""
        self.world.run_until(lambda: self.time_left() < 0.76 * self.terms.permit, 120)

    def outage(self, cut, seconds):
        self.fault(cut)
        self.world.run(seconds)
        self.lift(cut)
        self.world.run(5)

    def expect_undisturbed(self):
        seen = [*self.changes.seen, *self.steps.seen, *self.resets.machines]
        assert_that(seen, empty(), "\n".join(self.world.history))


class SurvivalTests(HoldCase):
    def stated_outage(self):
        return 0.75 * self.terms.permit - PING_TIMEOUT / 3 - 0.1

    def expect_survival(self, **settings):
        for cut in (NETWORK, OWNER):
            self.hold(**settings)
            self.await_old_renewal()
            self.outage(cut, self.stated_outage())
            self.expect_undisturbed()

    def test_hooks_survive_the_stated_outage(self):
        self.expect_survival(**HOOKS)

    def test_vip_survives_the_stated_outage(self):
        self.expect_survival(**PROVIDER)

    def test_vip_with_the_default_lease_survives_the_stated_outage(self):
        self.expect_survival(**PROVIDER, lease=5000)

    def test_vip_with_a_shared_lease_survives_the_stated_outage(self):
        self.expect_survival(provider="address", config={"interface": "eth0", "shared_lease": True})

    def test_units_survive_the_stated_outage(self):
        self.expect_survival(**UNITS)

    def test_fenced_units_survive_the_stated_outage(self):
        self.expect_survival(**FENCED)

    def test_primary_survives_the_stated_outage(self):
        self.expect_survival(**PROVIDER, check=ROLE)

    def test_manual_failback_does_not_displace_an_owner_that_has_kept_everything(self):
        self.expect_survival(**UNITS, failback="manual")

    def test_vip_with_a_single_attempt_survives_one_second_less(self):
        self.hold(**UNITS, alive_attempts=1)
        self.await_old_renewal()
        self.outage(NETWORK, self.stated_outage() - 1)
        self.expect_undisturbed()

    def test_outage_of_one_more_second_stops_the_service(self):
        self.hold(**HOOKS)
        self.await_old_renewal()
        self.outage(NETWORK, self.stated_outage() + 1)
        assert_that(self.changes.seen, equal_to([("n0", False), ("n0", True)]))

    def test_owner_releases_when_isolated_by_default(self):
        self.serve(**HOOKS)
        self.fault(NETWORK)
        assert_that(self.world.run_until(lambda: self.changes.seen, 12), less_than(4.5))

    def test_owner_that_is_voted_down_twice_keeps_serving(self):
        """R8 only delays a failback, and no peer has taken over."""
        self.hold(**HOOKS)
        self.outage(OWNER, 5)
        self.outage(OWNER, 5)
        self.expect_undisturbed()

    def test_isolated_owner_refuses_a_restart_that_would_end_the_service(self):
        self.hold(**HOOKS)
        self.fault(NETWORK)
        self.world.run(5)
        self.fault("upgrade n0")
        self.world.run(1)
        self.expect_undisturbed()


class DeadlineTests(HoldCase):
    def expect_failover(self, *resets):
        self.world.run_until(self.world["n1"].held, 1.2 * self.terms.lease)
        assert_that(self.changes.seen, equal_to([("n0", False), ("n1", True)]))
        assert_that(self.resets.machines, equal_to([*resets]))

    def test_owner_that_stays_cut_off_serves_until_its_deadline(self):
        for settings in (HOOKS, PROVIDER, UNITS):
            self.hold(**settings)
            self.fault(OWNER)
            self.world.run(0.1)
            left = self.time_left()
            assert_that(self.world.run_until(lambda: self.changes.seen, 12), close_to(left, 0.15))
            self.expect_failover()

    def test_manual_failback_applies_to_an_owner_that_has_lost_its_lease(self):
        self.hold(**HOOKS, failback="manual")
        self.outage(OWNER, 15)
        self.expect_failover()

    def test_fenced_stop_within_the_stated_time_causes_no_reset(self):
        self.hold(**FENCED)
        self.fault(f"slow-stop n0/{DB}:{self.terms.lease / 2}s", OWNER)
        self.expect_failover()

    def test_fenced_stop_beyond_the_margin_resets_the_host(self):
        self.hold(**FENCED)
        self.fault(f"slow-stop n0/{DB}:{self.terms.margin + 1}s", OWNER)
        self.expect_failover("n0")

    def test_voters_that_return_early_in_a_slow_fenced_stop_prevent_the_reset(self):
        self.hold(**FENCED)
        self.fault(f"slow-stop n0/{DB}:20s")
        self.outage(NETWORK, self.terms.permit + 1)
        self.world.run(20)
        assert_that(self.resets.machines, empty())
        assert_that(self.changes.seen, equal_to([("n0", False), ("n0", True)]))

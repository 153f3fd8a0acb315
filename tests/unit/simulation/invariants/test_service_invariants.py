"""The invariants for services detect planted faults, and the simulated systemd acts like one."""

from contextlib import contextmanager

from hamcrest import assert_that, equal_to, greater_than

from flip.hooks import units
from flip.kernel.interface import AddAddress
from flip.process.programs import services
from flip.reconciler.local import resource_table
from flip.reconciler.local.service_state import ServiceRepair
from flip.reconciler.per_system import attempts, verification
from flip.reconciler.per_system.vip_first import VipFirst
from flip.simulation import hooks
from flip.simulation.services import UnitState
from flip.simulation.world import Violation
from tests.simulated.scenarios.service_case import (
    DB,
    EXCLUSIVE,
    MOUNT,
    POINT,
    UNITS,
    ServiceCase,
    described,
)
from tests.support.marks import first_tier
from tests.unit.simulation.violations import violation_of

MARKS = [first_tier]  # the invariants notice planted faults


class PlantedFaultTests(ServiceCase):
    @contextmanager
    def violates(self, *expected):
        with self.assertRaises(Violation) as raised:
            yield
            self.world.run(15)
        assert_that(raised.exception, violation_of(*expected))

    def reverse(self, module, name):
        function = getattr(module, name)
        self.patch(module, name, lambda names: function(names[::-1]))

    def test_start_in_the_wrong_order(self):
        self.reverse(units, "start")
        with self.violates("ServiceOrder", f"starts {DB} without {MOUNT}"):
            self.start(**UNITS)

    def test_stop_in_the_wrong_order(self):
        self.running(**UNITS)
        self.reverse(units, "stop")
        with self.violates("ServiceOrder", f"stops {MOUNT} beneath {DB}"):
            self.fault("drain n0")

    def swap_service_and_vip(self):
        in_turn = services._in_turn
        self.patch(services, "_in_turn", lambda first, second: in_turn(second, first))

    def test_vip_before_the_units(self):
        self.swap_service_and_vip()
        with self.violates("ServiceOrder", "adds the VIP"):
            self.start(**UNITS)

    def test_stop_under_the_vip_of_a_running_owner(self):
        self.running(**UNITS, **EXCLUSIVE)
        self.swap_service_and_vip()
        with self.violates("ServiceOrder", "under the VIP"):
            self.fault("drain n0")

    def test_units_before_the_vip_despite_vip_first(self):
        self.patch(VipFirst, "applies", lambda *arguments: False)
        with self.violates("ServiceOrder", "started without its VIP"):
            self.start(**UNITS, vip_first=True)

    def test_vip_that_waits_for_an_unplanned_stop(self):
        self.running(**UNITS, vip_first=True, on_isolation="release")
        self.patch(VipFirst, "review", lambda order: None)
        self.fault(f"slow-stop n0/{DB}:40s", "drain n0")
        self.world.run(1)
        with self.violates("ServiceOrder", "in an unplanned stop"):
            self.fault("cut n0")
            self.world.run(8)

    def test_needless_restart(self):
        self.running(**UNITS)
        needed = attempts._needed

        def restart(call, holding):
            holding.service.repair = ServiceRepair.RESTART
            return needed(call, holding)

        self.patch(attempts, "_needed", restart)
        with self.violates("ServiceOrder", "without a reason"):
            self.world["n0"].node.parts.reconciler.systems["ip"].announce(["192.0.2.20"])

    def test_claim_dropped_while_a_unit_remains(self):
        self.running(**UNITS)
        self.patch(units.Unit, "populated", False)
        with self.violates("ClaimsPersisted"):
            self.fault(f"fail-stop n0/{MOUNT}", "drain n0")

    def test_stop_that_outlasts_the_lease_without_a_fence_or_a_kill(self):
        self.running(**UNITS, **EXCLUSIVE)
        self.world["n0"].services.may_kill = False
        with self.violates("Exclusive", "split brain"):
            self.fault(f"slow-stop n0/{DB}:20s", "cut n0")

    def test_units_but_not_the_vip_are_exempt_without_daemon_and_guard(self):
        self.running(**UNITS, **EXCLUSIVE)
        self.fault("kill n0", "kill-guard n0")
        self.world.run(10)
        assert_that(self.invariants.exclusive.unguarded, greater_than(0))
        with self.violates("ExclusiveParts", "n0 and n1 have"):
            self.world["n0"].stack.change(
                AddAddress(*self.world["n0"].placement.addresses_of(POINT))
            )

    def test_unit_that_a_different_data_point_starts(self):
        description = described(type="shard", data=["a", "b"], units=["job@.service"], **EXCLUSIVE)
        self.world = self.cluster(description)
        self.patch(units, "instance", lambda unit, datum: DB)
        self.patch(hooks, "instance", lambda unit, datum: DB)
        with self.violates("ExclusiveParts", f"run {DB}"):
            self.world.start()

    def test_time_limit_for_a_start(self):
        self.patch(resource_table, "UNLIMITED", 2.0)
        with self.violates("PatientStart"):
            self.start(f"slow-start n0/{DB}:9s", **UNITS)

    def test_failed_unit_that_is_not_restarted(self):
        self.running(**UNITS)
        self.patch(verification.Verification, "_tolerates", lambda *_: True)
        with self.violates("ServiceRestarted"):
            self.fault(f"crash-unit n0/{DB}")


class SystemdTests(ServiceCase):
    def test_start_waits_for_a_stop_under_way_and_cancels_its_job(self):
        self.running(**UNITS)
        systemd, replies = self.world["n2"].services, []
        self.fault(f"slow-stop n2/{DB}:2s", f"start-unit n2/{DB}")
        self.world.run(0.1)
        for verb in ("stop", "start"):
            systemd.systemctl((verb, "--", DB), lambda reply: replies.append(reply[0]))
        self.world.run(1)
        assert_that((systemd[DB].state, replies), equal_to((UnitState.DEACTIVATING, [1])))
        self.world.run(1.1)
        assert_that((systemd[DB].state, replies), equal_to((UnitState.ACTIVE, [1, 0])))

    def test_power_loss_ends_units_and_jobs(self):
        self.start(f"slow-start n0/{DB}:5s", **UNITS)
        self.fault("reboot n0")
        self.world.run(5)
        assert_that(
            [one.runs for one in self.world["n0"].services.units.values()], equal_to([False] * 2)
        )

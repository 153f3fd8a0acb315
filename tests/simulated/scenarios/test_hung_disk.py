"""Clusters whose disks hang, as during a snapshot."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item
from twisted.internet.defer import Deferred

from flip.base.alarms import AlarmCode
from flip.cluster.journal.writer import OVERDUE
from flip.errors import CannotRestart
from flip.monitoring.reports.status import status
from tests.simulated.scenarios.case import SETTLING, holdings
from tests.simulated.scenarios.command_line_case import CommandLineCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

ALL = "n0,n1,n2"


class HungDiskTests(CommandLineCase):
    def owners(self):
        return [id for id, held in holdings(self.world).items() if held]

    def await_owners(self, *ids):
        self.world.run_until(lambda: self.owners() == [*ids], 2 * SETTLING)

    def problems(self, id):
        return [problem["code"] for problem in status(self.world[id].node.parts)["troubles"]]

    def resume(self):
        for machine in self.world.machines.values():
            machine.disk.resume()

    def test_exclusive_owner_keeps_serving_with_an_alarm(self):
        self.start(1, type="failover", exclusive=True)
        self.await_owners("n0")
        began = self.world.now
        self.fault(f"hang-disk {ALL}", 10)
        assert_that(self.problems("n0"), has_item(AlarmCode.STATE_UNWRITABLE))
        self.world.run(60)
        self.resume()
        self.world.run(10)
        assert_that(self.hooks_since(began), empty())
        assert_that(self.problems("n0"), empty())

    def test_isolated_exclusive_owner_releases_but_no_voter_grants(self):
        self.start(1, type="failover", exclusive=True)
        self.await_owners("n0")
        self.fault(f"hang-disk {ALL}", 0)
        self.fault("cut n0/n1,n2", 60)
        assert_that(self.owners(), empty())
        self.resume()
        self.await_owners("n1")

    def test_exclusive_handover_waits_for_a_majority_that_can_grant(self):
        self.start(1, type="failover", exclusive=True)
        self.await_owners("n0")
        self.fault("hang-disk n1,n2", 12)
        assert_that(self.on("n0", "drain --wait"), equal_to(5))
        self.world.run(20)
        assert_that(self.owners(), equal_to(["n0"]))
        self.world["n2"].disk.resume()
        self.await_owners("n1")

    def test_exclusive_handover_waits_from_the_first_moment_of_a_freeze(self):
        self.start(1, type="failover", exclusive=True)
        self.await_owners("n0")
        began = self.world.now
        self.fault("hang-disk n1,n2", 0)
        self.fault("drain n0", 30)
        assert_that(self.hooks_since(began), empty())
        self.resume()
        self.await_owners("n1")

    def test_exclusive_handover_ignores_a_frozen_minority(self):
        self.start(1, type="failover", exclusive=True)
        self.await_owners("n0")
        self.fault("hang-disk n2", 0)
        self.fault("drain n0", 0.5)
        assert_that(self.owners(), equal_to(["n1"]))

    def test_restart_of_an_exclusive_owner_is_refused_in_a_freeze_of_its_voters(self):
        self.start(1, type="failover", exclusive=True)
        self.await_owners("n0")
        began = self.world.now
        self.fault("hang-disk n1,n2", 0)
        prepared = Deferred.fromCoroutine(self.world["n0"].node.parts.restart.prepare())
        self.world.run(15)
        refusal = self.failureResultOf(prepared, CannotRestart)
        assert_that(str(refusal.value), contains_string("cannot grant a new lease"))
        assert_that(self.hooks_since(began), empty())

    def test_unhealthy_exclusive_owner_does_not_wait_for_the_voters(self):
        self.start(1, type="failover", exclusive=True, check={"tcp": "127.0.0.1:80"})
        self.await_owners("n0")
        self.fault("hang-disk n1,n2", 12)
        self.fault("fail-check n0", 0)
        self.await_owners()

    def test_acquisition_waits_for_a_slow_record_but_a_release_does_not(self):
        self.start(1, type="failover")
        self.fault(f"hang-disk {ALL}", 0)
        self.fault("drain n0", OVERDUE * 0.9)
        assert_that(self.owners(), empty())
        self.resume()
        self.world.run(OVERDUE / 2)
        assert_that(self.owners(), equal_to(["n1"]))

    def test_unrecorded_claim_is_released_after_a_kill(self):
        self.start(1, type="failover", remove_on_start=False)
        self.fault(f"hang-disk {ALL}", 0)
        self.fault("reboot n0", 0)
        self.await_owners("n1")
        self.fault("kill n1", 0)
        self.world.start("n0")
        self.await_owners("n0", "n1")
        self.world.start("n1")
        self.await_owners("n0")

    def test_drain_takes_effect_and_reports_that_it_is_not_stored(self):
        self.start(1, type="failover")
        self.fault(f"hang-disk {ALL}", 0)
        assert_that(self.on("n0", "drain"), equal_to(1))
        self.await_owners("n1")
        self.resume()
        self.world.run(1)
        self.fault("reboot n0")
        self.world.start("n0")
        assert_that(self.world["n0"].node.journal.drained, equal_to({"ip"}))

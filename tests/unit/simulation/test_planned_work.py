"""The faults, invariants and counts for planned work: `flip disable`, shutdowns and `vip_first`."""

import gc
from dataclasses import replace

from hamcrest import assert_that, empty, equal_to, has_items, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.node.reconfiguration import config_commands, disable_command, disabled_review
from flip.reconciler.exits import shutdown, voter_exit
from flip.reconciler.per_system.system_gates import SystemGates
from flip.simulation.scaling import configured
from flip.simulation.schedules import Schedule
from flip.simulation.world import Violation
from tests.simulated.campaign.fenced_changes import edited, fenced_cluster
from tests.simulated.campaign.generator import PLANNED_WORK, generate
from tests.simulated.oracles.maintenance_reach import Reached
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.service_case import UNITS
from tests.support.lazy_imports import patch_source
from tests.unit.simulation.violations import violation_of

SLOW_STOP = "slow-stop n0,n1/db.service:6s@6-30"  # longer than the lease


def schedule(*faults, duration=30, **settings):
    """Return a schedule for a fenced service, which n0 serves after 7 s; n2 is an arbiter."""
    file = fenced_cluster(3)
    system = file["cluster"]["system"]["s"]
    del system["alive"], system["down"]
    system |= UNITS | settings
    files = {"same": file, "renamed": edited(file, ["rename"]), "fewer": edited(file, ["unlist"])}
    return Schedule(file, 1, duration, faults, files=files)


class PlantedFaultTests(SynchronousTestCase):
    def expect_violation(self, schedule, *expected):
        with self.assertRaises(Violation) as raised:
            play(schedule)
        gc.collect()
        self.flushLoggedErrors(Violation)
        assert_that(raised.exception, violation_of(*expected))

    def mislead_gates(self, is_disabled):
        update = SystemGates._update_ending

        def misled(gates, system, readiness):
            update(gates, replace(system, disabled=is_disabled(gates, system)), readiness)

        self.patch(SystemGates, "_update_ending", misled)

    def test_start_of_a_disabled_system(self):
        self.mislead_gates(lambda gates, system: False)
        self.expect_violation(schedule(disabled=True), "DisableHonoured", "n0 starts")

    def test_disabled_system_that_keeps_running(self):
        self.mislead_gates(lambda gates, system: False)
        self.expect_violation(schedule("disable s@7"), "DisableHonoured", "n0 still serves")

    def test_enabled_system_that_stays_stopped(self):
        self.mislead_gates(lambda gates, system: system.disabled or gates.ending)
        self.expect_violation(schedule("disable s@7-9"), "Served", "unserved")

    def test_success_before_the_end_of_the_stop(self):
        self.patch(disable_command, "judge_stop", lambda *_: {"state": "stopped"})
        self.expect_violation(schedule(SLOW_STOP, "disable s@7"), "DisableHonoured", "succeeded")

    def test_old_file_that_enables_the_system(self):
        self.patch(config_commands, "kept_disabled", lambda *_: [])
        patch_source(self, disabled_review, "unasked_switches", lambda *_: ())
        faults = "disable s@7", "apply same@11"
        self.expect_violation(schedule(*faults), "DisableHonoured", "succeeded")

    def test_voters_that_do_not_stay(self):
        self.patch(voter_exit.VoterExit, "_find_dependents", lambda _: ())
        faults = SLOW_STOP, "poweroff n0,n1,n2@7"
        self.expect_violation(schedule(*faults), "Fenced", "n0 is reset although nothing")

    def test_last_voter_that_does_not_stay_long_after_a_crash(self):
        self.patch(voter_exit.VoterExit, "_find_dependents", lambda _: ())
        faults = SLOW_STOP, "reboot n2@7-30", "leave n1@16"
        self.expect_violation(schedule(*faults), "Fenced", "n0 is reset although nothing")

    def test_poweroff_before_the_end_of_the_stop(self):
        self.patch(shutdown, "awaited_releases", lambda *_: iter(()))
        self.expect_violation(schedule(SLOW_STOP, "poweroff n0@7"), "Fenced", "n0 exits without")

    def test_voter_that_stays_needlessly(self):
        self.patch(voter_exit.VoterExit, "_has_other_majority", lambda *_: False)
        self.expect_violation(schedule("poweroff n2@7"), "PromptExit", "n2 stays")


class ReachTests(SynchronousTestCase):
    def test_run_with_all_features(self):
        faults = "disable s@7-24", "poweroff n0,n1,n2@9-16", "apply fewer@17", "apply renamed@18"
        result = play(schedule(SLOW_STOP, *faults, vip_first=True, on_isolation="hold"))
        missed = {Reached.VIP_WENT_EARLY, Reached.REMOVED_POINT, Reached.REMOVED_SYSTEM}
        assert_that(set(Reached) - set(result.reached), equal_to(missed))

    def test_work_that_meets_nothing_does_not_count(self):
        faults = "disable s@0.5-1.5", "poweroff n2@7-8", "crash-unit n0@9"
        assert_that(play(schedule(*faults, duration=10)).reached, empty())

    def test_stray_unit_is_stopped_before_enable(self):
        result = play(schedule("disable s@7-10", "start-unit n1@9", duration=11))
        assert_that(result.reached, has_items(Reached.ENABLED))


class GeneratorTests(SynchronousTestCase):
    def test_schedules_have_each_kind_of_service_and_of_work(self):
        schedules = [generate(PLANNED_WORK + number) for number in range(20)]
        systems = [configured(one.config).systems["s"] for one in schedules]
        assert_that({(system.exclusive, system.fence) for system in systems}, has_length(3))
        kinds = {fault.kind for one in schedules for fault in one.parsed}
        assert_that(kinds, has_items("disable", "poweroff", "leave", "apply", "slow-stop", "cut"))

"""Checks with `shared`, whose probes run once for all systems."""

from dataclasses import replace

from hamcrest import assert_that, empty, equal_to, has_entries, has_length
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.config import Check
from flip.errors import CheckFailed
from flip.node.service_check import failed_checks
from flip.process.programs.call import Hook
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.checks.health import HealthChecks
from flip.reconciler.checks.probes import RunProbe
from flip.reconciler.checks.schedule import STUCK_AFTER
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config, system
from tests.unit.reconciler.fakes import FakeMembership

SHARED = Check("run", "healthy", 200, interval=1, timeout=0.5, rise=1, fall=2, shared=True)


def configured(**checks):
    return config(*(system(name=name, check=check) for name, check in checks.items()))


class SharedCheckTests(SynchronousTestCase):
    """The case is also the prober."""

    def setUp(self):
        self.clock = Clock()
        self.running = []
        self.paused = set()
        self.broken = set()
        self.seconds_per_event = 0

    def note(self, kind, text, about):
        self.clock.rightNow += self.seconds_per_event

    def probe(self, system, name=""):
        assert system in self.config.systems
        self.running.append(Deferred(self.running.remove))
        return self.running[-1]

    def is_paused(self, system, since):
        if system in self.broken:
            raise ZeroDivisionError
        return system in self.paused

    def start(self, memory=None, **checks):
        self.config = configured(**checks)
        passes = PassScheduler(self.clock, lambda: None)
        self.membership = FakeMembership(self.config)
        eligibility = Eligibility(self.clock, passes, self.membership, tuple("abc"))
        self.health = HealthChecks(
            self.config, self.clock, lambda: self, eligibility, self.note, self.is_paused
        )
        if memory:
            self.health.resume(memory)
        self.health.start()

    def switch(self, **checks):
        self.config = configured(**checks)
        self.health.switch(self.config)

    def wait(self, seconds=1):
        self.clock.pump([0.125] * round(seconds * 8))

    def end(self, *, passes=True):
        assert_that(self.running, has_length(1))
        probe = self.running.pop()
        if passes:
            probe.callback(None)
        else:
            probe.errback(CheckFailed("down"))

    def expect(self, field, **expected):
        states = {name: self.health.condition(name) for name in self.health._checks}
        found = {name: getattr(state, field) for name, state in states.items() if state}
        assert_that(found, equal_to(expected))

    def test_each_system_counts_one_probe_by_its_own_rules(self):
        eager = replace(SHARED, name="eager", fall=1, penalty=5)
        self.start(a=SHARED, b=eager, c=eager)
        self.end()
        self.paused.add("c")
        self.wait()
        self.end(passes=False)
        self.expect("fit", a=True, b=False, c=True)

    def test_peers_get_one_record_for_a_failure(self):
        self.start(a=SHARED, b=SHARED, c=SHARED)
        changes = []
        self.membership.roster.subscribe(changes.append)
        self.end(passes=False)
        assert_that(changes, has_length(1))

    def test_the_time_to_count_a_failure_does_not_excuse_it(self):
        self.start(a=SHARED, b=SHARED)
        self.seconds_per_event = 5
        self.end(passes=False)
        self.expect("fit", a=False, b=False)

    def test_different_probes_are_not_shared(self):
        differences = {"arguments": ("x",), "user": "x", "interval": 2, "timeout": 2}
        for setting, value in differences.items():
            self.start(a=SHARED, b=replace(SHARED, **{setting: value}))
            assert_that(self.running, has_length(2), setting)
            self.health.stop()

    def test_sharing_needs_the_setting(self):
        own = replace(SHARED, shared=False)
        self.start(a=own, b=own, c=SHARED)
        assert_that(self.running, has_length(3))

    def test_a_new_system_gets_the_last_result(self):
        self.start(a=SHARED)
        self.end()
        self.switch(a=SHARED, b=replace(SHARED, fall=3))
        assert_that(self.running, empty())
        self.expect("successes", a=1, b=1)

    def test_a_probe_outlives_the_system_that_started_it(self):
        self.start(a=SHARED, b=SHARED)
        running = [*self.running]
        self.switch(b=SHARED, c=SHARED)
        assert_that(self.running, equal_to(running))
        self.end()
        self.wait()
        self.end()
        self.expect("successes", b=2, c=2)

    def test_a_renamed_system_counts_no_result_twice(self):
        self.start(a=SHARED)
        self.end()
        self.switch(b=SHARED)
        self.wait()
        self.end()
        self.expect("successes", b=2)

    def test_a_changed_check_leaves_the_probe_to_the_others(self):
        self.start(a=SHARED, b=SHARED)
        self.switch(a=replace(SHARED, target="other"), b=SHARED)
        self.running.pop(0).callback(None)
        self.end(passes=False)
        self.expect("fit", a=False, b=True)

    def test_the_probe_and_its_result_end_with_the_last_system(self):
        self.start(a=SHARED)
        self.end()
        self.wait()
        self.switch(a=None)
        self.wait()
        assert_that([*self.running, *self.clock.getDelayedCalls()], empty())
        self.switch(a=SHARED)
        self.end()
        self.expect("successes", a=1)

    def test_a_restart_keeps_the_schedule(self):
        self.start(a=SHARED, b=SHARED)
        self.end()
        memory = self.health.memory()
        self.health.stop()
        self.start(memory, a=SHARED, b=SHARED)
        self.wait(0.5)
        assert_that(self.running, empty())
        self.wait(0.5)
        self.end()
        self.expect("successes", a=2, b=2)

    def test_a_stuck_probe_fails_all_systems(self):
        self.start(a=SHARED, b=SHARED)
        self.wait(SHARED.timeout + STUCK_AFTER)
        self.expect("fit", a=False, b=False)

    def test_an_exception_affects_only_its_system(self):
        self.start(a=SHARED, b=SHARED)
        self.end()
        self.broken.add("a")
        self.wait()
        self.end()
        self.expect("successes", a=1, b=2)
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))

    def test_a_service_trial_probes_once_and_reports_each_system(self):
        self.config = configured(a=SHARED, b=SHARED)
        failures = Deferred.fromCoroutine(failed_checks(self.config, self, self.clock))
        self.end(passes=False)
        assert_that(self.successResultOf(failures), has_length(2))

    def test_the_program_is_told_of_no_system(self):
        calls = []

        class Runner:
            def run(self, call):
                return succeed(calls.append(call))

        RunProbe("n", system(config={"port": 1}), SHARED, Hook("healthy", ()), Runner()).look()
        assert_that(calls[0].variables, has_entries(FLIP_SYSTEM="", FLIP_CONFIG="{}"))

"""The one query per system that replaces a hook per data point while all units are active."""

from collections import Counter
from functools import partial

from hamcrest import assert_that, empty, equal_to, has_key, is_not
from twisted.internet.defer import Deferred

from flip.reconciler.per_system.active_units import ActiveUnits
from flip.simulation import hooks
from tests.simulated.scenarios.service_case import ServiceCase
from tests.support.marks import first_tier

MARKS = [first_tier]

INTERVAL = 2
JOBS = {"data": ["a", "b", "c"], "units": ["job@.service"]}
UNITS = ("job@a.service", "job@b.service", "job@c.service")
ALL_ACTIVE = frozenset(UNITS)


class ActiveUnitsTests(ServiceCase):
    def setUp(self):
        super().setUp()
        self.checks = Counter()  # the runs of the units hook for the event "check", by data point
        self.queries = []  # the units of each
        self.pending = []  # the queries that the test has to answer
        self.answer = "true"  # or "silent", "error", or a set of units
        run_units = hooks.run_units
        construct = ActiveUnits.__init__

        def count_checks(machine, call, *callbacks):
            if call.event == "check":
                self.checks[call.datum] += 1
            run_units(machine, call, *callbacks)

        def intercept(active_units, table, query):
            construct(active_units, table, partial(self.query, query))

        self.patch(hooks, "run_units", count_checks)
        self.patch(ActiveUnits, "__init__", intercept)

    def query(self, real_query, names):
        self.queries.append(tuple(names))
        if self.answer == "true":
            return real_query(names)
        if self.answer == "error":
            raise RuntimeError
        if self.answer == "silent":
            self.pending.append(Deferred())
            return self.pending[-1]
        return self.answer

    def settled(self, **settings):
        self.running(**JOBS, **settings)
        self.world.run(2 * INTERVAL)
        self.checks.clear()
        self.queries.clear()

    def expect_repair_of_only(self, datum):
        self.fault(f"crash-unit n0/job@{datum}.service")
        self.expect_steps(2 * INTERVAL + 0.5, f"n0 +job@{datum}.service")

    def test_owner_makes_one_query_per_round_and_runs_no_hook(self):
        self.settled()
        self.world.run(10 * INTERVAL)
        assert_that((self.queries, self.checks), equal_to(([UNITS] * 10, {})))

    def test_hook_runs_only_for_the_data_point_that_has_failed(self):
        self.settled()
        self.expect_repair_of_only("b")
        assert_that(set(self.checks), equal_to({"b"}))

    def test_every_unit_of_a_data_point_must_be_active(self):
        self.running(data=["a"], units=["first@.mount", "job@.service"])
        self.world.run(2 * INTERVAL)
        self.expect_repair_of_only("a")

    def test_failed_query_restarts_nothing_and_hides_no_crash(self):
        self.settled()
        self.answer = frozenset()
        self.expect_steps(5 * INTERVAL)
        self.expect_repair_of_only("c")

    def test_unexpected_error_in_the_query_hides_no_crash(self):
        self.settled()
        self.answer = "error"
        self.expect_repair_of_only("c")
        assert_that(self.flushLoggedErrors(RuntimeError), is_not(empty()))
        self.answer = "true"
        self.world.run(3 * INTERVAL)
        self.checks.clear()
        self.world.run(2 * INTERVAL)
        assert_that(self.checks, empty())

    def test_answer_after_a_stop_begins_no_round(self):
        self.settled()
        self.answer = "silent"
        self.world.run_until(lambda: self.pending, INTERVAL)
        self.world["n0"].running_node.parts.reconciler.systems["ip"].stop()
        self.pending[0].callback(frozenset())
        self.world.run(INTERVAL)
        assert_that(self.checks, empty())

    def test_silence_restarts_nothing_starts_no_hook_and_is_not_asked_again(self):
        self.settled()
        self.answer = "silent"
        self.expect_steps(10 * INTERVAL)
        assert_that((len(self.pending), self.checks), equal_to((1, {})))

    def test_crash_during_silence_is_repaired_when_the_query_times_out(self):
        self.settled()
        self.answer = "silent"
        self.world.run(2 * INTERVAL)
        self.fault("crash-unit n0/job@a.service")
        self.pending[0].callback(frozenset())
        self.expect_steps(0.5, "n0 +job@a.service")

    def test_verify_goes_on_during_silence(self):
        self.settled(verify="verify")
        self.answer = "silent"
        self.world.run(INTERVAL)
        self.fault("hang-unit n0/job@a.service")
        self.expect_steps(3 * INTERVAL, "n0 -job@a.service", "n0 +job@a.service")

    def test_query_names_the_instances_that_this_node_holds(self):
        self.settled(type="shard")
        self.world.run(INTERVAL)
        assert_that(sorted(self.queries), equal_to([(name,) for name in UNITS]))

    def test_answer_does_not_count_for_a_data_point_whose_hook_has_run_since(self):
        self.settled()
        self.answer = "silent"
        self.world.run(2 * INTERVAL)
        self.world["n0"].running_node.parts.reconciler.systems["ip"].crashed("a", "it has failed")
        self.world.run(2.25 * INTERVAL)
        self.checks.clear()
        self.pending[0].callback(ALL_ACTIVE)
        self.world.run(0.1)
        assert_that(self.checks, equal_to({"a": 1}))

    def test_answer_does_not_count_for_a_data_point_whose_hook_was_running(self):
        self.settled()
        self.fault("slow-start n0/job@a.service:7s", "crash-unit n0/job@a.service")
        self.world.run(2 * INTERVAL)
        self.answer = "silent"
        self.expect_steps(5 * INTERVAL + 0.5, "n0 +job@a.service")
        self.checks.clear()
        self.pending[0].callback(ALL_ACTIVE)
        self.world.run(0.1)
        assert_that(self.checks, equal_to({"a": 1}))

    def test_answer_confirms_no_start(self):
        """If all starts are unconfirmed, no query replaces the previous answer."""
        self.answer = ALL_ACTIVE
        for started in ("a", "abc"):
            self.settled()
            system = self.world["n0"].running_node.parts.reconciler.systems["ip"]
            self.world.run_until(lambda: self.queries, INTERVAL)
            self.world.run(INTERVAL - 0.5)
            for datum in started:
                system.starts.add(datum, repair=False)
            self.fault("crash-unit n0/job@a.service")
            self.world.run_until(lambda: self.steps.seen, 2 * INTERVAL)
            assert_that(system.starts.unconfirmed(), has_key("a"))

    def test_paused_system_is_not_queried(self):
        self.settled()
        self.world["n0"].running_node.parts.reconciler.systems["ip"].pause(True)
        self.world.run(3 * INTERVAL)
        assert_that(self.queries, empty())

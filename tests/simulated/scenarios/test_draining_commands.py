"""`flip drain` and `flip restart` while connections drain."""

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, has_length, less_than
from twisted.internet.defer import Deferred, succeed

from flip.addresses.draining.progress import DrainingProgress, DrainingVips
from flip.errors import CannotRestart
from flip.reconciler.exits.restart import PREPARE_LIMIT
from flip.reconciler.exits.restart_stages import Stage
from flip.simulation.distributions import Uniform
from tests.simulated.scenarios.command_line_case import NOT_SERVED, CommandLineCase
from tests.simulated.scenarios.draining_case import SECONDS, VIP, DrainingCase, described
from tests.simulated.scenarios.log_case import HOOKS


def with_database(*servers, **settings):
    """Return a file in which some servers have a second system, which has hooks."""
    file = described()
    file["cluster"]["system"]["db"] = {"type": "failover", "data": ["d"], **HOOKS, **settings}
    for id in servers:
        file["servers"][id]["systems"] = ["ip", "db"]
    return file


class DrainTests(DrainingCase, CommandLineCase):
    def setUp(self):
        DrainingCase.setUp(self)
        CommandLineCase.setUp(self)

    def connected(self, file=None):
        self.launch(file or described())
        self.kernel("n0").connections[VIP] = 5

    def timed(self, id, line="drain --wait"):
        """Return the seconds that a successful command takes."""
        began = self.world.now
        assert_that(self.on(id, line), equal_to(0), self.err.getvalue())
        return self.world.now - began

    def countdown(self):
        return [line for line in self.out.getvalue().splitlines() if "5 open, at most" in line]

    def test_wait_ends_with_the_last_connection(self):
        self.connected()
        self.world.schedule(8, self.kernel("n0").connections.clear)
        assert_that(self.timed("n0"), close_to(8.5, 0.6))
        assert_that(self.copies(), empty())
        self.assertNotIn("were reset", self.out.getvalue())

    def test_resets_are_mentioned_only_by_the_command_that_waited_for_them(self):
        self.connected(described({"connection_draining": 2000}))
        self.timed("n0")
        assert_that(self.out.getvalue(), contains_string("connections to ip were reset"))
        self.world.run(2)
        self.timed("n0")
        self.assertNotIn("were reset", self.out.getvalue().splitlines()[-1])

    def test_failure_to_drain_is_mentioned(self):
        self.connected()
        self.kernel("n0").obstacle = lambda interface, version: "lo is down"
        self.timed("n0")
        assert_that(self.out.getvalue(), contains_string("connections to ip were reset"))

    def test_long_drain_time_is_no_stall_and_floods_no_log(self):
        self.connected(described({"connection_draining": 100_000}))
        assert_that(self.timed("n0"), close_to(100, 1))
        assert_that(self.countdown(), has_length(10))

    def test_terminal_gets_the_figures_more_often(self):
        self.connected()
        self.out.isatty = lambda: True
        self.timed("n0")
        assert_that(len(self.countdown()), close_to(SECONDS / 2, 1))

    def test_next_host_waits_for_the_connections_of_the_failback(self):
        self.connected()
        self.timed("n0")
        self.kernel("n1").connections[VIP] = 2
        self.timed("n0", "undrain")
        self.world.run(2)
        assert_that(self.owners(), equal_to(["n0"]))
        assert_that(self.timed("n1"), close_to(SECONDS - 2, 1))

    def test_host_without_connections_waits_while_it_forwards(self):
        self.connected()
        self.fault("drain n0", 1)
        self.timed("n1")
        self.assertNotIn("n1", self.hops())
        assert_that(self.copies(), empty())

    def test_only_the_named_system_counts(self):
        self.connected(with_database("n0", "n1", "n2"))
        self.timed("n0", "drain ip")
        self.world.run(1)
        for id in ("n0", "n1"):
            assert_that(self.timed(id, "drain db --wait"), less_than(3))
        assert_that(self.hops(), equal_to({"n1": "n0"}))

    def test_obstacle_is_reported_before_the_connections_end(self):
        self.connected(with_database("n0"))
        assert_that(self.on("n0", "drain --wait"), equal_to(NOT_SERVED))
        assert_that(self.copies(), equal_to(["n0"]))

    def test_plain_drain_says_how_to_wait_also_after_the_release(self):
        self.connected()
        for line in ("drain", "drain ip"):
            self.timed("n0", line)
            assert_that(self.out.getvalue(), contains_string(f"'flip {line} --wait'"))
            self.world.run(1)

    def test_plain_drain_is_brief_on_a_standby_and_without_the_setting(self):
        for id, setting in (("n2", 30_000), ("n0", False)):
            self.connected(described({"connection_draining": setting}))
            self.timed(id, "drain")
        assert_that(self.out.getvalue().splitlines(), has_length(2))


class RestartTests(DrainingCase):
    def prepare(self, id, *check):
        return Deferred.fromCoroutine(self.node(id).parts.restart.prepare(*check))

    def assert_waits(self, id, prepared, seconds=10):
        """Check that a restart is unannounced until the connections end, and then keeps all."""
        self.world.run(seconds)
        self.assertNoResult(prepared)
        assert_that(self.node(id).parts.restart.stage, equal_to(Stage.CHECKING))
        assert_that(self.node(id).parts.restart.awaited, contains_string("connections"))
        assert_that(self.hops(), equal_to({"n1": "n0"}))
        self.kernel("n0").connections.clear()
        self.world.run_until(lambda: prepared.called, 5)
        self.assertIsNone(self.successResultOf(prepared))
        assert_that(self.kernel("n0").reset, equal_to(0))

    def test_old_and_new_owner_wait_beyond_the_usual_limit(self):
        for id in ("n0", "n1"):
            self.draining({"connection_draining": 60_000})
            self.assert_waits(id, self.prepare(id), PREPARE_LIMIT + 10)

    def test_third_node_does_not_wait(self):
        self.draining()
        prepared = self.prepare("n2")
        self.world.run(1)
        self.assertIsNone(self.successResultOf(prepared))

    def test_draining_that_begins_during_the_check_counts(self):
        for id in ("n0", "n1"):
            self.serving()
            slow = Deferred()
            checks = [succeed(None), slow]
            prepared = self.prepare(id, checks.pop)
            self.inject("drain n0", then=1)
            slow.callback(None)
            self.assert_waits(id, prepared)
            assert_that(checks, empty())

    def test_draining_withdraws_an_announcement(self):
        self.serving()
        prepared = self.prepare("n0")
        assert_that(self.node("n0").parts.restart.stage, equal_to(Stage.ANNOUNCED))
        progress = DrainingProgress((DrainingVips("ip", (VIP,), 5, SECONDS),))
        self.node("n0").parts.addresses.draining_progress = lambda: progress
        self.world.run(5)
        self.assertNoResult(prepared)
        self.assertFalse(self.node("n1").parts.membership.detector.grace.restarts("n0"))

    def test_endless_moves_end_in_a_refusal_and_the_next_restart_waits_again(self):
        self.serving()
        self.kernel("n1").connections[VIP] = 5
        failback = self.node("n0").parts.reconciler.failback
        failback.drain(None)
        self.world.run(1)
        prepared = self.prepare("n0")
        for move in (failback.undrain, failback.drain) * 2:
            self.assertNoResult(prepared)
            self.world.run(SECONDS - 5)
            move(None)
        self.failureResultOf(prepared, CannotRestart)
        self.assert_waits("n0", self.prepare("n0"))

    def test_stop_ends_the_wait_without_a_check(self):
        self.draining()
        prepared = self.prepare("n0", self.fail)
        self.node("n0").parts.restart.cancel()
        self.failureResultOf(prepared, CannotRestart)

    def test_wait_does_not_prolong_the_outage_of_a_released_system(self):
        voters = ["n0", "n1", "n2"]
        self.running(with_database("n0", exclusive=True, hook_timeout=3000, voters=voters))
        self.world.run_until(lambda: "d" in self.world["n0"].held("db"), 60)
        self.kernel("n0").connections[VIP] = 5
        self.world["n0"].hooks.duration = Uniform(2, 2)
        prepared = self.prepare("n0")
        self.world.run_until(lambda: self.node("n0").parts.restart.stage is Stage.RELEASING, 5)
        self.node("n0").parts.reconciler.failback.drain(["ip"])
        self.world.run_until(lambda: prepared.called, 5)
        self.successResultOf(prepared)
        assert_that(self.copies(), equal_to(["n0"]))

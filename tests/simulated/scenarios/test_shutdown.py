"""R5: a stopping node waits for its hooks, however slow they are."""

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_item,
    less_than,
)
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.internet.defer import Deferred

from flip.base.alarms import Severity
from flip.monitoring.reports.status import status
from flip.monitoring.reports.systemd_reporter import SystemdReporter
from flip.reconciler.exits.shutdown import RetryPolicy
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.scenarios.case import ONE, TWO, ClusterTestCase, is_converged, system
from tests.simulated.scenarios.recorders import RecordingLink
from tests.simulated.steps import await_fired, await_served
from tests.support.marks import first_tier

MARKS = [first_tier]

OWNER, NEXT_OWNER = "flip1", "flip"  # of TWO


class ShutdownTestCase(ClusterTestCase):
    def begin(self, description):
        """Start a cluster in which the owner serves, and return the owner's machine."""
        self.world = world = self.cluster(description)
        world.start()
        world.run_until(lambda: world[OWNER].held() and is_converged(world), 300)
        self.node = world[OWNER].running_node
        return world[OWNER]

    def run_until_exit(self, limit):
        """Return the seconds until the owner exits; no data point may be on two machines."""

        def exited():
            assert_that(self.world[OWNER].held() & self.world[NEXT_OWNER].held(), empty())
            return self.world[OWNER].node is None

        return self.world.run_until(exited, limit)


class SlowHookTests(ShutdownTestCase):
    @settings(max_examples=8)
    @given(st.integers(9, 14), st.booleans(), st.integers(1, 2), st.integers(1, 2), st.booleans())
    def test_stop_waits_for_queued_grouped_and_running_hooks(
        self, seconds, exclusive, points, members, running_alive
    ):
        data = [[f"d{point}-{member}" for member in range(members)] for point in range(points)]
        limits = {"hook_timeout": 15000 * members, "hook_concurrency": 1}
        owner = self.begin(system(type="failover", data=data, exclusive=exclusive, **limits))
        held, owner.hooks.duration = owner.held(), Uniform(seconds, seconds)
        if running_alive:
            self.node.parts.reconciler.reannounce()
            self.world.run(1)
        owner.leave()
        took = self.run_until_exit(200)
        assert_that(took, greater_than(seconds * points * members))
        assert_that((owner.held(), self.node.parts.shutdown.left), equal_to((set(), True)))
        await_served(self.world, NEXT_OWNER, held, 1)

    def test_slow_system_delays_no_other_system_or_its_scripts(self):
        description = system(type="failover", data=[ONE], keepalived_notify=[{"notify_stop": "s"}])
        slow = {"alive": "up", "down": "off", "type": "failover", "data": [TWO]}
        description["cluster"]["system"]["db"] = slow | {"hook_timeout": 20000}
        description["cluster"]["system"]["ip"]["keepalived_notify"][0]["name"] = "VI"
        for id in (OWNER, NEXT_OWNER):
            description["servers"][id]["systems"] = ["ip", "db"]
        owner = self.begin(description)
        owner.faults.slow_hooks.add(("down", TWO))
        owner.leave()
        self.world.run(1)
        assert_that(self.world[NEXT_OWNER].held(), equal_to({ONE}))
        early = [line for line in self.world.history if f"{OWNER}: script s" in line]
        self.run_until_exit(25)
        late = [line for line in self.world.history if f"{OWNER}: script s" in line]
        assert_that([len(early), len(late)], equal_to([1, 1]))

    def test_node_stays_a_member_until_on_release_has_ended(self):
        owner = self.begin(system(on_release="withdraw", hook_timeout=20000))
        self.world.run(5)
        owner.hooks.duration = Uniform(12, 12)
        owner.leave()
        self.world.run(20)
        found = status(self.node.parts)
        assert_that(found["status"], equal_to("leaving"))
        assert_that(found["awaited"], has_item(contains_string("on_release")))
        self.run_until_exit(6)
        assert_that(owner.hooks.state_calls["ip", TWO], equal_to("release"))

    def test_notify_stop_does_not_wait_for_a_slow_on_release(self):
        scripts = [{"name": "VI_1", "notify_stop": "stopped"}]
        settings = {"type": "failover", "on_release": "withdraw", "hook_timeout": 20000}
        owner = self.begin(system(keepalived_notify=scripts, **settings))
        self.world.run(5)
        owner.hooks.duration = Uniform(5, 5)
        owner.leave()
        self.world.run(7)
        assert_that(status(self.node.parts)["awaited"], has_item(contains_string("on_release")))
        assert_that(list(self.world.history), has_item(contains_string("flip1: script stopped")))

    def test_slow_stop_extends_systemd_timeouts_and_names_the_hook(self):
        owner, link = self.begin(system(hook_timeout=20000)), RecordingLink()
        reporter = SystemdReporter(self.node.parts.clock, link)
        reporter.start(self.node.parts)
        owner.faults.slow_hooks.add(("down", TWO))
        reporter.stopping()
        owner.leave()
        self.world.run(18)
        awaited = f"the down hook of ip: {TWO}"
        assert_that(link.values("STATUS")[-1], equal_to(f"Stopping: waiting for {awaited}"))
        for field in ("EXTEND_TIMEOUT_USEC", "WATCHDOG"):
            assert_that(len(link.values(field)), greater_than(16))
        texts = [one["text"] for one in status(self.node.parts)["troubles"]]
        assert_that(texts, has_item(contains_string(awaited)))

    def test_readmission_does_not_cancel_the_releases_of_a_stop(self):
        """This holds even without a next owner."""
        owner = self.begin(system())
        await_fired(self.world, self.world[NEXT_OWNER].leave(), 5)
        owner.leave()
        self.node.parts.reconciler.readiness.stay()
        self.run_until_exit(3)
        assert_that(owner.held(), empty())

    def test_restart_waits_for_a_slow_exclusive_release(self):
        self.begin(system(exclusive=True, hook_timeout=35000)).faults.slow_hooks.add(("down", TWO))
        prepared = Deferred.fromCoroutine(self.node.parts.restart.prepare())
        self.world.run_until(lambda: prepared.called, 40)
        assert_that(self.successResultOf(prepared), equal_to(None))

    def test_simulator_starts_a_node_only_after_its_slow_stop(self):
        owner = self.begin(system())
        owner.faults.slow_hooks.add(("down", TWO))
        now = round(self.world.now)
        schedule_faults(self.world, [read(f"leave {OWNER}@{now + 1}-{now + 3}")])
        self.world.run_until(lambda: owner.node not in (None, self.node), 15)


class FailingHookTests(ShutdownTestCase):
    def leave(self, fault, **settings):
        owner = self.begin(system(**settings))
        getattr(owner.faults, f"{fault}_hooks").add(("down", TWO))
        owner.leave()
        return owner

    def seconds_until_exit(self, owner):
        return self.world.run_until(lambda: owner.node is None, 40)

    def test_stop_gives_up_on_a_hanging_hook_after_one_timeout(self):
        owner = self.leave("hanging", hook_timeout=20000)
        assert_that(self.seconds_until_exit(owner), close_to(20, 0.5))
        assert_that(self.node.parts.shutdown.left, equal_to(False))

    def test_failing_hook_is_retried_within_its_timeout(self):
        owner = self.leave("failing", hook_timeout=20000)
        self.world.run(12)
        owner.faults.failing_hooks.clear()
        self.run_until_exit(6)
        assert_that(self.node.parts.shutdown.left, equal_to(True))

    def test_stop_retries_an_already_failing_hook_at_once(self):
        owner = self.begin(system())
        owner.faults.failing_hooks.add(("down", TWO))
        self.node.parts.reconciler.failback.drain(["ip"])
        self.world.run(18)
        owner.faults.failing_hooks.clear()
        owner.leave()
        self.run_until_exit(2)
        assert_that(owner.held(), empty())

    def test_exclusive_claim_stays_until_the_release_is_forced(self):
        owner = self.leave("failing", exclusive=True)
        self.world.run(30)
        assert_that(status(self.node.parts)["awaited"], has_item(contains_string("which fails")))
        assert_that(self.world[NEXT_OWNER].held(), equal_to({ONE}))
        owner.resources.cease(("ip", TWO))
        self.node.parts.reconciler.force_release("ip", TWO)
        await_served(self.world, NEXT_OWNER, {ONE, TWO}, 1)
        assert_that(self.seconds_until_exit(owner), less_than(2))

    def test_release_forced_during_the_hook_returns_the_lease(self):
        owner = self.leave("hanging", exclusive=True, hook_timeout=10000)
        self.world.run(2)
        owner.resources.cease(("ip", TWO))
        self.node.parts.reconciler.force_release("ip", TWO)
        await_served(self.world, NEXT_OWNER, {ONE, TWO}, 10)

    def test_host_shutdown_waits_only_for_the_hook_timeout(self):
        for fault in ("hanging", "failing"):
            owner = self.leave(fault, exclusive=True, hook_timeout=4000)
            self.node.parts.shutdown.policy = RetryPolicy.HOST_STOPPING
            assert_that(self.seconds_until_exit(owner), close_to(4, 0.5))

    def test_failed_release_is_critical_once_the_host_is_shutting_down(self):
        def critical():
            alarms = self.node.parts.alarms.active()
            return [alarm.code for alarm in alarms if alarm.code.severity is Severity.CRITICAL]

        self.leave("failing", exclusive=True, hook_timeout=4000)
        self.world.run(1)
        assert_that(critical(), equal_to([]))
        self.node.parts.shutdown.policy = RetryPolicy.HOST_STOPPING
        assert_that(critical(), equal_to(["shutdown-unclean"]))

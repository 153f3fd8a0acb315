"""The systemd notifications of simulated nodes."""

from __future__ import annotations

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, has_item, less_than

from flip.cluster.wire.messages import Status
from flip.monitoring import admission
from flip.monitoring.reports.systemd_reporter import QUORUM_WAIT, STARTUP_LIMIT, SystemdReporter
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    SETTLING,
    ClusterTestCase,
    holdings,
    larger,
    system,
)
from tests.simulated.scenarios.recorders import RecordingLink
from tests.simulated.scenarios.role_case import ROLE
from tests.simulated.steps import await_fired
from tests.support.samples import sampled


class ReporterTests(ClusterTestCase):
    """`SystemdReporter` and `StartupProgress`."""

    def start(self, world, id):
        world[id].start()
        parts, link = world[id].running_node.parts, RecordingLink()
        self.reporter = SystemdReporter(parts.clock, link)
        self.reporter.start(parts)
        return link

    def restart(self, world, id):
        await_fired(world, world[id].leave(), SETTLING)
        return self.start(world, id)

    def await_ready(self, world, link, limit=SETTLING):
        return world.run_until(lambda: bool(link.values("READY")), limit)

    @sampled(range(5))
    def test_ready_is_sent_only_after_the_failback_is_complete(self, seeds):
        """By then, every peer knows that the node is active."""
        for seed in seeds:
            world = self.cluster(larger(3, 6), seed)
            world.start()
            world.run(SETTLING)
            before = holdings(world)
            for id in before:
                self.await_ready(world, self.restart(world, id))
                assert_that(holdings(world), equal_to(before))
                for machine in world.machines.values():
                    record = machine.running_node.parts.membership.roster[id].record
                    assert_that(record.status, equal_to(Status.ACTIVE))

    def test_status_line_shows_the_startup_and_then_the_cluster(self):
        world = self.example_cluster()
        link = self.restart(world, "flip1")
        self.await_ready(world, link)
        assert_that(link.values("STATUS"), has_item("Starting: waiting for a quorum"))
        expected = "flip1 is ready; 3 of 3 nodes online; holds 1 resource"
        assert_that(link.values("STATUS")[-1], equal_to(expected))
        world["flip"].reboot()
        expected = "flip1 is ready; 2 of 3 nodes online; holds 2 resources"
        world.run_until(lambda: link.values("STATUS")[-1] == expected, SETTLING)
        assert_that(link.values("READY"), equal_to(["1"]))

    def test_ready_does_not_wait_for_a_deferred_failback(self):
        world = self.example_cluster(failback="manual")
        link = self.restart(world, "flip1")
        assert_that(self.await_ready(world, link), less_than(QUORUM_WAIT))
        assert_that(link.values("STATUS")[-1], contains_string("not eligible for ip"))

    def test_ready_does_not_wait_for_a_dead_peer(self):
        world = self.example_cluster()
        world["flip2"].reboot()
        world.run(SETTLING)
        self.await_ready(world, self.restart(world, "flip1"))
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_ready_waits_for_the_voter_hold_down(self):
        """A lease voter that cannot vote yet could not replace the next node in a quorum."""
        world = self.cluster(system(exclusive=True))
        world.start()
        world.run(30)
        world["flip2"].reboot()
        world["flip2"].lose_disk()
        self.await_ready(world, self.start(world, "flip2"), STARTUP_LIMIT / 2)
        assert_that(world["flip2"].running_node.parts.hold_down.alarm, equal_to(""))

    def unsafe_cluster(self, *, exclusive=True):
        """Return a cluster with an unsafe set-up, without the invariant that one node serves."""
        description = system(exclusive=exclusive, type="failover", check=ROLE)
        world = World(description, 1)
        world.agree(description)
        self.addCleanup(world.close)
        for machine in world.machines.values():
            machine.commands.forces_start = False
        return world

    def test_node_that_refuses_its_start_does_not_keep_the_operator_waiting(self):
        """After a restore, nothing is served until the command that follows `systemctl start`."""
        world = self.unsafe_cluster()
        world.start("flip", "flip1")
        link = self.start(world, "flip2")
        self.await_ready(world, link, STARTUP_LIMIT)
        parts = world["flip2"].running_node.parts
        assert_that(parts.hold_down.alarm, contains_string("hold-down"))
        parts.admission.force_start()

    def test_start_of_a_new_node_is_complete_only_once_it_has_decided(self):
        world = self.unsafe_cluster(exclusive=False)
        self.patch(admission, "POLL_PAUSE", 5.0)
        world.start("flip", "flip1")
        self.await_ready(world, self.start(world, "flip2"), STARTUP_LIMIT / 2)
        assert world["flip2"].running_node.parts.admission.has_refused

    def test_replaced_voter_with_an_unsafe_setup_still_waits_for_its_hold_down(self):
        world = self.unsafe_cluster()
        world.start()
        world.run(SETTLING)
        world["flip"].running_node.parts.admission.force_start()
        world.run(30)
        world["flip2"].reboot()
        world["flip2"].lose_disk()
        self.await_ready(world, self.start(world, "flip2"), STARTUP_LIMIT / 2)
        assert_that(world["flip2"].running_node.parts.hold_down.alarm, equal_to(""))

    def test_lone_node_reports_ready_without_quorum_after_a_wait(self):
        """The node must not block the boot."""
        world = self.cluster()
        link = self.start(world, "flip")
        assert_that(self.await_ready(world, link), close_to(QUORUM_WAIT, 0.3))
        assert_that(link.values("STATUS")[-1], contains_string("no quorum"))

    def test_removed_node_does_not_wait_for_resources(self):
        """Removed nodes that boot again can have a quorum among themselves, but acquire nothing."""
        world = self.example_cluster()
        link = self.restart(world, "flip1")
        world["flip1"].running_node.parts.reconciler.release_all()
        assert_that(self.await_ready(world, link, 90), less_than(QUORUM_WAIT))
        assert_that(link.values("STATUS")[-1], contains_string("is out of the cluster"))

    def test_stuck_startup_reports_ready_before_systemd_gives_up(self):
        world = self.example_cluster()
        link = self.restart(world, "flip1")
        self.patch(self.reporter._progress, "check", lambda: "a hook")
        assert_that(self.await_ready(world, link, 90), close_to(STARTUP_LIMIT, 0.3))

    def test_ready_is_repeated_until_it_is_delivered(self):
        world = self.example_cluster()
        link = self.restart(world, "flip1")
        link.error = BlockingIOError()
        world.run(SETTLING)
        link.error = None
        self.await_ready(world, link, 2)

    def test_keep_alives_are_sent_only_while_the_event_loop_runs(self):
        world = self.example_cluster()
        link = self.restart(world, "flip1")
        world["flip1"].freeze()
        world.run(20)
        assert_that(link.values("WATCHDOG"), empty())
        world["flip1"].thaw()
        world.run_until(lambda: len(link.values("WATCHDOG")) > 20, 25)

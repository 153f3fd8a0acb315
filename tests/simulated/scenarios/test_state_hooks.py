"""`on_acquire`, `on_release`, and the move events about the local node, in the simulator."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, less_than

from flip.control.commands import commands
from flip.simulation.distributions import Uniform
from tests.simulated.oracles.convergence import state_hook_mismatches
from tests.simulated.scenarios.case import DETECTION, FLIP1_DOWN, ONE, TWO, ClusterTestCase, system
from tests.simulated.scenarios.state_hooks import alarms, reconfigure
from tests.support.marks import first_tier, quick

MARKS = [first_tier]

HOOKS = {"on_acquire": "acquire", "on_release": "release"}


def drain(machine):
    machine.running_node.parts.reconciler.failback.drain(("ip",))
    machine.world.fault(f"drain of {machine.id}")


class StateHookTests(ClusterTestCase):
    def setUp(self):
        self.world = self.example_cluster(**HOOKS)
        self.converge()

    def converge(self, seconds=10):
        self.world.run(seconds)
        assert_that(list(state_hook_mismatches(self.world)), empty())

    def test_starting_node_runs_on_release_for_what_it_does_not_hold(self):
        expected = {("ip", ONE): "acquire", ("ip", TWO): "release"}
        assert_that(self.world["flip"].hooks.state_calls, equal_to(expected))

    def test_remaining_owner_runs_on_acquire_last_after_a_split_brain(self):
        self.world["flip1"].freeze()
        self.world.run_until(lambda: self.world.last_acquirer["ip", TWO] == "flip", 10)
        self.world["flip1"].thaw()
        self.converge()
        assert_that(self.world.last_acquirer["ip", TWO], equal_to("flip1"))

    def test_slow_on_acquire_is_killed_when_the_resource_is_lost(self):
        """Otherwise it would finish after the next owner's hook."""
        world, machine = self.world, self.world["flip"]
        drain(world["flip1"])
        self.await_holdings(world, FLIP1_DOWN)
        usual, machine.hooks.duration = machine.hooks.duration, Uniform(5, 5)
        world.run(1)
        machine.hooks.duration = usual
        world["flip1"].running_node.parts.reconciler.failback.undrain(("ip",))
        world.fault("drain of flip1", began=False)
        self.converge()

    def test_stop_runs_on_release_for_every_resource(self):
        self.world["flip1"].leave()
        self.converge()
        assert_that(set(self.world["flip1"].hooks.state_calls.values()), equal_to({"release"}))

    def test_recorded_on_release_runs_for_a_resource_removed_while_down(self):
        machine = self.world["flip1"]
        machine.kill()
        machine.start(
            self.world.configuration_of("flip1", self.world.configure(system(data=[ONE])))
        )
        self.world.run(10)
        assert_that(machine.hooks.state_calls["ip", TWO], equal_to("release"))

    def test_failing_member_is_an_alarm_and_blocks_no_other_member(self):
        machine = self.world["flip1"]
        machine.faults.failing_hooks.add(("acquire", "b"))
        service = {"alive": "start", "down": "stop"}  # ordinary VIPs would move
        reconfigure(self.world, system(data=[["a", "b", "c"], ONE], **service, **HOOKS))
        self.world.run(60)
        assert_that(
            machine.hooks.state_calls, has_entries({("ip", one): "acquire" for one in "ac"})
        )
        assert_that(alarms(machine), has_entries("state-hook-failed", contains_string("for b (")))
        assert_that(sum("acquire b:" in line for line in self.world.history), less_than(9))
        machine.faults.failing_hooks.clear()
        self.converge(31)
        assert_that(alarms(machine), empty())

    def test_failing_on_release_delays_no_takeover_and_can_be_abandoned(self):
        machine = self.world["flip1"]
        machine.faults.failing_hooks.add(("release", TWO))
        control = commands(machine.running_node, None)
        drain(machine)
        self.await_holdings(self.world, FLIP1_DOWN, 0.5)
        self.world.run(2)
        assert_that(list(alarms(machine)), equal_to(["state-hook-failed"]))
        control["release"]({"system": "ip", "datum": TWO, "force": True})
        assert_that(alarms(machine), empty())

    def test_late_on_release_of_a_renamed_system_repeats_on_acquire(self):
        world, renamed = self.world, system(**HOOKS)
        renamed["cluster"]["system"] = {"vip": renamed["cluster"]["system"]["ip"]}
        for id in ("flip", "flip1"):
            renamed["servers"][id]["systems"] = ["vip"]
        world["flip1"].faults.failing_hooks.add(("release", TWO))
        reconfigure(world, renamed)
        world.run(3)
        world["flip1"].faults.failing_hooks.clear()
        self.converge()
        calls = [line for line in world.history if "flip1: " in line and f"{TWO}: success" in line]
        assert_that(calls[-1], contains_string("acquire"))


@quick
class LocalMoveTests(ClusterTestCase):
    """The events from which a notify program infers what its node holds."""

    def moves(self, journal, after):
        return [
            (event.kind, about.members or about.data, about.source, about.target, about.reason)
            for event in journal.events_after(after, 999)
            if event.kind in ("taken", "released")
            for about in (event.about,)
        ]

    def begin(self, **settings):
        world = self.example_cluster(**settings)
        world.run(5)
        journal = world["flip1"].running_node.journal
        newest = journal.newest_event
        return world, lambda: self.moves(journal, newest)

    def test_handover_is_reported_as_one_event(self):
        world, moves = self.begin()
        drain(world["flip1"])
        world.run(10)
        assert_that(moves(), equal_to([("taken", (TWO,), "flip1", "flip", "drained")]))

    def test_resource_kept_after_a_stall_is_reported_as_reannounced(self):
        world, moves = self.begin()
        world["flip1"].freeze()
        world.run(2 * DETECTION)
        world["flip1"].thaw()
        world.run(10)
        assert_that(moves()[-1], equal_to(("taken", (TWO,), "flip1", "flip1", "reannounced")))

    def test_release_without_a_next_owner_is_reported(self):
        world, moves = self.begin(check={"tcp": "127.0.0.1:80"}, all_unfit="release")
        for id in ("flip", "flip1"):
            world[id].faults.checks.fails.add("ip")
            world.fault(f"checks fail on {id}")
            world.run(15)
        kind, members, *rest = moves()[-1]
        assert_that(
            (kind, set(members), *rest), equal_to(("released", {ONE, TWO}, "flip1", None, "check"))
        )

    def test_last_owner_to_stop_reports_its_releases(self):
        world, _ = self.begin()
        world["flip"].leave()
        world.run(5)
        events = []
        world["flip1"].running_node.parts.events.follow(events.append)
        world["flip1"].leave()
        world.run(5)
        (about,) = [event.about for event in events if event.kind == "released"]
        assert_that((set(about.data), about.reason), equal_to(({ONE, TWO}, "stopped")))

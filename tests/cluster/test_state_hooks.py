"""`on_acquire`, `on_release`, and the move events about the local node, in the simulator."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, less_than

from flip.control.commands import commands
from flip.simulation.distributions import Uniform
from flip.simulation.invariants.state_hooks import state_hook_mismatches
from tests.cluster.case import DETECTION, FLIP1_DOWN, ONE, TWO, ClusterTestCase, system

HOOKS = {"on_acquire": "acquire", "on_release": "release"}


def alarms(machine):
    return {alarm.code: alarm.message for alarm in machine.running_node.parts.alarms.active()}


def drain(machine):
    machine.running_node.parts.reconciler.failback.drain(("ip",))
    machine.world.fault(f"drain of {machine.id}")


def reconfigure(world, description):
    for id in world.machines:
        world.reload(id, world.configure(description))


class StateHookTests(ClusterTestCase):
    def setUp(self):
        self.world = self.story(**HOOKS)
        self.converge()

    def converge(self, seconds=10):
        self.world.run(seconds)
        assert_that(list(state_hook_mismatches(self.world)), empty())

    def test_initial_state(self):
        """A starting node is also told what it does not hold."""
        expected = {("ip", ONE): "acquire", ("ip", TWO): "release"}
        assert_that(self.world["flip"].state_calls, equal_to(expected))

    def test_split_brain(self):
        """The node that keeps the resource is called again, after the one that lost it."""
        self.world["flip1"].freeze()
        self.world.run_until(lambda: self.world.last_acquirer["ip", TWO] == "flip", 10)
        self.world["flip1"].thaw()
        self.converge()
        assert_that(self.world.last_acquirer["ip", TWO], equal_to("flip1"))

    def test_slow_acquire(self):
        """It is killed when the resource is lost, or it would finish after the next owner's."""
        world, machine = self.world, self.world["flip"]
        drain(world["flip1"])
        self.await_holdings(world, FLIP1_DOWN)
        usual, machine.hook_time = machine.hook_time, Uniform(5, 5)
        world.run(1)
        machine.hook_time = usual
        world["flip1"].running_node.parts.reconciler.failback.undrain(("ip",))
        world.fault("drain of flip1", began=False)
        self.converge()

    def test_stop(self):
        self.world["flip1"].leave()
        self.converge()
        assert_that(set(self.world["flip1"].state_calls.values()), equal_to({"release"}))

    def test_removed_while_killed(self):
        """The recorded program releases what the configuration no longer has."""
        machine = self.world["flip1"]
        machine.kill()
        machine.start(
            self.world.configuration_of("flip1", self.world.configure(system(data=[ONE])))
        )
        self.world.run(10)
        assert_that(machine.state_calls["ip", TWO], equal_to("release"))

    def test_failure(self):
        """A failing member is an alarm until it succeeds, and blocks no other member."""
        machine = self.world["flip1"]
        machine.failing.add(("acquire", "b"))
        reconfigure(self.world, system(data=[["a", "b", "c"], ONE], **HOOKS))
        self.world.run(60)
        assert_that(machine.state_calls, has_entries({("ip", one): "acquire" for one in "ac"}))
        assert_that(alarms(machine), has_entries("state-hook-failed", contains_string("for b (")))
        assert_that(sum("acquire b:" in line for line in self.world.history), less_than(9))
        machine.failing.clear()
        self.converge(31)
        assert_that(alarms(machine), empty())

    def test_failing_release(self):
        """It delays no takeover, and an operator can abandon it."""
        machine = self.world["flip1"]
        machine.failing.add(("release", TWO))
        control = commands(lambda: machine.running_node.parts, None)
        drain(machine)
        self.await_holdings(self.world, FLIP1_DOWN, 0.5)
        self.world.run(2)
        assert_that(list(alarms(machine)), equal_to(["state-hook-failed"]))
        control["release"]({"system": "ip", "datum": TWO, "force": True})
        assert_that(alarms(machine), empty())

    def test_renamed_system(self):
        """A late release under the old name is followed by another acquire under the new one."""
        world, renamed = self.world, system(**HOOKS)
        renamed["cluster"]["system"] = {"vip": renamed["cluster"]["system"]["ip"]}
        for id in ("flip", "flip1"):
            renamed["servers"][id]["systems"] = ["vip"]
        world["flip1"].failing.add(("release", TWO))
        reconfigure(world, renamed)
        world.run(3)
        world["flip1"].failing.clear()
        self.converge()
        calls = [line for line in world.history if "flip1: " in line and f"{TWO}: success" in line]
        assert_that(calls[-1], contains_string("acquire"))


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
        world = self.story(**settings)
        world.run(5)
        journal = world["flip1"].running_node.journal
        newest = journal.newest_event
        return world, lambda: self.moves(journal, newest)

    def test_handover(self):
        """An ordinary move remains one event."""
        world, moves = self.begin()
        drain(world["flip1"])
        world.run(10)
        assert_that(moves(), equal_to([("taken", (TWO,), "flip1", "flip", "drained")]))

    def test_kept_after_stall(self):
        world, moves = self.begin()
        world["flip1"].freeze()
        world.run(2 * DETECTION)
        world["flip1"].thaw()
        world.run(10)
        assert_that(moves()[-1], equal_to(("taken", (TWO,), "flip1", "flip1", "reannounced")))

    def test_no_next_owner(self):
        world, moves = self.begin(check={"tcp": "127.0.0.1:80"}, all_unfit="release")
        for id in ("flip", "flip1"):
            world[id].ailing.fails.add("ip")
            world.fault(f"checks fail on {id}")
            world.run(15)
        kind, members, *rest = moves()[-1]
        assert_that(
            (kind, set(members), *rest), equal_to(("released", {ONE, TWO}, "flip1", None, "check"))
        )

    def test_last_to_stop(self):
        world, _ = self.begin()
        world["flip"].leave()
        world.run(5)
        events = []
        world["flip1"].running_node.parts.events.follow(events.append)
        world["flip1"].leave()
        world.run(5)
        (about,) = [event.about for event in events if event.kind == "released"]
        assert_that((set(about.data), about.reason), equal_to(({ONE, TWO}, "stopped")))

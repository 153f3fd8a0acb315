"""The adapters of the simulator and the guard, called as programs for old releases call them."""

import signal
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, empty, equal_to, has_item, has_length, is_not
from twisted.internet.defer import Deferred
from twisted.internet.protocol import ClientFactory, Factory, Protocol
from twisted.trial.unittest import SynchronousTestCase

from flip.config import Problem
from flip.consensus.applier import Configurable
from flip.consensus.revision import first, shared
from flip.guard.interface import Deadline
from flip.guard.messages import Run
from flip.kernel.interface import Address
from flip.programs.call import Hook, HookCall
from flip.simulation.distributions import Uniform
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.schedules import Schedule
from flip.simulation.world import World
from tests.interfaces import verify
from tests.simulation.guarded import DESCRIPTION

POINT = ("ip", "a")
VIP = Address("eth0", "10.0.0.100", 32)
SYSTEM = {"provider": "address", "type": "shard", "config": {"interface": "eth0"}, "data": [VIP.ip]}
ADDRESSES = DESCRIPTION | {"cluster": {"config": {}, "system": {"ip": SYSTEM}}}


def simulation(name):
    return import_module(f"flip.simulation.{name}")


def guard(name):
    return import_module(f"flip.holdings.guard.{name}")


def call(event):
    return HookCall(
        hook=Hook(event, (event,)),
        event=event,
        system="ip",
        datum="a",
        config="{}",
        node="one",
        timeout=1.0,
        members=("a",),
    )


class WorldTestCase(SynchronousTestCase):
    def world(self, description=DESCRIPTION, **options):
        world = World(description, 3, **options)
        self.addCleanup(world.close)
        return world


class ObserverTests(WorldTestCase):
    """Observers whose `stepped` takes the world."""

    def test_an_override_gets_the_world_and_may_pass_it_on(self):
        seen = []

        class Truth(simulation("invariants.truth").Truth):
            def stepped(self, world):
                super().stepped(world)
                seen.append(world)

        world = self.world()
        world.observe(Truth(world))
        world.observers.add(Truth(world))
        world.schedule(1, lambda: None)
        world.run(2)
        assert_that(seen, equal_to([world, world]))

    def test_a_current_override_accepts_the_world_and_the_time(self):
        seen = []

        class Current(simulation("observer").Observer):
            def stepped(self, now):
                seen.append(now)

        world = self.world()
        world.run(2)
        Current().stepped(world)
        Current().stepped(world=world)
        Current().stepped(now=2.0)
        observers = simulation("observer").Observers()
        observers.add(Current())
        observers.stepped[0](world)
        assert_that(seen, equal_to([2.0] * 4))

    def test_the_world_steps_current_observers_without_a_wrapper(self):
        world = self.world()
        world.observe(GroundTruth(world))
        self.assertIs(world.observers.stepped[0].__func__, GroundTruth.stepped.current)

    def test_the_world_reports_hooks(self):
        world = self.world()
        neighbours = simulation("invariants.owners").Neighbours(world)
        world.observe(neighbours)
        world.hook_started(world["one"], call("alive"))
        assert_that(neighbours.pointing, equal_to({POINT: "one"}))
        world.hook_ended(world["two"], call("alive"), good=True)
        assert_that(neighbours.pointing, equal_to({POINT: "two"}))


class WorldTests(WorldTestCase):
    """The world and its parts."""

    def test_checked_decides_whether_invariants_observe(self):
        assert_that(self.world(checked=True).observers.stepped, is_not(empty()))
        assert_that(self.world(checked=False).observers.stepped, empty())

    def test_rest_is_reached_within_patience(self):
        world, module = self.world(), simulation("invariants.rest")
        rest, patience = module.Rest(world), module.Patience(world)
        self.assertFalse(rest.reached())
        world.start()
        world.run_until(rest.reached, 60)
        self.assertFalse(patience.over())

    def test_rest_refuses_a_world_that_ran_without_invariants(self):
        world = self.world()
        world.start()
        self.assertRaises(ValueError, simulation("invariants.rest").Rest, world)

    def test_rehearse_takes_the_hook_time_by_position(self):
        rehearse, schedule = simulation("rehearsal").rehearse, Schedule(DESCRIPTION, 1, 12, ())
        slow = Uniform(0.5, 0.6)
        assert_that(
            rehearse(schedule, slow).answers, equal_to(rehearse(schedule, hook_time=slow).answers)
        )

    def test_only_mistrust_cannot_happen(self):
        self.assertFalse(simulation("faults.beliefs").Mistrust.can_happen)
        self.assertTrue(simulation("faults.processes").Kill.can_happen)

    def test_connect_tcp_connects_once(self):
        world, accepted = self.world(), []
        server = Factory.forProtocol(lambda: accepted.append(True) or Protocol())
        world["two"].spawn("server").listenTCP(80, server, interface="10.0.0.2")
        client = ClientFactory.forProtocol(Protocol)
        world.network.connect_tcp(world["one"].spawn("client"), ("10.0.0.2", 80), client, 5)
        world.run(10)
        assert_that(accepted, has_length(1))

    def test_the_segment_carries_announcements_and_answers(self):
        world = self.world(ADDRESSES, checked=True)
        world.segment.strangers[VIP.ip] = "02:00:00:00:00:09"
        segment = simulation("segment").Segment(world)
        replies = [mac for _, mac in segment.answers(world["one"], VIP.ip)]
        assert_that(replies, equal_to(["02:00:00:00:00:09"]))
        segment.announce(world["two"], VIP)
        assert_that(world.invariants.neighbours.pointing, equal_to({("ip", VIP.ip): "two"}))

    def test_a_placement_follows_its_machine(self):
        world, links = self.world(ADDRESSES), []
        machine = world["one"]
        world.observers.link_changed.append(lambda *event: links.append(event))
        placement = simulation("placement").Placement(machine, machine.config)
        placement.assigned(VIP, None)
        assert_that(machine.held(), equal_to({VIP.ip}))
        placement.vanished(VIP)
        assert_that(machine.held(), empty())
        placement.link_changed("eth0", None)
        assert_that(links, equal_to([(machine, "eth0", False)]))

    def test_a_daemon_joins_the_other_nodes(self):
        for description, share in (DESCRIPTION, {"a"}), (ADDRESSES, {VIP.ip}):
            world = self.world(description)
            machine = world["one"]
            daemon = simulation("daemon").Daemon(
                machine, machine.config, machine.spawn("flip"), machine.disk.mount(), 1, self.fail
            )
            daemon.start()
            world.start("arbiter")
            world.run_until(lambda machine=machine, share=share: machine.held() >= share, 60)
            machine.end("flip")
            daemon.end()

    def test_daemon_with_three_arguments_is_a_node(self):
        machine = self.world(DESCRIPTION)["one"]
        node = simulation("daemon").Daemon(machine, machine.spawn("flip"), life=1)
        assert_that((node.config.id, node.fingerprint == ""), equal_to(("one", False)))

    def test_a_file_examines_and_follows_revisions(self):
        world, adopted = self.world(), []
        world.start()
        world.await_served("one", {"a"}, 30)
        file = simulation("agreed").SimulatedFile(
            DESCRIPTION,
            "one",
            world.configure,
            adopted.append,
            lambda config: [import_module("flip.config.places").Misfit(("servers",), "too soon")],
            lambda: world["one"].node.parts.reconciler,
        )

        def result(method, **changes):
            revision = first(shared(DESCRIPTION) | changes, {id: id for id in world.machines})
            return self.successResultOf(Deferred.fromCoroutine(method(revision)))

        assert_that(result(file.examine), empty())
        assert_that(result(file.examine, quorum=9), is_not(empty()))
        assert_that(result(file.timely), equal_to((str(Problem("servers", "too soon")),)))
        verify(file, Configurable)
        file.reannounce()
        result(file.follow)
        assert_that([config.revision for config in adopted], equal_to([1]))
        file.retire(retired=True)
        world.await_served("one", set(), 30)
        file.retire(retired=False)
        world.await_served("one", {"a"}, 60)


class GuardTests(WorldTestCase):
    """The guard, on a simulated machine."""

    def setUp(self):
        self.cluster = self.world()
        self.machine = self.cluster["one"]
        self.reactor = self.machine.spawn("flip")
        self.processes = []

    def connect(self, received=lambda report: None, lost=lambda: None):
        process = simulation("guard").GuardProcess(self.machine, self.reactor, received, lost)
        self.processes.append(process)
        return process

    def acquire(self, remote):
        remote.start()
        remote.arm({POINT: Deadline(self.reactor.seconds() + 3, call("down"))})
        done = remote.run(call("alive"))
        self.cluster.run(1)
        self.successResultOf(done)
        assert_that(self.machine.held(), equal_to({"a"}))

    def test_the_next_guard_releases_for_a_frozen_one(self):
        remote = guard("daemon").RemoteGuard(self.reactor, self.connect, 1.0)
        self.acquire(remote)
        self.machine.freeze_guard()
        remote.arm({POINT: Deadline(self.reactor.seconds() + 2, call("down"))})
        self.assertTrue(self.processes[0].frozen)
        self.cluster.await_served("one", set(), 2.5)
        assert_that([one.alive for one in self.processes], equal_to([False, True]))

    def test_guard_of_accepts_both_signatures(self):
        guard_of, machine = simulation("guard").guard_of, self.machine
        self.assertIsNotNone(guard_of(machine, self.reactor, SimulatedHooks(machine, self.reactor)))
        self.acquire(guard_of(machine, machine.config, self.reactor))

    def test_a_guard_exits_after_its_daemon(self):
        process = self.connect()
        process.daemon_ended()
        self.cluster.run(1)
        self.assertFalse(process.alive)

    def test_down_survives_its_guard_but_not_a_power_loss(self):
        for silently, held in (False, set()), (True, {"a"}):
            self.machine.serve(POINT, "a")
            process = self.connect()
            hooks = simulation("guard").GuardedHooks(self.machine, process)
            hooks.start(1, call("down"), 1.0)
            process.end(silently=silently)
            self.cluster.run(1)
            assert_that(self.machine.held(), equal_to(held))

    def test_launch_records_a_surviving_hook_for_the_next_guard(self):
        turn, process, reports = simulation("guard").MachineTurn, self.connect(), []
        watch = guard("watch").Watch(turn(self.machine, process))
        self.assertTrue(watch.take(0, self.fail))
        running = guard("running").Running(1, call("down"), 0, [Run(7, call("down"))])
        hooks = simulation("guard").GuardedHooks(self.machine, process)
        guard("launch").launch(running, running.proceed(0), hooks, watch, reports.append)
        assert_that([report.number for report in reports], equal_to([7]))
        process.end()
        successor = guard("watch").Watch(turn(self.machine, owner=self.connect()))
        self.assertTrue(successor.take(0, self.fail))
        assert_that(successor.haunted(POINT), equal_to(running.limit))
        self.assertIsNone(turn(self.machine, "flip").take())

    def test_press_escalates_when_due(self):
        module = guard("running")
        running = module.Running(1, call("down"), 0, [])
        running.proceed(0)
        assert_that(running.pressed, equal_to(module.Press.NOTHING))
        assert_that(
            [(running.due, running.press(), running.pressed) for _ in range(3)],
            equal_to(
                [
                    (0.75, signal.SIGTERM, module.Press.TERMINATED),
                    (1.0, signal.SIGKILL, module.Press.KILLED),
                    (2.0, None, module.Press.GIVEN_UP),
                ]
            ),
        )
        assert_that(running.verdict.split(), has_item("killed"))

    def test_down_survives_a_forked_guard(self):
        for starter in guard("forked").ForkedHooks, guard("running").Hooks:
            self.assertTrue(starter.survives(None, "down"))

    def test_the_lock_file_returns_time_limits(self):
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        path = Path(directory.name) / "guard"
        path.write_text('0\n[5.0, "ip", "a"]\n')
        one, two = (guard("turn").FileTurn(str(path), self.fail) for _ in range(2))
        self.addCleanup(one.give_up)
        assert_that(one.take(), equal_to({POINT: 5.0}))
        self.assertIsNone(two.take())

"""A node whose host lacks a program that the committed revision names."""

import json
from functools import partial

from hamcrest import assert_that, contains_string, empty, equal_to, has_key, is_, is_not
from twisted.internet.defer import Deferred

from flip.monitoring.reports.status import status
from flip.node.reconfiguration.restart_command import served_systems
from flip.simulation.machine import Machine
from flip.simulation.resources import ActiveResources
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.steps import await_end
from tests.support.marks import slow
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    renamed,
    with_data,
    with_system,
)

MARKS = [slow]

IDS = ("n0", "n1", "n2")
DATA = ["d0", "d1", "d2"]


class MissingProgramTests(ReconfigurationCase):
    def lacking(self, setting, *ids, **settings):
        """Start a cluster, then restart some nodes without the program of a setting."""
        world = self.running(with_system(larger(3, 3), **{setting: "old"}, **settings))
        for id in ids:
            world[id].leave()
        world.run(5)
        for id in ids:
            world[id].faults.lacks.add("old")
            self.restart(id)
        world.run(5)
        return world

    def test_node_is_ineligible_until_the_program_appears(self):
        for setting in ("alive", "down", "verify", "on_acquire"):
            world = self.lacking(setting, "n2")
            assert_that(self.alarms("n2")["program-missing"], contains_string(f"ip.{setting}"))
            assert_that((holdings(world)["n2"], self.served()), equal_to((set(), DATA)))
            world["n2"].faults.lacks.clear()
            world.run_until(lambda world=world: bool(holdings(world)["n2"]), 10)
            assert_that(self.alarms("n2"), is_not(has_key("program-missing")))

    def test_node_still_counts_for_failover_leases_and_changes(self):
        for exclusive in (False, True):
            world = self.lacking("down", "n2", exclusive=exclusive)
            world["n1"].reboot()
            world.run_until(lambda world=world: len(holdings(world)["n0"]) == 3, 20)
            answer = self.apply(self.file | {"max_packet": 1000})
            assert_that(self.node("n2").config.revision, equal_to(answer["revision"]))

    def test_nothing_is_acquired_without_a_down_program_until_a_reload(self):
        for exclusive in (False, True):
            world = self.lacking("down", *IDS, exclusive=exclusive)
            assert_that(self.served(), empty())
            self.reload("n0", with_system(self.file, down="new"))
            world.run(10)
            assert_that([len(held) for held in holdings(world).values()], equal_to([1] * 3))
            assert_that([self.alarms(id) for id in IDS], equal_to([{}] * 3))

    def test_fixing_the_path_or_the_host_releases_nothing(self):
        for ids, moved in ((IDS, True), (["n2"], True), (["n2"], False)):
            world = self.running(with_system(larger(3, 3), down="old"))
            for id in ids:
                world[id].kill()
                world[id].faults.lacks.add("old")
                world[id].start()
            world.run(5)
            changes = []
            for machine in world.machines.values():
                self.patch(machine.resources, "cease", partial(self.ceased, machine, changes))
            if moved:
                self.apply(with_system(self.file, down="new"))
            else:
                world["n2"].faults.lacks.clear()
            world.run(5)
            assert_that((changes, [self.alarms(id) for id in IDS]), equal_to(([], [{}] * 3)))

    def ceased(self, machine, changes, point, *members):
        if point in machine.resources.served:
            changes.append((machine.id, point))
        ActiveResources.cease(machine.resources, point, *members)

    def test_first_repaired_host_acquires_everything(self):
        """The failed attempts of its peers leave no claims."""
        for setting, exclusive in (("down", False), ("down", True), ("alive", False)):
            world = self.lacking(setting, *IDS, exclusive=exclusive)
            world["n1"].faults.lacks.clear()
            world.run_until(lambda world=world: len(holdings(world)["n1"]) == 3, 15)

    def leftover(self, **settings):
        """Let n2 return from a power loss without `down`, after its peers have taken over."""
        world = self.running(with_system(larger(3, 3), down="old", **settings))
        world["n2"].reboot()
        world.run(10)
        world["n2"].faults.lacks.add("old")
        self.restart("n2")
        return world

    def test_shutdown_completes_once_the_down_program_appears(self):
        world = self.running(with_system(larger(3, 3), down="old", exclusive=True))
        world["n2"].reboot()
        world["n2"].faults.lacks.add("old")
        self.restart("n2")
        world["n2"].leave()
        world.run(15)
        assert_that(world["n2"].node, is_not(None))
        world["n2"].faults.lacks.clear()
        await_end(world, world["n2"], 5)

    def test_leftover_is_reported_as_only_possibly_active(self):
        self.leftover()
        for id in IDS:
            troubles = {one["code"]: one["text"] for one in status(self.node(id).parts)["troubles"]}
            assert_that(troubles["split-brain"], contains_string("d2 may still be active on n2"))

    def test_leftover_does_not_prevent_a_restart(self):
        """A peer serves it, so neither the resource nor a lease can be lost."""
        world = self.running(with_system(larger(3, 3), exclusive=True))
        world["n2"].reboot()
        world.run(10)
        world["n2"].faults.failing_hooks.add(("down", "d2"))
        self.restart("n2")
        node = self.node("n2")
        assert_that(served_systems(node.parts.reconciler.claims()), empty())
        assert_that(self.result(Deferred.fromCoroutine(node.parts.restart.prepare())), is_(None))

    def test_leftover_blocks_no_handover_and_is_cleaned_up_later(self):
        for exclusive in (False, True):
            world = self.leftover(exclusive=exclusive)
            owner = next(id for id, held in holdings(world).items() if "d2" in held)
            world[owner].leave()
            world.run(5)
            assert_that(self.served(), equal_to(DATA))
            journal = self.node("n2").journal
            assert_that([one.datum for one in journal.held()], equal_to(["d2"]))
            self.result(self.node("n2").parts.reconciler.failback.drain())
            world["n2"].faults.lacks.clear()
            world.run(5)
            assert_that(journal.held(), empty())

    def test_leftover_is_not_claimed_after_a_restart_without_an_owner(self):
        world = self.leftover()
        owner = next(id for id, held in holdings(world).items() if "d2" in held)
        world["n2"].kill()
        world[owner].reboot()
        world.start("n2")
        world.run(10)
        assert_that(self.served(), equal_to(DATA))
        assert_that([one.datum for one in self.node("n2").journal.held()], equal_to(["d2"]))

    def test_first_revision_can_replace_a_missing_program(self):
        world = self.running(founded=False)
        for machine in world.machines.values():
            machine.faults.lacks.add(self.file["cluster"]["system"]["ip"]["alive"])
        assert_that(self.apply(with_system(self.file, alive="new"))["outcome"], equal_to("decided"))
        world.run(5)
        assert_that([self.served(), *map(self.alarms, IDS)], equal_to([DATA, {}, {}, {}]))

    def test_notify_script_missing_on_all_nodes_does_not_stop_serving(self):
        scripts = [{"name": "VI", "notify": "old"}]
        world = self.lacking("on_acquire", *IDS, keepalived_notify=scripts)
        assert_that(self.served(), equal_to(DATA))
        for id in IDS:
            world[id].faults.lacks.clear()
        world.run(15)
        for id in IDS:  # the penalty for a failing `on_acquire` lasts until then
            world[id].running_node.parts.acquire_failures.retry()
        world.run(1)
        assert_that([self.alarms(id) for id in IDS], equal_to([{}] * 3))

    def test_change_to_a_missing_program_is_refused_unless_forced(self):
        """If it is forced, the node hands over."""
        world = self.running()
        world["n2"].faults.lacks.add("new")
        changed = with_system(self.file, alive="new", down="new")
        assert_that(self.refused(self.apply, changed), contains_string("n2: cluster.system.ip"))
        self.apply(changed, force=True)
        world.run(5)
        assert_that((holdings(world)["n2"], self.served()), equal_to((set(), DATA)))


class ReplacedProgramTests(ReconfigurationCase):
    """The `down` program under which n2 acquired d2 is deleted before it has run."""

    def changes(self, **settings):
        """Yield a file, and each successor of it that requires a release and has a new program."""
        file = with_system(larger(3, 3), down="old", **settings)
        new = with_system(file, down="new")
        yield file, renamed(new)
        yield file, with_system(new, config={"port": 2})
        yield file, with_data(new, "d0", ["d1", "d2"])

    def crash(self, how=Machine.kill):
        """Stop n2 without running `down`, and delete that program."""
        how(self.world["n2"])
        self.world["n2"].faults.lacks.add("old")
        self.world.run(4)

    def assert_recovered(self):
        self.world.run(8)
        assert_that([self.alarms(id) for id in IDS], equal_to([{}] * 3))
        assert_that(len(self.served()), equal_to(len({*self.served()})))
        assert_that(self.node("n2").parts.reconciler.holds_outdated, is_(False))

    def test_node_stopped_during_the_change_releases_with_the_new_program(self):
        for file, changed in (*self.changes(), next(self.changes(exclusive=True))):
            self.running(file)
            self.crash()
            self.apply(changed, force=True)
            self.restart("n2")
            self.assert_recovered()

    def test_running_node_releases_with_the_new_program(self):
        for file, changed in self.changes():
            self.running(file)["n2"].faults.lacks.add("old")
            self.apply(changed, force=True)
            self.assert_recovered()

    def test_node_started_with_the_new_file_releases_with_the_new_program(self):
        file, changed = next(self.changes())
        self.running(file, founded=False)
        self.crash()
        self.apply(changed)
        self.restart("n2", changed)
        self.assert_recovered()

    def test_pending_cleanup_uses_the_new_program(self):
        """The node had yielded its claim to a peer before the change."""
        for file, changed in self.changes():
            self.running(file)
            self.crash(Machine.reboot)
            self.restart("n2")
            self.apply(changed, force=True)
            self.assert_recovered()

    def test_forced_release_clears_a_pending_cleanup(self):
        file, changed = next(self.changes())
        self.running(file)
        self.crash(Machine.reboot)
        self.restart("n2")
        self.world["n2"].faults.lacks.add("new")
        self.apply(changed, force=True)
        self.node("n2").parts.reconciler.force_release("ip", "d2")
        self.world.run(1)
        assert_that(self.node("n2").journal.held(), empty())

    def test_resource_without_a_successor_waits_for_the_old_program(self):
        file, changed = next(self.changes())
        for restarted in (False, True):
            world = self.running(file)
            self.crash(Machine.reboot if restarted else Machine.kill)
            if restarted:
                self.restart("n2")
                self.apply(with_system(file, delay=60))  # the missing program's path outlasts this
            self.apply(json.loads(json.dumps(changed).replace('"d2"', '"d3"')), force=True)
            if not restarted:
                self.restart("n2")
            world.run(5)
            assert_that(self.node("n2").parts.reconciler.holds_outdated, is_(True))
            world["n2"].faults.lacks.clear()
            self.assert_recovered()
            assert_that(self.served(), equal_to(["d0", "d1", "d3"]))

"""A node whose host lacks a program that the committed revision names."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_key, is_, is_not
from twisted.internet.defer import Deferred

from flip.monitoring.status import status
from flip.reconfiguration.restart_command import served_systems
from tests.cluster.case import holdings, larger
from tests.reconfiguration.case import ReconfigurationCase, with_system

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
            world[id].lacks.add("old")
            self.restart(id)
        world.run(5)
        return world

    def test_ineligible_until_it_appears(self):
        for setting in ("alive", "down", "verify", "on_acquire"):
            world = self.lacking(setting, "n2")
            assert_that(self.alarms("n2")["program-missing"], contains_string(f"ip.{setting}"))
            assert_that((holdings(world)["n2"], self.served()), equal_to((set(), DATA)))
            world["n2"].lacks.clear()
            world.run_until(lambda world=world: bool(holdings(world)["n2"]), 10)
            assert_that(self.alarms("n2"), is_not(has_key("program-missing")))

    def test_votes_and_catches_up(self):
        """It completes the majority for a failover, for leases, and for an unrelated change."""
        for exclusive in (False, True):
            world = self.lacking("down", "n2", exclusive=exclusive)
            world["n1"].reboot()
            world.run_until(lambda world=world: len(holdings(world)["n0"]) == 3, 20)
            answer = self.apply(self.file | {"max_packet": 1000})
            assert_that(self.node("n2").config.revision, equal_to(answer["revision"]))

    def test_moved_while_all_were_stopped(self):
        """All start and activate nothing that they could not release; a reload repairs it."""
        for exclusive in (False, True):
            world = self.lacking("down", *IDS, exclusive=exclusive)
            assert_that(self.served(), empty())
            self.reload("n0", with_system(self.file, down="new"))
            world.run(10)
            assert_that([len(held) for held in holdings(world).values()], equal_to([1] * 3))
            assert_that([self.alarms(id) for id in IDS], equal_to([{}] * 3))

    def test_one_host_is_repaired(self):
        """The attempts of the others leave no claim in its way."""
        for setting, exclusive in (("down", False), ("down", True), ("alive", False)):
            world = self.lacking(setting, *IDS, exclusive=exclusive)
            world["n1"].lacks.clear()
            world.run_until(lambda world=world: len(holdings(world)["n1"]) == 3, 15)

    def leftover(self, **settings):
        """Let n2 return from a power loss without `down`, after its peers have taken over."""
        world = self.running(with_system(larger(3, 3), down="old", **settings))
        world["n2"].reboot()
        world.run(10)
        world["n2"].lacks.add("old")
        self.restart("n2")
        return world

    def test_appears_during_the_shutdown(self):
        world = self.running(with_system(larger(3, 3), down="old", exclusive=True))
        world["n2"].reboot()
        world["n2"].lacks.add("old")
        self.restart("n2")
        world["n2"].leave()
        world.run(15)
        assert_that(world["n2"].node, is_not(None))
        world["n2"].lacks.clear()
        world.await_end(world["n2"], 5)

    def test_leftover_is_no_proof_of_a_second_owner(self):
        self.leftover()
        for id in IDS:
            troubles = {one["code"]: one["text"] for one in status(self.node(id).parts)["troubles"]}
            assert_that(troubles["split-brain"], contains_string("d2 may still be active on n2"))

    def test_leftover_does_not_prevent_a_restart(self):
        """A peer serves it, so neither the resource nor a lease can be lost."""
        world = self.running(with_system(larger(3, 3), exclusive=True))
        world["n2"].reboot()
        world.run(10)
        world["n2"].failing.add(("down", "d2"))
        self.restart("n2")
        node = self.node("n2")
        assert_that(served_systems(node.parts.reconciler.claims()), empty())
        assert_that(self.result(Deferred.fromCoroutine(node.restart.prepare())), is_(None))

    def test_leftover_blocks_no_handover(self):
        """It stays on record, and is cleaned up when the program is back."""
        for exclusive in (False, True):
            world = self.leftover(exclusive=exclusive)
            owner = next(id for id, held in holdings(world).items() if "d2" in held)
            world[owner].leave()
            world.run(5)
            assert_that(self.served(), equal_to(DATA))
            journal = self.node("n2").journal
            assert_that([one.datum for one in journal.held()], equal_to(["d2"]))
            self.result(self.node("n2").parts.reconciler.failback.drain())
            world["n2"].lacks.clear()
            world.run(5)
            assert_that(journal.held(), empty())

    def test_notify_script(self):
        """If no node has it, they serve all the same, and it is told their roles once it exists."""
        scripts = [{"name": "VI", "notify": "old"}]
        world = self.lacking("on_acquire", *IDS, keepalived_notify=scripts)
        assert_that(self.served(), equal_to(DATA))
        for id in IDS:
            world[id].lacks.clear()
        world.run(15)
        assert_that([self.alarms(id) for id in IDS], equal_to([{}] * 3))

    def test_review(self):
        """A change that introduces a missing program is refused; if forced, the node hands over."""
        world = self.running()
        world["n2"].lacks.add("new")
        changed = with_system(self.file, alive="new", down="new")
        assert_that(self.refused(self.apply, changed), contains_string("n2: cluster.system.ip"))
        self.apply(changed, force=True)
        world.run(5)
        assert_that((holdings(world)["n2"], self.served()), equal_to((set(), DATA)))

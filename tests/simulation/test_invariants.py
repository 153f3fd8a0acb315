"""Invariants that no rule of flip alone keeps: each notices what it is there for."""

from __future__ import annotations

from copy import deepcopy
from pathlib import Path
from typing import Any

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    greater_than_or_equal_to,
    matches_regexp,
)
from twisted.trial.unittest import SynchronousTestCase

import flip.reconciler.situations
from flip.membership.detector import rotation
from flip.membership.health import WORST
from flip.programs.call import Hook, HookCall
from flip.reconciler.decision import Step
from flip.reconciler.resource_table import Holding
from flip.simulation.distributions import Uniform
from flip.simulation.invariants.claims import BreakBeforeMake
from flip.simulation.invariants.convergence import Convergence, ConvergenceLimit
from flip.simulation.invariants.detection import SLACK
from flip.simulation.invariants.owners import SCHEDULING, Exclusive
from flip.simulation.invariants.queues import queueing
from flip.simulation.invariants.served import Served
from flip.simulation.invariants.truth import CALLS, PACE, GroundTruth
from flip.simulation.machine import HOOK_TIME, Machine
from flip.simulation.playback import rehearse
from flip.simulation.schedules import Schedule, play
from flip.simulation.world import Violation, World
from flip.wire.claims import Phase
from tests.cluster.case import (
    ALL_ACTIVE,
    FLIP1_DOWN,
    ONE,
    STORY,
    TWO,
    ClusterTestCase,
    holdings,
    system,
)
from tests.simulation.rules_off import switched_off


class InvariantTests(ClusterTestCase):
    """What is made wrong by hand is found."""

    def setUp(self) -> None:
        """The story, at rest."""
        self.world = self.story()

    def test_dead_heir(self) -> None:
        """To let go of something for a member that is long dead (K7)."""
        world = self.world
        world["flip1"].reboot()
        world.run(30)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        reconciler = world["flip"].running_node.parts.reconciler.systems["ip"]
        reconciler.owners[TWO] = "flip1"
        reconciler.holdings[TWO].phase = Phase.RELEASING
        with self.assertRaises(Violation) as caught:
            world["flip"].hook_started(self.call("down", TWO))
        assert_that(str(caught.exception), contains_string("to flip1, which has been dead"))

    def test_false_down(self) -> None:
        """Two vote against somebody who answers, which is refuted at once."""
        self.world.run(10)
        roster = self.world["flip"].running_node.parts.membership.roster
        roster.accuse("flip1", roster["flip1"].incarnation, ("flip", "flip2"))
        with self.assertRaises(Violation) as caught:
            self.world.run(1)
        self.flushLoggedErrors(Violation)  # to the roster, it was a subscriber's error
        assert_that(str(caught.exception), contains_string("FalseDown: flip declares flip1 down"))

    def test_overlap(self) -> None:
        """Two that reach each other and serve the same, for longer than allowed."""
        overlaps = self.invariants.overlaps
        overlaps.limit = 0.1
        self.world["flip"].serve(("ip", TWO))
        overlaps.stepped(self.world.now)
        self.world.agenda.now += 0.2
        with self.assertRaises(Violation) as caught:
            overlaps.stepped(self.world.now)
        assert_that(
            str(caught.exception), contains_string("have both served 192.168.0.2 for 0.200 s")
        )

    def test_overlap_slow(self) -> None:
        """What waits in a slow machine when it comes to know of another owner has to be made."""
        world, overlaps, slow = self.world, self.invariants.overlaps, self.world["flip"]
        self.patch(overlaps, "_known", lambda pair: True)
        slow.slowness = 0.01
        reactor = slow.reactor
        assert reactor is not None
        for _ in range(10):
            reactor.deliver(lambda: None)
        slow.serve(("ip", TWO))
        overlaps.stepped(world.now)
        hooks = 2 * HOOK_TIME.longest + world.base.systems["ip"].delay
        assert_that(reactor.waiting, greater_than_or_equal_to(10))
        waits = (reactor.waiting + CALLS) * 0.01
        world.agenda.now += overlaps.truth.round_trip + hooks + waits
        overlaps.stepped(world.now)
        world.agenda.now += 2 * SCHEDULING
        with self.assertRaises(Violation) as caught:
            overlaps.stepped(world.now)
        assert_that(
            str(caught.exception), matches_regexp("both serve 192.168.0.2 .* after noticing")
        )

    def claim(self, phase: Phase) -> Machine:
        """Have flip claim the data point of flip1, and serve it."""
        machine = self.world["flip"]
        parts = machine.running_node.parts
        parts.reconciler.systems["ip"]._resource_table.claim(TWO, Holding(running="down"), phase)
        parts.membership.amend(claims=parts.reconciler.claims())
        machine.serve(("ip", TWO))
        return machine

    def test_overlap_releasing(self) -> None:
        """One says that it lets go, and serves on."""
        self.claim(Phase.RELEASING)
        with self.assertRaises(Violation) as caught:
            self.world.run(1)
        assert_that(
            str(caught.exception), matches_regexp("both serve 192.168.0.2 .* after noticing")
        )

    def test_both_begin(self) -> None:
        """To take what another one has, whatever was said to somebody a moment ago (R2)."""
        self.world.run(5)
        self.world.fault("drain flip1@0-1")
        self.patch(BreakBeforeMake, "_check_known_claims", lambda *args: None)
        machine = self.claim(Phase.TAKING)
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("alive", TWO))
        assert_that(str(caught.exception), contains_string(f"acquires {TWO} while flip1 serves it"))

    def test_forgotten(self) -> None:
        """What only a lost journal named, and no file does any more, nobody can remember."""
        machine = self.world["flip1"]
        fewer = self.world.configure(system(data=[ONE]))
        machine.kill()
        machine.lose_disk()
        machine.start(self.world.configuration_of("flip1", fewer))
        self.world.run(0.1)
        assert_that(TWO in machine.held(), equal_to(True))

    def test_lost_claim(self) -> None:
        """A machine that serves what its node does not claim."""
        self.world["flip"].serve(("ip", TWO))
        with self.assertRaises(Violation) as caught:
            self.world.run(1)
        assert_that(str(caught.exception), contains_string("serves 192.168.0.2 without a claim"))

    def test_rest(self) -> None:
        """All is well, and yet a penalty that ends will move something."""
        self.world.run(1)
        rest = Convergence(self.world, self.invariants.neighbours)
        assert_that(list(rest.missing()), empty())
        self.world["flip1"].running_node.parts.reconciler.eligibility.exclude("it flaps", 1.0)
        assert_that([*rest.missing()][-1], equal_to("flip1 is ineligible for ip: it flaps"))

    def test_patience(self) -> None:
        """Rest may be late while somebody waits by itself, and not for long after that."""
        world, eligibility = (
            self.world,
            self.world["flip1"].running_node.parts.reconciler.eligibility,
        )
        eligibility.exclude("it flaps", 20.0)
        began, patience = world.now, ConvergenceLimit(world, self.invariants.truth)
        world.run_until(patience.over, 60)
        expected = 20.0 + self.invariants.truth.settling
        assert_that(world.now - began, close_to(expected, 2 * PACE))

    def test_in_touch_alone(self) -> None:
        """A node that is cut off and never notices, where answers are quick (R1)."""
        config = self.world.base
        knows = rotation(config) + 6 * config.ping_timeout + SLACK
        assert_that(self.unnoticed(), close_to(knows, config.ping_timeout))  # at the next event

    def test_in_touch_late(self) -> None:
        """What was asked before a cut may be answered until its probe is over, by a slow clock."""
        config = self.world.base
        self.world["flip1"].drift = -0.05
        self.world.network.latency = Uniform(2.0, 2.0)
        self.world.fault("latency 2000ms")
        self.world.run(0.001)
        self.world.network.latency = Uniform(0.001, 0.001)
        knows = (rotation(config) + 8 * config.ping_timeout) / 0.95 + SLACK
        assert_that(self.unnoticed(), close_to(knows, config.ping_timeout))  # at the next event

    def unnoticed(self) -> float:
        """Cut off the owner of TWO, ill and heedless; seconds until that is found."""
        membership = self.world["flip1"].running_node.parts.membership
        membership.health.score = WORST
        self.patch(membership.quorum_tracker, "judge", lambda: False)
        self.world.cut(("flip1",), ("flip", "flip2"))
        began = self.world.now
        with self.assertRaises(Violation) as caught:
            self.world.run(20)
        assert_that(str(caught.exception), contains_string("Isolated: flip1 reports quorum"))
        found: float = caught.exception.at
        return found - began

    def test_takes_unsettled(self) -> None:
        """To begin to hold something before it has settled (R1)."""
        machine = self.unsettled(Phase.TAKING)
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("alive", TWO))
        assert_that(
            str(caught.exception),
            contains_string(f"Minority: flip1 acquires {TWO} although it is not ready"),
        )

    def test_takes_left(self) -> None:
        """To make live again what an earlier life left here is to take it (R1, R2)."""
        world, machine = self.world, self.world["flip1"]
        machine.kill()
        world.run_until(lambda: holdings(world)["flip"] == {ONE, TWO}, 12)
        machine.start()
        cluster_view = machine.running_node.parts.reconciler.cluster_view
        world.run_until(lambda: cluster_view.claims("ip", TWO) == {"flip": Phase.HELD}, 1)
        assert_that(machine.served, equal_to({("ip", TWO)}))
        for settled, text in (
            (False, f"acquires {TWO} although it is not ready"),
            (True, f"acquires {TWO}, which flip claims"),
        ):
            machine.running_node.parts.membership.quorum_tracker.settled = settled
            with self.assertRaises(Violation) as caught:
                machine.hook_started(self.call("alive", TWO))
            assert_that(str(caught.exception), contains_string(text))

    def test_keeps_unsettled(self) -> None:
        """To announce what it claims to hold breaks nothing, although nothing is here now."""
        machine = self.unsettled(Phase.HELD)
        machine.hook_started(self.call("alive", TWO))

    def test_ran_out(self) -> None:
        """An ordinary address that ran out is begun anew, whatever is claimed."""
        machine = self.unsettled(Phase.HELD)
        for lapsed in self.world.observers.lapsed:
            lapsed(machine, ("ip", TWO))
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("alive", TWO))
        assert_that(str(caught.exception), contains_string("although it is not ready"))

    def unsettled(self, phase: Phase) -> Machine:
        """The owner of TWO, which has not settled and does not serve it."""
        machine = self.world["flip1"]
        parts = machine.running_node.parts
        parts.membership.quorum_tracker.settled = False
        machine.cease(("ip", TWO))
        parts.reconciler.systems["ip"].holdings[TWO].phase = phase
        return machine

    def call(self, event: str, datum: str) -> HookCall:
        """One of flip's hooks."""
        return HookCall(Hook(event, (event,)), event, "ip", datum, "{}", "flip", 10.0, (datum,))

    def test_lapse(self) -> None:
        """To let go because nobody renewed a lease that nothing kept from being renewed (E8)."""
        schedule = Schedule.load(Path(__file__).parent.parent / "schedules" / "E8.json")
        with switched_off("E8"), self.assertRaises(Violation) as caught:
            play(schedule)
        self.flushLoggedErrors(Violation)
        assert_that(caught.exception.invariant, equal_to("LeaseStability"))

    def test_lapse_again(self) -> None:
        """A `down` that is tried again, long after the lease is over, lets go of nothing new."""
        faults = ("fail-hook flip/down@20", "kill flip1,flip2@25")
        found = rehearse(Schedule(exclusive_story(), 1, 60, faults))
        assert_that(found.answers.violation, equal_to(None))


class LastingTests(SynchronousTestCase):
    """What is wrong for long, whatever the nodes know of it."""

    def test_two(self) -> None:
        """Two serve the same, and do not know of each other."""
        world = World(STORY, 1)
        self.addCleanup(world.close)
        truth = GroundTruth(world)
        world.observe(truth)
        world.observe(Served(world, truth))
        world.start()
        world.run(5)
        world["flip"].serve(("ip", TWO))
        hooks = queueing(world.base.systems["ip"], world.machines.values())
        with self.assertRaises(Violation) as caught:
            world.run(truth.settling + hooks + 4 * PACE)
        told = f"Served: {TWO} of ip has been on both flip1 and flip"
        assert_that(str(caught.exception), contains_string(told))


class ExcuseTests(SynchronousTestCase):
    """What a machine serves without flip and guard makes two owners; with them it must not."""

    def test_restarted(self) -> None:
        """A restarted holder has let go after the time of its `down` hooks."""
        world = World(exclusive_story(), 1)
        self.addCleanup(world.close)
        truth = GroundTruth(world)
        exclusive = Exclusive(world, truth)
        world.observe(exclusive)
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE, 20)
        owner = world["flip1"]
        owner.kill_guard()
        owner.kill()
        owner.kill_guard()
        world["flip"].serve(("ip", TWO))
        world.run(1)
        assert_that(exclusive.unguarded, close_to(1.0, 0.1))
        self.patch(flip.reconciler.situations, "decide", lambda now: Step.REST)
        owner.start()
        began = world.now
        with self.assertRaises(Violation) as caught:
            world.run(20)
        assert_that(str(caught.exception), contains_string(f"flip and flip1 hold {TWO}"))
        timeout = world.base.systems["ip"].hook_timeout
        assert_that(world.now - began, greater_than_or_equal_to(2 * timeout))


def exclusive_story() -> dict[str, Any]:
    """The story, with an exclusive system."""
    story = deepcopy(STORY)
    story["cluster"]["system"]["ip"]["exclusive"] = True
    return story

"""Invariants of addresses and of standings: each notices what it is there for."""

from __future__ import annotations

from unittest.mock import patch

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than

from flip.addresses.maintainer import AddressMaintainer
from flip.addresses.repair import Repair
from flip.exclusive.lease import LeaseTerms
from flip.kernel.interface import AddAddress, Address
from flip.membership.roster import State
from flip.programs.call import Hook, HookCall
from flip.reconciler.failback import Failback
from flip.simulation.faults import schedule_faults
from flip.simulation.faults.hooks import FailHook
from flip.simulation.faults.operators import Drain
from flip.simulation.invariants.addresses import PUT_BACK, SLACK
from flip.simulation.invariants.convergence import Convergence
from flip.simulation.invariants.eligibility import NoNeedlessMove, diagnosis_bound
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.lifetimes import LATEST
from flip.simulation.machine import Machine
from flip.simulation.world import Violation, World
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState
from tests.cluster.case import ALL_ACTIVE, ONE, TWO, ClusterTestCase, at_rest, holdings, system
from tests.simulation.rule import nothing

LEASE = 3
CHECK = {"tcp": "127.0.0.1:80", "interval": 500, "timeout": 200, "rise": 1, "fall": 2}


def story(**settings: object) -> dict[str, object]:
    """The story with addresses that flip sets itself."""
    described = system(provider="address", **settings)
    for event in ("alive", "down"):
        del described["cluster"]["system"]["ip"][event]
    return described


def address(datum: str) -> Address:
    """A data point's, as it is put."""
    return Address("eth0", datum, 32)


class AddressInvariantTests(ClusterTestCase):
    """The story with addresses and a lease in the kernel, at rest."""

    def setUp(self) -> None:
        self.world = self.resting(kernel_lease=LEASE * 1000, wait_for_lease=True)

    def resting(self, **config: object) -> World:
        """A story, at rest."""
        world = self.cluster(story(config={"interface": "eth0", **config}))
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE, 12)
        world.run_until(lambda: at_rest(world), 12)
        return world

    def assert_broken(self, seconds: float, text: str) -> None:
        """A rule is broken within so much time."""
        with self.assertRaises(Violation) as caught:
            self.world.run(seconds)
        assert_that(str(caught.exception), contains_string(text))

    def test_never_lapses(self) -> None:
        """An address that stays although its daemon is dead for longer than the lease."""
        machine = self.world["flip1"]
        machine.kill()
        machine.stack.change(AddAddress(address(TWO), 2 * LEASE))
        self.world.run(LEASE + LATEST)
        self.assert_broken(2 * SLACK, f"flip1 still has ['{TWO}'] 4.1")

    def test_lapses(self) -> None:
        """One that the kernel removes breaks nothing."""
        self.world["flip1"].kill()
        self.world.run(LEASE + LATEST + 1)
        assert_that(self.world["flip1"].served, empty())

    def test_not_waited_for(self) -> None:
        """An address that is taken while a dead one still has it."""
        self.world["flip1"].kill()
        with self.assertRaises(Violation) as caught:
            self.world["flip"].stack.change(AddAddress(address(TWO)))
        assert_that(
            str(caught.exception), contains_string(f"flip acquires {TWO} while flip1 still has it")
        )

    def test_cut_off_before(self) -> None:
        """One that was down before it died was waited for while it ran."""
        self.world.cut(("flip1",), ("flip", "flip2"))
        self.world.run_until(lambda: self.world["flip"].state("flip1") is State.DOWN, 5)
        self.world["flip1"].kill()
        self.world["flip"].stack.change(AddAddress(address(TWO)))

    def test_regained(self) -> None:
        """An address that ran out while its node stood still, and is just put back."""
        machine = self.world["flip1"]
        machine.freeze()
        self.world.run(LEASE + LATEST)
        assert_that(machine.served, empty())
        with self.assertRaises(Violation) as caught:
            machine.stack.change(AddAddress(address(TWO)))
        assert_that(str(caught.exception), contains_string(f"flip1 restores expired {TWO}"))

    def test_not_put_back(self) -> None:
        """An address that somebody removes, and nobody puts back."""
        self.world = self.resting()  # without a lease, whose renewal would put it back
        with patch.object(Repair, "vanished", lambda self, address: None):
            self.world["flip1"].take_away(("ip", TWO))
            self.assert_broken(
                PUT_BACK + 0.1, f"flip1 claims to hold {TWO}, but the address is missing"
            )

    def test_never_put_back(self) -> None:
        """One that nobody puts back after the kernel refused it for long (Upkeep tries once)."""
        self.world = self.resting()
        with patch.object(AddressMaintainer, "_try_again", lambda self: None):
            self.refuse(3.2)
            self.world["flip1"].take_away(("ip", TWO))
            self.world.run(3.2 + PUT_BACK - 0.1)
            self.assert_broken(0.2, f"flip1 claims to hold {TWO}, but the address is missing")

    def test_not_put_back_unplugged(self) -> None:
        """One whose interface was away for a moment, and is there again."""
        self.world = self.resting()
        machine = self.world["flip1"]
        off = (
            patch.object(Repair, "vanished", nothing),
            patch.object(Repair, "link_changed", nothing),
        )
        with off[0], off[1]:
            machine.take_away(("ip", TWO))
            machine.stack.set_link("eth0", up=False)
            machine.stack.set_link("eth0", up=True)
            self.assert_broken(
                PUT_BACK + 0.1, f"flip1 claims to hold {TWO}, but the address is missing"
            )

    def test_refused(self) -> None:
        """One that the kernel refuses is put back soon after that; until then nothing is broken."""
        self.world = self.resting()
        self.refuse(PUT_BACK - 0.2)
        self.world["flip1"].take_away(("ip", TWO))
        self.world.run(PUT_BACK - 0.1)
        assert_that(self.world["flip1"].served, empty())  # the next try comes after the first look
        self.world.run(PUT_BACK)
        assert_that(self.world["flip1"].served, equal_to({("ip", TWO)}))

    def refuse(self, seconds: float) -> None:
        """The kernel of one refuses what it is told, for so long from now on."""
        now = self.world.now
        schedule_faults(self.world, [FailHook.parse(f"flip1/alive@{now:.3f}-{now + seconds:.3f}")])
        self.world.run(0.001)

    def test_put_back(self) -> None:
        """One that is put back breaks nothing, and all is well again."""
        self.world["flip1"].take_away(("ip", TWO))
        assert_that(self.world["flip1"].served, empty())
        self.world.run(PUT_BACK + 0.1)
        assert_that(list(Convergence(self.world, self.invariants.neighbours).missing()), empty())

    def test_part(self) -> None:
        """All is not well where a link is down."""
        self.world["flip1"].stack.set_link("eth0", up=False)
        rest = Convergence(self.world, self.invariants.neighbours)
        assert_that(next(rest.missing()), equal_to(f"flip1 serves only part of {TWO} of ip"))


class ExclusiveTests(ClusterTestCase):
    """The same, exclusive: the kernel is the guard."""

    def test_no_excuse(self) -> None:
        """What a dead daemon left is not excused."""
        world = self.cluster(story(config={"interface": "eth0"}, exclusive=True, lease=4000))
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE, 20)
        world["flip1"].kill()
        with self.assertRaises(Violation) as caught:
            world["flip"].stack.change(AddAddress(address(TWO)))
        assert_that(str(caught.exception), contains_string(f"flip and flip1 hold {TWO} of ip"))

    def test_margin(self) -> None:
        """What is kept back of a lease is more than the time for which a kernel may be late."""
        world = self.cluster(story(config={"interface": "eth0"}, exclusive=True, lease=4000))
        assert_that(LeaseTerms.of(world.base.systems["ip"]).margin, greater_than(LATEST))


class StandingInvariantTests(ClusterTestCase):
    """The story with a health check, at rest."""

    def setUp(self) -> None:
        self.world = self.story(check=CHECK)
        check = self.world.base.systems["ip"].check
        assert check is not None
        self.diagnosis = diagnosis_bound(check)
        self.moving = self.invariants.truth.settling + 2 * PACE

    def pretend(self, machine: Machine, standing: EligibilityState) -> None:
        """A machine's node seems to say something."""
        self.patch(machine, "standing", lambda system: standing)
        for standing_changed in self.world.observers.standing_changed:
            standing_changed(machine, "ip", standing)

    def call(self, event: str, datum: str) -> HookCall:
        """One of flip's hooks."""
        return HookCall(Hook(event, (event,)), event, "ip", datum, "{}", "flip", 10.0, (datum,))

    def assert_broken(self, seconds: float, text: str) -> None:
        """A rule is broken within so much time."""
        with self.assertRaises(Violation) as caught:
            self.world.run(seconds)
        assert_that(str(caught.exception), contains_string(text))

    def test_link_unseen(self) -> None:
        """A link is down for long, and its node says that it is fit."""
        world = self.cluster(story(config={"interface": "eth0"}))
        world.start()
        world.run(5)
        self.world = world
        self.pretend(world["flip1"], EligibilityState.FIT)
        world["flip1"].stack.set_link("eth0", up=False)
        self.assert_broken(2.0, "flip1 is unhealthy for ip but reports FIT")

    def test_fails_unseen(self) -> None:
        """A check fails for long, and its node says that it is fit."""
        machine = self.world["flip1"]
        self.pretend(machine, EligibilityState.FIT)
        machine.ailing.fails.add("ip")
        self.world.fault("fail-check flip1")
        self.assert_broken(self.diagnosis + 0.1, "flip1 is unhealthy for ip but reports FIT")

    def test_well_unseen(self) -> None:
        """A check ends well for long, and its node says that it is not fit."""
        self.pretend(self.world["flip1"], EligibilityState.UNFIT)
        self.world.fault("fail-check flip1", False)
        self.assert_broken(self.diagnosis + 0.1, "flip1 is healthy for ip but reports UNFIT")

    def without_check(self) -> Machine:
        """A machine whose check fails, and which goes by a file without one from now on."""
        config = {"interface": "eth0"}
        self.world = world = self.cluster(story(check=CHECK, config=config))
        world.start()
        machine = world["flip1"]
        machine.ailing.fails.add("ip")
        world.fault("fail-check flip1")
        world.run(self.diagnosis)
        assert_that(machine.standing("ip"), equal_to(EligibilityState.UNFIT))
        world.reload("flip1", world.configure(story(config=config)))
        return machine

    def test_not_checked_any_more(self) -> None:
        """What a check would find makes nobody unfit where the file has none any more."""
        machine = self.without_check()
        self.world.run(self.diagnosis)
        assert_that(machine.standing("ip"), equal_to(EligibilityState.FIT))

    def test_unfit_without_check(self) -> None:
        """A node goes on saying what a check found that its file has no more."""
        self.pretend(self.without_check(), EligibilityState.UNFIT)
        self.assert_broken(self.diagnosis, "flip1 is healthy for ip but reports UNFIT")

    def test_seen(self) -> None:
        """A check that fails, and is well again, breaks nothing; the data moves and comes back."""
        machine = self.world["flip1"]
        machine.ailing.fails.add("ip")
        self.world.fault("fail-check flip1")
        self.world.run(self.diagnosis + self.moving)
        assert_that(holdings(self.world)["flip"], equal_to({ONE, TWO}))
        machine.ailing.fails.clear()
        self.world.fault("fail-check flip1", False)
        self.world.run(self.diagnosis + self.moving)
        assert_that(holdings(self.world), equal_to(ALL_ACTIVE))

    def test_keeps(self) -> None:
        """Who is unfit keeps its data although another one is fit."""
        self.world.run(self.moving)
        self.pretend(self.world["flip1"], EligibilityState.UNFIT)
        self.assert_broken(self.moving, f"{TWO} of ip has been on ineligible node flip1")

    def test_not_drained(self) -> None:
        """An operator drained a node, and it forgets that with its process."""
        drain = Drain.parse("flip1/ip@1")
        drain.befall(self.world["flip1"], "ip")
        self.world.run(1)
        assert_that(holdings(self.world)["flip"], equal_to({ONE, TWO}))
        self.world["flip1"].kill()
        with patch.object(Failback, "start", nothing):
            self.world["flip1"].start()
        self.assert_broken(0.3, "flip1 was drained for ip but reports FIT")

    def test_moves_in_vain(self) -> None:
        """Nobody is fit, and yet somebody lets go."""
        for id in ("flip", "flip1"):
            self.world[id].ailing.fails.add("ip")
        self.world.run(self.diagnosis)
        machine = self.world["flip1"]
        assert_that(machine.held(), equal_to({TWO}))
        self.release(machine)
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        assert_that(str(caught.exception), contains_string("while no node is healthy"))

    def test_takes_although_drained(self) -> None:
        """Who is drained takes something while another one is fit."""
        self.world["flip"].running_node.parts.reconciler.failback.drain(("ip",))
        self.world.run(self.moving)
        assert_that(self.world["flip"].standing("ip"), equal_to(EligibilityState.DRAINED))
        stays = NoNeedlessMove(self.world, GroundTruth(self.world))
        with self.assertRaises(Violation) as caught:
            stays.hook_started(self.world["flip"], self.call("alive", TWO))
        assert_that(str(caught.exception), contains_string("while drained or waiting for failback"))

    def release(self, machine: Machine) -> None:
        """What a machine holds seems to be let go of."""
        holding = machine.running_node.parts.reconciler.systems["ip"].holdings[TWO]
        self.patch(holding, "phase", Phase.RELEASING)

    def come_back(self) -> Machine:
        """One node was away and waits; the other one is about to hand something back to it."""
        self.world = self.cluster(system(failback="manual"))
        self.world.start()
        self.world.run(5)
        self.world["flip"].kill()
        self.world.run(5)
        assert_that(self.world["flip1"].held(), equal_to({ONE, TWO}))
        self.world["flip"].start()
        self.world.run(5)
        assert_that(self.world["flip1"].held(), equal_to({ONE, TWO}))
        machine = self.world["flip1"]
        self.release(machine)
        machine.running_node.parts.reconciler.systems["ip"].owners[TWO] = "flip"
        return machine

    def test_moves_back(self) -> None:
        """Something moves back to who was away, although an operator is to be waited for."""
        machine = self.come_back()
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        told = f"flip1 releases {TWO} to flip, which returned only 5.0"
        assert_that(str(caught.exception), contains_string(told))

    def test_cut_later(self) -> None:
        """Whom a cut separates long after that is no excuse either."""
        machine = self.come_back()
        self.world.cut(("flip2",), ("flip",))
        self.world.fault("cut flip2/flip")
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        assert_that(str(caught.exception), contains_string(f"releases {TWO} to flip"))

    def test_not_told_yet(self) -> None:
        """An operator's command is no excuse before a process takes it."""
        machine, heir = self.come_back(), self.world["flip"]
        heir.freeze()
        command = Drain.parse("flip/ip@1-2")
        self.world.fault(str(command), False)
        command.relieve(heir, "ip")
        with self.assertRaises(Violation) as caught:
            machine.hook_started(self.call("down", TWO))
        assert_that(str(caught.exception), contains_string(f"releases {TWO} to flip"))

"""Whole nodes that agree on what all of them go by."""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping
from typing import Any

from hamcrest import (
    assert_that,
    contains_inanyorder,
    contains_string,
    empty,
    equal_to,
    greater_than,
    less_than,
    not_,
)
from twisted.internet.defer import Deferred, maybeDeferred

from flip.config.values import ERA
from flip.consensus import default_owners, successors
from flip.consensus.acceptor_store import AGREEMENT, read
from flip.consensus.founders import Founders
from flip.consensus.paxos import Decision, Outcome
from flip.consensus.revision import Revision, first, shared
from flip.consensus.service import ConsensusService
from flip.consensus.successors import with_file, with_new_seal, without_old_key
from flip.errors import CannotAgree
from flip.simulation import daemon
from flip.simulation.world import World
from tests.cluster.case import SETTLING, ClusterTestCase, at_rest, holdings, larger
from tests.cluster.test_changes import Dark
from tests.cluster.test_confirm_down import confirm
from tests.cluster.test_reload import planned

THREE_EACH = {"n0": 3, "n1": 3, "n2": 3}
ONE_EACH = {"n0": 1, "n1": 1, "n2": 1, "n3": 1}
TWO_EACH = dict.fromkeys(ONE_EACH, 2)


def accepted(world: World, id: str) -> bool:
    """Whether a node has accepted something of which it does not know yet that it is decided."""
    return read(world[id].disk.mount().load(AGREEMENT), lambda: "").accepted is not None


class AgreementCase(ClusterTestCase):
    """A cluster whose nodes know of revisions."""

    def running(self, description: Mapping[str, Any], *, without: str | None = None) -> World:
        """A cluster that serves what it should."""
        world = self.cluster(description)
        world.agree(description)
        world.start(*(id for id in world.machines if id != without))
        world.run(SETTLING)
        return world

    def consensus(self, world: World, id: str) -> ConsensusService:
        """A node's part in it."""
        found = world[id].running_node.parts.consensus
        assert found is not None
        return found

    def apply(self, world: World, id: str, description: Mapping[str, Any]) -> Deferred[Decision]:
        """An administrator asks a node for another file."""
        file = shared(description)
        return Deferred.fromCoroutine(
            self.consensus(world, id).change(
                lambda now, page: None if now.file == file else with_file(now, page, file)
            )
        )

    def successful(self, world: World, asked: Deferred[Decision]) -> None:
        """It is decided."""
        world.run(3)
        assert_that(self.successResultOf(asked).outcome, equal_to(Outcome.DECIDED))

    def decided(self, world: World, asked: Deferred[Decision]) -> None:
        """It is in force on all nodes."""
        self.successful(world, asked)
        numbers = {self.consensus(world, id).number for id in world.machines if world[id].node}
        assert_that(len(numbers), equal_to(1), f"{numbers}")


class ChangeTests(AgreementCase):
    """Changes that are asked for on one node."""

    def test_data(self) -> None:
        """A data point more is served, and no node has to be told by hand."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        base = world.configure(larger(3, 7))
        self.await_holdings(world, planned(base))
        self.expect(world, planned(base))

    def test_again(self) -> None:
        """What is in force already changes nothing."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        number = self.consensus(world, "n0").number
        self.decided(world, self.apply(world, "n2", larger(3, 7)))
        assert_that(self.consensus(world, "n0").number, equal_to(number))

    def test_all_for_the_first(self) -> None:
        """The first change takes all servers; who is missing is named."""
        world = self.running(larger(3, 6), without="n2")
        asked = self.apply(world, "n0", larger(3, 7))
        world.run(30)
        refusal = self.failureResultOf(asked, CannotAgree)
        assert_that(str(refusal.value), contains_string("n2: unreachable"))

    def test_away(self) -> None:
        """Who was away takes what is in force when it is back."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        world["n2"].kill()
        world.run(5)
        self.decided(world, self.apply(world, "n1", larger(3, 8)))
        self.decided(world, self.apply(world, "n1", larger(3, 9)))
        world["n2"].start()
        base = world.configure(larger(3, 9))
        self.await_holdings(world, planned(base))
        assert_that(
            self.consensus(world, "n2").number, equal_to(self.consensus(world, "n0").number)
        )
        formers = [self.consensus(world, id).former for id in ("n0", "n2")]
        assert_that(formers, equal_to([shared(larger(3, 8)), None]))

    def test_minority(self) -> None:
        """Who is cut off with a change is told that nothing has changed."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        world.cut(("n0",), ("n1", "n2"))
        world.run(5)
        asked = self.apply(world, "n0", larger(3, 8))
        world.run(120)
        assert_that(self.successResultOf(asked).outcome, equal_to(Outcome.UNCHANGED))
        world.heal()
        world.run(SETTLING)
        base = world.configure(larger(3, 7))
        assert_that(holdings(world), equal_to(planned(base)))

    def interrupted(self) -> World:
        """The others have accepted what n0 was asked for, and do not know that it is decided."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        self.apply(world, "n0", larger(3, 8))
        world.run_until(lambda: all(accepted(world, id) for id in ("n1", "n2")), 1)
        return world

    def finished(self, world: World) -> None:
        """They have finished it, and wait for nobody to go on."""
        world.run(10)
        numbers = [self.consensus(world, id).number for id in ("n1", "n2")]
        assert_that(numbers, equal_to([3, 3]))
        asked = self.apply(world, "n1", larger(3, 9))
        world.run_until(lambda: bool(asked.called), 1)

    def test_asked_one_dies(self) -> None:
        """What it was asked for may be decided: the others see to it, and it hears of that."""
        world = self.interrupted()
        world["n0"].kill()
        self.finished(world)
        world["n0"].start()
        world.run(SETTLING)
        self.decided(world, self.apply(world, "n0", larger(3, 10)))

    def test_asked_one_is_cut_off(self) -> None:
        """The same where it lives on, and may have told the administrator that it is in force."""
        world = self.interrupted()
        world.cut(("n0",), ("n1", "n2"))
        self.finished(world)
        world.heal()
        world.run(SETTLING)
        self.decided(world, self.apply(world, "n0", larger(3, 10)))

    def test_all_accept_the_first(self) -> None:
        """Without founders a majority is not enough: the others could begin with another."""
        self.patch(Founders, "disks", {})
        world = self.running(larger(3, 6))
        world["n2"].disk.writable = False
        asked = self.apply(world, "n0", larger(3, 7))
        world.run(30)
        refusal = self.failureResultOf(asked, CannotAgree)
        assert_that(str(refusal.value), contains_string("n2"))

    def test_full_disks(self) -> None:
        """Who can promise nothing says why, and is not taken for dead."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        for id in ("n0", "n1"):
            world[id].disk.writable = False
        asked = self.apply(world, "n0", larger(3, 7, ping_timeout=1600))
        world.run(30)
        decision = self.successResultOf(asked)
        assert_that(decision.outcome, equal_to(Outcome.UNCHANGED))
        assert_that(decision.complaints["n1"], contains_string("no space left"))
        world["n1"].disk.writable = True
        self.decided(world, self.apply(world, "n0", larger(3, 7, ping_timeout=1600)))


class LoopTests(AgreementCase):
    """What takes long where there is much data must not keep a node from answering."""

    def test_elsewhere(self) -> None:
        """The homes of all data points are found in a thread, for a change and for a step."""
        away: list[bool] = []
        found: set[tuple[bool, int]] = set()

        def elsewhere(work: Callable[..., Any], *args: Any) -> Deferred[Any]:
            away.append(True)
            try:
                return maybeDeferred(work, *args)
            finally:
                away.pop()

        def at_home(before: Revision, now: Revision) -> dict[str, dict[str, str]]:
            found.add((bool(away), len(now.members)))
            return default_owners.at_home(before, now)

        self.patch(daemon, "maybeDeferred", elsewhere)
        self.patch(successors, "at_home", at_home)
        world = self.running(larger(4, 8))
        self.successful(world, self.apply(world, "n3", larger(3, 8)))
        world.run(15)
        assert_that(found, equal_to({(True, 4), (True, 3)}))


class MemberTests(AgreementCase):
    """Servers that come in and leave, while somebody watches all data."""

    def growing(self, count: int = 3, **settings: Any) -> tuple[World, Dark]:
        """Three servers that serve, or so many, and one that none of them knows."""
        before, now = (larger(each, 8, **settings) for each in (count, count + 1))
        world = self.cluster(now)
        former = world.configure(before)
        world.agree(before, *former.servers)
        world.agree(now, f"n{count}")
        for id in former.servers:
            world[id].start(world.configuration_of(id, former))
        world.run(SETTLING)
        dark = Dark(world, [f"d{n}" for n in range(8)])
        world.observe(dark)
        return world, dark

    def test_more(self) -> None:
        """A server more has no part in anything before it is there; then it gets its share."""
        world, dark = self.growing()
        before = holdings(world)
        world.run(1)
        self.decided(world, self.apply(world, "n1", larger(4, 8)))
        world.run(20)
        assert_that(holdings(world), equal_to(before))
        assert_that([*world["n0"].running_node.config.servers], equal_to(["n0", "n1", "n2"]))
        world["n3"].start()
        world.run(15)
        after = holdings(world)
        assert_that(at_rest(world), equal_to(True))
        assert_that(
            {id: len(data) for id, data in after.items()}, equal_to(dict.fromkeys(after, 2))
        )
        moved = [datum for id in before for datum in before[id] - after[id]]
        assert_that(sorted(moved), equal_to(sorted(after["n3"])))
        assert_that(dark.longest, less_than(0.1))

    def test_witness(self) -> None:
        """A witness that answers a new server is nobody who could tell it more."""
        settings = {"witness": {"ping": ["10.0.9.9"]}}
        world, _ = self.growing(2, **settings)
        self.decided(world, self.apply(world, "n1", larger(3, 8, **settings)))
        world["n2"].start()
        world.run(15)
        assert_that([len(data) for data in holdings(world).values()], contains_inanyorder(3, 3, 2))

    def test_unknown(self) -> None:
        """A server that nobody wants is told so; when somebody does it need not be restarted."""
        world, _ = self.growing()
        self.decided(world, self.apply(world, "n1", larger(3, 9)))
        world["n3"].start()
        world.run(70)
        assert_that(self.consensus(world, "n3").trouble, contains_string("'flip invite n3'"))
        self.successful(world, self.apply(world, "n1", larger(4, 9)))
        world.run(30)
        assert_that(self.consensus(world, "n3").trouble, equal_to(""))
        assert_that(len(holdings(world)["n3"]), equal_to(2))

    def test_less(self) -> None:
        """A server that is not wanted any more lets go of what it has, then it is left out."""
        world = self.running(larger(4, 8))
        dark = Dark(world, [f"d{n}" for n in range(8)])
        world.observe(dark)
        self.successful(world, self.apply(world, "n3", larger(3, 8)))
        before = holdings(world)
        world.run(15)
        after = holdings(world)
        assert_that(after["n3"], equal_to(set()))
        for id in ("n0", "n1", "n2"):
            assert_that(before[id] - after[id], equal_to(set()))
        assert_that(dark.longest, less_than(0.1))
        assert_that([*world["n0"].running_node.config.servers], equal_to(["n0", "n1", "n2"]))
        assert_that(self.consensus(world, "n3").trouble, contains_string("Stop this node"))
        world["n3"].leave()
        world.await_end(world["n3"], 10)
        self.decided(world, self.apply(world, "n1", larger(3, 9)))

    def test_last_one(self) -> None:
        """Who was taken out is told to stop when it is not the only one that knows of that."""
        world = self.running(larger(2, 4))
        without = larger(2, 4)
        del without["servers"]["n0"]
        self.apply(world, "n0", without)
        world.run_until(lambda: "Stop this node" in self.consensus(world, "n0").trouble, 20)
        world["n0"].reboot()
        without["ping_timeout"] = 1400
        self.successful(world, self.apply(world, "n1", without))

    def test_wrong_names(self) -> None:
        """Nobody leaves for servers that do not exist: all can still go back."""
        world = self.running(larger(3, 6))
        wrong = larger(3, 6)
        for id, name in (("n1", "m1"), ("n2", "m2")):
            wrong["servers"][name] = wrong["servers"].pop(id)
        self.successful(world, self.apply(world, "n0", wrong))
        world.run(15)
        revision = self.consensus(world, "n0").revision
        assert revision is not None
        assert_that({*revision.members}, equal_to({"n0", "n1", "n2"}))
        self.decided(world, self.apply(world, "n1", larger(3, 6)))
        assert_that([*map(len, holdings(world).values())], equal_to([2, 2, 2]))

    def test_lost_disk(self) -> None:
        """A server that comes back without its disk has a say again when the others agree."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        for life in (2, 3, 4):
            world["n2"].reboot()
            world["n2"].lose_disk()
            world.run(5)
            world["n2"].start(world.configuration_of("n2"))
            world.run(20)
            revision = self.consensus(world, "n0").revision
            assert revision is not None
            # One revision each: nobody remembers the disk of before, and gives that one its vote.
            found = revision.number, revision.members["n2"]
            assert_that(found, equal_to((life + 1, f"n2{life}")))
        base = world.configure(larger(3, 7))
        self.expect(world, planned(base))

    def test_returns(self) -> None:
        """Who was dead while it was taken out lets go of what it still has; then it may be back."""
        world = self.running(larger(4, 8))
        self.decided(world, self.apply(world, "n0", larger(4, 9)))
        world["n3"].kill()
        world.run(5)
        self.successful(world, self.apply(world, "n0", larger(3, 9)))
        world.run(5)
        assert_that(holdings(world)["n3"], not_(empty()))
        world["n3"].start()
        world.run(5)
        assert_that(holdings(world)["n3"], empty())
        self.decided(world, self.apply(world, "n0", larger(4, 8)))
        world.run(10)
        assert_that({id: len(data) for id, data in holdings(world).items()}, equal_to(TWO_EACH))

    def test_without_vote(self) -> None:
        """Who is there, but with another disk, is told from those that are not there."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n0", larger(3, 7)))
        world["n1"].kill()
        world["n2"].reboot()
        world["n2"].lose_disk()
        world["n2"].start(world.configuration_of("n2"))
        world.run(5)
        asked = self.apply(world, "n0", larger(3, 8))
        world.run(30)
        decision = self.successResultOf(asked)
        assert_that(decision, equal_to(Decision(Outcome.UNCHANGED, ("n1", "n2"))))
        assert_that(self.consensus(world, "n0").without_vote, equal_to(["n2"]))
        world["n1"].start()
        world.run(5)
        self.decided(world, self.apply(world, "n0", larger(3, 8)))


class KeyTests(AgreementCase):
    """Another key, by one change."""

    def keyed(self, key: str, data: int = 6) -> dict[str, Any]:
        """The file with this key."""
        return larger(3, data) | {"key": key}

    def rotated(self, *, away: str | None = None) -> tuple[World, Dark]:
        """A cluster with another key; nobody has missed anybody meanwhile."""
        world = self.running(self.keyed("the old one"))
        self.decided(world, self.apply(world, "n0", self.keyed("the old one", 6)))
        if away is not None:
            world[away].kill()
            world.run(5)
        dark = Dark(world, [f"d{n}" for n in range(6)])
        world.observe(dark)
        before = holdings(world)
        self.decided(world, self.apply(world, "n1", self.keyed("a new one")))
        world.run(10)
        assert_that(holdings(world), equal_to(before))
        return world, dark

    def keys(self, world: World) -> set[tuple[str, ...]]:
        """What the nodes open messages with, the sealing key first."""
        return {world[id].running_node.config.keys for id in world.machines}

    def test_rotated(self) -> None:
        """The new key seals when all know it, and nobody is missed on the way."""
        world, dark = self.rotated()
        assert_that(self.keys(world), equal_to({("a new one", "the old one")}))
        assert_that(dark.longest, equal_to(0.0))
        assert_that(at_rest(world), equal_to(True))

    def test_away(self) -> None:
        """Who was away knows only the old key, and is told of the new one by that."""
        world, _ = self.rotated(away="n2")
        world["n2"].start()
        world.run(20)
        assert_that(self.keys(world), equal_to({("a new one", "the old one")}))
        self.expect(world, planned(world.configure(self.keyed("a new one"))))

    def test_dropped(self) -> None:
        """The old key ends by a change of its own."""
        world, _ = self.rotated()
        asked = self.consensus(world, "n2").change(
            lambda now, page: without_old_key(now, page) if now.old_key else None
        )
        self.decided(world, Deferred.fromCoroutine(asked))
        assert_that(self.keys(world), equal_to({("a new one",)}))

    def test_back(self) -> None:
        """Who thinks better of it before the new key seals has the old one again."""
        before = first(self.keyed("old"), {})
        now = with_file(before, b"", self.keyed("new"))
        assert_that(now.keys, equal_to(["old", "new"]))
        assert_that(with_new_seal(now, b"").keys, equal_to(["new", "old"]))
        assert_that(with_file(now, b"", self.keyed("old")).keys, equal_to(["old"]))


class LostMajorityTests(AgreementCase):
    """Too few are left to decide, and somebody knows that."""

    def burned(self, world: World, *ids: str) -> None:
        """These are off, and an operator says so to each of the others."""
        for id in ids:
            world[id].reboot()
        world.run(5)
        for id in world.machines:
            if id not in ids:
                confirm(world, id, *ids)

    def test_the_dead_stay_out(self) -> None:
        """Who asked for something before it died is not let in for that: one new era is enough."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        left = self.consensus(world, "n2")
        left.acceptor_set.disks["n1"] = left.revision.members["n1"]
        self.burned(world, "n0", "n1")
        world.run(10)
        self.decided(world, self.apply(world, "n2", larger(3, 8)))
        assert_that(left.number, equal_to(ERA))

    def test_goes_on(self) -> None:
        """Those that are left decide alone; who comes back after all comes in again."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        self.burned(world, "n0", "n1")
        self.decided(world, self.apply(world, "n2", larger(3, 8)))
        world.run(10)
        assert_that(holdings(world)["n2"], equal_to({f"d{n}" for n in range(8)}))
        assert_that(self.consensus(world, "n2").number, equal_to(ERA))
        world["n0"].start()
        world["n1"].start()
        world.run(30)
        self.decided(world, self.apply(world, "n0", larger(3, 9)))
        world.run(10)
        assert_that({id: len(data) for id, data in holdings(world).items()}, equal_to(THREE_EACH))

    def test_unconfirmed(self) -> None:
        """Who is only silent may be alive: nothing is decided without a majority."""
        world = self.running(larger(3, 6))
        self.decided(world, self.apply(world, "n1", larger(3, 7)))
        for id in ("n0", "n1"):
            world[id].reboot()
        asked = self.apply(world, "n2", larger(3, 8))
        world.run(60)
        decision = self.successResultOf(asked)
        assert_that(decision.outcome, equal_to(Outcome.UNCHANGED))
        assert_that(decision.missing, equal_to(("n0", "n1")))

    def test_one_of_two(self) -> None:
        """One of two servers gets a new disk: that the old one is gone it says itself."""
        world = self.running(larger(2, 4))
        self.decided(world, self.apply(world, "n1", larger(2, 5)))
        world["n1"].reboot()
        world["n1"].lose_disk()
        world.run(5)
        world["n1"].start(world.configuration_of("n1"))
        world.run(20)
        self.decided(world, self.apply(world, "n1", larger(2, 6)))
        assert_that(self.consensus(world, "n0").number, greater_than(ERA))

    def test_last_voter(self) -> None:
        """Of an exclusive system the one that is left serves all, when a change names it alone."""
        description = larger(3, 4)
        system = description["cluster"]["system"]["ip"]
        system |= {"exclusive": True, "voters": ["n0", "n1", "n2"]}
        world = self.running(description)
        self.decided(world, self.apply(world, "n0", description | {"ping_timeout": 1400}))
        self.burned(world, "n0", "n1")
        assert_that(self.consensus(world, "n2").majority_lost, equal_to(True))
        changed = copy.deepcopy(description)
        del changed["servers"]["n0"], changed["servers"]["n1"]
        changed["cluster"]["system"]["ip"]["voters"] = ["n2"]
        self.decided(world, self.apply(world, "n2", changed))
        world.run(20)
        assert_that(holdings(world)["n2"], equal_to({f"d{n}" for n in range(4)}))

    def test_first(self) -> None:
        """Where nothing is exclusive an operator's word stands in for a server that is off."""
        world = self.running(larger(3, 6))
        self.burned(world, "n1")
        self.decided(world, self.apply(world, "n2", larger(3, 7)))
        world["n1"].start()
        world.run(20)
        self.decided(world, self.apply(world, "n1", larger(3, 9)))
        world.run(10)
        assert_that({id: len(data) for id, data in holdings(world).items()}, equal_to(THREE_EACH))


class ExclusiveTests(AgreementCase):
    """Who may serve is for the voters to say, and they change as well."""

    def exclusive(self, servers: int) -> dict[str, Any]:
        """All servers vote."""
        description = larger(servers, 4)
        description["cluster"]["system"]["ip"]["exclusive"] = True
        return description

    def test_lost_majority(self) -> None:
        """Those that are left grant nothing before all is over that the others had granted."""
        description = self.exclusive(7)
        description["cluster"]["system"]["ip"]["lease"] = 20_000
        world = self.running(description)
        self.decided(world, self.apply(world, "n0", description | {"log_level": "debug"}))
        away, burned = ("n1", "n2"), ("n3", "n4", "n5", "n6")
        world.cut(away, ("n0", *burned))
        world.run(25)  # what n0 serves is granted by those that burn
        served = holdings(world)["n0"]
        assert_that(served, not_(empty()))
        for id in burned:
            world[id].reboot()
        world.heal()
        world.run(3)
        for id in ("n0", *away):
            confirm(world, id, *burned)
        changed = copy.deepcopy(description)
        for id in burned:
            del changed["servers"][id]
        asked = self.apply(world, "n1", changed)
        world.run(1)
        assert_that(self.successResultOf(asked).outcome, equal_to(Outcome.DECIDED))
        world["n0"].freeze()  # its guard serves on for a while, and two of three could grant
        world.run(5)
        assert_that(holdings(world)["n0"], equal_to(served))
        world.run(60)
        assert_that(sum(len(holdings(world)[id]) for id in away), equal_to(4))

    def test_lost_disks(self) -> None:
        """Who has lost its disk grants nothing before the others have given it a vote again."""
        world = self.running(self.exclusive(3))
        self.decided(world, self.apply(world, "n0", larger(3, 5) | self.exclusive(3)))
        world.run(10)
        lost = ("n1", "n2")
        for id in lost:
            world[id].reboot()
            world[id].lose_disk()
        world.run(3)
        for id in lost:
            world[id].start(world.configuration_of(id))
        while not all(self.consensus(world, id).number for id in lost):
            world.run(0.02)
        world.cut(("n0",), lost)  # they know what is in force, and have no vote yet
        world.run(12)
        assert_that([holdings(world)[id] for id in lost], equal_to([set(), set()]))
        world.heal()
        world.run(40)
        assert_that(sum(map(len, holdings(world).values())), equal_to(4))

    def test_every_disk_lost(self):
        """A revision that has outlived all of its votes starts a new era."""
        world = self.running(self.exclusive(3))
        self.decided(world, self.apply(world, "n0", self.exclusive(3) | {"ping_timeout": 1400}))
        world.cut(("n0",), ("n1", "n2"))
        for id in ("n1", "n2", "n0"):
            world[id].reboot()
            world[id].lose_disk()
            world[id].start()
            world.run(0.3)  # enough to learn the revision, but not to get a vote
        world.heal()
        world.run(40)
        assert_that(sum(map(len, holdings(world).values())), equal_to(4))
        assert_that(self.consensus(world, "n0").number, greater_than(ERA - 1))

    def test_dead_owner(self) -> None:
        """A server that died with data is left out: what it was granted is over in time."""
        world = self.running(self.exclusive(4))
        self.decided(world, self.apply(world, "n0", self.exclusive(4)))
        world["n3"].reboot()
        asked = self.apply(world, "n0", self.exclusive(3))
        world.run(30)
        assert_that(self.successResultOf(asked).outcome, equal_to(Outcome.DECIDED))
        assert_that(sum(map(len, holdings(world).values())), equal_to(4))

    def test_server(self) -> None:
        """A server more gets its vote when nothing counts any more that others granted before."""
        world = self.cluster(self.exclusive(4))
        former = world.configure(self.exclusive(3))
        world.agree(self.exclusive(3), *former.servers)
        world.agree(self.exclusive(4), "n3")
        for id in former.servers:
            world[id].start(world.configuration_of(id, former))
        world.run(SETTLING)
        self.decided(world, self.apply(world, "n0", self.exclusive(4)))
        world["n3"].start()
        world.run(40)
        voters = [world[id].running_node.config.systems["ip"].voters for id in world.machines]
        assert_that(voters, equal_to([("n0", "n1", "n2", "n3")] * 4))
        assert_that({id: len(data) for id, data in holdings(world).items()}, equal_to(ONE_EACH))

    def test_too_soon(self) -> None:
        """Two changes of the voters within a lease are refused: it is said when to try again."""
        description = self.exclusive(4)
        system = description["cluster"]["system"]["ip"]
        system["voters"] = ["n0", "n1", "n2"]
        world = self.running(description)
        for voters, refused in ((["n0", "n1"], False), (["n0", "n1", "n3"], True)):
            changed = copy.deepcopy(description)
            changed["cluster"]["system"]["ip"]["voters"] = voters
            asked = self.apply(world, "n1", changed)
            if not refused:
                self.decided(world, asked)
                continue
            world.run(1)
            refusal = self.failureResultOf(asked, CannotAgree)
            assert_that(str(refusal.value), contains_string("try again in"))
            world.run(10)
            self.decided(world, self.apply(world, "n1", changed))

    def test_at_once(self) -> None:
        """Of two changes of the voters at the same time only one is made: both were timely."""
        description = self.exclusive(5)
        system = description["cluster"]["system"]["ip"]
        system["voters"] = ["n0", "n1", "n2"]
        world = self.running(description)
        self.decided(world, self.apply(world, "n0", description | {"ping_timeout": 1400}))
        world.run(10)
        told: list[Any] = []
        for id, more in (("n0", "n3"), ("n1", "n4")):
            changed = copy.deepcopy(description)
            changed["cluster"]["system"]["ip"]["voters"].append(more)
            self.apply(world, id, changed).addErrback(lambda one: str(one.value)).addBoth(
                told.append
            )
        world.run(3)
        assert_that(
            told, contains_inanyorder(Decision(Outcome.DECIDED), contains_string("try again"))
        )

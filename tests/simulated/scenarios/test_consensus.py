"""Consensus on the configuration, in simulated clusters."""

from __future__ import annotations

import copy
from collections.abc import Callable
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

from flip.cluster.consensus import successors
from flip.cluster.consensus.acceptor_store import AGREEMENT, read
from flip.cluster.consensus.applier import REMOVED
from flip.cluster.consensus.bootstrap import Founders
from flip.cluster.consensus.proposer import Decision, Outcome
from flip.cluster.consensus.revision import Revision, first, shared
from flip.cluster.consensus.successors import with_file, with_new_seal, without_old_key
from flip.config.values import ERA
from flip.errors import CannotAgree
from flip.monitoring.reports.status import health
from flip.simulation import daemon
from flip.simulation.distributions import Uniform
from flip.simulation.world import World
from tests.simulated.scenarios.case import SETTLING, confirm, holdings, is_converged, larger
from tests.simulated.scenarios.consensus_case import ConsensusCase
from tests.simulated.scenarios.recorders import OutageTimer
from tests.simulated.scenarios.reload_case import planned
from tests.simulated.steps import await_end
from tests.support.marks import first_tier, quick

MARKS = [first_tier]  # safety

THREE_EACH = {"n0": 3, "n1": 3, "n2": 3}
ONE_EACH = {"n0": 1, "n1": 1, "n2": 1, "n3": 1}
TWO_EACH = dict.fromkeys(ONE_EACH, 2)


def accepted(world: World, id: str) -> bool:
    """Return whether a node has accepted a proposal that it does not yet know to be committed."""
    return read(world[id].disk.mount().load(AGREEMENT), lambda: "").accepted is not None


@quick
class ChangeTests(ConsensusCase):
    """Changes that are proposed on one node."""

    def test_data_point_added_on_one_node_is_served(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        base = world.configure(larger(3, 7))
        self.await_holdings(world, planned(base))
        self.expect(world, planned(base))

    def test_reapplying_the_committed_file_adds_no_revision(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        number = self.consensus(world, "n0").number
        self.expect_committed_everywhere(world, self.apply(world, "n2", larger(3, 7)))
        assert_that(self.consensus(world, "n0").number, equal_to(number))

    def test_first_change_is_refused_naming_the_missing_server(self) -> None:
        world = self.running(larger(3, 6), without="n2")
        proposal = self.apply(world, "n0", larger(3, 7))
        world.run(30)
        refusal = self.failureResultOf(proposal, CannotAgree)
        assert_that(str(refusal.value), contains_string("n2: unreachable"))

    def test_returning_node_catches_up_with_missed_revisions(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        world["n2"].kill()
        world.run(5)
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 8)))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 9)))
        world["n2"].start()
        base = world.configure(larger(3, 9))
        self.await_holdings(world, planned(base))
        assert_that(
            self.consensus(world, "n2").number, equal_to(self.consensus(world, "n0").number)
        )
        formers = [self.consensus(world, id).former for id in ("n0", "n2")]
        assert_that(formers, equal_to([shared(larger(3, 8)), None]))

    def test_change_proposed_in_a_minority_partition_changes_nothing(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        world.cut(("n0",), ("n1", "n2"))
        world.run(5)
        proposal = self.apply(world, "n0", larger(3, 8))
        world.run(120)
        assert_that(self.successResultOf(proposal).outcome, equal_to(Outcome.UNCHANGED))
        world.heal()
        world.run(SETTLING)
        base = world.configure(larger(3, 7))
        assert_that(holdings(world), equal_to(planned(base)))

    def interrupted(self) -> World:
        """Stop when n0's peers have accepted its proposal, but do not know that it is committed."""
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        self.apply(world, "n0", larger(3, 8))
        world.run_until(lambda: all(accepted(world, id) for id in ("n1", "n2")), 1)
        return world

    def expect_completed(self, world: World) -> None:
        """Assert that the peers complete the proposal, and decide the next one without delay."""
        world.run(10)
        numbers = [self.consensus(world, id).number for id in ("n1", "n2")]
        assert_that(numbers, equal_to([3, 3]))
        proposal = self.apply(world, "n1", larger(3, 9))
        world.run_until(lambda: bool(proposal.called), 1)

    def test_peers_complete_the_proposal_of_a_dead_proposer(self) -> None:
        world = self.interrupted()
        world["n0"].kill()
        self.expect_completed(world)
        world["n0"].start()
        world.run(SETTLING)
        self.expect_committed_everywhere(world, self.apply(world, "n0", larger(3, 10)))

    def test_peers_complete_the_proposal_of_a_partitioned_proposer(self) -> None:
        """The proposer may already have told the operator that the change is committed."""
        world = self.interrupted()
        world.cut(("n0",), ("n1", "n2"))
        self.expect_completed(world)
        world.heal()
        world.run(SETTLING)
        self.expect_committed_everywhere(world, self.apply(world, "n0", larger(3, 10)))

    def test_first_change_without_founders_needs_every_acceptor(self) -> None:
        """A majority is not enough, because the rest could commit a different first revision."""
        self.patch(Founders, "disks", {})
        world = self.running(larger(3, 6))
        world["n2"].disk.writable = False
        proposal = self.apply(world, "n0", larger(3, 7))
        world.run(30)
        refusal = self.failureResultOf(proposal, CannotAgree)
        assert_that(str(refusal.value), contains_string("n2"))

    def test_acceptor_with_a_full_disk_reports_the_cause(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        for id in ("n0", "n1"):
            world[id].disk.writable = False
        proposal = self.apply(world, "n0", larger(3, 7, ping_timeout=1600))
        world.run(30)
        decision = self.successResultOf(proposal)
        assert_that(decision.outcome, equal_to(Outcome.UNCHANGED))
        assert_that(decision.complaints["n1"], contains_string("no space left"))
        world["n1"].disk.writable = True
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", larger(3, 7, ping_timeout=1600))
        )


class LoopTests(ConsensusCase):
    """Work that grows with the number of data points must not block the event loop."""

    def test_default_owners_are_computed_in_a_thread(self) -> None:
        """This applies to the change and to its follow-up revision."""
        in_thread: list[bool] = []
        found: set[tuple[bool, int]] = set()

        def run_in_thread(work: Callable[..., Any], *args: Any) -> Deferred[Any]:
            in_thread.append(True)
            try:
                return maybeDeferred(work, *args)
            finally:
                in_thread.pop()

        compute = successors.default_owners_after

        def observed(before: Revision, now: Revision) -> dict[str, dict[str, str]]:
            found.add((bool(in_thread), len(now.members)))
            return compute(before, now)

        self.patch(daemon, "maybeDeferred", run_in_thread)
        self.patch(successors, "default_owners_after", observed)
        world = self.running(larger(4, 8))
        self.expect_committed(world, self.apply(world, "n3", larger(3, 8)))
        world.run(15)
        assert_that(found, equal_to({(True, 4), (True, 3)}))


class MemberTests(ConsensusCase):
    """Servers that join and leave, while outages are measured."""

    def growing(self, count: int = 3, **settings: Any) -> tuple[World, OutageTimer]:
        """Start `count` servers, and prepare one more that they do not know."""
        before, now = (larger(each, 8, **settings) for each in (count, count + 1))
        world = self.cluster(now)
        former = world.configure(before)
        world.agree(before, *former.servers)
        world.agree(now, f"n{count}")
        for id in former.servers:
            world[id].start(world.configuration_of(id, former))
        world.run(SETTLING)
        outages = OutageTimer(world, [f"d{n}" for n in range(8)])
        world.observe(outages)
        return world, outages

    def test_added_server_gets_its_share_only_once_it_runs(self) -> None:
        world, outages = self.growing()
        before = holdings(world)
        world.run(1)
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(4, 8)))
        world.run(20)
        assert_that(holdings(world), equal_to(before))
        assert_that([*world["n0"].running_node.config.servers], equal_to(["n0", "n1", "n2"]))
        world["n3"].start()
        world.run(15)
        after = holdings(world)
        assert_that(is_converged(world), equal_to(True))
        assert_that(
            {id: len(data) for id, data in after.items()}, equal_to(dict.fromkeys(after, 2))
        )
        moved = [datum for id in before for datum in before[id] - after[id]]
        assert_that(sorted(moved), equal_to(sorted(after["n3"])))
        assert_that(outages.longest, less_than(0.1))

    def test_default_gossip_interval_follows_the_number_of_members(self) -> None:
        def intervals(*ids: str) -> set[float]:
            return {world[id].running_node.config.gossip_interval for id in ids}

        world, outages = self.growing(2)
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 8)))
        assert_that(intervals("n0", "n1"), equal_to({0.25}))
        world["n2"].start()
        world.run(15)
        assert_that(intervals("n0", "n1", "n2"), equal_to({1.0}))
        self.apply(world, "n1", larger(2, 8))
        world.run(15)
        assert_that(intervals("n0", "n1"), equal_to({0.25}))
        assert_that(outages.longest, less_than(0.1))

    def test_witness_does_not_keep_a_new_server_from_joining(self) -> None:
        settings = {"witness": {"ping": ["10.0.9.9"]}}
        world, _ = self.growing(2, **settings)
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 8, **settings)))
        world["n2"].start()
        world.run(15)
        assert_that([len(data) for data in holdings(world).values()], contains_inanyorder(3, 3, 2))

    def test_new_voter_says_that_it_waits_for_a_fenced_stop_and_then_joins(self) -> None:
        def fenced(servers, data):
            file = larger(servers, data)
            file["cluster"]["system"]["ip"] |= {"exclusive": True, "fence": "watchdog"}
            file["cluster"]["system"]["ip"] |= {"type": "failover", "hook_timeout": 60_000}
            return file

        world, _ = self.growing()
        self.expect_committed_everywhere(world, self.apply(world, "n0", fenced(3, 2)))
        world.run(20)
        world["n0"].hooks.duration = Uniform(30, 30)
        self.expect_committed(world, self.apply(world, "n0", fenced(4, 1)))
        world["n3"].file = fenced(4, 1)
        world["n3"].start()
        world.run(25)
        codes = [problem.code for problem in health(world["n3"].node.parts).problems]
        assert_that(codes, equal_to(["join-postponed"]))
        world.run_until(lambda: "n3" in self.consensus(world, "n0").revision.members, 40)

    def test_unknown_server_is_rejected_and_joins_once_added(self) -> None:
        """The server needs no restart."""
        world, _ = self.growing()
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 9)))
        world["n3"].start()
        world.run(70)
        assert_that(self.consensus(world, "n3").problem, contains_string("'flip invite n3'"))
        self.expect_committed(world, self.apply(world, "n1", larger(4, 9)))
        world.run(30)
        assert_that(self.consensus(world, "n3").problem, equal_to(""))
        assert_that(len(holdings(world)["n3"]), equal_to(2))

    def test_removed_server_hands_over_before_it_is_dropped(self) -> None:
        world = self.running(larger(4, 8))
        outages = OutageTimer(world, [f"d{n}" for n in range(8)])
        world.observe(outages)
        self.expect_committed(world, self.apply(world, "n3", larger(3, 8)))
        before = holdings(world)
        world.run(15)
        after = holdings(world)
        assert_that(after["n3"], equal_to(set()))
        for id in ("n0", "n1", "n2"):
            assert_that(before[id] - after[id], equal_to(set()))
        assert_that(outages.longest, less_than(0.1))
        assert_that([*world["n0"].running_node.config.servers], equal_to(["n0", "n1", "n2"]))
        assert_that(self.consensus(world, "n3").alarm, equal_to(REMOVED))
        world["n3"].leave()
        await_end(world, world["n3"], 10)
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 9)))

    def test_removed_node_is_told_to_stop_only_after_its_peer_knows(self) -> None:
        world = self.running(larger(2, 4))
        without = larger(2, 4)
        del without["servers"]["n0"]
        self.apply(world, "n0", without)
        world.run_until(lambda: self.consensus(world, "n0").alarm == REMOVED, 20)
        world["n0"].reboot()
        without["ping_timeout"] = 1400
        self.expect_committed(world, self.apply(world, "n1", without))

    def test_no_member_is_dropped_in_favour_of_absent_servers(self) -> None:
        """The change can therefore still be rolled back."""
        world = self.running(larger(3, 6))
        wrong = larger(3, 6)
        for id, name in (("n1", "m1"), ("n2", "m2")):
            wrong["servers"][name] = wrong["servers"].pop(id)
        self.expect_committed(world, self.apply(world, "n0", wrong))
        world.run(15)
        revision = self.consensus(world, "n0").revision
        assert revision is not None
        assert_that({*revision.members}, equal_to({"n0", "n1", "n2"}))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 6)))
        assert_that([*map(len, holdings(world).values())], equal_to([2, 2, 2]))

    def test_server_that_lost_its_disk_is_readmitted_as_an_acceptor(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        for generation in (2, 3, 4):
            world["n2"].reboot()
            world["n2"].lose_disk()
            world.run(5)
            world["n2"].start(world.configuration_of("n2"))
            world.run(20)
            revision = self.consensus(world, "n0").revision
            assert revision is not None
            # One revision per loss: no node may remember the former disk and readmit it.
            found = revision.number, revision.members["n2"]
            assert_that(found, equal_to((generation + 1, f"n2{generation}")))
        base = world.configure(larger(3, 7))
        self.expect(world, planned(base))

    def test_server_removed_while_dead_releases_its_leftovers(self) -> None:
        """The server can be added again afterwards."""
        world = self.running(larger(4, 8))
        self.expect_committed_everywhere(world, self.apply(world, "n0", larger(4, 9)))
        world["n3"].kill()
        world.run(5)
        self.expect_committed(world, self.apply(world, "n0", larger(3, 9)))
        world.run(5)
        assert_that(holdings(world)["n3"], not_(empty()))
        world["n3"].start()
        world.run(5)
        assert_that(holdings(world)["n3"], empty())
        self.expect_committed_everywhere(world, self.apply(world, "n0", larger(4, 8)))
        world.run(10)
        assert_that({id: len(data) for id, data in holdings(world).items()}, equal_to(TWO_EACH))

    def test_server_with_a_new_disk_is_distinguished_from_a_dead_one(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n0", larger(3, 7)))
        world["n1"].kill()
        world["n2"].reboot()
        world["n2"].lose_disk()
        world["n2"].start(world.configuration_of("n2"))
        world.run(5)
        proposal = self.apply(world, "n0", larger(3, 8))
        world.run(30)
        decision = self.successResultOf(proposal)
        assert_that(decision, equal_to(Decision(Outcome.UNCHANGED, ("n1", "n2"))))
        assert_that(self.consensus(world, "n0").without_vote, equal_to(["n2"]))
        world["n1"].start()
        world.run(5)
        self.expect_committed_everywhere(world, self.apply(world, "n0", larger(3, 8)))


@quick
class KeyTests(ConsensusCase):
    """Key rotation by a single change."""

    def keyed(self, key: str, data: int = 6) -> dict[str, Any]:
        """Return the configuration with this key."""
        return larger(3, data) | {"key": key}

    def rotated(self, *, offline: str | None = None) -> tuple[World, OutageTimer]:
        """Rotate the key, and assert that the placement is unchanged."""
        world = self.running(self.keyed("the old one"))
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", self.keyed("the old one", 6))
        )
        if offline is not None:
            world[offline].kill()
            world.run(5)
        outages = OutageTimer(world, [f"d{n}" for n in range(6)])
        world.observe(outages)
        before = holdings(world)
        self.expect_committed_everywhere(world, self.apply(world, "n1", self.keyed("a new one")))
        world.run(10)
        assert_that(holdings(world), equal_to(before))
        return world, outages

    def keys(self, world: World) -> set[tuple[str, ...]]:
        """Return the distinct key lists of the nodes, each with the encryption key first."""
        return {world[id].running_node.config.keys for id in world.machines}

    def test_key_rotation_causes_no_outage(self) -> None:
        world, outages = self.rotated()
        assert_that(self.keys(world), equal_to({("a new one", "the old one")}))
        assert_that(outages.longest, equal_to(0.0))
        assert_that(is_converged(world), equal_to(True))

    def test_offline_node_learns_the_new_key_using_the_old_one(self) -> None:
        world, _ = self.rotated(offline="n2")
        world["n2"].start()
        world.run(20)
        assert_that(self.keys(world), equal_to({("a new one", "the old one")}))
        self.expect(world, planned(world.configure(self.keyed("a new one"))))

    def test_old_key_is_revoked_by_a_separate_change(self) -> None:
        world, _ = self.rotated()
        proposal = self.consensus(world, "n2").change(
            lambda now, page: without_old_key(now, page) if now.old_key else None
        )
        self.expect_committed_everywhere(world, Deferred.fromCoroutine(proposal))
        assert_that(self.keys(world), equal_to({("a new one",)}))

    def test_rotation_can_be_rolled_back_before_the_new_key_encrypts(self) -> None:
        before = first(self.keyed("old"), {})
        now = with_file(before, b"", self.keyed("new"))
        assert_that(now.keys, equal_to(["old", "new"]))
        assert_that(with_new_seal(now, b"").keys, equal_to(["new", "old"]))
        assert_that(with_file(now, b"", self.keyed("old")).keys, equal_to(["old"]))


class LostMajorityTests(ConsensusCase):
    """Forced reconfiguration after a majority of the acceptors is lost."""

    def confirm_lost(self, world: World, *ids: str) -> None:
        """Power these nodes off, and run `flip confirm-down` on each of the others."""
        for id in ids:
            world[id].reboot()
        world.run(5)
        for id in world.machines:
            if id not in ids:
                confirm(world, id, *ids)

    def test_join_request_of_a_dead_node_does_not_readmit_it(self) -> None:
        """One forced reconfiguration is enough."""
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        left = self.consensus(world, "n2")
        left.acceptor_set.disks["n1"] = left.revision.members["n1"]
        self.confirm_lost(world, "n0", "n1")
        world.run(10)
        self.expect_committed_everywhere(world, self.apply(world, "n2", larger(3, 8)))
        assert_that(left.number, equal_to(ERA))

    def test_survivor_commits_alone_and_lost_nodes_can_rejoin(self) -> None:
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        self.confirm_lost(world, "n0", "n1")
        self.expect_committed_everywhere(world, self.apply(world, "n2", larger(3, 8)))
        world.run(10)
        assert_that(holdings(world)["n2"], equal_to({f"d{n}" for n in range(8)}))
        assert_that(self.consensus(world, "n2").number, equal_to(ERA))
        world["n0"].start()
        world["n1"].start()
        world.run(30)
        self.expect_committed_everywhere(world, self.apply(world, "n0", larger(3, 9)))
        world.run(10)
        assert_that({id: len(data) for id, data in holdings(world).items()}, equal_to(THREE_EACH))

    def test_minority_commits_nothing_without_confirmation(self) -> None:
        """An unreachable node may still be running."""
        world = self.running(larger(3, 6))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 7)))
        for id in ("n0", "n1"):
            world[id].reboot()
        proposal = self.apply(world, "n2", larger(3, 8))
        world.run(60)
        decision = self.successResultOf(proposal)
        assert_that(decision.outcome, equal_to(Outcome.UNCHANGED))
        assert_that(decision.missing, equal_to(("n0", "n1")))

    def test_pair_recovers_when_one_node_gets_a_new_disk(self) -> None:
        """The node itself reports that its former disk is lost."""
        world = self.running(larger(2, 4))
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(2, 5)))
        world["n1"].reboot()
        world["n1"].lose_disk()
        world.run(5)
        world["n1"].start(world.configuration_of("n1"))
        world.run(20)
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(2, 6)))
        assert_that(self.consensus(world, "n0").number, greater_than(ERA))

    def test_survivor_serves_an_exclusive_system_as_its_only_voter(self) -> None:
        description = larger(3, 4)
        system = description["cluster"]["system"]["ip"]
        system |= {"exclusive": True, "voters": ["n0", "n1", "n2"]}
        world = self.running(description)
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", description | {"ping_timeout": 1400})
        )
        self.confirm_lost(world, "n0", "n1")
        assert_that(self.consensus(world, "n2").majority_lost, equal_to(True))
        changed = copy.deepcopy(description)
        del changed["servers"]["n0"], changed["servers"]["n1"]
        changed["cluster"]["system"]["ip"]["voters"] = ["n2"]
        self.expect_committed_everywhere(world, self.apply(world, "n2", changed))
        world.run(20)
        assert_that(holdings(world)["n2"], equal_to({f"d{n}" for n in range(4)}))

    def test_first_change_can_skip_a_server_confirmed_down(self) -> None:
        """This requires that no system is exclusive."""
        world = self.running(larger(3, 6))
        self.confirm_lost(world, "n1")
        self.expect_committed_everywhere(world, self.apply(world, "n2", larger(3, 7)))
        world["n1"].start()
        world.run(20)
        self.expect_committed_everywhere(world, self.apply(world, "n1", larger(3, 9)))
        world.run(10)
        assert_that({id: len(data) for id, data in holdings(world).items()}, equal_to(THREE_EACH))


class ExclusiveTests(ConsensusCase):
    """Changes to the lease voters of exclusive systems."""

    def exclusive(self, servers: int) -> dict[str, Any]:
        """Return a configuration in which every server is a lease voter."""
        description = larger(servers, 4)
        description["cluster"]["system"]["ip"]["exclusive"] = True
        return description

    def test_survivors_grant_nothing_until_the_lost_voters_grants_expire(self) -> None:
        description = self.exclusive(7)
        description["cluster"]["system"]["ip"]["lease"] = 20_000
        world = self.running(description)
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", description | {"log_level": "debug"})
        )
        offline, lost = ("n1", "n2"), ("n3", "n4", "n5", "n6")
        world.cut(offline, ("n0", *lost))
        world.run(25)  # n0's leases now depend on the voters that will be lost
        served = holdings(world)["n0"]
        assert_that(served, not_(empty()))
        for id in lost:
            world[id].reboot()
        world.heal()
        world.run(3)
        for id in ("n0", *offline):
            confirm(world, id, *lost)
        changed = copy.deepcopy(description)
        for id in lost:
            del changed["servers"][id]
        proposal = self.apply(world, "n1", changed)
        world.run(1)
        assert_that(self.successResultOf(proposal).outcome, equal_to(Outcome.DECIDED))
        world["n0"].freeze()  # its watchdog keeps serving, and two of three voters could grant
        world.run(5)
        assert_that(holdings(world)["n0"], equal_to(served))
        world.run(60)
        assert_that(sum(len(holdings(world)[id]) for id in offline), equal_to(4))

    def test_voter_with_a_new_disk_grants_nothing_until_readmitted(self) -> None:
        world = self.running(self.exclusive(3))
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", larger(3, 5) | self.exclusive(3))
        )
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
        world.cut(("n0",), lost)  # they know the committed revision, but are not yet readmitted
        world.run(12)
        assert_that([holdings(world)[id] for id in lost], equal_to([set(), set()]))
        world.heal()
        world.run(40)
        assert_that(sum(map(len, holdings(world).values())), equal_to(4))

    def test_loss_of_every_disk_forces_a_reconfiguration(self):
        world = self.running(self.exclusive(3))
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", self.exclusive(3) | {"ping_timeout": 1400})
        )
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

    def test_resources_of_a_removed_dead_owner_are_served_again(self) -> None:
        world = self.running(self.exclusive(4))
        self.expect_committed_everywhere(world, self.apply(world, "n0", self.exclusive(4)))
        world["n3"].reboot()
        proposal = self.apply(world, "n0", self.exclusive(3))
        world.run(30)
        assert_that(self.successResultOf(proposal).outcome, equal_to(Outcome.DECIDED))
        assert_that(sum(map(len, holdings(world).values())), equal_to(4))

    def test_added_server_becomes_a_voter_and_gets_its_share(self) -> None:
        world = self.cluster(self.exclusive(4))
        former = world.configure(self.exclusive(3))
        world.agree(self.exclusive(3), *former.servers)
        world.agree(self.exclusive(4), "n3")
        for id in former.servers:
            world[id].start(world.configuration_of(id, former))
        world.run(SETTLING)
        self.expect_committed_everywhere(world, self.apply(world, "n0", self.exclusive(4)))
        world["n3"].start()
        world.run(40)
        voters = [world[id].running_node.config.systems["ip"].voters for id in world.machines]
        assert_that(voters, equal_to([("n0", "n1", "n2", "n3")] * 4))
        assert_that({id: len(data) for id, data in holdings(world).items()}, equal_to(ONE_EACH))

    def test_second_voter_change_within_a_lease_is_refused(self) -> None:
        """The refusal says when to try again."""
        description = self.exclusive(4)
        system = description["cluster"]["system"]["ip"]
        system["voters"] = ["n0", "n1", "n2"]
        world = self.running(description)
        for voters, refused in ((["n0", "n1"], False), (["n0", "n1", "n3"], True)):
            changed = copy.deepcopy(description)
            changed["cluster"]["system"]["ip"]["voters"] = voters
            proposal = self.apply(world, "n1", changed)
            if not refused:
                self.expect_committed_everywhere(world, proposal)
                continue
            world.run(1)
            refusal = self.failureResultOf(proposal, CannotAgree)
            assert_that(str(refusal.value), contains_string("try again"))
            world.run(10)
            self.expect_committed_everywhere(world, self.apply(world, "n1", changed))

    def test_only_one_of_two_concurrent_voter_changes_is_committed(self) -> None:
        """Each of them would be allowed on its own."""
        description = self.exclusive(5)
        system = description["cluster"]["system"]["ip"]
        system["voters"] = ["n0", "n1", "n2"]
        world = self.running(description)
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", description | {"ping_timeout": 1400})
        )
        world.run(10)
        results: list[Any] = []
        for id, more in (("n0", "n3"), ("n1", "n4")):
            changed = copy.deepcopy(description)
            changed["cluster"]["system"]["ip"]["voters"].append(more)
            self.apply(world, id, changed).addErrback(lambda one: str(one.value)).addBoth(
                results.append
            )
        world.run(3)
        assert_that(
            results, contains_inanyorder(Decision(Outcome.DECIDED), contains_string("try again"))
        )

"""Tests for `flip.cluster.consensus.paxos`: safety properties under random schedules."""

from __future__ import annotations

import json
import random

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.defer import Deferred, fail
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.proposer import Decision, Outcome
from flip.cluster.wire.messages import Ballot, ConsensusRequest, ConsensusResponse, RequestType
from flip.errors import SyncFailed
from tests.support.samples import sampled
from tests.unit.cluster.consensus.world import World


class SafetyTests(SynchronousTestCase):
    """Properties that hold under any faults."""

    def play(self, seed: int) -> World:
        """Run random proposals and faults, and check the results."""
        world = World(seed, random.Random(seed).choice([1, 2, 3, 3, 5]))
        rng = random.Random(f"{seed} faults")
        proposals: list[tuple[int, Deferred[Decision]]] = [(0, world.propose("a", 0))]
        world.run(rng.choice([0.05, 5]))
        for tag in range(1, rng.randrange(3, 9)):
            id = rng.choice([*world.hosts])
            if world.hosts[id].paxos is not None:
                proposals.append((tag, world.propose(id, tag)))
            world.run(rng.choice([0.0, 0.01, 0.1, 3.0]))
            fault = rng.random()
            if fault < 0.3:
                victim = world.hosts[rng.choice([*world.hosts])]
                victim.paxos = None
                victim.runs += 1  # its pending writes are lost
                if fault < 0.1 and world.may_lose_disk:
                    victim.saved = None
                world.run(rng.choice([0.01, 1.0]))
                victim.start()
            elif fault < 0.5:
                world.isolated = {rng.choice([*world.hosts])}
            elif fault < 0.6:
                world.isolated = set()
        world.isolated, world.loss = set(), 0.0
        world.run(30)
        last = world.propose("a", 99)
        world.run(30)
        assert_that(self.successResultOf(last).outcome, equal_to(Outcome.DECIDED), f"seed {seed}")
        assert_that(world.violations, empty(), f"seed {seed}")
        tags = json.loads(world.decided[max(world.decided)])["tags"]
        for tag, decision in proposals:
            self.check_outcome(tag, decision, tags, f"seed {seed}")
        return world

    def check_outcome(
        self, tag: int, decision: Deferred[Decision], tags: list[int], where: str
    ) -> None:
        """Assert that a reported outcome is true; a dead proposer reports none."""
        results: list[Decision] = []
        decision.addCallbacks(results.append, lambda _: None)
        if results and results[0].outcome is not Outcome.UNKNOWN:
            expected = 1 if results[0].outcome is Outcome.DECIDED else 0
            assert_that(tags.count(tag), equal_to(expected), f"{where}, change {tag}")
        assert_that(tags.count(tag) < 2, equal_to(True), f"{where}, change {tag} twice")

    @sampled(range(150))
    def test_revisions_are_unique_and_reported_outcomes_are_true(self, seeds) -> None:
        """Each change is also committed at most once."""
        for seed in seeds:
            self.play(seed)


class RefusalTests(SynchronousTestCase):
    """A member that has promised a higher ballot refuses."""

    def test_retry_uses_a_ballot_above_the_promised_one(self) -> None:
        world = World(1, 3)
        world.loss = 0.0
        for id in "ab":
            member = world.hosts[id].paxos
            assert member is not None
            request = ConsensusRequest(0, 0, RequestType.PREPARE, 1, Ballot(9, 1, "a"))
            Deferred.fromCoroutine(member.answer("a", request))
        world.run(1)
        tried: list[int] = []
        ask = world.ask

        def spy(source: str, target: str, request: ConsensusRequest) -> Deferred[ConsensusResponse]:
            if request.matter is RequestType.PREPARE:
                tried.append(request.ballot.number)
            return ask(source, target, request)

        self.patch(world, "ask", spy)
        proposed = world.propose("c", 0)
        world.run(10)
        assert_that(self.successResultOf(proposed).outcome, equal_to(Outcome.DECIDED))
        assert_that(tried, equal_to([1, 1, 10, 10]))


class LateDiskTests(SynchronousTestCase):
    """An acceptor whose disk is so slow that it learns the decision before it responds."""

    def test_superseded_accepted_value_is_not_reported_as_committed(self) -> None:
        world = World(1, 3)
        member = world.hosts["b"]
        assert member.paxos is not None
        old, new, latest = (Ballot(number, 1, "a") for number in (1, 2, 3))
        accept = ConsensusRequest(0, 0, RequestType.ACCEPT, 1, old, b'"lost"')
        accepted = Deferred.fromCoroutine(member.paxos.answer("a", accept))
        world.run(1)
        assert_that(self.successResultOf(accepted).promised, equal_to(old))
        prepare = ConsensusRequest(0, 0, RequestType.PREPARE, 1, latest)
        promised = Deferred.fromCoroutine(member.paxos.answer("c", prepare))
        decision = ConsensusRequest(0, 0, RequestType.TELL, 1, new, b'"decided"')
        self.successResultOf(Deferred.fromCoroutine(member.paxos.answer("a", decision)))
        world.run(1)
        learner = world.hosts["c"].paxos
        assert learner is not None
        learner.learn(self.successResultOf(promised))
        assert_that(world.violations, empty())


class UnexpectedErrorTests(SynchronousTestCase):
    """Requests that fail."""

    def test_unexpected_error_is_logged_but_a_missing_response_is_not(self) -> None:
        world = World(1, 2)
        paxos = world.hosts["a"].paxos
        assert paxos is not None
        for error, logged in ((SyncFailed("(no answer)"), 0), (ZeroDivisionError(), 1)):
            self.patch(world, "ask", lambda *_, error=error: fail(error))
            request = ConsensusRequest(0, 0, RequestType.TELL, 1, Ballot(0, 0, ""))
            answers = Deferred.fromCoroutine(paxos.ask_each(["b"], request))
            assert_that(self.successResultOf(answers), empty())
            assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(logged))


class LostDiskTests(SynchronousTestCase):
    """A member that comes back with an empty disk."""

    def test_acceptor_with_a_lost_disk_does_not_count_towards_a_quorum(self) -> None:
        """Otherwise it could help to decide a forgotten revision again."""
        world = World(1, 3)
        world.loss = 0.0
        world.propose("a", 0)
        world.run(10)
        world.propose("c", 1)
        world.run(10)
        world.isolated = {"c"}
        world.propose("a", 2)
        while len(world.decided) < 3:
            world.run(0.01)
        a, b = world.hosts["a"], world.hosts["b"]
        for host in (a, b):
            host.paxos = None
            host.runs += 1
        b.saved = None
        b.start()
        world.isolated = set()
        asked = world.propose("c", 3)
        world.run(30)
        assert_that(self.successResultOf(asked).outcome, equal_to(Outcome.UNCHANGED))
        assert_that(world.violations, empty())

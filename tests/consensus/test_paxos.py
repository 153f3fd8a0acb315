"""Tests for `flip.consensus.paxos`: random schedules of a few members, and their laws."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from typing import Any
from zlib import crc32

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.consensus.acceptor_store import AcceptorStore, read
from flip.consensus.paxos import Decision, Members, Outcome, Paxos
from flip.errors import SyncFailed
from flip.wire.messages import Ballot, ConsensusRequest, ConsensusResponse, RequestType
from tests.samples import sampled

PATIENCE = 1.0  # seconds until a question has failed


class Host:
    """A member: its disk outlives its process."""

    def __init__(self, world: World, id: str) -> None:
        self.world, self.id = world, id
        self.saved: bytes | None = None
        self.disks = self.lives = 0
        self.paxos: Paxos | None = None

    def start(self) -> None:
        """A new life of it."""
        world, self.lives = self.world, self.lives + 1
        rng = random.Random(f"{world.seed} {self.id} {self.lives}")
        life = self.lives

        def save(content: bytes) -> None:
            self.saved = content

        def elsewhere(work: Callable[[], Any]) -> Deferred[Any]:
            """The disk takes its time; who has died meanwhile waits for ever."""
            done: Deferred[Any] = Deferred()

            def finish() -> None:
                if self.lives == life:
                    done.callback(work())

            world.clock.callLater(world.rng.uniform(0, 0.02), finish)
            return done

        def ask(to: str, question: ConsensusRequest) -> Deferred[ConsensusResponse]:
            return world.ask(self.id, to, question) if self.lives == life else Deferred()

        self.acceptor_store = AcceptorStore(
            read(self.saved, self.name), save, elsewhere, lambda: 0.0
        )
        self.paxos = Paxos(
            self.id,
            rng.getrandbits(60),
            world.clock,
            rng,
            self.acceptor_store,
            ask,
            world.members,
            lambda document: len(json.loads(document)["earlier"]),
            lambda later, earlier: crc32(earlier) in json.loads(later)["earlier"],
            world.learnt,
            lambda document: succeed(()),
        )

    def name(self) -> str:
        self.disks += 1
        return f"{self.id}{self.disks}"


class World:
    """Some members, and a network that loses, delays and cuts."""

    def __init__(self, seed: int, size: int) -> None:
        self.seed, self.rng, self.clock = seed, random.Random(seed), Clock()
        self.hosts = {id: Host(self, id) for id in "abcdefg"[:size]}
        self.decided: dict[int, bytes] = {}
        self.broken: list[str] = []
        self.loss = self.rng.choice([0.0, 0.1, 0.3])
        self.cut: set[str] = set()
        for host in self.hosts.values():
            host.start()

    def members(self, document: bytes) -> Members:
        """Those that the revision names; the first one takes all of them."""
        disks = json.loads(document)["members"] if document else self.disks()
        return Members(disks, len(disks) // 2 + 1 if document else len(disks), document)

    @property
    def spare(self) -> bool:
        """Whether a disk may be lost: all have a vote, and not only one server knows that."""
        last = self.decided.get(max(self.decided, default=0), b"")
        aware = [host for host in self.hosts.values() if host.acceptor_store.page.document == last]
        members = json.loads(last)["members"] if last else {}
        return len(members) > 2 and len(aware) > 1 and members == self.disks()

    def disks(self) -> dict[str, str]:
        return {id: host.acceptor_store.page.disk for id, host in self.hosts.items()}

    def learnt(self, number: int, document: bytes) -> None:
        """No number has two revisions."""
        if self.decided.setdefault(number, document) != document:
            self.broken.append(f"two revisions {number}: {self.decided[number]!r}, {document!r}")

    def ask(
        self, source: str, target: str, question: ConsensusRequest
    ) -> Deferred[ConsensusResponse]:
        """A question and its answer, either of which may be late or lost."""
        done: Deferred[ConsensusResponse] = Deferred()

        def fail() -> None:
            if not done.called:
                done.errback(SyncFailed("(no answer)"))

        def arrive() -> None:
            paxos = self.hosts[target].paxos
            if paxos is not None and not self.parted(source, target):
                answer = Deferred.fromCoroutine(paxos.answer(source, question))
                answer.addCallbacks(back, lambda _: None)

        def back(answer: ConsensusResponse) -> None:
            if not self.lost():
                self.clock.callLater(self.delay(), lambda: done.called or done.callback(answer))

        self.clock.callLater(PATIENCE, fail)
        if not self.lost():
            self.clock.callLater(self.delay(), arrive)
        return done

    def parted(self, one: str, other: str) -> bool:
        return (one in self.cut) != (other in self.cut)

    def lost(self) -> bool:
        return self.rng.random() < self.loss

    def delay(self) -> float:
        return self.rng.choice([0.001, 0.001, 0.01, 0.5]) * self.rng.uniform(0.5, 1.5)

    def run(self, seconds: float) -> None:
        """Step by step, so that what is due at once happens in order."""
        end = self.clock.seconds() + seconds
        while self.clock.seconds() < end:
            calls = self.clock.getDelayedCalls()
            step = min((call.getTime() for call in calls), default=end) - self.clock.seconds()
            self.clock.advance(min(max(step, 0.0), end - self.clock.seconds()) or 1e-9)

    def propose(self, id: str, tag: int) -> Deferred[Decision]:
        """A change that adds a tag to the revision, and gives a vote to a new disk."""

        def amend(document: bytes) -> bytes:
            first = {"members": self.disks(), "tags": [], "earlier": []}
            value = json.loads(document) if document else first
            value["tags"].append(tag)
            value["members"] |= self.disks()  # one at most
            value["earlier"].append(crc32(document))
            return json.dumps(value).encode()

        paxos = self.hosts[id].paxos
        assert paxos is not None
        return Deferred.fromCoroutine(paxos.decide(amend))


class CouncilTests(SynchronousTestCase):
    """What holds whatever happens."""

    def play(self, seed: int) -> World:
        """Some changes, and faults beside them."""
        world = World(seed, random.Random(seed).choice([1, 2, 3, 3, 5]))
        rng = random.Random(f"{seed} faults")
        told: list[tuple[int, Deferred[Decision]]] = [(0, world.propose("a", 0))]
        world.run(rng.choice([0.05, 5]))
        for tag in range(1, rng.randrange(3, 9)):
            id = rng.choice([*world.hosts])
            if world.hosts[id].paxos is not None:
                told.append((tag, world.propose(id, tag)))
            world.run(rng.choice([0.0, 0.01, 0.1, 3.0]))
            fault = rng.random()
            if fault < 0.3:
                victim = world.hosts[rng.choice([*world.hosts])]
                victim.paxos = None
                victim.lives += 1  # what it still writes is lost
                if fault < 0.1 and world.spare:
                    victim.saved = None
                world.run(rng.choice([0.01, 1.0]))
                victim.start()
            elif fault < 0.5:
                world.cut = {rng.choice([*world.hosts])}
            elif fault < 0.6:
                world.cut = set()
        world.cut, world.loss = set(), 0.0
        world.run(30)
        last = world.propose("a", 99)
        world.run(30)
        assert_that(self.successResultOf(last).outcome, equal_to(Outcome.DECIDED), f"seed {seed}")
        assert_that(world.broken, empty(), f"seed {seed}")
        tags = json.loads(world.decided[max(world.decided)])["tags"]
        for tag, decision in told:
            self.judge(tag, decision, tags, f"seed {seed}")
        return world

    def judge(self, tag: int, decision: Deferred[Decision], tags: list[int], where: str) -> None:
        """An administrator is told the truth; a proposer that died tells nothing."""
        heard: list[Decision] = []
        decision.addCallbacks(heard.append, lambda _: None)
        if heard and heard[0].outcome is not Outcome.UNKNOWN:
            expected = 1 if heard[0].outcome is Outcome.DECIDED else 0
            assert_that(tags.count(tag), equal_to(expected), f"{where}, change {tag}")
        assert_that(tags.count(tag) < 2, equal_to(True), f"{where}, change {tag} twice")

    @sampled(range(150))
    def test_laws(self, seeds) -> None:
        """One revision for each number, each change once or never, and what is told is true."""
        for seed in seeds:
            self.play(seed)


class RefusalTests(SynchronousTestCase):
    """A member that has promised a higher ballot refuses."""

    def test_names_what_was_promised(self) -> None:
        """So the next try is above that, however far the others had come."""
        world = World(1, 3)
        world.loss = 0.0
        for id in "ab":
            member = world.hosts[id].paxos
            assert member is not None
            question = ConsensusRequest(0, 0, RequestType.PREPARE, 1, Ballot(9, 1, "a"))
            Deferred.fromCoroutine(member.answer("a", question))
        world.run(1)
        tried: list[int] = []
        ask = world.ask

        def see(
            source: str, target: str, question: ConsensusRequest
        ) -> Deferred[ConsensusResponse]:
            if question.matter is RequestType.PREPARE:
                tried.append(question.ballot.number)
            return ask(source, target, question)

        self.patch(world, "ask", see)
        proposed = world.propose("c", 0)
        world.run(10)
        assert_that(self.successResultOf(proposed).outcome, equal_to(Outcome.DECIDED))
        assert_that(tried, equal_to([1, 1, 10, 10]))


class LateDiskTests(SynchronousTestCase):
    """A member whose disk takes so long that it has heard the decision before it can answer."""

    def test_overtaken(self) -> None:
        """What it had accepted is not told as what is in force."""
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
        told = ConsensusRequest(0, 0, RequestType.TELL, 1, new, b'"decided"')
        self.successResultOf(Deferred.fromCoroutine(member.paxos.answer("a", told)))
        world.run(1)
        asker = world.hosts["c"].paxos
        assert asker is not None
        asker.learn(self.successResultOf(promised))
        assert_that(world.broken, empty())


class BugTests(SynchronousTestCase):
    """A question that ends in what nobody expects."""

    def test_told(self) -> None:
        """Who does not answer is only missing; a bug leaves its traceback, too."""
        world = World(1, 2)
        paxos = world.hosts["a"].paxos
        assert paxos is not None
        for error, told in ((SyncFailed("(no answer)"), 0), (ZeroDivisionError(), 1)):
            self.patch(world, "ask", lambda *_, error=error: fail(error))
            question = ConsensusRequest(0, 0, RequestType.TELL, 1, Ballot(0, 0, ""))
            answers = Deferred.fromCoroutine(paxos.ask_each(["b"], question))
            assert_that(self.successResultOf(answers), empty())
            assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(told))


class LostDiskTests(SynchronousTestCase):
    """A member that comes back with an empty disk."""

    def test_no_vote(self) -> None:
        """It cannot help to decide again what it has forgotten."""
        world = World(1, 3)
        world.loss = 0.0
        world.propose("a", 0)
        world.run(10)
        world.propose("c", 1)
        world.run(10)
        world.cut = {"c"}
        world.propose("a", 2)
        while len(world.decided) < 3:
            world.run(0.01)
        a, b = world.hosts["a"], world.hosts["b"]
        for host in (a, b):
            host.paxos = None
            host.lives += 1
        b.saved = None
        b.start()
        world.cut = set()
        asked = world.propose("c", 3)
        world.run(30)
        assert_that(self.successResultOf(asked).outcome, equal_to(Outcome.UNCHANGED))
        assert_that(world.broken, empty())

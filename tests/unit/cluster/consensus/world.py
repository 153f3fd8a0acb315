"""Acceptors on a simulated network, for tests of Paxos itself."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from typing import Any
from zlib import crc32

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from flip.cluster.consensus.acceptor_store import AcceptorStore, read
from flip.cluster.consensus.paxos import Paxos
from flip.cluster.consensus.proposer import Decision, Members
from flip.cluster.wire.messages import ConsensusRequest, ConsensusResponse
from flip.errors import SyncFailed
from tests.unit.cluster.consensus.fakes import JsonRevisions

TIMEOUT = 1.0  # seconds until a request fails


class Host:
    """An acceptor whose disk outlives its process."""

    def __init__(self, world: World, id: str) -> None:
        self.world, self.id = world, id
        self.saved: bytes | None = None
        self.disks = self.runs = 0
        self.paxos: Paxos | None = None

    def start(self) -> None:
        """Start a new run."""
        world, self.runs = self.world, self.runs + 1
        rng = random.Random(f"{world.seed} {self.id} {self.runs}")
        run = self.runs

        def save(content: bytes) -> None:
            self.saved = content

        def run_in_thread(work: Callable[[], Any]) -> Deferred[Any]:
            """Simulate a slow disk; the result never fires if the process dies meanwhile."""
            done: Deferred[Any] = Deferred()

            def finish() -> None:
                if self.runs == run:
                    done.callback(work())

            world.clock.callLater(world.rng.uniform(0, 0.02), finish)
            return done

        def ask(to: str, request: ConsensusRequest) -> Deferred[ConsensusResponse]:
            return world.ask(self.id, to, request) if self.runs == run else Deferred()

        self.acceptor_store = AcceptorStore(
            read(self.saved, self.name), save, run_in_thread, lambda: 0.0
        )
        self.paxos = Paxos(
            self.id,
            rng.getrandbits(60),
            world.clock,
            rng,
            self.acceptor_store,
            ask=ask,
            revisions=JsonRevisions(),
            node=world,
        )

    def name(self) -> str:
        self.disks += 1
        return f"{self.id}{self.disks}"


class World:
    """Acceptors on a network with loss, delay and partitions."""

    def __init__(self, seed: int, size: int) -> None:
        self.seed, self.rng, self.clock = seed, random.Random(seed), Clock()
        self.hosts = {id: Host(self, id) for id in "abcdefg"[:size]}
        self.decided: dict[int, bytes] = {}
        self.violations: list[str] = []
        self.loss = self.rng.choice([0.0, 0.1, 0.3])
        self.isolated: set[str] = set()
        for host in self.hosts.values():
            host.start()

    def members(self, document: bytes) -> Members:
        """Return the members of a revision; the first revision requires all hosts."""
        disks = json.loads(document)["members"] if document else self.disks()
        return Members(disks, len(disks) // 2 + 1 if document else len(disks), document)

    @property
    def may_lose_disk(self) -> bool:
        """Whether every host is an acceptor, and at least two know the latest revision."""
        last = self.decided.get(max(self.decided, default=0), b"")
        aware = [host for host in self.hosts.values() if host.acceptor_store.state.document == last]
        members = json.loads(last)["members"] if last else {}
        return len(members) > 2 and len(aware) > 1 and members == self.disks()

    def disks(self) -> dict[str, str]:
        return {id: host.acceptor_store.state.disk for id, host in self.hosts.items()}

    def learnt(self, number: int, document: bytes) -> None:
        """Record a violation if two revisions have the same number."""
        if self.decided.setdefault(number, document) != document:
            self.violations.append(
                f"two revisions {number}: {self.decided[number]!r}, {document!r}"
            )

    async def objections(self, document):
        return ()

    async def annotate(self, question, answer):
        return answer

    def ask(
        self, source: str, target: str, request: ConsensusRequest
    ) -> Deferred[ConsensusResponse]:
        """Send a request; it and its response may each be delayed or lost."""
        done: Deferred[ConsensusResponse] = Deferred()

        def fail() -> None:
            if not done.called:
                done.errback(SyncFailed("(no answer)"))

        def arrive() -> None:
            paxos = self.hosts[target].paxos
            if paxos is not None and not self.partitioned(source, target):
                answer = Deferred.fromCoroutine(paxos.answer(source, request))
                answer.addCallbacks(back, lambda _: None)

        def back(answer: ConsensusResponse) -> None:
            if not self.lost():
                self.clock.callLater(self.delay(), lambda: done.called or done.callback(answer))

        self.clock.callLater(TIMEOUT, fail)
        if not self.lost():
            self.clock.callLater(self.delay(), arrive)
        return done

    def partitioned(self, one: str, other: str) -> bool:
        return (one in self.isolated) != (other in self.isolated)

    def lost(self) -> bool:
        return self.rng.random() < self.loss

    def delay(self) -> float:
        return self.rng.choice([0.001, 0.001, 0.01, 0.5]) * self.rng.uniform(0.5, 1.5)

    def run(self, seconds: float) -> None:
        """Advance the clock call by call, so that calls run in order."""
        end = self.clock.seconds() + seconds
        while self.clock.seconds() < end:
            calls = self.clock.getDelayedCalls()
            step = min((call.getTime() for call in calls), default=end) - self.clock.seconds()
            self.clock.advance(min(max(step, 0.0), end - self.clock.seconds()) or 1e-9)

    def propose(self, id: str, tag: int) -> Deferred[Decision]:
        """Propose a revision that adds a tag and admits any new disk as an acceptor."""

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

"""The base classes of tests in which peers claim addresses."""

from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.neighbours.conflicts import ConflictDetector
from flip.cluster.wire.claims import Phase
from flip.config import System
from tests.support.configuration import config
from tests.unit.kernel.fake import FakeKernel
from tests.unit.reconciler.fakes import FakePeers, roster_of


class RosterCase(SynchronousTestCase):
    """The node me, with flip1 and flip2 whose records the test writes."""

    system: System

    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1000)
        self.config = config(self.system)
        self.roster = roster_of(self.config)
        self.others = FakePeers(self.config, self.roster)
        self.marked: list[Any] = []

    def claim(self, member: str, *data: str) -> None:
        """Make a member claim the data points."""
        self.others.publish(member, {"ip": dict.fromkeys(data, Phase.HELD)})


class ConflictsCase(RosterCase):
    """flip1 holds 10.0.0.1 and 10.0.0.2, and this node is their next owner."""

    def setUp(self) -> None:
        super().setUp()
        self.kernel = FakeKernel(self.clock)
        self.notes: list[tuple[str, str]] = []
        self.wanted: set[str] = set()
        self.conflicts = ConflictDetector(
            self.clock,
            self.kernel,
            self.roster,
            {"ip": self.system},
            wanted=SimpleNamespace(
                inherited=lambda name, member: self.inherited(name, member),
                pending=lambda name, datum: datum in self.wanted,
                configured=lambda name, datum: ((datum,), '{"interface": "eth0"}'),
                mark=lambda name, datum: self.marked.append(datum),
            ),
            events=SimpleNamespace(
                warn=lambda kind, text: self.notes.append((kind, text)),
                note=lambda kind, text: self.cleared.append((kind, text)),
            ),
            held=SimpleNamespace(
                holds=lambda point: point[1] in self.held,
                remind=lambda point: self.reminded.append(point[1]),
                reclaim=lambda point: None,
            ),
        )
        self.cleared: list[tuple[str, str]] = []
        self.held: set[str] = set()
        self.reminded: list[str] = []
        self.conflicts.ready = True
        self.roster.subscribe(self.conflicts.learn)
        self.addCleanup(self.conflicts.stop)
        self.claim("flip1", "10.0.0.1", "10.0.0.2")

    def inherited(self, name: str, member: str) -> Iterable[str]:
        return ("10.0.0.1", "10.0.0.2") if member == "flip1" else ()

    def suspect(self) -> None:
        """Cast the first failure vote against flip1."""
        self.others.accuse("flip1", "flip2")

    def declare_down(self) -> None:
        """Complete the quorum against flip1, which assigns its addresses to this node."""
        self.others.accuse("flip1", "me", "flip2")
        self.wanted |= {"10.0.0.1", "10.0.0.2"}

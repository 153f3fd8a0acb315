"""The base class of tests of anti-entropy, and its fakes."""

import random

from flip.cluster.membership.anti_entropy import AntiEntropy
from flip.cluster.membership.health import LocalHealth
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster
from tests.support.configuration import config
from tests.unit.cluster.membership.samples import FIVE, ClockTestCase, roster

INTERVAL = 1.0


class FakeDigests:
    """The results of comparing the peers' digests with this node's."""

    def __init__(self) -> None:
        self.agreeing: set[str] = set()
        self.differing: dict[str, float] = {}

    def agrees(self, peer: str) -> bool:
        return peer in self.agreeing


class FakeExchanges:
    """The progress of the state exchanges."""

    def __init__(self) -> None:
        self.errors: set[str] = set()
        self.busy = False


class AntiEntropyTestCase(ClockTestCase):
    """Node a among `servers`."""

    servers = FIVE

    def setUp(self) -> None:
        super().setUp()
        self.digests = FakeDigests()
        self.begun: list[str] = []
        self.probed: list[str] = []
        self.exchanges = FakeExchanges()
        self.anti_entropy = self.build(roster(servers=self.servers))

    def build(self, members: Roster) -> AntiEntropy:
        """Return an `AntiEntropy` for this roster."""
        self.roster = members
        self.quorum_tracker = QuorumTracker(members, 1.5, self.clock.seconds)
        self.health = LocalHealth(self.clock.seconds)
        return AntiEntropy(
            config(gossip_interval=INTERVAL),
            self.clock,
            random.Random(1),
            members,
            self.quorum_tracker,
            self.health,
            digests=self.digests,
            exchanges=self.exchanges,
            begin=self.begun.append,
            probe=self.probed.extend,
        )

    def gain_quorum(self) -> None:
        for member in self.roster.others:
            self.quorum_tracker.acked(member, self.clock.seconds())
        self.quorum_tracker.judge()

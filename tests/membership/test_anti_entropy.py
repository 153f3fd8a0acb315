"""`flip.membership.anti_entropy`: with whom everything is exchanged, and how often at most."""

from __future__ import annotations

import random

from hamcrest import assert_that, empty, equal_to, has_length, is_in

from flip.membership.anti_entropy import RECHECK, AntiEntropy
from flip.membership.health import Health
from flip.membership.quorum import QuorumTracker
from flip.membership.roster import Roster
from flip.wire.claims import Phase
from flip.wire.messages import Update
from tests.membership.samples import FIVE, ClockTestCase, record, roster, with_claims

INTERVAL = 1.0


class States:
    """What packets have shown."""

    def __init__(self) -> None:
        self.agreeing: set[str] = set()
        self.differing: dict[str, float] = {}

    def agrees(self, peer: str) -> bool:
        return peer in self.agreeing


class AntiEntropyTestCase(ClockTestCase):
    """Node a among `servers`."""

    servers = FIVE

    def setUp(self) -> None:
        super().setUp()
        self.states = States()
        self.begun: list[str] = []
        self.probed: list[str] = []
        self.busy = False
        self.failing: set[str] = set()
        self.reconciliation = self.build(roster(servers=self.servers))

    def build(self, members: Roster) -> AntiEntropy:
        """One that knows of these members."""
        self.roster = members
        self.quorum_tracker = QuorumTracker(members, 1.5, self.clock.seconds)
        self.health = Health(self.clock.seconds)
        return AntiEntropy(
            self.clock,
            random.Random(1),
            members,
            self.quorum_tracker,
            self.health,
            self.states,
            INTERVAL,
            self.begun.append,
            failing=lambda: self.failing,
            busy=lambda: self.busy,
            probe=self.probed.extend,
        )

    def in_touch(self) -> None:
        for member in self.roster.others:
            self.quorum_tracker.acked(member, self.clock.seconds())
        self.quorum_tracker.judge()


class LargeClusterTests(AntiEntropyTestCase):
    """The initial sync of a node among twenty."""

    servers = tuple("abcdefghijklmnopqrst")

    def test_matching_digests_need_no_exchange(self):
        """Each matching digest leads to probes of further peers, until a quorum agrees."""
        self.in_touch()
        self.states.agreeing.update(self.roster.others)
        self.probed.append("b")
        for peer in self.probed:  # grows with each ack
            self.reconciliation.acked(peer)
        self.quorum_tracker.judge()
        assert_that((self.begun, self.quorum_tracker.settled), equal_to(([], True)))

    def test_differing_digests_start_one_exchange(self):
        self.in_touch()
        for peer in self.roster.others:
            self.reconciliation.acked(peer)
        self.reconciliation.look()
        assert_that((len(self.begun), self.probed), equal_to((1, [])))

    def test_running_exchange_postpones_the_next(self):
        self.in_touch()
        self.reconciliation.look()
        self.busy = True
        self.clock.advance(INTERVAL / 2)
        self.reconciliation.look()
        assert_that(self.begun, has_length(1))
        self.clock.advance(INTERVAL / 2)
        self.reconciliation.look()
        assert_that(self.begun, has_length(2))

    def test_lag_postpones_the_next_exchange(self):
        self.in_touch()
        self.reconciliation.look()
        self.health.late(1.0)
        self.reconciliation.look()
        assert_that(self.begun, has_length(1))
        self.clock.advance(self.health.backoff)
        self.reconciliation.look()
        assert_that(self.begun, has_length(2))


class ReconciliationTests(AntiEntropyTestCase):
    """Node a among five."""

    def test_agreement(self) -> None:
        """Equal digests are as good as an exchange."""
        self.in_touch()
        self.states.agreeing.update("bc")
        self.reconciliation.acked("b")
        self.reconciliation.acked("c")
        self.quorum_tracker.judge()
        assert_that((self.begun, self.quorum_tracker.settled), equal_to(([], True)))

    def test_failing(self) -> None:
        """A peer with which it failed is tried again now and then, while it answers."""
        self.in_touch()
        self.failing.add("b")
        for _ in range(6):
            self.reconciliation.look()
            self.clock.advance(RECHECK / 2)
        assert_that(self.begun, equal_to(["b", "b", "b"]))
        self.quorum_tracker.missed("b", 0.0)
        self.clock.advance(RECHECK)
        self.reconciliation.look()
        assert_that(len(self.begun), equal_to(3))

    def test_start(self) -> None:
        """Who is not settled catches up with whoever answers, at once, but not twice."""
        self.in_touch()
        for peer in "bcbc":
            self.reconciliation.acked(peer)
        assert_that(self.begun, equal_to(["b", "c"]))
        self.quorum_tracker.synced("b")
        self.clock.advance(INTERVAL)
        self.reconciliation.acked("b")
        self.reconciliation.acked("c")
        assert_that(self.begun, equal_to(["b", "c", "c"]))

    def test_settled(self) -> None:
        """Later on, a difference has two intervals to go by itself."""
        self.in_touch()
        for peer in "bc":
            self.quorum_tracker.synced(peer)
        self.quorum_tracker.judge()
        self.states.differing["b"] = self.clock.seconds()
        self.reconciliation.acked("b")
        self.reconciliation.look()
        self.clock.advance(2 * INTERVAL - 0.1)
        self.quorum_tracker.acked("b", self.clock.seconds())
        self.reconciliation.look()
        assert_that(self.begun, empty())
        self.clock.advance(0.1)
        self.quorum_tracker.acked("b", self.clock.seconds())
        self.reconciliation.look()
        assert_that(self.begun, equal_to(["b"]))

    def test_not_met_again(self) -> None:
        """In a large cluster the last packet of a peer may be old: it may well agree by now."""
        self.in_touch()
        for peer in "bc":
            self.quorum_tracker.synced(peer)
        self.quorum_tracker.judge()
        self.states.differing["b"] = self.clock.seconds()
        self.quorum_tracker.acked("b", self.clock.seconds())
        self.clock.advance(60 * INTERVAL)
        self.reconciliation.look()
        assert_that(self.begun, empty())

    def test_out_of_reach(self) -> None:
        """There is no use in trying who does not answer."""
        self.in_touch()
        self.quorum_tracker.missed("b", self.clock.seconds())
        self.states.differing["b"] = 0.0
        self.reconciliation.look()
        assert_that(self.begun, empty())

    def test_peer_without_tcp(self) -> None:
        """A peer whose exchanges fail, behind a firewall, does not keep others from theirs."""
        self.in_touch()
        self.states.differing = {"b": 1.0, "c": 2.0, "d": 3.0}
        for _ in range(4):
            self.reconciliation.look()
        assert_that(self.begun, equal_to(["b", "c", "d"]))
        self.clock.advance(INTERVAL)
        self.reconciliation.look()
        assert_that(self.begun, equal_to(["b", "c", "d", "b"]))

    def test_cut_off(self) -> None:
        """Where nobody answers, TCP is tried with somebody once per interval."""
        for _ in range(10):
            self.reconciliation.look()
        assert_that(self.begun, has_length(1))
        self.clock.advance(INTERVAL)
        self.reconciliation.look()
        assert_that(self.begun, has_length(2))

    def test_alone(self) -> None:
        """Where there is no other server nobody is tried; a single one that leaves is cut off."""
        self.reconciliation = self.build(roster("a", ("a",)))
        self.reconciliation.look()
        assert_that(self.begun, empty())

    def test_claims(self) -> None:
        """Claims that did not fit are fetched from whoever told of the record."""
        self.in_touch()
        update = with_claims("b", {"ip": {"one": Phase.HELD}})
        self.roster.merge((Update("b", update.record),), "c")
        self.reconciliation.fetch(self.roster["b"], "c")
        assert_that(self.begun, equal_to(["c"]))

    def test_claims_in_vain(self) -> None:
        """Claims that nobody can read or give are asked for once per interval, not for ever."""
        self.in_touch()
        self.roster.merge((Update("b", record("b", claims_hash=b"whatever")),), "c")
        self.reconciliation.fetch(self.roster["b"], "c")
        for _ in range(100):
            self.reconciliation.look()
        assert_that(self.begun, equal_to(["c"]))
        self.clock.advance(INTERVAL)
        self.reconciliation.look()
        assert_that(self.begun, equal_to(["c", "b"]))

    def test_claims_of_the_dead(self) -> None:
        """What a member claimed last, and told nobody, is not asked for when it is down."""
        self.in_touch()
        self.roster.merge((Update("b", record("b", claims_hash=b"whatever")),), "c")
        self.roster.accuse("b", 5, ("a", "c", "d"))
        self.reconciliation.look()
        assert_that(self.begun, empty())
        self.roster.witness("b", 6)
        self.reconciliation.look()
        assert_that(self.begun, equal_to(["b"]))

    def test_next_record(self) -> None:
        """The claims of the next record are fetched without a pause."""
        self.in_touch()
        for version in range(3):
            update = Update("b", record("b", 5, version, claims_hash=b"%d" % version))
            self.roster.merge((update,), "b")
            self.reconciliation.fetch(self.roster["b"], "b")
        assert_that(self.begun, equal_to(["b", "b", "b"]))

    def test_claims_of_who_is_out_of_reach(self) -> None:
        """Where this node cannot reach the member, any other may know."""
        self.in_touch()
        self.quorum_tracker.missed("b", self.clock.seconds())
        self.roster.merge((Update("b", record("b", claims_hash=b"whatever")),), "c")
        self.reconciliation.look()
        assert_that(self.begun, has_length(1))
        assert_that(self.begun[0], is_in("cde"))

    def test_own_claims(self) -> None:
        """Its own claims a node knows itself."""
        self.in_touch()
        self.roster.merge((Update("a", record("a", claims_hash=b"whatever")),), "c")
        self.reconciliation.look()
        assert_that(self.begun, empty())

"""Tests for `FormerHolders`; tests/simulated/scenarios/test_succession.py has whole nodes."""

from itertools import count
from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from msgspec.structs import replace
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase, claims_hash, encode_claims
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.messages import Record, Status, Update
from flip.reconciler.changes.former_holders import REACTION, FormerHolders
from flip.simulation.host import validated
from tests.simulated.scenarios.case import larger


def configuration(*, exclusive):
    description = larger(3, 2)
    description["cluster"]["system"]["ip"]["exclusive"] = exclusive
    return validated(description)


PLAIN = configuration(exclusive=False)
EXCLUSIVE = configuration(exclusive=True)


class FormerHoldersCase(SynchronousTestCase):
    def setUp(self):
        self.versions = count()
        self.clock = Clock()
        self.roster = Roster("n0", PLAIN.servers, 2, {})
        self.tracker = SimpleNamespace(reachable={"n1": True}, last_direct_ack={})
        membership = SimpleNamespace(roster=self.roster, quorum_tracker=self.tracker)
        journal = SimpleNamespace(
            unleased=(), unleased_stamps={}, remember_unleased=lambda *_: None
        )
        self.holders = FormerHolders(PLAIN, self.clock, membership, journal)
        self.roster.subscribe(self.holders.member_changed)

    def publish(self, config, *, readable=True, fields=None, **phases):
        body = encode_claims({"ip": phases}, {})
        version = next(self.versions)
        record = Record("n1", 1, version, Status.ACTIVE, 1, 1, config.digest, 0, claims_hash(body))
        record = replace(record, **fields or {})
        self.roster.merge([Update("n1", record, body if readable else None)], "n1")

    def assert_blocked(self, *expected):
        blocked = tuple(datum for datum in ("d0", "d1") if self.holders.awaited("ip", datum))
        assert_that(blocked, equal_to(expected))


class CatchingUpTests(FormerHoldersCase):
    """n1 has made d0 exclusive before this node does."""

    def catch_up(self, seconds):
        self.clock.advance(seconds)
        self.tracker.last_direct_ack["n1"] = self.clock.seconds()
        self.holders.switch(EXCLUSIVE)

    def test_hold_counts_as_new_if_the_peer_has_long_had_the_configuration(self):
        self.publish(EXCLUSIVE, d0=Phase.HELD, d1=Phase.RELEASING)
        self.catch_up(2 * REACTION)
        self.assert_blocked("d1")

    def test_time_under_the_earlier_configuration_does_not_count(self):
        self.publish(PLAIN, d0=Phase.HELD)
        self.clock.advance(2 * REACTION)
        self.publish(EXCLUSIVE, d0=Phase.HELD)
        self.catch_up(REACTION / 2)
        self.assert_blocked("d0")

    def test_time_of_a_peer_that_follows_only_after_this_node_does_not_count(self):
        self.publish(PLAIN, readable=False, d0=Phase.HELD)
        self.catch_up(2 * REACTION)
        self.publish(EXCLUSIVE, d0=Phase.HELD)
        self.assert_blocked("d0")

    def assert_time_does_not_count(self, before, after=None):
        self.publish(EXCLUSIVE, fields=before, d0=Phase.HELD)
        self.clock.advance(2 * REACTION)
        self.publish(EXCLUSIVE, fields=after, d0=Phase.HELD)
        self.catch_up(REACTION / 2)
        self.assert_blocked("d0")

    def test_time_in_which_the_peer_was_joining_does_not_count(self):
        self.assert_time_does_not_count({"status": Status.JOINING})

    def test_time_before_the_first_health_check_does_not_count(self):
        unchecked = {"ineligible": ("ip",), "standings": bytes([EligibilityState.UNKNOWN])}
        self.assert_time_does_not_count(unchecked)

    def test_time_of_an_earlier_run_does_not_count(self):
        self.assert_time_does_not_count({}, {"incarnation": 2, "birth": 2, "boot": 2})


class ReleaseTests(FormerHoldersCase):
    """n1 holds d0 and d1 without a lease when a change makes them exclusive."""

    def setUp(self):
        super().setUp()
        self.publish(PLAIN, d0=Phase.HELD, d1=Phase.HELD)
        self.holders.switch(EXCLUSIVE)

    def test_each_release_frees_only_its_data_point(self):
        self.publish(EXCLUSIVE, d0=Phase.RELEASING, d1=Phase.RELEASING)
        self.assert_blocked("d0", "d1")
        self.publish(EXCLUSIVE, d1=Phase.RELEASING)
        self.assert_blocked("d1")

    def test_unchanged_hold_counts_as_new_once_the_peer_has_had_time_to_release(self):
        self.publish(EXCLUSIVE, d0=Phase.HELD, d1=Phase.RELEASING)
        self.assert_blocked("d0", "d1")
        self.tracker.last_direct_ack["n1"] = 2 * REACTION
        self.publish(EXCLUSIVE, d0=Phase.HELD, d1=Phase.RELEASING)
        self.assert_blocked("d1")

    def test_hold_under_a_different_configuration_blocks_again_until_its_release(self):
        self.publish(EXCLUSIVE, d1=Phase.RELEASING)
        self.publish(PLAIN, d0=Phase.HELD, d1=Phase.RELEASING)
        self.assert_blocked("d0", "d1")
        self.publish(EXCLUSIVE, d1=Phase.RELEASING)
        self.assert_blocked("d1")


class SecondChangeTests(FormerHoldersCase):
    """One change has made d0 exclusive, and its wait has ended. The next one does so for d1."""

    def test_peer_that_follows_first_and_claims_nothing_does_not_block(self):
        description = larger(3, 2)
        systems = description["cluster"]["system"]
        systems["rest"] = systems["ip"] | {"data": ["d1"]}
        systems["ip"] |= {"data": ["d0"], "exclusive": True}
        for server in description["servers"].values():
            server["systems"] = ["ip", "rest"]
        halfway = validated(description)
        self.publish(PLAIN, d0=Phase.HELD)
        self.holders.switch(halfway)
        self.publish(halfway)
        self.publish(EXCLUSIVE)
        self.holders.switch(EXCLUSIVE)
        self.assert_blocked()

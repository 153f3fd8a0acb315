"""Tests for `flip.reconciler.outdated.config_ranks`."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.outdated.config_ranks import ConfigRanks
from tests.support.configuration import config
from tests.unit.reconciler.fakes import FakePeers, roster_of

NEWER = {"digest": b"newer!!!", "config_version": 1}


class SeparationTests(SynchronousTestCase):
    """A node is separated if it has seen all up-to-date peers down, and one of them returns."""

    def setUp(self):
        own = config(servers=("me", "flip1", "flip2"), quorum=1)
        roster = roster_of(own)
        self.ranks = ConfigRanks(own, roster)
        roster.subscribe(self.ranks.learn)
        self.peers = FakePeers(own, roster)
        for id in ("flip1", "flip2"):
            self.peers.publish(id, **NEWER)

    def test_return_of_a_second_peer_does_not_end_the_separation(self):
        """Either may have acquired this node's resources, so it must still give them up."""
        for id in ("flip1", "flip2"):
            self.peers.accuse(id, "me")
        for id in ("flip1", "flip2"):
            self.peers.publish(id, incarnation=2, **NEWER)
            assert_that(self.ranks.separated, equal_to(True), id)

    def test_return_beside_a_peer_that_stayed_is_no_separation(self):
        self.peers.accuse("flip1", "me")
        self.peers.publish("flip1", incarnation=2, **NEWER)
        assert_that(self.ranks.separated, equal_to(False))

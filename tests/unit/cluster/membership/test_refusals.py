"""Tests for `refusals`; tests/simulated/scenarios/test_refusals.py has whole clusters."""

from hamcrest import assert_that, equal_to
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership import refusals
from flip.cluster.membership.inquiry import Reaction
from tests.support.configuration import config
from tests.unit.cluster.membership.stack import ME, PEER, Node


class OverlappingInquiryTests(SynchronousTestCase):
    """Two inquiries about one peer are pending, and the later one ends first."""

    def setUp(self):
        answers = []

        async def inquire(*_):
            answers.append(Deferred())
            return await answers[-1]

        self.patch(refusals, "inquire", inquire)
        node = Node(config(servers=(ME, PEER), id=ME))
        self.addCleanup(node.stop)
        self.refusals = node.membership.refusals
        self.refusals.suspect(PEER)
        node.reactor.advance(0.1)
        self.refusals.suspect(PEER)
        self.earlier, self.later = answers

    def test_earlier_silence_does_not_end_a_refusal(self):
        """The peer has started meanwhile, so the witness would outvote a node that serves."""
        self.later.callback(Reaction.REJECTS)
        self.earlier.callback(None)
        assert_that(self.refusals.blocks_witness, equal_to(True))

    def test_earlier_refusal_does_not_override_silence(self):
        self.later.callback(None)
        self.earlier.callback(Reaction.REJECTS)
        assert_that(self.refusals.blocks_witness, equal_to(False))

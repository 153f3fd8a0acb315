"""Each objection that ends with a lease says so, by its code and in words."""

from hamcrest import assert_that, contains_string

from flip.errors import LeasesPending
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    addresses,
    renamed,
    with_system,
)

VOTERS = ["n0", "n1", "n2"]


class LeaseWaitTests(ReconfigurationCase):
    def setUp(self):
        settings = {"type": "failover", "exclusive": True, "lease": 10_000, "voters": VOTERS}
        self.running(with_system(addresses(), **settings))

    def expect_wait(self, file, phrase):
        text = str(self.assertRaises(LeasesPending, self.apply, file))
        assert_that(text, contains_string(phrase))

    def test_longer_lease(self):
        shorter = with_system(self.file, lease=5000)
        self.apply(shorter)
        self.expect_wait(renamed(shorter), "longer lease")

    def test_voter_that_has_lost_its_state(self):
        self.restart("n1", lose_state=True)
        self.expect_wait(with_system(self.file, voters=VOTERS[:2]), "n1 cannot renew")

    def test_earlier_voters(self):
        self.apply(with_system(self.file, voters=VOTERS[:2]))
        self.expect_wait(self.file, "earlier voters")

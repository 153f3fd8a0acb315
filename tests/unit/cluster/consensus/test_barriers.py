"""Tests for `barriers` and `voters`: a silent node proves nothing (E13 to E16)."""

from types import SimpleNamespace

from hamcrest import assert_that, contains_exactly, empty, equal_to, has_properties, none
from twisted.internet.defer import succeed
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.acceptor_store import NO_BALLOT, AcceptorState, AcceptorStore
from flip.cluster.consensus.barriers import BarrierWatch, blocking_voters
from flip.cluster.consensus.objections import PendingLease
from flip.cluster.consensus.revision import encode, first
from flip.cluster.consensus.steps import next_step
from flip.cluster.consensus.successors import with_file
from flip.cluster.consensus.voters import blockers, longer_leases
from flip.cluster.leases.lease import kept
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import ConsensusResponse, Record, Status, Update, encode_revision
from tests.support.configuration import config, system
from tests.unit.cluster.consensus.files import FILE, SERVERS


def file(datum, servers="abcd", **settings):
    """Return a file with one exclusive system."""
    db = {"alive": "up", "down": "down", "type": "failover", "data": [datum], "exclusive": True}
    listed = {id: SERVERS[id] | {"systems": ["db"]} for id in servers}
    return FILE | {"servers": listed, "cluster": {"system": {"db": db | settings}}}


def announce(roster, ids, number, digest=b"digest"):
    """Merge records in which these nodes run the revision `number`."""
    for id in ids:
        revision = encode_revision(number)
        record = Record(id, 1, number, Status.ACTIVE, 1, 1, digest, revision=revision)
        roster.merge((Update(id, record, b""),), id)


class BarrierTests(SynchronousTestCase):
    """Node a of four, after revision 2 has ended a lease."""

    def change(self, old, new, aware="bcd"):
        before = first(old, dict.fromkeys("abcd", "disk"))
        self.revision = with_file(before, encode(before), new)
        self.barriers = [*self.revision.fences]
        state = AcceptorState("disk", 2, encode(self.revision))
        store = AcceptorStore(state, lambda content: None, lambda work: succeed(work()), lambda: 0)
        self.roster = Roster("a", "abcd", 2, {})
        announce(self.roster, "bcd", 1)
        announce(self.roster, aware, 2)
        self.acceptor_set = AcceptorSet("a", store, self.roster)
        self.now = 0.0
        self.silent = ""
        self.watch = BarrierWatch(self.acceptor_set, lambda: self.now, self.poll)

    async def poll(self, ids):
        answer = ConsensusResponse(0, 0, disk="disk", in_force=2, promised=NO_BALLOT, released=2)
        return {id: answer for id in ids if id not in self.silent}

    def expired_after_a_lease(self):
        assert_that(self.watch.expired(self.revision), empty())
        self.now += kept(self.barriers[0].lease)
        return self.watch.expired(self.revision)

    def step(self):
        return next_step(self.revision, encode(self.revision), self.acceptor_set)

    def test_time_does_not_count_while_unaware_voters_can_renew(self):
        self.change(file("old"), file("new"), aware="b")
        assert_that(self.expired_after_a_lease(), empty())
        announce(self.roster, "c", 2)
        assert_that(self.expired_after_a_lease(), equal_to(self.barriers))

    def test_absent_unaware_voters_are_named(self):
        self.change(file("old"), file("new"), aware="b")
        for id in "cd":
            self.roster.accuse(id, 1, "ab")
        blocking = blocking_voters(self.revision, self.acceptor_set)
        assert_that(blocking, equal_to({"db": ["c", "d"]}))

    def test_owner_that_does_not_answer_has_not_released(self):
        self.change(file("old"), file("new"))
        for silent, released in (("d", []), ("", self.barriers)):
            self.silent = silent
            result = self.successResultOf(self.watch.released(self.revision))
            assert_that(result, equal_to(released))

    def test_voters_that_do_not_answer_may_be_prolonging(self):
        self.change(file("old", fence="watchdog"), file("new", fence="watchdog"))
        for silent, ended in (("bcd", []), ("cd", self.barriers)):
            self.silent = silent
            result = self.successResultOf(self.watch.ended(self.barriers, self.revision))
            assert_that(result, equal_to(ended))

    def test_removal_of_a_fence_raises_a_prolonged_barrier(self):
        self.change(file("old", fence="watchdog"), file("old"))
        assert_that(self.barriers, contains_exactly(has_properties(prolonged=True)))

    def test_voter_that_is_down_leaves_only_if_it_knows_the_barrier(self):
        for aware, leaves in (("bc", False), ("bcd", True)):
            self.change(file("old"), file("new", "abc"), aware)
            self.roster.accuse("d", 1, "ab")
            assert_that(self.step() is not None, equal_to(leaves), aware)

    def test_voter_does_not_leave_during_the_stop_of_a_fenced_resource(self):
        self.change(file("old", fence="watchdog"), file("new", "abc", fence="watchdog"))
        self.roster.accuse("d", 1, "ab")
        assert_that(self.step(), none())


def configured(voters=("me", "b", "c"), data="xy"):
    """Return the configuration of the node "me"."""
    servers = {id: ["ip"] for id in ("me", "b", "c", "d")}
    return config(system(data=data, exclusive=True, lease=5.0, voters=voters), servers=servers)


class VoterChangeTests(SynchronousTestCase):
    """A fourth voter is added, long after the last change."""

    def setUp(self):
        self.before = configured()
        self.after = configured(("me", "b", "c", "d"))
        self.roster = Roster("me", self.before.servers, 2, {})

    def blockers(self):
        return [*blockers(self.before, self.after, self.roster, since=0, now=1000)]

    def test_majority_of_the_voters_must_be_up(self):
        (issue,) = self.blockers()
        self.assertNotIsInstance(issue, PendingLease)  # waiting would not help

    def test_majority_of_the_voters_must_run_the_last_change(self):
        announce(self.roster, "bc", 1)
        (issue,) = self.blockers()
        self.assertIsInstance(issue, PendingLease)
        announce(self.roster, "b", 2, self.before.digest)
        assert_that(self.blockers(), empty())

    def test_no_grant_ends_while_a_stop_outlives_its_fence(self):
        voter = SimpleNamespace(
            outgoing=lambda now: [("ip", "x")], longer_lease_left=lambda system, now: 0.0
        )
        changes = (self.after, 1), (configured(data="y"), 1), (configured(data="xyz"), 0)
        for after, issues in changes:
            assert_that(len([*longer_leases(self.before, after, voter, 0)]), equal_to(issues))

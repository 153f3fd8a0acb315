"""Tests for `service`: the next reconfiguration step and its preconditions."""

from __future__ import annotations

from types import SimpleNamespace

from hamcrest import assert_that, equal_to, none
from msgspec.structs import replace
from twisted.internet.defer import succeed
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.acceptor_store import AcceptorState, AcceptorStore
from flip.cluster.consensus.revision import decode, encode, first
from flip.cluster.consensus.steps import next_step
from flip.cluster.consensus.successors import with_file, with_member
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import Record, Status, Update
from tests.unit.cluster.consensus.files import FILE


class NewcomerTests(SynchronousTestCase):
    """Node a, after revision 2 has added d to a, b and c."""

    def setUp(self) -> None:
        before = first(FILE, dict.fromkeys("abc", "disk"))
        self.revision = with_member(before, encode(before), "d", "disk")
        self.document = encode(self.revision)
        state = AcceptorState("disk", self.revision.number, self.document)
        acceptor_store = AcceptorStore(
            state, lambda content: None, lambda work: succeed(work()), lambda: 0.0
        )
        self.roster = Roster("a", "abcd", 3, {})
        self.acceptor_set = AcceptorSet("a", acceptor_store, self.roster)

    def announce(self, **revisions: int) -> None:
        """Merge records that announce each node's active revision."""
        for id, number in revisions.items():
            record = Record(id, 1, number, Status.ACTIVE, 1, 1, b"digest", revision=number + 1)
            self.roster.merge((Update(id, record, b""),), id)

    def test_new_node_gets_its_share_once_all_live_nodes_know_it(self) -> None:
        """A node that does not would place the resources without it, and some would move twice."""
        self.announce(b=2, c=1, d=2)
        assert_that(next_step(self.revision, self.document, self.acceptor_set), none())
        self.announce(c=2)
        step = next_step(self.revision, self.document, self.acceptor_set)
        assert step is not None
        assert_that(step().newcomers, equal_to(()))

    def test_step_waits_until_this_node_runs_the_revision(self) -> None:
        self.announce(b=2, c=2, d=2)
        self.acceptor_set.active = 1
        assert_that(next_step(self.revision, self.document, self.acceptor_set), none())

    def test_step_does_not_wait_for_a_down_node(self) -> None:
        self.announce(b=2, c=1, d=2)
        self.roster.accuse("c", 1, "abd")
        step = next_step(self.revision, self.document, self.acceptor_set)
        assert step is not None
        assert_that(step().newcomers, equal_to(()))


class LeavingTests(SynchronousTestCase):
    """The file replaces c and d, which are down, with e and f; this is a."""

    def step(self, *joined, behind=()):
        """Return the next step when these new servers have joined."""
        before = first(FILE, dict.fromkeys("abcd", "disk"))
        servers = {id: {"ip": f"10.0.1.{n}", "port": 2200} for n, id in enumerate("ef", 1)}
        servers |= {id: FILE["servers"][id] for id in "ab"}
        revision = with_file(before, encode(before), FILE | {"servers": servers})
        revision = replace(revision, members=revision.members | dict.fromkeys(joined, "disk"))
        state = AcceptorState("disk", revision.number, encode(revision))
        acceptor_store = AcceptorStore(
            state, lambda content: None, lambda work: succeed(work()), lambda: 0.0
        )
        roster = Roster("a", [*revision.members], 2, {})
        for id in ("b", *joined):
            number = revision.number + (id not in behind)
            record = Record(id, 1, 1, Status.ACTIVE, 1, 1, b"digest", revision=number)
            roster.merge((Update(id, record, b""),), id)
        for id in "cd":
            roster.accuse(id, 0, "ab")
        return next_step(revision, state.document, AcceptorSet("a", acceptor_store, roster))

    def test_no_member_leaves_until_a_new_majority_runs_the_revision(self):
        assert_that(self.step(), none())
        assert_that(self.step("e", behind="e"), none())

    def test_members_leave_one_at_a_time_once_a_new_majority_runs(self):
        assert_that([*self.step("e")().leaving], equal_to(["d"]))


class LostStorageTests(SynchronousTestCase):
    """Of the members a, b and c, only a still has its storage."""

    def acceptors(self, me, file=FILE):
        before = first(FILE, dict.fromkeys("abc", "disk"))
        self.document = encode(with_file(before, encode(before), file))
        disks = {"a": "disk", "b": "new b", "c": "new c"}
        state = AcceptorState(disks.pop(me), 2, self.document)
        acceptor_store = AcceptorStore(
            state, lambda content: None, lambda work: succeed(work()), lambda: 0.0
        )
        acceptor_set = AcceptorSet(me, acceptor_store, Roster(me, "abc", 2, {}))
        acceptor_set.disks |= disks
        return acceptor_set

    def step(self, acceptor_set):
        base = acceptor_set.deciding(self.document).base
        return next_step(decode(base), base, acceptor_set)

    def test_one_revision_restores_all_votes(self):
        revision = self.step(self.acceptors("a"))()
        assert_that(revision.members, equal_to({"a": "disk", "b": "new b", "c": "new c"}))
        assert_that((revision.newcomers, revision.lost), equal_to(((), {})))

    def test_new_storage_has_no_say_in_that_revision(self):
        assert_that(self.acceptors("a").deciding(self.document).disks, equal_to({"a": "disk"}))
        assert_that(self.step(self.acceptors("b")), none())

    def test_all_new_storage_must_agree_once_every_vote_is_lost(self):
        acceptor_set = self.acceptors("b")
        acceptor_set.disks["a"] = "new a"
        members = acceptor_set.deciding(self.document)
        assert_that(members.disks, equal_to({id: f"new {id}" for id in "abc"}))
        assert_that(members.needed, equal_to(3))

    def test_node_that_is_no_member_cannot_force_a_revision_alone(self):
        document = encode(first(FILE, dict.fromkeys("abc", "disk")))
        state = AcceptorState("new d", 1, document)
        store = AcceptorStore(state, lambda content: None, lambda work: succeed(work()), lambda: 0)
        roster = SimpleNamespace(confirmed={*"abc"})
        members = AcceptorSet("d", store, roster).deciding(document)
        assert_that((members.needed, members.base), equal_to((2, document)))

    def test_leaving_member_does_not_regain_its_vote(self):
        servers = {id: FILE["servers"][id] for id in "abd"}
        revision = self.step(self.acceptors("a", FILE | {"servers": servers}))()
        assert_that([*revision.members], equal_to(["a", "b"]))


class StoppingTests(SynchronousTestCase):
    """A change is stopping a fenced resource, and d asks to join; this is a."""

    def step(self, key=FILE["key"], **settings):
        def file(datum):
            system = {"alive": "up", "down": "down", "type": "failover", "data": [datum]}
            system |= {"exclusive": True, "fence": "watchdog"} | settings
            servers = {id: server | {"systems": ["db"]} for id, server in FILE["servers"].items()}
            return FILE | {"servers": servers, "cluster": {"system": {"db": system}}}

        before = first(file("old"), dict.fromkeys("abc", "disk"))
        revision = with_file(before, encode(before), file("new") | {"key": key})
        state = AcceptorState("disk", revision.number, encode(revision))
        store = AcceptorStore(state, lambda content: None, lambda work: succeed(work()), lambda: 0)
        acceptor_set = AcceptorSet("a", store, Roster("a", "a", 1, {}))
        acceptor_set.disks["d"] = "disk"
        return next_step(revision, state.document, acceptor_set)

    def test_server_that_would_become_a_voter_does_not_join_yet(self):
        assert_that(self.step(), none())

    def test_other_server_joins(self):
        assert_that([*self.step(voters=[*"abc"])().members], equal_to([*"abcd"]))

    def test_waiting_server_does_not_delay_a_new_key(self):
        assert_that(self.step(key="a different key")().keys[0], equal_to("a different key"))

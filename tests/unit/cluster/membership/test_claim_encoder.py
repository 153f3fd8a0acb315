"""Tests for `claim_encoder`, through the record that it is published with."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, has_length, is_, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.own_record import OwnRecord
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase, data_digest, list_digests
from flip.cluster.wire.messages import Update
from tests.unit.cluster.membership.samples import record

ROOM = 100  # bytes of claims
JOBS = tuple(f"job-{number}" for number in range(100))


def releasing(jobs):
    return {"jobs": dict.fromkeys(jobs, Phase.RELEASING)}


class EncodingTests(SynchronousTestCase):
    def setUp(self):
        self.room = ROOM
        self.roster = Roster("a", "abc", 2, {data_digest(JOBS): JOBS})
        self.own = OwnRecord(
            self.roster,
            record("a", 1),
            {"jobs": JOBS},
            published=lambda concerned: None,
            raised=lambda incarnation, voters: None,
            duplicate_found=lambda later: None,
            fits=lambda update: len(update.claims) <= self.room,
        )
        self.start("b")
        self.own.switch({}, b"second", 2)

    def start(self, id, run=1):
        self.roster.merge([Update(id, record(id, run, boot=run))], id)

    def publish(self, claims):
        self.own.amend(claims=claims)
        assert_that(self.roster["a"].claims, equal_to(claims))
        return self.roster["a"].body

    def test_names_that_fit_need_no_list(self):
        self.start("c")
        assert_that(list_digests(self.publish(releasing(JOBS[:5]))), has_length(0))

    def test_renamed_system_uses_its_list_although_the_names_fit(self):
        self.start("c")
        self.room = 10_000
        assert_that(list_digests(self.publish(releasing(JOBS))), has_length(0))
        self.own.switch({"renamed": JOBS}, b"third", 3)
        assert_that(list_digests(self.publish(releasing(JOBS))), equal_to({data_digest(JOBS)}))

    def test_list_of_the_earlier_configuration_outlasts_further_changes(self):
        self.start("c")
        self.publish(releasing(JOBS[10:]))
        self.own.switch({"other": ("x",)}, b"third", 3)
        body = self.publish(releasing(JOBS[20:]))
        assert_that(list_digests(body), equal_to({data_digest(JOBS)}))

    def test_names_from_no_known_configuration_share_one_list_until_they_are_released(self):
        self.start("c")
        names = ("recorded", *JOBS)
        first = self.publish(releasing(names))
        second = self.publish(releasing(names[30:]))
        assert_that(len(first), less_than(ROOM))
        assert_that(list_digests(second), equal_to(list_digests(first)))

    def test_peer_keeps_one_list_while_it_fetches_the_other(self):
        self.start("c")
        self.own.switch({"jobs": ("new",)}, b"third", 3)
        self.own.amend(claims={"jobs": releasing(JOBS)["jobs"] | {"new": Phase.HELD}})
        peer = Roster("b", "abc", 2, {})
        peer.merge([self.roster["a"].update], "a")
        for points in (("new",), tuple(sorted(JOBS))):
            peer.read_claims(peer.take_lists({data_digest(points): points}))
        assert_that(peer["a"].claims == self.own.claims, is_(True))

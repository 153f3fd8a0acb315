"""Tests for `flip.cluster.leases.voter`: rules E1, E3, E4, E7 and E9."""

from __future__ import annotations

from hamcrest import assert_that, close_to, empty, equal_to, has_length, none, not_none

from flip.cluster.journal.grant_store import Grant
from flip.cluster.leases.lease import kept
from flip.cluster.leases.voter import PendingGrant, Reply
from flip.cluster.wire.messages import ClaimNumber
from tests.support.configuration import config, system
from tests.unit.cluster.leases.voter_case import (
    LEASE,
    ONE,
    PATIENCE,
    THREE,
    TWO,
    VOTERS,
    Disk,
    VoterTestCase,
)

KEPT = kept(LEASE)


class GrantTests(VoterTestCase):
    """E1, E3: one claim at a time."""

    def test_data_point_served_without_a_lease_is_granted_only_to_its_owner(self) -> None:
        self.unleased = ["flip2"]
        assert_that(self.granted("flip1", ONE), equal_to(False))
        assert_that(self.granted("flip2", ONE), equal_to(True))

    def test_free_data_point_is_granted_and_stored(self) -> None:
        self.now += 1
        reply = self.request("flip1", ONE)
        assert_that(reply, equal_to(Reply([("a", ONE)], [], {})))
        assert_that(self.disk.writes, equal_to([{("ip", "a"): Grant("flip1", ONE, 5000)}]))

    def test_held_data_point_is_refused_and_its_owner_queried(self) -> None:
        """The refusal carries the highest number seen from the requester."""
        self.granted("flip1", TWO)
        reply = self.request("flip2", ONE)
        assert_that(reply, equal_to(Reply([], [("a", ONE)], {"flip1": [("a", TWO)]})))

    def test_renewal_extends_the_grant_without_a_write(self) -> None:
        self.granted("flip1", ONE)
        self.now += KEPT - 0.1
        assert_that(self.granted("flip1", ONE), equal_to(True))
        self.now += KEPT - 0.1
        assert_that(self.granted("flip2", ONE), equal_to(False))
        assert_that(len(self.disk.writes), equal_to(1))

    def test_grant_passes_on_only_after_the_lease_plus_drift(self) -> None:
        self.granted("flip1", ONE)
        self.now += KEPT - 0.001
        assert_that(self.granted("flip2", ONE), equal_to(False))
        self.now += 0.002
        assert_that(self.granted("flip2", ONE), equal_to(True))
        assert_that(self.granted("flip1", ONE), equal_to(False))

    def test_expired_grant_is_kept_until_another_node_asks(self) -> None:
        self.granted("flip1", ONE)
        self.now += 10 * KEPT
        assert_that(self.granted("flip1", ONE), equal_to(True))
        assert_that(len(self.disk.writes), equal_to(1))

    def test_later_claim_of_the_same_node_conflicts_with_its_grant(self) -> None:
        self.granted("flip1", ONE)
        reply = self.request("flip1", TWO)
        assert_that(reply, equal_to(Reply([], [("a", TWO)], {"flip1": [("a", ONE)]})))

    def test_earlier_claim_is_refused_with_the_highest_number_seen(self) -> None:
        self.granted("flip1", TWO)
        reply = self.request("flip1", ONE)
        assert_that(reply, equal_to(Reply([], [("a", TWO)], {})))

    def test_longer_lease_is_stored_and_a_shorter_one_changes_nothing(self) -> None:
        self.request("flip1", ONE, lease=3.0)
        self.request("flip1", ONE, lease=4.5)
        self.request("flip1", ONE, lease=2.0)
        assert_that(self.disk.kept["ip", "a"], equal_to(Grant("flip1", ONE, 4500)))
        self.now += kept(4.5) - 0.01
        assert_that(self.granted("flip2", ONE), equal_to(False))

    def test_data_points_are_decided_separately_and_written_together(self) -> None:
        self.granted("flip1", ONE, "b")
        reply = self.request("flip2", ONE, "abc")
        assert reply is not None
        assert_that(sorted(reply.granted), equal_to([("a", ONE), ("c", ONE)]))
        assert_that(reply.refused, equal_to([("b", ONE)]))
        assert_that(len(self.disk.writes), equal_to(2))

    def test_granted_lists_each_grant_with_its_last_response_time(self) -> None:
        self.granted("flip1", ONE)
        assert_that(
            self.voter.granted(),
            equal_to({("ip", "a"): (Grant("flip1", ONE, 5000), self.now)}),
        )


class ReleaseTests(VoterTestCase):
    """E3, E7: ended claims."""

    def test_released_data_point_is_free_immediately(self) -> None:
        self.granted("flip1", ONE)
        self.release("flip1", ONE)
        assert_that(self.granted("flip2", ONE), equal_to(True))

    def test_release_also_ends_lower_numbers(self) -> None:
        self.granted("flip1", ONE)
        self.release("flip1", THREE)
        assert_that(self.holder(), none())

    def test_late_release_does_not_end_a_later_claim(self) -> None:
        """Covers E-f."""
        self.granted("flip1", TWO)
        self.release("flip1", ONE)
        assert_that(self.holder(), equal_to(("flip1", TWO)))

    def test_release_does_not_end_another_nodes_grant(self) -> None:
        self.granted("flip1", ONE)
        self.release("flip2", THREE)
        assert_that(self.holder(), equal_to(("flip1", ONE)))

    def test_request_at_or_below_a_released_number_is_refused(self) -> None:
        self.release("flip1", TWO)
        for number in (ONE, TWO):
            reply = self.request("flip1", number)
            assert_that(reply, equal_to(Reply([], [("a", TWO)], {})))
        assert_that(self.granted("flip1", THREE), equal_to(True))

    def test_recently_refused_claimant_is_granted_on_release(self) -> None:
        self.granted("flip1", ONE)
        self.request("flip2", TWO)
        self.now += PATIENCE
        belated = self.release("flip1", ONE)
        assert_that(
            belated, equal_to([PendingGrant(("ip", "a"), Grant("flip2", TWO, 5000), self.nonce)])
        )
        assert_that(self.holder(), equal_to(("flip2", TWO)))
        assert_that(self.release("flip1", ONE), empty())

    def test_claimant_refused_too_long_ago_is_not_granted_on_release(self) -> None:
        self.granted("flip1", ONE)
        self.request("flip2", TWO)
        self.now += PATIENCE + 0.01
        assert_that(self.release("flip1", ONE), empty())
        assert_that(self.holder(), none())

    def test_claimant_that_withdrew_is_not_granted_on_release(self) -> None:
        self.granted("flip1", ONE)
        self.request("flip2", TWO)
        self.release("flip2", TWO)
        assert_that(self.release("flip1", ONE), empty())
        assert_that(self.holder(), none())

    def test_waiting_claimants_are_granted_in_order_of_arrival(self) -> None:
        self.granted("flip1", ONE)
        self.request("flip2", ONE)
        self.request("flip1", TWO)
        assert_that([one.grant.node for one in self.release("flip1", ONE)], equal_to(["flip2"]))
        assert_that([one.grant.node for one in self.release("flip2", ONE)], equal_to(["flip1"]))

    def test_waiting_claimant_is_granted_at_expiry(self) -> None:
        self.granted("flip1", ONE)
        answered = self.now
        assert_that(self.voter.next_expiry(), none())
        self.now += KEPT - 1
        self.request("flip2", ONE)
        assert_that(self.voter.next_expiry(), equal_to(answered + KEPT))
        assert_that(self.voter.expire(self.now), empty())
        self.now = answered + KEPT
        assert_that(
            [one.grant.node for one in self.keep(self.voter.expire(self.now))], equal_to(["flip2"])
        )
        assert_that(self.voter.next_expiry(), none())

    def test_stale_wait_is_dropped_at_expiry(self) -> None:
        self.granted("flip1", ONE)
        self.request("flip2", ONE)
        self.now += KEPT
        assert_that(self.voter.expire(self.now), empty())
        assert_that(self.voter.next_expiry(), none())


class SlowDiskTests(VoterTestCase):
    """E1: a grant that is not on disk yet."""

    def award(self, sender: str = "flip1", number: ClaimNumber = ONE) -> list[PendingGrant]:
        """Return a grant that is written but not yet durable."""
        reply = self.ask(sender, number)
        assert reply is not None
        assert_that(reply.granted, empty())
        self.disk.grant(reply.awards)
        return reply.awards

    def test_pending_grant_is_not_disclosed_but_blocks_other_claims(self) -> None:
        awards = self.award()
        assert_that(self.ask("flip1", ONE), equal_to(Reply()))
        assert_that(self.voter.granted(), empty())
        self.now += 10 * KEPT
        reply = self.ask("flip2", ONE)
        assert_that(reply, equal_to(Reply([], [("a", ONE)], {"flip1": [("a", ONE)]})))
        assert_that(self.voter.next_expiry(), none())
        assert_that(self.voter.settle(awards, self.now), has_length(1))
        assert_that(self.voter.next_expiry(), equal_to(self.now + KEPT))

    def test_pending_grant_answers_the_latest_request(self) -> None:
        """The claimant dates its permit by the request that is answered."""
        awards = self.award()
        self.ask("flip1", ONE)
        confirmed = self.voter.settle(awards, self.now)
        assert_that([award.nonce for award in confirmed], equal_to([self.nonce]))
        assert_that(self.granted("flip1", ONE), equal_to(True))

    def test_lease_runs_from_the_response_not_from_the_write(self) -> None:
        awards = self.award()
        self.now += KEPT
        self.voter.settle(awards, self.now)
        self.now += KEPT - 0.01
        assert_that(self.granted("flip2", ONE), equal_to(False))
        self.now += 0.02
        assert_that(self.granted("flip2", ONE), equal_to(True))

    def test_grant_released_while_pending_is_not_sent(self) -> None:
        first = self.award()
        self.release("flip1", ONE)
        second = self.award("flip2")
        assert_that(self.voter.settle(first, self.now), empty())
        assert_that(self.voter.settle(second, self.now), equal_to(second))

    def test_grant_lost_by_the_disk_does_not_block_the_next_claim(self) -> None:
        self.voter.settle(self.award(), self.now)
        del self.disk.kept["ip", "a"]
        assert_that(self.granted("flip2", ONE), equal_to(True))


class ScopeTests(VoterTestCase):
    """E9, and requests outside this voter's scope."""

    def test_request_with_a_different_voter_list_is_ignored(self) -> None:
        assert_that(self.request("flip1", ONE, voters=("flip1", "me")), none())
        assert_that(self.disk.kept, empty())

    def test_request_for_a_longer_lease_than_configured_is_ignored(self) -> None:
        """The hold-down after a lost grant store would not cover it."""
        assert_that(self.request("flip1", ONE, lease=LEASE + 0.001), none())
        assert_that(self.disk.kept, empty())
        assert_that(self.granted("flip1", ONE), equal_to(True))

    def test_request_is_ignored_unless_this_node_votes_and_the_sender_serves(self) -> None:
        for sender, name, voters in (
            ("flip1", "job", ("flip1", "flip2")),
            ("flip2", "www", ()),
            ("flip2", "none", ()),
            ("flip3", "ip", VOTERS),
            ("me", "ip", VOTERS),
        ):
            assert_that(self.request(sender, ONE, system=name, voters=voters), none())
        assert_that(self.disk.kept, empty())

    def test_unknown_data_point_is_neither_granted_nor_refused(self) -> None:
        assert_that(self.request("flip1", ONE, "ax"), equal_to(Reply([("a", ONE)], [], {})))

    def test_former_server_of_a_system_can_release_only_its_own_grant(self) -> None:
        held = {("ip", "a"): Grant("flip3", ONE, 5000), ("ip", "b"): Grant("flip1", ONE, 5000)}
        self.start(Disk(held))
        self.release("flip3", ONE, "ab")
        assert_that(list(self.disk.kept), equal_to([("ip", "b")]))

    def test_released_fenced_data_point_does_not_pass_to_a_waiting_claimant(self) -> None:
        self.granted("flip1", ONE)
        self.request("flip2", TWO)
        ip = system(data="abc", exclusive=True, lease=LEASE, voters=VOTERS, fenced=frozenset("a"))
        servers = {"me": [], "flip1": ["ip"], "flip2": ["ip"]}
        self.voter.switch(config(ip, servers=servers), PATIENCE, self.now)
        assert_that(self.release("flip1", ONE), empty())
        assert_that(self.holder(), none())

    def test_release_of_an_unknown_data_point_node_or_system_is_ignored(self) -> None:
        assert_that(self.release("flip1", ONE, "x"), empty())
        assert_that(self.release("flip3", ONE), empty())
        assert_that(self.voter.release("flip1", "none", (("a", ONE),), self.now), empty())

    def test_stored_grants_of_other_systems_are_kept_but_not_listed(self) -> None:
        left = {("gone", "a"): Grant("flip1", ONE, 5000)}
        self.start(Disk(left))
        assert_that([self.voter.granted(), self.disk.kept], equal_to([{}, left]))


class QueuedRequestTests(VoterTestCase):
    """A queued request must still be valid when the grant becomes free."""

    def setUp(self) -> None:
        super().setUp()
        self.granted("flip1", ONE)
        self.request("flip2", TWO)

    def switch(self, lease=LEASE, voters=VOTERS, claimants=("flip1", "flip2")) -> None:
        ip = system(data="abc", exclusive=True, lease=lease, voters=voters)
        servers = {id: ["ip"] if id in claimants else [] for id in VOTERS}
        self.voter.switch(config(ip, servers=servers), PATIENCE, self.now)

    def test_request_is_granted_after_a_change_that_allows_it(self) -> None:
        self.switch(lease=2 * LEASE)
        self.release("flip1", ONE)
        assert_that(self.holder(), equal_to(("flip2", TWO)))

    def test_request_with_the_former_voter_list_is_dropped(self) -> None:
        self.switch(voters=("flip1", "me"))
        assert_that(self.release("flip1", ONE), empty())

    def test_request_for_the_former_longer_lease_is_dropped(self) -> None:
        self.switch(lease=LEASE - 1)
        assert_that(self.release("flip1", ONE), empty())

    def test_request_of_a_former_claimant_is_dropped(self) -> None:
        self.switch(claimants=("flip1",))
        assert_that(self.release("flip1", ONE), empty())

    def test_request_is_dropped_while_a_peer_may_serve_without_a_lease(self) -> None:
        self.unleased = ["flip3"]
        assert_that(self.release("flip1", ONE), empty())


class RestartTests(VoterTestCase):
    """E4: a voter forgets nothing."""

    def restart(self, hold_down: float = 0.0) -> None:
        self.start(Disk(self.disk.kept), hold_down)

    def test_stored_grants_get_a_full_lease_after_a_restart(self) -> None:
        self.granted("flip1", ONE)
        self.now += KEPT - 0.1
        self.restart()
        started = self.now
        self.now += KEPT - 0.1
        assert_that(self.granted("flip2", ONE), equal_to(False))
        self.now = started + KEPT
        assert_that(self.granted("flip2", ONE), equal_to(True))

    def test_owner_can_renew_after_a_restart(self) -> None:
        self.granted("flip1", ONE)
        self.restart()
        assert_that(self.granted("flip1", ONE), equal_to(True))

    def test_requests_are_ignored_during_the_hold_down(self) -> None:
        self.start(Disk(), hold_down=KEPT)
        assert_that(self.request("flip1", ONE), none())
        self.now += KEPT
        assert_that(self.granted("flip1", ONE), equal_to(True))

    def test_release_during_the_hold_down_applies_but_grants_nothing(self) -> None:
        self.start(Disk({("ip", "a"): Grant("flip1", ONE, 5000)}), hold_down=KEPT)
        assert_that(self.request("flip2", TWO), none())
        assert_that(self.release("flip1", ONE), empty())
        assert_that(self.holder(), none())

    def test_full_disk_blocks_new_grants_but_not_renewals(self) -> None:
        self.granted("flip1", ONE, "a")
        self.disk.full = True
        reply = self.request("flip1", ONE, "ab")
        assert_that(reply, equal_to(Reply([("a", ONE)], [], {})))
        self.disk.full = False
        assert_that(self.granted("flip1", ONE, "ab"), equal_to(True))

    def test_full_disk_blocks_a_longer_lease(self) -> None:
        self.request("flip1", ONE, lease=3.0)
        self.disk.full = True
        assert_that(self.request("flip1", ONE), equal_to(Reply()))

    def test_full_disk_blocks_a_grant_to_a_waiting_claimant(self) -> None:
        self.granted("flip1", ONE)
        self.request("flip2", TWO)
        self.disk.full = True
        assert_that(self.release("flip1", ONE), empty())

    def test_data_point_with_uncertain_stored_state_gets_no_response(self) -> None:
        self.granted("flip1", ONE, "ab")
        self.disk.doubtful = {("ip", "a")}
        reply = self.request("flip1", ONE, "ab")
        assert_that(reply, equal_to(Reply([("b", ONE)], [], {})))
        self.request("flip2", TWO, "a")
        assert_that(self.release("flip1", ONE), empty())


class ClockTests(VoterTestCase):
    """The expiry time of a grant."""

    def test_refusing_other_claims_does_not_extend_a_grant(self) -> None:
        self.granted("flip1", ONE)
        begin = self.now
        for _ in range(20):
            self.now += KEPT / 25
            self.request("flip2", ONE)
        self.now = begin + KEPT
        assert_that(self.granted("flip2", ONE), equal_to(True))

    def test_expiry_allows_for_the_drift_of_both_clocks(self) -> None:
        self.granted("flip1", ONE)
        self.request("flip2", ONE)
        expiry = self.voter.next_expiry()
        assert_that(expiry, not_none())
        assert_that(expiry or 0.0, close_to(self.now + LEASE * 1.05 / 0.95, 1e-9))


class UnservableWaitTests(VoterTestCase):
    """A wait that cannot be served is dropped, or its overdue timer would spin."""

    def setUp(self):
        super().setUp()
        self.request("flip1", ClaimNumber(7, 1))
        self.now += LEASE
        self.request("flip2", ClaimNumber(7, 1))
        self.now = self.voter.next_expiry()

    def assert_dropped(self):
        assert_that(self.voter.expire(self.now), empty())
        assert_that(self.voter.next_expiry(), none())

    def test_wait_is_dropped_while_the_voter_is_barred(self):
        self.voter.barred = lambda: True
        self.assert_dropped()

    def test_wait_is_dropped_after_a_failed_write(self):
        self.disk.doubtful = {("ip", "a")}
        self.assert_dropped()

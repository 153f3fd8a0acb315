"""Tests for `flip.cluster.membership.exchange`: pings, acks and indirect probes."""

from __future__ import annotations

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, has_length, is_

from flip.cluster.membership.exchange import MAX_INDIRECT_PROBES
from flip.cluster.membership.probe import TRIES
from flip.cluster.wire.messages import Ack, Gossip, Nack, Ping, PingReq
from tests.unit.cluster.membership.exchange_case import TIMEOUT, ExchangeTestCase


class PingTests(ExchangeTestCase):
    """Incoming pings and gossip."""

    def test_ack_carries_the_nonce_and_own_incarnation(self) -> None:
        self.receive("b", Ping(5, 0, 77))
        assert_that(self.sent.messages, equal_to([("ack", "b", 77, "a", 5)]))

    def test_ping_is_a_sign_of_life_but_no_proof_of_reachability(self) -> None:
        self.receive("b", Ping(5, 0, 77))
        assert_that((self.signs, self.quorum_tracker.reachable.get("b")), equal_to((["b"], None)))
        self.quorum_tracker.acked("b", self.clock.seconds())
        self.receive("b", Ping(5, 0, 78))
        assert_that(self.signs, equal_to(["b"]))

    def test_gossip_is_not_answered_and_proves_nothing(self) -> None:
        self.receive("b", Gossip(5, 0))
        assert_that((self.sent.messages, self.quorum_tracker.reachable), equal_to(([], {})))


class AckTests(ExchangeTestCase):
    """Liveness is proven only by the nonce of an own ping, returned by its recipient."""

    def test_ack_proves_liveness_as_of_when_the_ping_was_sent(self) -> None:
        probe, sent = self.probe(), self.clock.seconds()
        self.exchange.ping(probe)
        _, _, nonce = self.sent.pop()
        self.clock.advance(0.5)
        self.receive("b", Ack(5, 0, nonce, "b", 5))
        assert_that(
            (self.quorum_tracker.last_direct_ack, self.quorum_tracker.last_direct_reply),
            equal_to(({"b": sent},) * 2),
        )
        assert_that((self.answered, self.acked), equal_to(([probe], ["b"])))

    def test_each_try_has_its_own_nonce(self) -> None:
        probe = self.probe()
        self.exchange.ping(probe)
        self.clock.advance(0.25)
        second = self.clock.seconds()
        self.exchange.ping(probe)
        (_, _, one), (_, _, two) = self.sent.messages
        assert_that(one == two, is_(False))
        self.receive("b", Ack(5, 0, two, "b", 5))
        assert_that(self.quorum_tracker.last_direct_ack, equal_to({"b": second}))

    def test_relayed_ack_proves_the_helper_reachable_and_the_target_alive(self) -> None:
        probe = self.probe()
        self.exchange.ping_req(probe, ("c", "d"))
        (_, _, nonce, _), _ = self.sent.messages
        self.receive("c", Ack(5, 0, nonce, "b", 9))
        assert_that(self.answered, equal_to([probe]))
        assert_that(
            (self.quorum_tracker.reachable, self.quorum_tracker.last_direct_ack),
            equal_to(({"b": True}, {})),
        )
        assert_that(set(self.quorum_tracker.last_direct_reply), equal_to({"c"}))
        assert_that(probe.helped, equal_to({"c"}))
        assert_that(self.roster["b"].incarnation, equal_to(9))

    def test_nack_proves_only_that_the_helper_is_reachable(self) -> None:
        probe = self.probe()
        self.exchange.ping_req(probe, ("c",))
        _, _, nonce, _ = self.sent.pop()
        self.receive("c", Nack(5, 0, nonce))
        assert_that((self.answered, self.quorum_tracker.reachable), equal_to(([], {})))
        assert_that(
            (set(self.quorum_tracker.last_direct_reply), probe.helped), equal_to(({"c"}, {"c"}))
        )

    def test_reply_with_the_wrong_nonce_sender_target_or_type_is_ignored(self) -> None:
        probe = self.probe()
        self.exchange.ping(probe)
        self.exchange.ping_req(probe, ("c",))
        (_, _, direct), (_, _, request, _) = self.sent.messages
        for sender, message in (
            ("b", Ack(5, 0, direct + 1, "b", 5)),
            ("c", Ack(5, 0, direct, "b", 5)),
            ("b", Ack(5, 0, direct, "c", 5)),
            ("b", Ack(5, 0, request, "b", 5)),
            ("d", Ack(5, 0, request, "b", 5)),
            ("c", Ack(5, 0, request, "c", 5)),
            ("d", Nack(5, 0, request)),
            ("b", Nack(5, 0, direct)),
            ("c", Nack(5, 0, request + 1)),
        ):
            self.receive(sender, message)
        assert_that((self.answered, self.quorum_tracker.reachable), equal_to(([], {})))
        assert_that(
            (self.quorum_tracker.last_direct_reply, self.quorum_tracker.last_direct_ack),
            equal_to(({}, {})),
        )

    def test_ack_for_a_forgotten_probe_is_ignored(self) -> None:
        probe = self.probe()
        self.exchange.ping(probe)
        _, _, nonce = self.sent.pop()
        self.exchange.forget(probe)
        self.receive("b", Ack(5, 0, nonce, "b", 5))
        assert_that(
            (self.quorum_tracker.last_direct_ack, self.exchange._requests), equal_to(({}, {}))
        )


class IndirectProbeTests(ExchangeTestCase):
    """Pings on behalf of another member."""

    def request_ping(self, client: str = "c", nonce: int = 7, target: str = "b") -> int:
        self.receive(client, PingReq(5, 0, nonce, target))
        sent: tuple[str, str, int] = self.sent.pop()
        _, peer, own = sent
        assert_that(peer, equal_to(target))
        return own

    def test_ack_is_relayed_with_the_requesters_nonce(self) -> None:
        sent = self.clock.seconds()
        own = self.request_ping()
        assert_that((own == 7, self.asked_about), equal_to((False, ["b"])))
        self.receive("b", Ack(6, 0, own, "b", 6))
        assert_that(self.sent.pop(), equal_to(("ack", "c", 7, "b", 6)))
        assert_that(self.quorum_tracker.last_direct_ack, equal_to({"b": sent}))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_lagging_node_nacks_immediately_without_pinging(self) -> None:
        self.keeps_up = False
        self.receive("c", PingReq(5, 0, 7, "b"))
        assert_that(self.sent.messages, equal_to([("nack", "c", 7)]))
        assert_that((self.asked_about, self.clock.getDelayedCalls()), equal_to(([], [])))

    def test_silent_target_causes_a_nack_and_a_late_ack_is_still_relayed(self) -> None:
        own = self.request_ping()
        self.run_for(TIMEOUT / TRIES - 0.02)
        assert_that(self.sent.messages, empty())
        self.run_for(0.04)
        assert_that(self.sent.pop(), equal_to(("nack", "c", 7)))
        self.run_for(1.0)
        self.receive("b", Ack(5, 0, own, "b", 5))
        assert_that(self.sent.pop(), equal_to(("ack", "c", 7, "b", 5)))

    def test_ack_after_expiry_is_not_relayed(self) -> None:
        own = self.request_ping()
        self.run_for(TIMEOUT / TRIES + TIMEOUT + 0.1)
        self.sent.messages.clear()
        self.receive("b", Ack(5, 0, own, "b", 5))
        assert_that(self.sent.messages, empty())
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_only_the_targets_own_ack_is_relayed(self) -> None:
        own = self.request_ping()
        self.receive("d", Ack(5, 0, own, "b", 5))
        self.receive("b", Ack(5, 0, own, "d", 5))
        assert_that((self.sent.messages, self.quorum_tracker.last_direct_ack), equal_to(([], {})))

    def test_request_for_an_unknown_member_or_this_node_is_ignored(self) -> None:
        self.receive("c", PingReq(5, 0, 7, "x"))
        self.receive("c", PingReq(5, 0, 7, "a"))
        assert_that((self.sent.messages, self.asked_about), equal_to(([], [])))

    def test_open_requests_are_limited_per_requester(self) -> None:
        for nonce in range(10 * MAX_INDIRECT_PROBES):
            self.receive("c", PingReq(5, 0, nonce, "b"))
        assert_that(self.exchange._indirect_probes, has_length(MAX_INDIRECT_PROBES))
        self.receive("d", PingReq(5, 0, 1, "b"))
        assert_that(self.exchange._indirect_probes, has_length(MAX_INDIRECT_PROBES + 1))
        self.run_for(TIMEOUT / TRIES + TIMEOUT + 0.1)
        assert_that(self.exchange._indirect_probes, empty())
        self.sent.messages.clear()
        self.request_ping()

    def test_answered_requests_do_not_count_towards_the_limit(self) -> None:
        for nonce in range(3 * MAX_INDIRECT_PROBES):
            own = self.request_ping(nonce=nonce)
            self.receive("b", Ack(5, 0, own, "b", 5))
            self.sent.messages.clear()
        assert_that(self.exchange._indirect_probes, empty())

    def test_two_requesters_each_get_their_own_ack(self) -> None:
        first, second = self.request_ping("c", 7), self.request_ping("d", 7)
        self.receive("b", Ack(5, 0, second, "b", 5))
        self.receive("b", Ack(5, 0, first, "b", 5))
        assert_that(
            self.sent.messages,
            contains_inanyorder(("ack", "c", 7, "b", 5), ("ack", "d", 7, "b", 5)),
        )

    def test_stop_cancels_all_timers(self) -> None:
        self.request_ping()
        self.exchange.ping(self.probe())
        self.exchange.stop()
        assert_that(self.clock.getDelayedCalls(), empty())

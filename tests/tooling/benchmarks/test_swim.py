"""Tests for the detectors that flip is compared with: the arithmetic, and small clusters."""

from __future__ import annotations

from hamcrest import assert_that, close_to, empty, equal_to, greater_than, has_length, less_than
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.lifeguard.awareness import Awareness
from benchmarks.lifeguard.broadcasts import Broadcasts
from benchmarks.lifeguard.clusters import Belief, SwimCluster
from benchmarks.lifeguard.messages import (
    Ack,
    Dead,
    Message,
    Nack,
    Suspect,
    compound,
    decode,
    encode,
)
from benchmarks.lifeguard.settings import LIFEGUARD, PAPER, SWIM
from benchmarks.lifeguard.suspicion import Suspicion, timeout


class SettingsTests(SynchronousTestCase):
    """Values derived from the settings."""

    def test_suspicion_timeouts_grow_logarithmically_from_a_floor(self) -> None:
        assert_that(LIFEGUARD.least_suspicion(1000), close_to(12.0, 1e-9))
        assert_that(LIFEGUARD.most_suspicion(1000), close_to(72.0, 1e-9))
        assert_that(LIFEGUARD.least_suspicion(3), close_to(4.0, 1e-9))
        assert_that(PAPER.least_suspicion(1000), close_to(15.0, 1e-9))

    def test_plain_swim_ignores_confirmations(self) -> None:
        assert_that(SWIM.most_suspicion(128), equal_to(SWIM.least_suspicion(128)))
        assert_that(SWIM.confirmations_of(128), equal_to(0))

    def test_retransmissions_grow_with_the_cluster(self) -> None:
        assert_that([LIFEGUARD.transmissions(n) for n in (9, 10, 128)], equal_to([4, 8, 12]))

    def test_push_pull_interval_grows_with_each_doubling_above_32(self) -> None:
        pauses = [LIFEGUARD.push_pull_pause(n) for n in (32, 33, 64, 128)]
        assert_that(pauses, equal_to([30.0, 60.0, 60.0, 90.0]))


class AwarenessTests(SynchronousTestCase):
    """The local health multiplier."""

    @given(st.lists(st.integers(-9, 9)))
    def test_scale_factor_stays_between_one_and_the_limit(self, deltas: list[int]) -> None:
        awareness = Awareness(8)
        for delta in deltas:
            awareness.apply(delta)
            assert_that(1.0 <= awareness.scaled(1.0) <= 8.0)

    def test_limit_of_one_disables_scaling(self) -> None:
        awareness = Awareness(1)
        awareness.apply(3)
        assert_that(awareness.scaled(0.5), equal_to(0.5))


class SuspicionTests(SynchronousTestCase):
    """The suspicion timer, which confirmations shorten."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.expired: list[float] = []
        self.suspicion = Suspicion(
            self.clock, "a", 2, 10.0, 60.0, lambda: self.expired.append(self.clock.seconds())
        )

    def test_timeout_falls_logarithmically_with_confirmations(self) -> None:
        times = [timeout(confirmed, 3, 10.0, 60.0) for confirmed in range(5)]
        assert_that(times[0], equal_to(60.0))
        assert_that(times[1], close_to(35.0, 1e-9))
        assert_that(times[3:], equal_to([10.0, 10.0]))
        assert_that(timeout(0, 0, 10.0, 60.0), equal_to(10.0))

    def test_unconfirmed_suspicion_takes_the_maximum_timeout(self) -> None:
        self.clock.pump([1.0] * 70)
        assert_that(self.expired, equal_to([60.0]))

    def test_only_new_and_needed_confirmations_count(self) -> None:
        accepted = [self.suspicion.confirm(accuser) for accuser in ("a", "b", "b", "c", "d")]
        assert_that(accepted, equal_to([False, True, False, True, False]))
        self.clock.pump([1.0] * 70)
        assert_that(self.expired, equal_to([10.0]))

    def test_late_confirmations_expire_the_suspicion_at_once(self) -> None:
        self.clock.advance(30.0)
        self.suspicion.confirm("b")
        self.suspicion.confirm("c")
        self.clock.advance(0.0)
        assert_that(self.expired, equal_to([30.0]))

    def test_cancelled_suspicion_never_expires(self) -> None:
        self.suspicion.cancel()
        self.clock.advance(100.0)
        assert_that(self.expired, empty())


class BroadcastTests(SynchronousTestCase):
    """The queue of updates to gossip."""

    def test_update_is_sent_exactly_the_limit_of_times(self) -> None:
        news = Broadcasts(3)
        news.queue("a", b"xx")
        sent = [news.take(100, 2) for _ in range(5)]
        assert_that(sent, equal_to([[b"xx"], [b"xx"], [b"xx"], [], []]))

    def test_new_update_replaces_the_previous_one_about_that_member(self) -> None:
        news = Broadcasts(3)
        news.queue("a", b"suspect")
        news.queue("a", b"alive")
        assert_that(news.take(100, 2), equal_to([b"alive"]))

    def test_least_sent_and_then_larger_updates_go_first(self) -> None:
        news = Broadcasts(5)
        news.queue("a", b"old")
        news.take(100, 0)
        news.queue("b", b"n")
        news.queue("c", b"news")
        assert_that(news.take(6, 0), equal_to([b"news", b"n"]))


class MessageTests(SynchronousTestCase):
    """Message encoding."""

    def test_single_message_round_trips(self) -> None:
        message = Suspect(3, "b", "a")
        assert_that(list(decode(encode(message))), equal_to([message]))

    def test_compound_packet_round_trips_in_order(self) -> None:
        messages: list[Message] = [Ack(7), Dead(3, "b", "a"), Nack(8)]
        packet = compound([encode(message) for message in messages])
        assert_that(list(decode(packet)), equal_to(messages))


class ClusterTests(SynchronousTestCase):
    """Small clusters of SWIM members."""

    def cluster(self, *, blocked: bool = True) -> SwimCluster:
        """Return an idle cluster of twelve members."""
        cluster = SwimCluster(12, LIFEGUARD, 1, blocked=blocked)
        self.addCleanup(cluster.close)
        cluster.start()
        cluster.run(20.0)
        return cluster

    def down(self, cluster: SwimCluster, subject: str) -> list[float]:
        """Return the times at which members declared `subject` dead."""
        return [
            verdict.at
            for verdict in cluster.verdicts
            if verdict.belief is Belief.DOWN and verdict.subject == subject
        ]

    def test_idle_members_suspect_none_and_send_two_datagrams_a_second(self) -> None:
        cluster = self.cluster()
        assert_that(cluster.verdicts, empty())
        assert_that(cluster.traffic().datagrams / 12 / 20.0, close_to(2.0, 0.2))

    def test_all_declare_a_stopped_member_dead_after_the_suspicion(self) -> None:
        cluster = self.cluster()
        cluster.stop("n3")
        cluster.run(40.0)
        times = self.down(cluster, "n3")
        assert_that(times, has_length(11))
        assert_that(min(times) - 20.0, greater_than(LIFEGUARD.least_suspicion(12)))

    def test_member_that_resumes_in_time_refutes_the_suspicion(self) -> None:
        cluster = self.cluster()
        cluster.stop("n3")
        cluster.run(4.0)
        cluster.resume("n3")
        cluster.run(60.0)
        believed = [v.belief for v in cluster.verdicts if v.subject == "n3"]
        assert_that(believed.count(Belief.SUSPECT), greater_than(5))
        assert_that(self.down(cluster, "n3"), empty())
        assert_that(believed[-1], equal_to(Belief.ALIVE))

    def test_member_declared_dead_rejoins(self) -> None:
        cluster = self.cluster(blocked=False)
        cluster.stop("n3")
        cluster.run(30.0)
        cluster.resume("n3")
        cluster.run(30.0)
        last = {v.observer: v.belief for v in cluster.verdicts if v.subject == "n3"}
        assert_that(set(last.values()), equal_to({Belief.ALIVE}))
        assert_that(last, has_length(11))

    def test_blocked_member_accuses_more_than_a_frozen_one(self) -> None:
        """This is the paper's anomaly: its timers keep running while its messages wait."""
        accused = {}
        for blocked in (True, False):
            cluster = self.cluster(blocked=blocked)
            for _ in range(5):
                cluster.stop("n3")
                cluster.run(3.0)
                cluster.resume("n3")
                cluster.run(2.0)
            accused[blocked] = sum(v.subject != "n3" for v in cluster.verdicts)
        assert_that(accused[False], less_than(accused[True]))

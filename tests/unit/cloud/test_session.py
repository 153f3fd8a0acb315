"""When a node calls its cloud, and what it concludes from the replies."""

from hamcrest import (
    assert_that,
    close_to,
    empty,
    equal_to,
    greater_than,
    has_length,
    is_,
    less_than,
)
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cloud.route import (
    FIRST_BAR,
    GRACE,
    INEFFECTIVE,
    MOST_REPAIRS,
    REPAIR_WINDOW,
    CloudRoute,
)
from flip.cloud.session import FOLLOWERS, URGENT, CloudSession, SessionState
from flip.cloud.standing import cloud_exclusion
from flip.cloud.worker.messages import CloudReply
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause

VIP = "192.0.2.1"
INTERVAL = 35
STEP = 0.25  # seconds
DOWN = CloudReply(error="service unavailable")
FORBIDDEN = CloudReply(error="forbidden", is_lasting=True)


class ScriptedLink:
    """Answers after `STEP` with the state at the time of the call.

    :ivar replies: by verb, in place of the usual one; None for no reply.
    """

    def __init__(self, clock):
        self.routed = set()
        self.replies = {}
        self.calls = []
        self.cancelled = []
        self._clock = clock

    def call(self, verb, address=""):
        self.calls.append(verb)
        if verb == "assign" and verb not in self.replies:
            self.routed.add(address)
        reply = self.replies.get(verb, CloudReply(routed=[*self.routed] if verb == "read" else []))
        waiting = Deferred(lambda _: self.cancelled.append(verb))
        if reply is not None:
            self._clock.callLater(STEP, lambda: waiting.called or waiting.callback(reply))
        return waiting


class SessionCase(SynchronousTestCase):
    addresses = (VIP,)

    def setUp(self):
        self.clock = Clock()
        self.link = ScriptedLink(self.clock)
        self.state = SessionState({address: CloudRoute() for address in self.addresses})
        self.route = self.state.routes[VIP]
        self.is_permitted = True
        self.session = CloudSession(self.clock, self.link, self.state, INTERVAL, self.review)
        self.review()
        self.run_for(1)

    def review(self):
        now = self.clock.seconds()
        routes = self.state.routes
        self.session.advance(lambda ip: self.is_permitted and not routes[ip].is_capped(now))

    def run_for(self, seconds):
        """Return the calls that are made in that time."""
        self.link.calls.clear()
        self.review()
        for _ in range(round(seconds / STEP)):
            self.clock.advance(STEP)
        return list(self.link.calls)

    def acquire(self, seconds=2):
        for route in self.state.routes.values():
            route.acquire(self.clock.seconds(), set())
        self.session.stir()
        return self.run_for(seconds)

    def release(self):
        self.route.release(self.clock.seconds())

    def drift(self, seconds=INTERVAL + 2):
        self.link.routed.clear()
        return self.run_for(seconds)

    def fail_all(self, reply=DOWN):
        self.link.replies = dict.fromkeys(("read", "assign", "rehearse"), reply)


class AnswerTests(SessionCase):
    def test_error_changes_no_answer(self):
        self.acquire()
        self.fail_all()
        self.run_for(2 * INTERVAL)
        assert_that((self.route.is_here, self.state.error), equal_to((True, DOWN.error)))

    def test_passing_error_does_not_count(self):
        self.fail_all()
        self.session.read_now()
        self.run_for(GRACE - STEP)
        assert_that(self.state.error, is_(None))

    def test_extra_reads_do_not_delay_the_verdict(self):
        self.fail_all()
        for _ in range(8):
            self.session.read_now()
            self.run_for(STEP)
        self.run_for(GRACE)
        assert_that(self.state.error, equal_to(DOWN.error))

    def test_lasting_error_counts_at_once(self):
        self.fail_all(FORBIDDEN)
        self.session.read_now()
        self.run_for(STEP)
        assert_that(self.state.error, equal_to(FORBIDDEN.error))

    def test_single_success_does_not_end_a_failure(self):
        self.fail_all()
        self.run_for(2 * INTERVAL)
        self.link.replies = {}
        self.session.read_now()
        self.run_for(STEP)
        assert_that(self.state.error, equal_to(DOWN.error))
        self.run_for(2)
        assert_that(self.state.error, is_(None))

    def test_read_from_before_the_acquisition_confirms_nothing(self):
        self.link.routed.add(VIP)
        self.session.read_now()
        self.review()
        self.clock.advance(STEP / 2)
        self.is_permitted = False
        self.link.routed.clear()
        self.acquire(STEP)
        assert_that(self.route.is_confirmed, is_(False))

    def test_read_from_before_a_peer_served_is_ignored(self):
        self.link.routed.add(VIP)
        self.session.read_now()
        self.review()
        self.clock.advance(STEP / 2)
        self.route.lose_to_peer(self.clock.seconds())
        self.run_for(STEP)
        assert_that(self.route.is_here, is_(False))

    def test_holder_reads_again_before_it_repairs_what_a_peer_serves(self):
        self.acquire()
        self.is_permitted = False
        self.drift()
        self.route.lose_to_peer(self.clock.seconds())
        assert_that(self.route.missed_since, is_(None))

    def test_read_from_before_an_assignment_does_not_confirm_it(self):
        self.route.acquire(1, set())
        self.route.end_assignment(CloudReply(), began=2, now=3)
        self.route.observe(True, None, began=2.5, now=4)
        assert_that(self.route.is_confirmed, is_(False))

    def accept_and_release(self):
        self.link.replies["assign"] = CloudReply()
        self.acquire()
        self.release()

    def test_next_read_decides_about_a_released_address(self):
        self.accept_and_release()
        self.run_for(5)
        assert_that(self.route.answer, is_(False))

    def test_peer_that_serves_ends_the_hope_for_an_assignment(self):
        self.accept_and_release()
        self.route.lose_to_peer(self.clock.seconds())
        assert_that(self.route.answer, is_(False))

    def test_each_acquisition_is_a_takeover(self):
        self.acquire()
        self.release()
        self.acquire(0)
        assert_that(self.route.is_confirmed, is_(False))

    def test_address_with_a_fault_is_reported_and_not_assigned(self):
        self.link.replies["read"] = CloudReply(faults={VIP: "no such address"})
        self.run_for(INTERVAL)
        assert_that(self.acquire(10).count("assign"), equal_to(0))
        assert_that(self.route.error, equal_to("no such address"))


class AssignmentTests(SessionCase):
    def test_takeover_is_one_assignment_and_confirmed_at_once(self):
        assert_that(self.acquire(3 * STEP).count("assign"), equal_to(1))
        assert_that(self.route.is_confirmed, is_(True))

    def test_late_assignment_is_confirmed_at_once_too(self):
        self.is_permitted = False
        self.acquire(100)
        self.session.read_now()
        self.run_for(STEP)
        self.is_permitted = True
        self.run_for(3 * STEP)
        assert_that(self.route.is_confirmed, is_(True))

    def test_nothing_is_assigned_without_permission(self):
        self.is_permitted = False
        assert_that(self.acquire(10).count("assign"), equal_to(0))

    def test_release_withdraws_the_assignment(self):
        self.link.replies["assign"] = None
        self.acquire(100)
        self.release()
        calls = self.run_for(2)
        assert_that(self.link.cancelled, equal_to(["assign"]))
        assert_that(calls.count("read"), greater_than(2))  # it may have arrived

    def test_loss_of_permission_withdraws_it(self):
        self.link.replies["assign"] = None
        self.acquire()
        self.is_permitted = False
        self.review()
        assert_that(self.link.cancelled, equal_to(["assign"]))

    def test_failover_goes_on_soon_after_a_long_outage(self):
        self.fail_all()
        self.acquire(300)
        self.link.replies = {}
        self.run_for(URGENT + 1)
        assert_that(self.route.is_confirmed, is_(True))

    def test_accepted_assignment_counts_until_a_read_answers(self):
        self.link.replies["read"] = DOWN
        self.acquire(10)
        assert_that((self.route.is_here, self.route.answer), equal_to((False, True)))

    def test_assignments_without_effect_become_an_error(self):
        self.link.replies["assign"] = CloudReply()
        assert_that(self.acquire(70).count("assign"), equal_to(INEFFECTIVE))
        assert_that(self.route.error, is_(None))
        self.run_for(20)
        assert_that((bool(self.route.error), self.route.answer), equal_to((True, False)))

    def test_failed_assignment_bars_the_node_for_longer_each_time(self):
        self.link.replies["assign"] = FORBIDDEN
        for bar in (FIRST_BAR, 2 * FIRST_BAR):
            self.acquire()
            self.release()
            self.run_for(bar - 1)
            assert_that(self.route.error, equal_to(FORBIDDEN.error))
            self.run_for(2)
            assert_that(self.route.error, is_(None))

    def test_assignment_that_was_only_late_leaves_no_bar(self):
        self.link.replies["assign"] = CloudReply(error="no answer: timed out")
        self.acquire(2 * GRACE)
        self.release()
        assert_that(self.route.error, equal_to("no answer: timed out"))
        self.link.routed.add(VIP)
        self.run_for(INTERVAL)
        assert_that(self.route.error, is_(None))

    def test_outage_that_explains_the_failure_leaves_no_bar(self):
        self.fail_all()
        self.acquire(10)
        self.release()
        self.link.replies = {}
        self.run_for(10)
        assert_that((self.state.error, self.route.error), equal_to((None, None)))

    def test_first_test_goes_on_after_an_accepted_assignment(self):
        self.state.is_tested = False
        self.link.replies["rehearse"] = DOWN
        self.session.retry()
        self.run_for(100)
        self.link.replies = {}
        self.acquire(5)
        assert_that(self.state.is_tested, is_(True))

    def test_failed_assignment_is_followed_by_a_rehearsal(self):
        self.link.replies = {"assign": FORBIDDEN, "rehearse": FORBIDDEN}
        self.acquire()
        assert_that(self.state.error, equal_to(FORBIDDEN.error))


class LimitTests(SessionCase):
    def repairs(self, drifts):
        return sum(self.drift().count("assign") for _ in range(drifts))

    def test_limit_lasts_for_an_hour(self):
        self.acquire()
        assert_that(self.repairs(MOST_REPAIRS + 2), equal_to(MOST_REPAIRS))
        self.clock.advance(REPAIR_WINDOW)
        assert_that(self.repairs(1), equal_to(1))

    def test_retries_of_a_failed_call_do_not_count(self):
        self.acquire()
        self.link.replies["assign"] = DOWN
        self.drift(2 * INTERVAL)
        assert_that(self.route.repairs, has_length(1))

    def test_repetitions_for_a_slow_cloud_do_not_count(self):
        self.link.replies["assign"] = CloudReply()
        self.acquire(60)
        self.link.routed.add(VIP)
        self.link.replies = {}
        self.run_for(URGENT + 1)
        assert_that(self.repairs(MOST_REPAIRS), equal_to(MOST_REPAIRS))

    def test_rival_that_is_faster_than_any_read_meets_the_limit(self):
        self.link.replies["assign"] = CloudReply()
        assert_that(self.acquire(1500).count("assign"), equal_to(1 + MOST_REPAIRS))


class CostTests(SessionCase):
    addresses = tuple(f"192.0.2.{number}" for number in range(1, 21))

    def hourly(self):
        self.run_for(60)
        return len(self.run_for(600)) * 6

    def test_outage_during_a_failover(self):
        self.fail_all()
        self.acquire()
        assert_that(self.hourly(), less_than(1000))

    def test_pending_failover_of_many_addresses_is_quick_after_an_outage(self):
        self.link.replies["assign"] = DOWN
        self.acquire(2)
        self.link.replies.clear()
        self.run_for(URGENT + 2)
        assert_that(self.link.routed, has_length(len(self.addresses)))

    def test_accepted_assignment_does_not_repeat_all_that_have_failed(self):
        """A cloud that carries out one at a time would refuse them again."""
        self.link.replies["assign"] = DOWN
        self.acquire(2)
        del self.link.replies["assign"]
        while not self.link.routed:
            self.clock.advance(STEP)
        self.link.replies["assign"] = DOWN
        assert_that(self.run_for(STEP).count("assign"), equal_to(FOLLOWERS))

    def test_end_of_a_refusal_ends_it_for_all_addresses(self):
        self.link.replies = {"assign": FORBIDDEN, "rehearse": FORBIDDEN}
        self.acquire(60)
        self.link.replies.clear()
        while self.state.error:
            self.clock.advance(STEP)
        assert_that([route for route in self.state.routes.values() if route.error], empty())

    def test_refused_assignments(self):
        self.link.replies = {"assign": FORBIDDEN, "rehearse": FORBIDDEN}
        self.acquire()
        assert_that(self.hourly(), less_than(700))

    def test_read_of_two_calls_is_half_as_frequent(self):
        self.link.replies["read"] = CloudReply(calls=2)
        assert_that(self.hourly(), close_to(3600 / INTERVAL / 2, 12))

    def test_closed_session_makes_no_calls(self):
        self.link.close = lambda: None
        self.session.close()
        self.link.calls.clear()
        self.clock.advance(2 * INTERVAL)
        assert_that(self.link.calls, empty())


class StandingTests(SynchronousTestCase):
    def expect(self, expected, answers, peer, *, holds=False, is_ready=True):
        cause = cloud_exclusion(answers, EligibilityState[peer], holds=holds, is_ready=is_ready)
        assert_that(cause, is_(expected))

    def test_node_with_all_addresses_stays_eligible(self):
        self.expect(None, [True, True], "FIT")

    def test_node_with_none_is_excluded(self):
        self.expect(ExclusionCause.CLOUD, [False, False], "EXCLUDED")

    def test_node_that_may_have_some_yields_only_to_an_able_peer(self):
        self.expect(ExclusionCause.CLOUD, [True, False], "DRAINED")
        self.expect(None, [None, False], "UNFIT")

    def test_it_waits_for_undecided_peers_unless_it_holds(self):
        self.expect(ExclusionCause.UNCHECKED, [None], "UNKNOWN")
        self.expect(ExclusionCause.UNCHECKED, [None], "EXCLUDED", is_ready=False)
        self.expect(None, [None], "UNKNOWN", holds=True)

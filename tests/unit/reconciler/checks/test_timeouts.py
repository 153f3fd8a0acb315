"""How a check with a `timeout_penalty` counts timeouts and other failures."""

from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import EligibilityState
from flip.errors import CheckFailed, CheckTimedOut, NoAnswer
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.checks.check import HealthCheck
from flip.reconciler.checks.schedule import STUCK_AFTER
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config, system
from tests.unit.reconciler.checks.case import TIMEOUT, check
from tests.unit.reconciler.checks.fakes import Prober
from tests.unit.reconciler.fakes import FakeMembership

ERRORS = {"f": CheckFailed, "t": CheckTimedOut, "k": NoAnswer}


class TimeoutPenaltyTests(SynchronousTestCase):
    """With `rise` 2 and `fall` 3. A probe passes (p), fails (f), times out (t) or is killed (k)."""

    def effect(self):
        """Return the node's penalty, or U if it is unhealthy."""
        if self.eligibility.state("ip") is EligibilityState.UNFIT:
            return "U"
        return str(self.eligibility.penalty("ip"))

    def expect(self, results, effects, *, timeout_penalty=5):
        self.clock = Clock()
        self.events = []
        prober = Prober()
        scheduler = PassScheduler(self.clock, lambda: None)
        membership = FakeMembership(config(system()))
        self.eligibility = Eligibility(self.clock, scheduler, membership, ("ip",))
        HealthCheck(
            "ip",
            check("run", "web", timeout_penalty=timeout_penalty),
            self.clock,
            prober,
            self.eligibility,
            stalled=lambda since: False,
            note=lambda kind, *details: self.events.append(kind),
        ).start()
        found = ""
        for result in results:
            prober.pending.pop().callback(None if result == "p" else Failure(ERRORS[result]()))
            found += self.effect()
            self.clock.advance(1)
        assert_that(found, equal_to(effects), results)

    def test_timeouts_demote_after_fall_and_until_rise(self):
        self.expect("pttpttttpp", "0000005550")
        assert_that(self.events, equal_to(["fit", "demoted", "check-passed"]))

    def test_penalty_0_only_reports_timeouts(self):
        self.expect("pttttfff", "0000000U", timeout_penalty=0)
        assert_that(self.events, equal_to(["fit", "demoted", "unfit"]))

    def test_first_result_decides(self):
        self.expect("t", "5")
        self.expect("f", "U")

    def test_timeouts_neither_count_as_other_failures_nor_end_their_series(self):
        self.expect("pttftftf", "0005555U")
        self.expect("tffpff", "555555")

    def test_timeouts_do_not_make_an_unhealthy_node_eligible(self):
        self.expect("pfffttttptttpp", "000UUUUUUUUUU0")

    def test_death_by_a_signal_is_no_timeout(self):
        """`pkill -f keepalived` also kills a script in /etc/keepalived."""
        self.expect("pkkk", "000U")

    def test_probe_that_cannot_be_killed_has_timed_out(self):
        self.expect("p", "0")
        self.clock.pump([TIMEOUT + STUCK_AFTER, 1, 1, 1])
        assert_that(self.effect(), equal_to("5"))

    def test_without_the_setting_all_failures_count_alike(self):
        self.expect("ptftfffpp", "000UUUUU0", timeout_penalty=None)
        assert_that(self.events, equal_to(["fit", "unfit", "fit"]))

"""How a plain TCP check counts probes without a reaction."""

from hamcrest import assert_that, equal_to, has_length, less_than_or_equal_to, none
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import SILENCE_PENALTY, EligibilityState, encode_eligibility
from flip.config.build import layout
from flip.config.sections.checks import PENALTY_ROOM
from flip.errors import CheckFailed, CheckTimedOut, NoReaction
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.penalty_room import ranked_systems
from flip.reconciler.checks.check import HealthCheck
from flip.reconciler.local.hook_queue import PassScheduler
from tests.simulated.scenarios.case import larger
from tests.support.configuration import config, system
from tests.unit.reconciler.checks.case import check
from tests.unit.reconciler.checks.fakes import Prober
from tests.unit.reconciler.fakes import FakeMembership

ERRORS = {"f": CheckFailed, "t": CheckTimedOut, "s": NoReaction}


class SilenceTests(SynchronousTestCase):
    """With `rise` 2 and `fall` 3. A probe passes (p), fails (f), times out (t) or is silent (s).

    The check then passes (.), passes without a reaction (?), is hung (H) or unhealthy (U).
    """

    def start(self):
        self.clock = Clock()
        self.prober = Prober()
        scheduler = PassScheduler(self.clock, lambda: None)
        membership = FakeMembership(config(system()))
        self.eligibility = Eligibility(self.clock, scheduler, membership, ("ip",))
        runner = HealthCheck(
            "ip",
            check("tcp", "127.0.0.1:80"),
            self.clock,
            self.prober,
            self.eligibility,
            stalled=lambda since: False,
            note=lambda *event: None,
        )
        runner.start()
        return runner

    def expect(self, results, effects):
        runner = self.start()
        found = ""
        for result in results:
            probe = self.prober.pending.pop()
            probe.callback(None if result == "p" else Failure(ERRORS[result]()))
            is_unhealthy = self.eligibility.state("ip") is EligibilityState.UNFIT
            found += "U" if is_unhealthy else ".?H"[runner.condition.silence]
            self.clock.advance(1)
        assert_that(found, equal_to(effects), results)

    def test_silence_counts_only_after_a_reaction(self):
        self.expect("sssspsssspp", "????.??HHH.")

    def test_connection_that_is_refused_or_ignored_makes_the_node_unhealthy(self):
        self.expect("pfff", "...U")
        self.expect("pttt", "...U")
        self.expect("sttt", "?..U")
        self.expect("psssfff", ".??HHHU")

    def test_full_queue_of_a_silent_service_is_silence(self):
        self.expect("pstttttpp", ".??HHHHH.")

    def test_silence_and_other_failures_end_each_others_series(self):
        self.expect("pssffsffp", ".??..?...")

    def test_silent_service_that_accepts_again_is_eligible_again(self):
        self.expect("pfffss", "...UUH")
        self.expect("fss", "UU?")

    def test_late_reaction_of_the_former_target_is_none_of_the_new_one(self):
        runner = self.start()
        (former,) = self.prober.pending
        runner.switch(check("tcp", "127.0.0.1:81"), self.prober)
        if not former.called:
            former.callback(None)
        assert_that(runner.reaction, none())


class RoomTests(SynchronousTestCase):
    def test_penalties_of_hundreds_of_systems_fit_into_the_record(self):
        file = larger(3, 1)
        template = file["cluster"]["system"]["ip"] | {"check": {"tcp": "127.0.0.1:80"}}
        file["cluster"]["system"] |= {f"web{number:03}": template for number in range(500)}
        ranked = ranked_systems(layout(file).systems)
        encoded = encode_eligibility((), (), dict.fromkeys(ranked, SILENCE_PENALTY))
        assert_that(ranked, has_length(170))
        assert_that(len(encoded), less_than_or_equal_to(PENALTY_ROOM))

"""The four state machines, with `rise` 2 and `fall` 3. `notation` has the letters."""

from dataclasses import replace

from hamcrest import assert_that, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.silences import Silence
from flip.errors import NoReaction
from flip.reconciler.checks.states.common import UNPROVEN, CheckEffect, CheckOutcome, CheckStep
from flip.reconciler.checks.states.kinds import machine_for, switched
from flip.reconciler.checks.states.link import LinkState
from flip.reconciler.checks.states.probe import ProbeState
from flip.reconciler.checks.states.role import RoleCheckState
from flip.reconciler.checks.states.tcp import TcpState
from tests.unit.reconciler.checks.case import check
from tests.unit.reconciler.checks.states.notation import RESULTS, outcomes, steps

PROGRAM = check("run", "web")
TCP = check("tcp", "127.0.0.1:80")
ROLE = check("run", "role", role=True)
LINK = check("link", "eth1", rise_after=5, fall_after=2)


class ProbeTests(SynchronousTestCase):
    def expect(self, results, expected, *, outcome=CheckOutcome.UNKNOWN):
        state = ProbeState(since=0, outcome=outcome)
        assert_that(outcomes(steps(state, PROGRAM, results)), equal_to(expected), results)

    def test_first_result_decides(self):
        self.expect("p", ".")
        self.expect("f", "F")
        self.expect("t", "T")

    def test_only_consecutive_results_change_the_outcome(self):
        self.expect("pffpfffpfpp", "......FFFF.")

    def test_dead_port_counts_at_once(self):
        self.expect("pd", ".F")
        self.expect("td", "TF")

    def test_check_has_timed_out_until_enough_failures_were_not_timeouts(self):
        self.expect("pftftftt", "...TTFFF")

    def test_presumed_failure_ends_with_rise_or_with_one_real_failure(self):
        self.expect("pp", "P.", outcome=CheckOutcome.PRESUMED)
        self.expect("pf", "PF", outcome=CheckOutcome.PRESUMED)

    def test_presumed_failure_keeps_its_reason_after_a_success(self):
        (step,) = steps(ProbeState(since=0, outcome=CheckOutcome.PRESUMED), PROGRAM, "p")
        assert_that(step.state.reason, equal_to(UNPROVEN))

    def test_end_of_timeouts_is_a_change_only_with_a_timeout_penalty(self):
        for timeout_penalty, changed, since in ((None, False, 0), (0, True, 3), (5, True, 3)):
            settings = replace(PROGRAM, timeout_penalty=timeout_penalty)
            *_, last = steps(ProbeState(since=0), settings, "tfff")
            assert_that((last.changed, last.state.since), equal_to((changed, since)))

    def test_effect_depends_on_the_outcome_and_the_penalties(self):
        excluded = CheckEffect(ExclusionCause.CHECK)
        for outcome, settings, effect in (
            (CheckOutcome.PASSING, {"penalty": 7}, CheckEffect()),
            (CheckOutcome.UNKNOWN, {"penalty": 7}, CheckEffect(ExclusionCause.UNCHECKED)),
            (CheckOutcome.FAILING, {}, excluded),
            (CheckOutcome.FAILING, {"penalty": 7}, CheckEffect(penalty=7)),
            (CheckOutcome.FAILING, {"timeout_penalty": 5}, excluded),
            (CheckOutcome.TIMED_OUT, {}, excluded),
            (CheckOutcome.TIMED_OUT, {"timeout_penalty": 5}, CheckEffect(penalty=5)),
            (CheckOutcome.TIMED_OUT, {"timeout_penalty": 0}, CheckEffect()),
            (CheckOutcome.PRESUMED, {}, excluded._replace(proven=False)),
        ):
            state = ProbeState(since=0, outcome=outcome)
            assert_that(state.effect(replace(PROGRAM, **settings)), equal_to(effect), str(state))


class TcpTests(SynchronousTestCase):
    HUNG = TcpState(since=0, outcome=CheckOutcome.HUNG, reacted_at=TCP.target, unreacting=True)

    def expect(self, results, expected):
        assert_that(outcomes(steps(TcpState(since=0), TCP, results)), equal_to(expected), results)

    def test_service_is_hung_after_fall_probes_without_a_reaction(self):
        self.expect("pnnnnpp", "...HHH.")
        self.expect("n", "H")

    def test_silence_and_other_failures_end_each_others_series(self):
        self.expect("pnnffnnfff", ".........F")
        self.expect("nfff", "HHHF")

    def test_rise_probes_without_a_reaction_end_an_exclusion(self):
        self.expect("fnn", "FFH")

    def test_silence_is_a_success_until_the_service_has_reacted(self):
        state, error = TcpState(since=0).note_reaction(TCP, RESULTS["n"])
        assert_that((state.silence, error), equal_to((Silence.UNCONFIRMED, None)))
        state, _ = state.note_reaction(TCP, None)
        assert_that(state.note_reaction(TCP, RESULTS["n"])[1], equal_to(RESULTS["n"]))

    def test_timeout_is_silence_only_directly_after_silence(self):
        _, error = self.HUNG.note_reaction(TCP, RESULTS["t"])
        assert_that(type(error), equal_to(NoReaction))
        reacting, _ = self.HUNG.note_reaction(TCP, None)
        assert_that(reacting.note_reaction(TCP, RESULTS["t"])[1], equal_to(RESULTS["t"]))

    def test_hung_service_is_left_to_the_ranking(self):
        assert_that(self.HUNG.effect(replace(TCP, penalty=7)), equal_to(CheckEffect()))
        assert_that(self.HUNG.silence, equal_to(Silence.HUNG))

    def test_reactions_apply_only_to_their_target(self):
        assert_that(self.HUNG.with_reactions_for(replace(TCP, fall=9)), equal_to(self.HUNG))
        moved = self.HUNG.with_reactions_for(replace(TCP, target="127.0.0.1:81"))
        assert_that(moved, equal_to(TcpState(since=0, outcome=CheckOutcome.PASSING)))


class RoleTests(SynchronousTestCase):
    def expect(self, results, expected, *, standby=None):
        found = steps(RoleCheckState(since=0), replace(ROLE, standby=standby), results)
        assert_that(outcomes(found), equal_to(expected), results)

    def test_answers_make_a_standby_and_timeouts_never_do(self):
        self.expect("pfffpp", "...FF.")
        self.expect("pttttfff", "...SSSSF")

    def test_standby_needs_an_answer_to_the_last_probe(self):
        self.expect("pfftf", "...SF")

    def test_standby_is_silent_after_fall_consecutive_probes_without_an_answer(self):
        self.expect("fttfttt", "FFFFFFS")

    def test_with_the_setting_only_its_answer_makes_a_standby_and_at_once(self):
        self.expect("ps", ".F", standby=10)
        self.expect("pfffs", "...SF", standby=10)

    def test_success_directly_after_the_standby_answer_counts_at_once(self):
        self.expect("sp", "F.", standby=10)
        self.expect("psp", ".F.", standby=10)
        self.expect("sfffsp", "FFFSF.", standby=10)

    def test_success_after_a_probe_without_an_answer_needs_rise(self):
        self.expect("sfpp", "FFF.", standby=10)
        self.expect("sfpfpp", "FFFFF.", standby=10)
        self.expect("stttpp", "FFFSS.", standby=10)

    def test_only_the_primary_is_eligible(self):
        for outcome, cause, is_primary in (
            (CheckOutcome.UNKNOWN, ExclusionCause.UNCHECKED, None),
            (CheckOutcome.PASSING, None, True),
            (CheckOutcome.FAILING, ExclusionCause.STANDBY, False),
            (CheckOutcome.SILENT, ExclusionCause.NO_ANSWER, None),
        ):
            state = RoleCheckState(since=0, outcome=outcome)
            found = state.effect(ROLE), state.is_primary
            assert_that(found, equal_to((CheckEffect(cause), is_primary)))


class LinkTests(SynchronousTestCase):
    """With `rise_after` 5 and `fall_after` 2."""

    UP = LinkState(since=0, outcome=CheckOutcome.PASSING, successes=1)
    DOWN = LinkState(since=0, outcome=CheckOutcome.FAILING, failures=1, reason="down")

    def test_first_result_counts_at_once(self):
        for problem, state in ((None, self.UP), ("down", self.DOWN)):
            step = LinkState(since=0).step(LINK, problem, 0)
            assert_that(step, equal_to(CheckStep(state, changed=True)))

    def test_change_counts_once_it_has_lasted(self):
        for state, problem, due in ((self.UP, "down", 12), (self.DOWN, None, 15)):
            waiting = state.step(LINK, problem, 10).state
            assert_that(waiting.changes_at(LINK), equal_to(due))
            assert_that(waiting.step(LINK, problem, due - 1), equal_to(CheckStep(waiting)))
            after, changed = waiting.step(LINK, problem, due)
            assert_that((after.outcome.fit, changed), equal_to((problem is None, True)))
            assert_that(after.changes_at(LINK), none())

    def test_flap_leaves_nothing_behind(self):
        waiting = self.UP.step(LINK, "down", 10).state
        assert_that(waiting.step(LINK, None, 11), equal_to(CheckStep(self.UP)))

    def test_missing_interface_counts_at_once(self):
        assert_that(outcomes([self.UP.step(LINK, "gone", 10, missing=True)]), equal_to("F"))

    def test_presumed_failure_waits_for_rise_after_but_is_confirmed_at_once(self):
        presumed = LinkState(since=0, outcome=CheckOutcome.PRESUMED)
        found = [presumed.step(LINK, None, 10), presumed.step(LINK, "down", 10)]
        assert_that(outcomes(found), equal_to("PF"))

    def test_peers_are_told_of_a_dead_link_only_while_it_is_down(self):
        assert_that(self.DOWN.effect(LINK), equal_to(CheckEffect(ExclusionCause.LINK)))
        rising = self.DOWN.step(LINK, None, 10).state
        assert_that(rising.effect(LINK), equal_to(CheckEffect(ExclusionCause.CHECK, proven=False)))


class SwitchTests(SynchronousTestCase):
    def test_each_kind_of_check_has_its_machine(self):
        checks = (PROGRAM, replace(TCP, answer=b""), TCP, replace(TCP, role=True), LINK)
        machines = [ProbeState, ProbeState, TcpState, RoleCheckState, LinkState]
        assert_that(list(map(machine_for, checks)), equal_to(machines))

    def test_outcome_is_kept_and_the_series_begins_again(self):
        state = ProbeState(since=4, outcome=CheckOutcome.TIMED_OUT, failures=3, denials=1)
        expected = TcpState(since=4, outcome=CheckOutcome.TIMED_OUT)
        assert_that(switched(state, PROGRAM, TCP), equal_to(expected))

    def test_silence_of_a_role_check_becomes_an_ordinary_failure(self):
        silent = RoleCheckState(since=0, outcome=CheckOutcome.SILENT)
        assert_that(switched(silent, ROLE, PROGRAM).outcome, equal_to(CheckOutcome.FAILING))

    def test_timeout_outlasts_a_change_of_kind_that_is_rolled_back(self):
        timed_out = ProbeState(since=0, outcome=CheckOutcome.TIMED_OUT)
        link = switched(timed_out, PROGRAM, LINK).step(LINK, "eth1 is down", 10).state
        assert_that(link.changes_at(LINK), none())
        assert_that(link.effect(LINK), equal_to(CheckEffect(ExclusionCause.LINK)))
        assert_that(switched(link, LINK, PROGRAM).outcome, equal_to(CheckOutcome.TIMED_OUT))

    def test_link_that_is_up_ends_the_timeout_of_an_earlier_kind(self):
        timed_out = ProbeState(since=0, outcome=CheckOutcome.TIMED_OUT)
        rising = switched(timed_out, PROGRAM, LINK).step(LINK, None, 10).state
        risen = rising.step(LINK, None, 10 + LINK.rise_after).state
        assert_that(risen.outcome, equal_to(CheckOutcome.PASSING))

    def test_role_is_kept_only_with_the_same_probe(self):
        primary = RoleCheckState(since=0, outcome=CheckOutcome.PASSING)
        passing = ProbeState(since=0, outcome=CheckOutcome.PASSING)
        unknown = RoleCheckState(since=0)
        assert_that(switched(primary, ROLE, replace(ROLE, fall=9)), equal_to(primary))
        assert_that(switched(primary, ROLE, replace(ROLE, target="other")), equal_to(unknown))
        assert_that(switched(passing, replace(ROLE, role=False), ROLE), equal_to(unknown))

    def test_link_delay_continues_only_on_the_same_interface(self):
        waiting = LinkState(since=0, outcome=CheckOutcome.PASSING, differs_since=10)
        longer = replace(LINK, fall_after=9)
        assert_that(switched(waiting, LINK, longer).changes_at(longer), equal_to(19))
        assert_that(switched(waiting, LINK, replace(LINK, target="eth2")).differs_since, none())

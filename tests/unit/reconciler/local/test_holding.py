"""The transitions of a `Holding` have one owner, and its legal combinations are known."""

from __future__ import annotations

import ast
import inspect
import re
from dataclasses import fields, replace
from pathlib import Path

from hamcrest import assert_that, equal_to, has_properties
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.reconciler.local.claim_state import ClaimState, Inheritance, Progress
from flip.reconciler.local.evidence import LiveEvidence, Recorded
from flip.reconciler.local.holding import Cleanup, Holding, broken_rules
from flip.reconciler.local.hook_state import Activity, Failures, HookState
from flip.reconciler.local.point_changes import ChangeEffect, PointChange, classify
from flip.reconciler.local.service_state import ServiceRepair, ServiceState
from flip.reconciler.local.verification_state import ServiceLoss, VerificationState

SOURCE = Path(flip.__file__).parent
STATES = (Holding, ClaimState, LiveEvidence, HookState, VerificationState, ServiceState)
FIELDS = {field.name for state in STATES for field in fields(state)}
MODULES = "|".join(re.escape(state.__module__) for state in STATES)
ACCESS = re.compile(rf"\bHolding\b|(?<!flip)\.holdings?\b|{MODULES}")
RECORD = Held("s", "a", Phase.HELD, ("down",), "{}", ("a",))
FAILURES = Failures(1, "failed", took=0.5, since=7.0)
TAKING = Holding(ClaimState(Phase.TAKING), LiveEvidence(Recorded.CLAIM))
HELD = Holding(ClaimState(Phase.HELD, Progress.ALIVE_BEGUN), LiveEvidence(Recorded.CLAIM))
RELEASING = Holding(
    ClaimState(Phase.RELEASING, Progress.CARRIED_OVER), LiveEvidence(Recorded.CLAIM)
)
UNSURE = Holding(ClaimState(Phase.UNSURE))
SUPERSEDED = Holding(cleanup=Cleanup.SUPERSEDED)


def with_claim(holding, **changes):
    return replace(holding, claim=replace(holding.claim, **changes))


def running(holding, activity, **more):
    return replace(holding, hook=HookState(activity, **more))


def failing(holding):
    return replace(holding, hook=HookState(failures=FAILURES))


def found(holding, **findings):
    return replace(holding, verification=VerificationState(**findings))


def restored(phase):
    """Return the holding that a new run makes of a journal record."""
    return Holding(ClaimState(Phase.UNSURE), LiveEvidence.of_record(phase))


def assignments(source: str) -> list[int]:
    """Return the lines that may assign a field of another object's state, whatever its name."""
    lines = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Attribute) and not isinstance(node.ctx, ast.Load):
            owner = ast.unparse(node.value)
            is_own_state = re.fullmatch(r"self(\._\w+)?", owner) and "holding" not in owner
            if node.attr in FIELDS and not is_own_state:
                lines.append(node.lineno)
        elif isinstance(node, ast.Call) and ast.unparse(node.func) == "setattr":
            lines.append(node.lineno)
    return lines


class OwnerTests(SynchronousTestCase):
    def test_only_its_own_class_assigns_a_field(self):
        for path in sorted(SOURCE.rglob("*.py")):
            source = path.read_text()
            if ACCESS.search(source):
                self.assertEqual(assignments(source), [], path)

    def test_no_part_knows_of_another(self):
        for state in STATES[1:]:
            source = inspect.getsource(inspect.getmodule(state))
            self.assertNotIn("flip.reconciler", source, state)

    def test_every_form_of_assignment_is_found(self):
        for source in (
            "state.again = True",
            "self.claim.again = True",
            "self._holding.outdated = None",
            "step, holding.cleanup = None, Cleanup.DUE",
            "self._table.holdings[datum].verification.misses += 1",
            "setattr(holding, flag, True)",
        ):
            self.assertEqual(assignments(source), [1], source)


class CombinationTests(SynchronousTestCase):
    def test_ordinary_states_are_legal(self):
        repairing = running(found(HELD, missing=True), Activity.ALIVE)
        for holding in (Holding(), UNSURE, TAKING, HELD, SUPERSEDED, repairing):
            self.assertEqual(broken_rules(holding), [], holding)

    def test_each_illegal_combination_breaks_one_rule(self):
        timer = Clock().callLater(1, print)
        for holding in (
            replace(TAKING, evidence=LiveEvidence()),
            with_claim(HELD, progress=Progress.UNTOUCHED),
            replace(HELD, evidence=LiveEvidence(Recorded.CLAIM, fresh=True)),
            replace(HELD, evidence=LiveEvidence(Recorded.VAGUE)),
            replace(HELD, cleanup=Cleanup.DUE),
            running(with_claim(RELEASING, progress=Progress.ALIVE_BEGUN), Activity.ALIVE),
            running(HELD, Activity.DOWN),
            running(UNSURE, Activity.CHECK),
            running(RELEASING, Activity.DOWN, retry=timer),
            running(TAKING, Activity.ALIVE),
            with_claim(RELEASING, kept=True),
            with_claim(RELEASING, again=True),
            found(RELEASING, loss=ServiceLoss("gone")),
            found(RELEASING, misses=1),
            with_claim(TAKING, inheritance=Inheritance.ADOPTING),
            with_claim(TAKING, inheritance=Inheritance.COMPLETE),
            with_claim(HELD, inheritance=Inheritance.ADOPTING),
            found(HELD, missing=True),
            failing(HELD),
            with_claim(SUPERSEDED, phase=Phase.UNSURE),
        ):
            self.assertEqual(len(broken_rules(holding)), 1, holding)


class NewPhaseTests(SynchronousTestCase):
    def test_only_a_new_claim_can_be_withdrawn_without_down(self):
        for holding, is_idle in ((Holding(), True), (restored(Phase.UNSURE), False)):
            holding.enter(Phase.TAKING, exclusive=False)
            assert_that(holding.claim.is_idle, equal_to(is_idle))

    def test_record_of_the_previous_run_decides_what_may_be_live(self):
        for phase, evidence, kept in (
            (Phase.UNSURE, LiveEvidence(Recorded.CLAIM, fresh=True), False),
            (Phase.TAKING, LiveEvidence(Recorded.VAGUE, fresh=True), True),
            (Phase.HELD, LiveEvidence(Recorded.CLAIM), True),
            (Phase.RELEASING, LiveEvidence(Recorded.CLAIM), True),
        ):
            holding = restored(phase)
            holding.enter(Phase.TAKING, exclusive=False)
            assert_that((holding.evidence, holding.claim.kept), equal_to((evidence, kept)))
            holding.hold()
            assert_that(holding.evidence, equal_to(LiveEvidence(Recorded.CLAIM)))

    def test_release_forgets_the_phase_but_not_that_the_resource_is_missing(self):
        clock = Clock()
        holding = Holding(
            ClaimState(Phase.HELD, Progress.ALIVE_BEGUN, Inheritance.ADOPTING, again=True),
            LiveEvidence(Recorded.CLAIM),
            hook=HookState(failures=FAILURES, retry=clock.callLater(1, print)),
            verification=VerificationState(misses=1, loss=ServiceLoss("gone"), missing=True),
            service=ServiceState(repair=ServiceRepair.RESTART),
        )
        holding.enter(Phase.RELEASING, exclusive=False)
        assert_that(holding, equal_to(found(RELEASING, missing=True)))
        assert_that(clock.getDelayedCalls(), equal_to([]))


class FailedAliveTests(SynchronousTestCase):
    def test_claim_is_idle_again_only_if_the_hook_is_known_to_have_left_nothing(self):
        for killed, clean, is_idle in (
            (False, True, True),
            (False, False, False),
            (True, True, False),
            (True, False, False),
        ):
            holding = Holding()
            holding.enter(Phase.TAKING, exclusive=False)
            holding.begin_alive()
            holding.alive_failed(Progress.UNTOUCHED, killed=killed, clean=clean)
            assert_that(holding.claim.is_idle, equal_to(is_idle))
            assert_that(holding.evidence.fresh, equal_to(not killed))

    def test_it_stays_due_for_a_held_data_point(self):
        holding = Holding(ClaimState(Phase.HELD, Progress.CARRIED_OVER, again=True))
        holding.begin_alive()
        holding.alive_failed(Progress.CARRIED_OVER, killed=False, clean=True)
        assert_that(holding.claim, has_properties(again=True, progress=Progress.ALIVE_BEGUN))


class CleanupTests(SynchronousTestCase):
    def test_only_that_of_a_superseded_claim_outlasts_the_removal_of_its_data_point(self):
        for before, after in (
            (Cleanup.DUE, Cleanup.NONE),
            (Cleanup.SUPERSEDED, Cleanup.SUPERSEDED),
        ):
            holding = Holding(cleanup=before)
            holding.defer_cleanup()
            holding.unconfigure()
            assert_that(holding.cleanup, equal_to(after))

    def test_it_stays_due_under_a_new_claim_until_alive_begins(self):
        holding = Holding(cleanup=Cleanup.SUPERSEDED)
        holding.enter(Phase.TAKING, exclusive=False)
        assert_that(holding.cleanup, equal_to(Cleanup.DUE))
        holding.begin_alive()
        assert_that(holding.cleanup, equal_to(Cleanup.NONE))


class FlagTests(SynchronousTestCase):
    """A different version reads and writes these names in the restart ticket."""

    def test_each_state_has_its_names_in_both_directions(self):
        for holding, flags in (
            (Holding(), ()),
            (Holding(ClaimState(progress=Progress.CARRIED_OVER)), ("started",)),
            (Holding(ClaimState(progress=Progress.ALIVE_BEGUN)), ("started", "begun")),
            (Holding(ClaimState(again=True)), ("again",)),
            (Holding(ClaimState(kept=True)), ("kept",)),
            (Holding(evidence=LiveEvidence(Recorded.CLAIM)), ("recorded",)),
            (Holding(evidence=LiveEvidence(Recorded.VAGUE)), ("recorded", "vague")),
            (Holding(evidence=LiveEvidence(fresh=True)), ("fresh",)),
            (found(Holding(), missing=True), ("missing",)),
        ):
            assert_that(holding.flags(), equal_to(flags))
            successor = Holding()
            successor.restore_flags(("started", "begun", "again", "recorded", "kept", "missing"))
            successor.restore_flags((*flags, "unknown"))
            assert_that(successor, equal_to(holding))


class FailedEventTests(SynchronousTestCase):
    def test_event_follows_from_the_phase_and_not_from_the_error(self):
        for holding, event in (
            (TAKING, "alive"),
            (HELD, "alive"),
            (RELEASING, "down"),
            (SUPERSEDED, "down"),
        ):
            self.assertIsNone(holding.failed_event)
            self.assertEqual(failing(holding).failed_event, event)


class ChangeTests(SynchronousTestCase):
    def test_effect_of_a_change(self):
        removed = PointChange(configured=False, carries_over=False)
        moved = PointChange(carries_over=False, same_config=False)
        grown = PointChange(same_members=False)
        started = with_claim(TAKING, progress=Progress.CARRIED_OVER)
        cleaning = Holding(cleanup=Cleanup.DUE, hook=HookState(Activity.DOWN))
        for holding, change, effect in (
            (HELD, PointChange(), ChangeEffect.NONE),
            (HELD, removed, ChangeEffect.OUTDATE_CLAIM),
            (HELD, moved._replace(same_hooks=False), ChangeEffect.OUTDATE_CLAIM),
            (HELD, PointChange(same_hooks=False), ChangeEffect.CHANGE_HOOKS),
            (HELD, PointChange(same_config=False), ChangeEffect.RECORD),
            (HELD, grown, ChangeEffect.RECORD),
            (replace(HELD, outdated=RECORD), moved, ChangeEffect.NONE),
            (replace(HELD, outdated=RECORD), PointChange(reverted=True), ChangeEffect.REINSTATE),
            (TAKING, removed, ChangeEffect.NONE),
            (started, removed, ChangeEffect.OUTDATE_CLAIM),
            (Holding(cleanup=Cleanup.DUE), removed, ChangeEffect.DISCARD),
            (Holding(cleanup=Cleanup.DUE), grown, ChangeEffect.NONE),
            (cleaning, removed, ChangeEffect.OUTDATE_CLEANUP),
            (cleaning, grown, ChangeEffect.OUTDATE_CLEANUP),
            (cleaning, moved, ChangeEffect.NONE),
            (SUPERSEDED, PointChange(), ChangeEffect.NONE),
            (SUPERSEDED, removed, ChangeEffect.OUTDATE_CLEANUP),
            (replace(SUPERSEDED, outdated=RECORD), removed, ChangeEffect.NONE),
        ):
            self.assertEqual(classify(holding, change), effect, (holding, change))

"""The transitions of a `Holding` have one owner, and its legal combinations are known."""

from __future__ import annotations

import ast
import re
from dataclasses import fields, replace
from pathlib import Path

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.cluster.journal.journal import Held
from flip.cluster.wire.claims import Phase
from flip.reconciler.local.holding import Holding, broken_rules
from flip.reconciler.local.point_changes import ChangeEffect, PointChange, classify

SOURCE = Path(flip.__file__).parent
FIELDS = {field.name for field in fields(Holding)}
ACCESS = re.compile(r"\bHolding\b|(?<!flip)\.holdings?\b")
RECORD = Held("s", "a", Phase.HELD, ("down",), "{}", ("a",))
TAKING = Holding(Phase.TAKING, recorded=True)
HELD = Holding(Phase.HELD, started=True, begun=True, recorded=True)
RELEASING = Holding(Phase.RELEASING, started=True, recorded=True)
SUPERSEDED = Holding(cleaning=True, superseded=True)


def assignments(source: str) -> list[int]:
    """Return the lines that may assign a field of a `Holding`, whatever the variable's name."""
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
    def test_no_other_module_assigns_a_field(self):
        for path in sorted(SOURCE.rglob("*.py")):
            source = path.read_text()
            has_access = ACCESS.search(source)
            if has_access and path != SOURCE / "reconciler" / "local" / "holding.py":
                self.assertEqual(assignments(source), [], path)

    def test_every_form_of_assignment_is_found(self):
        for source in (
            "state.again = True",
            "self._holding.lost = False",
            "step, holding.cleaning = None, True",
            "self._table.holdings[datum].failures += 1",
            "setattr(holding, flag, True)",
        ):
            self.assertEqual(assignments(source), [1], source)


class CombinationTests(SynchronousTestCase):
    def test_ordinary_states_are_legal(self):
        repairing = replace(HELD, missing=True, running="alive")
        for holding in (Holding(), Holding(Phase.UNSURE), TAKING, HELD, SUPERSEDED, repairing):
            self.assertEqual(broken_rules(holding), [], holding)

    def test_each_illegal_combination_breaks_one_rule(self):
        timer = Clock().callLater(1, print)
        for holding in (
            replace(TAKING, recorded=False),
            replace(HELD, started=False, begun=False),
            replace(HELD, fresh=True),
            replace(HELD, vague=True),
            replace(HELD, cleaning=True),
            replace(RELEASING, running="alive", begun=True),
            replace(HELD, running="down"),
            Holding(Phase.UNSURE, running="check"),
            replace(RELEASING, running="down", retry=timer),
            replace(TAKING, running="alive"),
            replace(TAKING, begun=True),
            replace(RELEASING, kept=True),
            replace(RELEASING, again=True),
            replace(RELEASING, lost=True),
            replace(RELEASING, misses=1),
            replace(TAKING, adopted=True),
            replace(TAKING, inherited=True),
            replace(HELD, adopted=True),
            replace(HELD, missing=True),
            replace(HELD, error="failed"),
            replace(SUPERSEDED, phase=Phase.UNSURE),
            replace(SUPERSEDED, cleaning=False),
            replace(TAKING, failures=1),
            replace(HELD, relapse="gone"),
        ):
            self.assertEqual(len(broken_rules(holding)), 1, holding)


class FailedEventTests(SynchronousTestCase):
    def test_event_follows_from_the_phase_and_not_from_the_error(self):
        for holding, event in (
            (TAKING, "alive"),
            (HELD, "alive"),
            (RELEASING, "down"),
            (SUPERSEDED, "down"),
        ):
            self.assertIsNone(holding.failed_event)
            self.assertEqual(replace(holding, error="reworded").failed_event, event)


class ChangeTests(SynchronousTestCase):
    def test_effect_of_a_change(self):
        removed = PointChange(configured=False, carries_over=False)
        moved = PointChange(carries_over=False, same_config=False)
        grown = PointChange(same_members=False)
        cleaning = Holding(cleaning=True, running="down")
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
            (replace(TAKING, started=True), removed, ChangeEffect.OUTDATE_CLAIM),
            (Holding(cleaning=True), removed, ChangeEffect.DISCARD),
            (Holding(cleaning=True), grown, ChangeEffect.NONE),
            (cleaning, removed, ChangeEffect.OUTDATE_CLEANUP),
            (cleaning, grown, ChangeEffect.OUTDATE_CLEANUP),
            (cleaning, moved, ChangeEffect.NONE),
            (SUPERSEDED, PointChange(), ChangeEffect.NONE),
            (SUPERSEDED, removed, ChangeEffect.OUTDATE_CLEANUP),
            (replace(SUPERSEDED, outdated=RECORD), removed, ChangeEffect.NONE),
        ):
            self.assertEqual(classify(holding, change), effect, (holding, change))

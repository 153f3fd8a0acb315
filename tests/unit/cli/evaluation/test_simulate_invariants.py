"""Tests that `flip simulate` checks exactly the invariants that the manual lists."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path
from unittest import mock

from hamcrest import assert_that, contains_string, equal_to, has_items

from flip.cli.evaluation.simulate import VIOLATED
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.safety import check_safety
from flip.simulation.schedules import Schedule
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.case import EXAMPLE_CONFIG
from tests.support.checkout import ROOT
from tests.unit.cli.case import CommandCase


def documented() -> set[str]:
    """Return the names in the manual's table of invariants."""
    page = (ROOT / "docs" / "reference" / "simulation.md").read_text()
    section = page.partition("\n## Invariants\n")[2].partition("\n## ")[0]
    return set(re.findall(r"(?m)^\| `(\w+)` \|", section))


def attached(attach: Callable[[World], object]) -> dict[str, type[Invariant]]:
    """Return, by name, the classes of the invariants that a function attaches to a world."""
    world = World(EXAMPLE_CONFIG)
    with mock.patch.object(world, "observe") as observe:
        attach(world)
    observers = (call.args[0] for call in observe.call_args_list)
    classes = (type(observer) for observer in observers if isinstance(observer, Invariant))
    return {cls.__name__: cls for cls in classes}


def violate(invariant: Invariant, now: float) -> None:
    if now > 0:
        raise invariant.violated("planted")


class SafetyInvariantTests(CommandCase):
    """The invariants of the command."""

    def assert_each_ends_the_run(self, *options: str) -> None:
        for name, cls in attached(check_safety).items():
            self.out.truncate(0)
            self.out.seek(0)
            with mock.patch.object(cls, "stepped", violate):
                status = self.flip("simulate", "--json", *options)
            assert_that(status, equal_to(VIOLATED), name)
            violation = json.loads(self.out.getvalue())["violation"]
            assert_that(violation, contains_string(f"{name}: planted"))

    def test_manual_lists_exactly_these_invariants(self) -> None:
        assert_that(documented(), equal_to(set(attached(check_safety))))

    def test_each_invariant_can_end_a_run_of_a_configuration(self) -> None:
        self.assert_each_ends_the_run("-c", str(ROOT / "etc" / "flip.json"))

    def test_each_invariant_can_end_a_run_of_a_schedule(self) -> None:
        path = Path(self.mktemp())
        Schedule(EXAMPLE_CONFIG, 1, 10, ()).save(path)
        self.assert_each_ends_the_run("--schedule", str(path))

    def test_tests_check_all_of_them_too(self) -> None:
        assert_that(attached(Invariants).values(), has_items(*attached(check_safety).values()))

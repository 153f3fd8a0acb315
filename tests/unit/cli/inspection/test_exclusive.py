"""Tests for the leases and grants in ``flip status``."""

from __future__ import annotations

import io
import os
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.inspection.overview import MOST_POINTS, show_exclusive
from flip.cli.page import Page
from tests.support.matchers import has_item, is_not

POINT = {
    "number": [1732399999123, 4],
    "granted": {"flip": 0.2, "flip2": 0.4},
    "permitted": True,
    "left": 4.6,
    "lets_go": 3.3,
}


class ShowTests(SynchronousTestCase):
    """The output, 80 columns wide."""

    def setUp(self) -> None:
        self.patch(os, "environ", {**os.environ, "COLUMNS": "80"})

    def shown(
        self,
        points: dict[str, Any],
        granted: dict[str, Any] | None = None,
        guard: dict[str, Any] | None = None,
    ) -> list[str]:
        """Return the lines for a system with these leases, on a voter with these grants."""
        grants = {
            "voters": ["flip", "flip1", "flip2"],
            "quorum": 2,
            "lease": 5.0,
            "points": points,
        }
        status = {
            "systems": {"www": {"grants": None}, "ip": {"grants": grants}},
            "voting": {"silent": 0.0, "granted": {} if granted is None else {"ip": granted}},
            "guard": guard,
        }
        file = io.StringIO()
        show_exclusive(status, Page(file))
        lines = file.getvalue().splitlines()
        assert_that([line for line in lines if len(line) > 100], empty())
        return [" ".join(line.split()) for line in lines]

    def test_nothing_is_printed_without_an_exclusive_system(self) -> None:
        file = io.StringIO()
        status = {
            "systems": {"www": {"grants": None}},
            "voting": {"silent": 0.0, "granted": {}},
            "guard": None,
        }
        show_exclusive(status, Page(file))
        assert_that(file.getvalue(), equal_to(""))

    def test_watchdog_device_is_shown(self) -> None:
        device = {"path": "/dev/dog", "armed": True, "timeout": 3, "systems": {"ip": None}}
        guard = {"pid": 7, "ready": True, "armed": 1, "device": device}
        armed = "The watchdog device /dev/dog (timeout 3 s) is armed."
        self.assertIn(armed, self.shown({}, guard=guard))
        device |= {"armed": False, "timeout": None, "systems": {"ip": "it is missing"}}
        self.assertIn("The watchdog device /dev/dog is UNUSABLE.", self.shown({}, guard=guard))

    def test_lease_shows_its_voters_and_remaining_time(self) -> None:
        shown = self.shown({"192.168.0.1": POINT})
        assert_that(
            shown[0],
            equal_to(
                "ip is exclusive: each lease needs grants from 2 of flip, flip1, flip2"
                " (lease 5.0 s)"
            ),
        )
        assert_that(shown, has_item("192.168.0.1 flip, flip2 4.6 s in 3.3 s, unless renewed"))

    def test_voter_whose_grant_has_expired_is_omitted(self) -> None:
        ages = {"flip": 0.2, "flip1": 33.0, "flip2": 0.4}
        shown = self.shown({"192.168.0.1": POINT | {"granted": ages}})
        assert_that(shown, has_item("192.168.0.1 flip, flip2 4.6 s in 3.3 s, unless renewed"))

    def test_pending_overdue_and_expired_leases_are_marked(self) -> None:
        shown = self.shown(
            {
                "asked": POINT | {"granted": {}, "permitted": False, "left": None, "lets_go": None},
                "late": POINT | {"permitted": False, "left": 1.2, "lets_go": -0.1},
                "over": POINT | {"permitted": False, "left": -1.0, "lets_go": -2.3},
            }
        )
        assert_that(shown, has_item("asked none - no lease"))
        assert_that(shown, has_item("late flip, flip2 1.2 s NOW"))
        assert_that(shown, has_item("over flip, flip2 EXPIRED NOW"))

    def test_voter_shows_its_grants_with_holder_and_remaining_time(self) -> None:
        grant = {"to": "flip1", "number": [5, 1], "answered": 0.4, "kept": 5.1}
        shown = self.shown({}, {"192.168.0.2": grant})
        assert_that(shown, has_item("192.168.0.2 flip1 5.1 s"))
        assert_that(
            self.shown({}, {}), has_item("ip: this node is a lease voter and has no active grants")
        )

    def test_long_lease_list_is_truncated_with_a_note(self) -> None:
        points = {f"p{n}": POINT for n in range(MOST_POINTS + 5)}
        shown = self.shown(points)
        assert_that(shown, has_item("5 more; --json shows all"))
        assert_that(len(shown), less_than(MOST_POINTS + 6))

    def test_lease_watchdog_state_is_shown(self) -> None:
        guard = {
            "pid": 77,
            "ready": True,
            "armed": 3,
            "restarts": 0,
            "trouble": None,
            "device": None,
        }
        shown = self.shown({}, guard=guard)
        assert_that(shown[0], equal_to("The lease watchdog (process 77) protects 3 data points."))
        shown = self.shown({}, guard=guard | {"armed": 1})
        assert_that(shown[0], equal_to("The lease watchdog (process 77) protects 1 data point."))
        shown = self.shown({}, guard=guard | {"ready": False, "pid": None})
        assert_that(shown[0], contains_string("NOT READY"))
        assert_that(shown[0], is_not(contains_string("None")))

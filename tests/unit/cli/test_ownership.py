"""Tests for `flip status WHAT`."""

from __future__ import annotations

import json
import time
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, starts_with

import flip.control.client
from tests.support.matchers import contains_exactly
from tests.unit.cli.case import CommandCase

POINT: dict[str, Any] = {
    "system": "ip",
    "datum": "10.0.0.1",
    "servers": {"web1": "held"},
    "unreached": [],
    "broken": [],
    "disabled": False,
    "since": None,
    "next": "web2",
    "next_obstacle": None,
    "why": None,
}


class OwnershipTests(CommandCase):
    """The output for a node's answer."""

    def setUp(self) -> None:
        super().setUp()
        self.answer: dict[str, Any] = {
            "in_touch": True,
            "points": [dict(POINT)],
            "more": 0,
            "known": False,
        }
        self.point: dict[str, Any] = self.answer["points"][0]
        self.patch(flip.control.client, "request", lambda path, command, what: self.answer)

    def printed(self, *options: str, code: int = 0) -> list[str]:
        self.out.truncate(self.out.seek(0))
        assert_that(self.flip("status", "--socket", "x", "10.0.0.1", *options), equal_to(code))
        return self.out.getvalue().splitlines()

    def test_single_data_point_shows_owner_time_reason_and_next_owner(self) -> None:
        self.point["since"] = {"time": time.time() - 7200, "text": "it was moved", "reason": "down"}
        first, *others = self.printed()
        assert_that(first, starts_with("10.0.0.1 (ip) is on web1, since "))
        assert_that(first, contains_string("(2 h)"))
        assert_that(others, equal_to(["reason: it was moved", "next owner: web2"]))
        self.point["since"]["time"] = 1e18  # from a clock that was wrong
        assert_that(self.printed()[0], contains_string("since at an unknown time"))

    def test_unreachable_owner_and_lost_quorum_are_shown(self) -> None:
        self.answer["in_touch"] = False
        self.point["unreached"] = ["web1"]
        assert_that(
            self.printed(),
            contains_exactly(
                "10.0.0.1 (ip) is on web1 (UNREACHABLE)",
                starts_with("next owner: none, because there is"),
            ),
        )

    def test_data_point_without_an_owner_shows_the_reason(self) -> None:
        self.point |= {"servers": {}, "why": "its hook fails"}
        expected = [
            "10.0.0.1 (ip) has NO OWNER",
            "on this node: its hook fails",
            "next owner: web2",
        ]
        assert_that(self.printed(), equal_to(expected))

    def test_several_data_points_get_one_row_each(self) -> None:
        self.answer["points"].append(POINT | {"datum": "10.0.0.2", "servers": {}})
        self.answer["more"] = 7
        rows = [line.split() for line in self.printed()[1:3]]
        assert_that(rows, equal_to([["10.0.0.1", "ip", "web1"], ["10.0.0.2", "ip", "NONE"]]))
        assert_that(self.printed()[-1], equal_to("and 7 more"))

    def test_unknown_name_exits_1_also_with_json(self) -> None:
        self.answer["points"] = []
        self.printed(code=1)
        assert_that(self.err.getvalue(), contains_string("no data point"))
        assert_that(json.loads("\n".join(self.printed("--json", code=1))), equal_to(self.answer))

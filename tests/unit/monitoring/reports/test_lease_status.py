"""Tests for `flip.monitoring.reports.lease_status`, on real nodes in virtual time."""

from __future__ import annotations

import re
from typing import Any

from hamcrest import (
    assert_that,
    calling,
    contains_string,
    empty,
    equal_to,
    greater_than,
    less_than,
    matches_regexp,
    none,
    raises,
    string_contains_in_order,
)

from flip.simulation.world import Violation, World
from tests.simulated.scenarios.case import ONE, TWO, ClusterTestCase, system
from tests.simulated.steps import await_served
from tests.support.matchers import has_entries, has_item
from tests.unit.monitoring.statuses import alarm_codes, ask

EXCLUSIVE = system(exclusive=True)
WAIT = 5.0 * 1.05 / 0.95  # seconds for which a voter keeps a grant, or holds down


class GrantsTests(ClusterTestCase):
    """The status of exclusive systems."""

    def exclusive(self) -> World:
        """Return the converged example cluster with an exclusive system."""
        world = self.example_cluster(exclusive=True)
        world.run(2)
        return world

    def point(self, world: World, id: str, datum: str) -> dict[str, Any]:
        point: dict[str, Any] = ask(world, id)["systems"]["ip"]["grants"]["points"][datum]
        return point

    def test_ordinary_system_reports_no_grants_and_no_guard(self) -> None:
        answer = ask(self.example_cluster(), "flip")
        assert_that(answer["systems"]["ip"]["grants"], none())
        assert_that(answer["voting"], equal_to({"silent": 0.0, "granted": {}}))
        assert_that(answer["guard"], none())

    def test_owner_reports_its_grants_and_the_remaining_lease(self) -> None:
        world = self.exclusive()
        grants = ask(world, "flip")["systems"]["ip"]["grants"]
        assert_that(grants, has_entries(voters=["flip", "flip1", "flip2"], quorum=2, lease=5.0))
        assert_that(list(grants["points"]), equal_to([ONE]))
        point = grants["points"][ONE]
        assert_that(list(point["granted"]), equal_to(["flip", "flip1", "flip2"]))
        assert_that(point["permitted"], equal_to(True))
        assert_that(point["left"], greater_than(3.5))
        assert_that(point["left"], less_than(5.01))
        assert_that(point["left"] - point["lets_go"], less_than(1.31))
        assert_that(ask(world, "flip")["guard"], has_entries(ready=True, armed=1))

    def test_voter_reports_the_holder_and_duration_of_each_grant(self) -> None:
        voting = ask(self.exclusive(), "flip2")["voting"]
        assert_that(voting["silent"], equal_to(0.0))
        assert_that(voting["granted"]["ip"][ONE], has_entries(to="flip"))
        assert_that(voting["granted"]["ip"][TWO], has_entries(to="flip1"))
        assert_that(voting["granted"]["ip"][TWO]["kept"], greater_than(3.5))

    def test_new_voter_reports_its_hold_down_and_the_claimant_waits(self) -> None:
        world = self.cluster(EXCLUSIVE)
        world.start()
        world.run(3)
        answer = ask(world, "flip")
        assert_that(answer["voting"]["silent"], greater_than(WAIT - 3.1))
        assert_that(alarm_codes(world, "flip"), has_item("voter-hold-down"))
        assert_that(
            answer["systems"]["ip"]["waiting"][ONE],
            matches_regexp("lease: 0 of 2 .* flip, flip1, flip2$"),
        )
        world.run(5)
        assert_that(ask(world, "flip")["alarms"], empty())

    def test_owner_raises_an_alarm_while_a_voter_is_unreachable(self) -> None:
        world = self.exclusive()
        world["flip2"].kill()
        world.run(5)
        assert_that(ask(world, "flip")["alarms"], empty())
        world.run(5)
        assert_that(
            ask(world, "flip")["active_alarms"],
            has_item(
                has_entries(
                    code="voters-unreachable",
                    system="ip",
                    message=matches_regexp(r"flip2 .*\d+ s.* 2 of 3 .* 2 required"),
                )
            ),
        )
        world["flip2"].start()
        world.run(2)
        assert_that(ask(world, "flip")["alarms"], empty())

    def test_isolated_owner_logs_its_release_and_reports_no_grants(self) -> None:
        world = self.exclusive()
        world.cut(("flip",), ("flip1", "flip2"))
        await_served(world, "flip", set(), 5)
        events = [event["text"] for event in ask(world, "flip")["events"]]
        assert_that(events, has_item(string_contains_in_order("ip: ", "isolated", "releasing")))
        world.run(1)
        assert_that(ask(world, "flip")["systems"]["ip"]["grants"]["points"], empty())

    def test_owner_with_quorum_logs_which_voter_did_not_renew(self) -> None:
        description = system(exclusive=True, voters=["flip2"])
        world = self.cluster(description)
        world.start()
        world.run_until(lambda: world["flip"].held() == {ONE}, 15)
        world.run(2)
        world.cut(("flip",), ("flip2",))
        await_served(world, "flip", set(), 5)
        events = [event["text"] for event in ask(world, "flip")["events"]]
        assert_that(
            events,
            has_item(
                matches_regexp(
                    rf"^ip: {re.escape(ONE)}: lease not renewed by a quorum of voters for 3\.[67] s"
                    r" \(no response from flip2\); releasing before the lease expires$"
                )
            ),
        )

    def test_failing_down_hook_raises_an_alarm_immediately(self) -> None:
        """No peer can acquire the resource while the lease is being renewed."""
        world = self.exclusive()
        world["flip"].faults.failing_hooks.add(("down", ONE))
        world["flip"].leave()
        world.run(1)
        assert_that(
            ask(world, "flip")["active_alarms"],
            has_item(
                has_entries(
                    code="release-failed",
                    subject=f"ip/{ONE}",
                    message=contains_string("no other node"),
                )
            ),
        )

    def test_failing_down_hook_past_the_lease_raises_lease_expired(self) -> None:
        world = self.exclusive()
        world["flip"].faults.failing_hooks.add(("down", ONE))
        world.cut(("flip",), ("flip1", "flip2"))
        assert_that(calling(world.run).with_args(9), raises(Violation, "flip and flip1 hold"))
        # Released clients recognize this alarm by these words.
        marker = contains_string("may be served TWICE")
        assert_that(
            ask(world, "flip")["active_alarms"],
            has_item(has_entries(code="lease-expired", subject=f"ip/{ONE}", message=marker)),
        )

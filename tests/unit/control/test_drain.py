"""Drain, undrain and health checks as an operator sees them, on real nodes in virtual time."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, calling, contains_string, equal_to, has_entries, raises

from flip.errors import BadRequest
from flip.simulation.world import World
from tests.simulated.scenarios.case import ALL_ACTIVE, ONE, TWO, ClusterTestCase, holdings
from tests.unit.control.requests import ask

DRAINED = {"flip": {ONE, TWO}, "flip1": set[str](), "flip2": set[str]()}


class DrainTests(ClusterTestCase):
    """`drain` and `undrain`."""

    def drained(self, **settings: Any) -> World:
        world = self.example_cluster(**settings)
        ask(world, "flip1", "drain", system="ip")
        self.await_holdings(world, DRAINED, 2)
        return world

    def test_drain_moves_all_resources_and_shows_in_every_status(self) -> None:
        world = self.drained()
        assert_that(
            ask(world, "flip1", "status")["systems"]["ip"],
            has_entries(standing="drained", ineligible=contains_string("flip undrain")),
        )
        assert_that(
            ask(world, "flip", "status")["members"]["flip1"]["systems"]["ip"],
            has_entries(standing="drained", eligible=False),
        )

    def test_undrain_restores_the_placement(self) -> None:
        world = self.drained()
        ask(world, "flip1", "undrain")
        self.await_holdings(world, ALL_ACTIVE, 2)

    def test_drain_survives_a_restart(self) -> None:
        world = self.drained()
        world["flip1"].kill()
        world.run(5)
        world["flip1"].start()
        world.run(15)
        assert_that(holdings(world), equal_to(DRAINED))
        ask(world, "flip1", "undrain")
        self.await_holdings(world, ALL_ACTIVE, 2)

    def test_drained_node_serves_when_no_other_node_is_left(self) -> None:
        world = self.drained()
        world["flip"].reboot()
        everything = {"flip": set[str](), "flip1": {ONE, TWO}, "flip2": set[str]()}
        self.await_holdings(world, everything, 5)

    def test_placement_is_the_default_when_all_nodes_are_drained(self) -> None:
        world = self.drained()
        ask(world, "flip", "drain")
        self.await_holdings(world, ALL_ACTIVE, 2)

    def test_drain_is_refused_for_an_unknown_system_or_an_arbiter(self) -> None:
        world = self.example_cluster()
        for command in ("drain", "undrain"):
            request = calling(ask).with_args(world, "flip", command, system="web")
            assert_that(request, raises(BadRequest, "Its systems: ip"))
            request = calling(ask).with_args(world, "flip2", command, system="ip")
            assert_that(request, raises(BadRequest, "arbiter"))


class CheckTests(ClusterTestCase):
    """Health checks in `status`."""

    def test_status_shows_the_health_and_the_reason_for_a_failure(self) -> None:
        check = {"tcp": "127.0.0.1:80", "interval": 500, "timeout": 200, "rise": 2, "fall": 3}
        world = self.example_cluster(check=check)
        status = ask(world, "flip1", "status")["systems"]["ip"]
        assert_that(status["check"], has_entries(fit=True, reason=None))
        world["flip1"].faults.checks.fails.add("ip")
        self.await_holdings(world, DRAINED, 5)
        status = ask(world, "flip1", "status")["systems"]["ip"]
        assert_that(status["check"]["fit"], equal_to(False))
        assert_that(status["check"]["reason"], contains_string("fail"))
        assert_that(status["standing"], equal_to("unfit"))
        assert_that(status["ineligible"], contains_string("health check"))
        kinds = [event["kind"] for event in ask(world, "flip1", "status")["events"]]
        assert_that("unfit" in kinds, equal_to(True))

"""Tests for `flip.simulation.scaling`."""

from __future__ import annotations

import copy
import json
from typing import Any

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.scaling import configured, scaled, simulated
from tests.support.checkout import ROOT
from tests.support.matchers import has_entries, is_not

FILE = ROOT / "etc" / "flip.json"


class ScalingTests(SynchronousTestCase):
    """Adapting the example configuration to simulated machines."""

    def setUp(self) -> None:
        self.description: dict[str, Any] = json.loads(FILE.read_text())

    def test_each_server_gets_its_own_address_and_bind_is_dropped(self) -> None:
        self.description |= {"bind": "0.0.0.0", "state_dir": "/var/{id}", "hook_dir": "/hooks"}
        found = simulated(self.description)
        addresses = {server["ip"] for server in found["servers"].values()}
        assert_that(len(addresses), equal_to(3))
        assert_that(found, is_not(has_entries(bind=is_not(None))))
        assert_that(configured(found).bind, equal_to(None))

    def test_original_description_is_not_modified(self) -> None:
        before = copy.deepcopy(self.description)
        simulated(scaled(self.description, 7))
        assert_that(self.description, equal_to(before))

    def test_added_servers_copy_systems_in_turn_and_quorum_is_a_majority(self) -> None:
        config = configured(simulated(scaled(self.description, 8)))
        assert_that(
            set(config.servers), equal_to({"flip", "flip1", "flip2", "n4", "n5", "n6", "n7", "n8"})
        )
        systems = [config.servers[id].systems for id in ("n4", "n5", "n6", "n7", "n8")]
        assert_that(systems, equal_to([("ip",), ("ip",), (), ("ip",), ("ip",)]))
        assert_that(config.servers["n5"].priority, equal_to(None))
        assert_that(config.quorum, equal_to(5))

    def test_scaling_to_the_same_size_changes_nothing(self) -> None:
        self.description["quorum"] = 3
        assert_that(scaled(self.description, 3), equal_to(self.description))

    def test_generated_ids_avoid_existing_ones(self) -> None:
        self.description["servers"]["n4"] = self.description["servers"].pop("flip2")
        found = scaled(self.description, 5)["servers"]
        assert_that(list(found), equal_to(["flip", "flip1", "n4", "nn4", "nn5"]))

    def test_added_servers_do_not_become_lease_voters(self) -> None:
        """A system can have at most 15 voters."""
        self.description["cluster"]["system"]["ip"]["exclusive"] = True
        config = configured(simulated(scaled(self.description, 40)))
        assert_that(config.systems["ip"].voters, equal_to(("flip", "flip1", "flip2")))

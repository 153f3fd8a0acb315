"""Tests for `flip.simulation.placement`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.placement import uplink
from flip.simulation.scaling import configured
from tests.simulated.scenarios.case import EXAMPLE_CONFIG, system


class UplinkTests(SynchronousTestCase):
    """Guessing the interface that carries the gossip."""

    def test_uplink_is_the_interface_with_vips_nearest_the_server_addresses(self) -> None:
        for near, far in (("eth0", "eth1"), ("eth1", "eth0")):
            description = system(provider="address", config={"interface": far})
            ip = description["cluster"]["system"]["ip"]
            del ip["alive"], ip["down"]
            ip["data"] = [
                "192.0.2.1",
                {"id": "inside", "members": ["10.0.0.99"], "config": {"interface": near}},
                "2001:db8::1",
            ]
            assert_that(uplink(configured(description)), equal_to(near))

    def test_system_with_hooks_has_no_uplink(self) -> None:
        assert_that(uplink(configured(EXAMPLE_CONFIG)), none())

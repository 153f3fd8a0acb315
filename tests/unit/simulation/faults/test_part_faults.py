"""Faults of links, addresses and health checks, and operator commands."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from hamcrest import assert_that, calling, contains_string, empty, equal_to, has_string
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import EligibilityState
from flip.config import Config, load
from flip.errors import BadFault
from flip.kernel.interface import Address
from flip.reconciler.candidacy.stay_states import TRIAL
from flip.simulation.faults import check, read, schedule_faults
from flip.simulation.faults.links import FOREIGN_MAC
from flip.simulation.kernel import answers
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    EXAMPLE_CONFIG,
    FLIP1_DOWN,
    ONE,
    TWO,
    ClusterTestCase,
    holdings,
    system,
)
from tests.support.matchers import raises

CHECK = {"tcp": "127.0.0.1:80", "interval": 300, "timeout": 200, "rise": 1, "fall": 2}
CONVERGENCE_TIME = 4.0  # seconds until the example cluster has converged
WITNESS = "10.0.0.254"


def addresses(**settings: Any) -> dict[str, Any]:
    """Return the example configuration with the address provider in place of hooks."""
    described = system(provider="address", config={"interface": "eth0"}, **settings)
    for event in ("alive", "down"):
        del described["cluster"]["system"]["ip"][event]
    return described


class FaultTestCase(ClusterTestCase):
    """Base class for tests that schedule faults."""

    def faulty(self, description: dict[str, Any], *texts: str) -> World:
        """Start a cluster with these faults scheduled, and run it until it has converged."""
        world = self.cluster(description)
        schedule_faults(world, map(read, texts))
        world.start()
        world.run(CONVERGENCE_TIME)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))
        return world


class LinkTests(FaultTestCase):
    """Faults of links and addresses."""

    def test_node_hands_over_while_its_link_is_down(self) -> None:
        world = self.faulty(addresses(), "link flip1@5-10")
        world.run(2)
        assert_that(world["flip1"].stack.links["eth0"].up, equal_to(False))
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        world.run(6)
        assert_that(world["flip1"].stack.links["eth0"].up, equal_to(True))
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_link_stays_down_until_its_last_fault_ends(self) -> None:
        world = self.faulty(addresses(), "link flip1@5-10", "link flip,flip1/eth0@6-12")
        world.run(7)
        assert_that(world["flip1"].stack.links["eth0"].up, equal_to(False))
        world.run(2)
        assert_that(world["flip1"].stack.links["eth0"].up, equal_to(True))

    def test_node_hands_over_while_its_interface_is_unplugged(self) -> None:
        world = self.faulty(addresses(), "unplug flip1/eth0@5-10")
        world.run(2)
        assert_that(dict(world["flip1"].stack.links), equal_to({}))
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        world.run(7)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_removed_address_is_restored(self) -> None:
        world = self.faulty(addresses(), f"vanish flip1/{TWO}@5")
        world.run_until(lambda: not world["flip1"].resources.served, 2)
        world.run(1)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_removed_resource_with_a_verify_hook_is_restored(self) -> None:
        world = self.faulty(system(verify="look", check_interval=1000), "vanish flip1@5")
        world.run_until(lambda: not world["flip1"].resources.served, 2)
        world.run(3)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_fail_hook_makes_the_kernel_refuse_addresses(self) -> None:
        described = addresses()
        # The kernel would also refuse to renew the address that the node already has.
        described["cluster"]["system"]["ip"]["config"]["kernel_lease"] = False
        world = self.faulty(described, "fail-hook flip/alive@5", "kill flip1@6")
        world.run(6)
        assert_that(holdings(world)["flip"], equal_to({ONE}))

    def test_conflict_makes_a_foreign_host_answer_for_the_address(self) -> None:
        world = self.faulty(addresses(), f"conflict {TWO}@5-8", f"conflict {TWO}@6-9")
        vip = Address("eth0", TWO, 32)
        world.run(4.5)
        assert_that([mac for _, mac in answers(world["flip1"], vip)], equal_to([FOREIGN_MAC]))
        world.run(1)
        assert_that(list(answers(world["flip1"], vip)), empty())

    def test_link_changes_are_noticed_despite_netlink_overruns(self) -> None:
        world = self.faulty(addresses(), "overrun flip1@4.5-9", "link flip1@5-8")
        assert_that(world["flip1"].faults.overruns, equal_to(0.0))
        world.run(3)
        assert_that(world["flip1"].faults.overruns, equal_to(0.5))
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        world.run(6)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))


class CheckFaultTests(FaultTestCase):
    """Faults of health checks."""

    def test_node_hands_over_while_its_check_fails_or_hangs(self) -> None:
        for kind, wait in (("fail-check", 0), ("hang-check", TRIAL)):
            world = self.faulty(system(check=CHECK), f"{kind} flip1/ip@5-10")
            world.run(5)
            assert_that(world["flip1"].eligibility_state("ip"), equal_to(EligibilityState.UNFIT))
            assert_that(holdings(world), equal_to(FLIP1_DOWN))
            world.run(6 + wait)
            assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_flapping_check_alternates_between_healthy_and_unhealthy(self) -> None:
        world = self.faulty(system(check=CHECK | {"fall": 1}), "flap-check flip1@5-20")
        reported: set[EligibilityState] = set()
        for _ in range(100):
            world.run(0.1)
            reported.add(world["flip1"].eligibility_state("ip"))
        assert_that(
            reported,
            equal_to({EligibilityState.FIT, EligibilityState.RETURNED, EligibilityState.UNFIT}),
        )


class OperatorTests(FaultTestCase):
    """Operator commands."""

    def test_node_hands_over_while_it_is_drained(self) -> None:
        world = self.faulty(EXAMPLE_CONFIG, "drain flip1@5-10")
        world.run(3)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        world.run(5)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_drain_of_a_stopped_node_is_retried_until_superseded(self) -> None:
        world = self.faulty(EXAMPLE_CONFIG, "kill flip1@4.5-9", "drain flip1@5-7")
        world.run(10)
        assert_that(world["flip1"].eligibility_state("ip"), equal_to(EligibilityState.FIT))
        world = self.faulty(EXAMPLE_CONFIG, "kill flip1@4.5-9", "drain flip1@5-20")
        world.run(10)
        assert_that(world["flip1"].eligibility_state("ip"), equal_to(EligibilityState.DRAINED))

    def test_last_node_acquires_everything_after_confirm_down(self) -> None:
        world = self.faulty(EXAMPLE_CONFIG, "reboot flip1,flip2@5", "confirm-down flip1,flip2@12")
        world.run(7)
        assert_that(holdings(world)["flip"], equal_to({ONE}))
        world.run(8)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))

    def test_confirm_down_of_a_responsive_node_moves_nothing(self) -> None:
        world = self.faulty(EXAMPLE_CONFIG, "confirm-down flip1@5")
        world.run(8)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_survivor_of_two_takes_over_only_if_it_reaches_the_witness(self) -> None:
        pair: dict[str, Any] = {**EXAMPLE_CONFIG, "servers": dict(EXAMPLE_CONFIG["servers"])}
        del pair["servers"]["flip2"], pair["quorum"]
        pair["witness"] = {"ping": [WITNESS]}
        for fault, held in (("link", {ONE, TWO}), ("no-witness", {ONE})):
            faults = ["reboot flip1@6"]
            if fault == "no-witness":
                faults.append("no-witness flip@5")
            world = self.cluster(pair)
            schedule_faults(world, map(read, faults))
            world.start()
            world.run(20)
            assert_that((fault, world["flip"].held()), equal_to((fault, held)))


class ValidationTests(SynchronousTestCase):
    """Faults that do not apply to a cluster."""

    def config(self, description: dict[str, Any]) -> Config:
        """Load a configuration from its description."""
        path = Path(self.mktemp())
        path.write_text(json.dumps({"id": "flip", **description}))
        return load(path, environ={})

    def assert_refused(self, description: dict[str, Any], text: str, reason: str) -> None:
        """Assert that a fault is rejected for this cluster, with this reason."""
        config = self.config(description)
        matcher = has_string(contains_string(reason))
        assert_that(
            calling(check).with_args([read(text)], config, 60.0),
            raises(BadFault, matching=matcher),
        )

    def test_fault_is_rejected_if_the_node_lacks_the_feature(self) -> None:
        for text, reason in {
            "link flip@5": '"flip" has no addresses that flip manages itself',
            "overrun flip@5": '"flip" has no addresses that flip manages itself',
            "vanish flip@5": '"flip" cannot detect a removed resource',
            "conflict 192.168.0.1@5": 'flip does not manage the address "192.168.0.1"',
            "fail-check flip@5": '"flip" has no system with a health check',
            "drain flip2@5": '"flip2" has no systems',
            "no-witness flip@5": '"flip" has no witness configured',
            "confirm-down flip,flip1,flip2@5": "no node is left to run the command",
        }.items():
            self.assert_refused(EXAMPLE_CONFIG, text, reason)

    def test_address_provider_accepts_fail_hook_but_not_hang_hook(self) -> None:
        self.assert_refused(addresses(), "hang-hook flip/alive@5", "no data points that use hooks")
        check([read("fail-hook flip/alive@5")], self.config(addresses()), 60.0)

    def test_unknown_interface_system_or_address_gets_a_suggestion(self) -> None:
        self.assert_refused(addresses(), "link flip/eth1@5", 'no interface "eth1"; did you mean')
        self.assert_refused(
            system(check=CHECK), "fail-check flip/pi@5", 'health-checked system "pi"; available: ip'
        )
        self.assert_refused(addresses(), f"conflict {ONE}1@5", "did you mean")

    def test_single_event_with_an_end_time_is_rejected(self) -> None:
        for text in ("vanish flip@5-6", "confirm-down flip@5-6"):
            matcher = has_string(contains_string("is a single event"))
            assert_that(calling(read).with_args(text), raises(BadFault, matching=matcher))

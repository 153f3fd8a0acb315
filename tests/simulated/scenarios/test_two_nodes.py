"""The behaviour of each kind of two-node cluster under every fault.

Each cell of the table in docs/guides/two-nodes.md is a test: the name gives the fault, the class
the tiebreaker, and the docstring is the cell's text.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import accumulate
from typing import Any, ClassVar

from hamcrest import assert_that, equal_to, greater_than, has_length, less_than

from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    DETECTION,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
    is_converged,
)
from tests.simulated.steps import await_served, cut_all
from tests.support.checkout import ROOT
from tests.support.marks import first_tier, quick
from tests.support.samples import sampled

MARKS = [first_tier]  # guarantees

PAGE = ROOT / "docs" / "guides" / "two-nodes.md"
GATEWAY = "10.0.0.254"
A, B, ARBITER = "a", "b", "arbiter"
HEALING = 3.0  # seconds until one owner remains after a partition heals
LATER = 15.0  # seconds after which any reaction is complete


class TwoNodeCase(ClusterTestCase):
    """Servers a and b, each with one of two data points."""

    settings: ClassVar[dict[str, Any]]
    arbiter = False

    def two(self, seed: int = 1, **system: Any) -> World:
        """Start the cluster, and wait until each server serves its own data point."""
        servers = {
            A: {"ip": "10.0.0.1", "port": 2200, "systems": ["ip"]},
            B: {"ip": "10.0.0.2", "port": 2200, "systems": ["ip"]},
        }
        if self.arbiter:
            servers[ARBITER] = {"ip": "10.0.0.3", "port": 2200}
        ip = {"alive": "up", "down": "down", "type": "shard", "data": [ONE, TWO]}
        described = {
            "key": "secret",
            "servers": servers,
            "cluster": {"system": {"ip": ip | system}},
        }
        world = self.cluster(described | self.settings, seed)
        world.start()
        world.run_until(lambda: self.divided(world) and is_converged(world), SETTLING)
        world.run(3)
        return world

    def owners(self, world: World) -> tuple[set[str], set[str]]:
        """Return the data points that a and b serve."""
        found = holdings(world)
        return found[A], found[B]

    def divided(self, world: World) -> bool:
        """Return whether each server serves exactly its own data point."""
        return self.owners(world) == ({ONE}, {TWO})

    def expect_owners(self, world: World, a: set[str], b: set[str]) -> None:
        assert_that(self.owners(world), equal_to((a, b)), "\n".join(world.history))

    def takes_over(self, world: World, limit: float = DETECTION + 0.1) -> None:
        """Wait until b serves everything."""
        await_served(world, B, {ONE, TWO}, limit)

    def heals(self, world: World) -> None:
        """Heal the network, and assert that each data point soon has one owner."""
        world.heal()
        seconds = world.run_until(lambda: self.divided(world), LATER)
        assert_that(seconds, less_than(HEALING))

    def stays(self, world: World) -> None:
        """Assert that no hook runs and nothing moves."""
        ran = [len(machine.hooks.runs) for machine in world.machines.values()]
        world.run(LATER)
        assert_that([len(machine.hooks.runs) for machine in world.machines.values()], equal_to(ran))
        assert_that(self.divided(world), equal_to(True))

    def isolate(self, world: World, id: str) -> None:
        """Disconnect a machine from its peers and from the gateway."""
        world.cut((id,), world.others(id))
        self.cut_gateway(world, id)

    def cut_gateway(self, world: World, *ids: str) -> None:
        addresses = world.addresses(*ids)
        world.network.cut(addresses, [GATEWAY])
        world.network.cut([GATEWAY], addresses)

    def fail_tiebreaker(self, world: World) -> None:
        """Fail the arbiter or the gateway."""
        if self.arbiter:
            world[ARBITER].reboot()
        self.cut_gateway(world, A, B)

    def fail_switch(self, world: World) -> None:
        cut_all(world)
        self.cut_gateway(world, A, B)

    def crash(self) -> World:
        """Power a off, and assert that b takes over."""
        world = self.two()
        world[A].reboot()
        self.takes_over(world)
        self.expect_owners(world, set(), {ONE, TWO})
        return world

    def daemon_crash(self) -> None:
        """Kill the daemon on a, and restart it later."""
        world = self.two()
        world[A].kill()
        self.takes_over(world)
        world.run(LATER)
        self.expect_owners(world, {ONE}, {ONE, TWO})
        world[A].start()
        world.run_until(lambda: self.divided(world), LATER)

    def graceful_stop(self) -> None:
        """Stop a, and assert a handover without overlap or timeout."""
        world = self.two()
        world[A].leave()
        self.takes_over(world, 0.5)
        self.expect_owners(world, set(), {ONE, TWO})

    def split(self) -> World:
        """Partition a from b, and wait until both serve everything."""
        world = self.two()
        world.cut([A], [B])
        world.run_until(lambda: self.owners(world) == ({ONE, TWO}, {ONE, TWO}), LATER)
        return world

    def isolated(self, *, takes: bool) -> None:
        """Isolate a, and assert that b takes over; `takes` says whether a does too."""
        world = self.two()
        self.isolate(world, A)
        self.takes_over(world)
        world.run(LATER)
        self.expect_owners(world, {ONE, TWO} if takes else {ONE}, {ONE, TWO})
        self.heals(world)

    def isolated_release(self) -> None:
        """Isolate a with `on_isolation: release`, and assert that it releases."""
        world = self.two(on_isolation="release")
        self.isolate(world, A)
        self.takes_over(world)
        seconds = world.run_until(lambda: not self.owners(world)[0], LATER)
        assert_that(seconds, less_than(2 * DETECTION))
        self.heals(world)

    def frozen(self) -> None:
        """Stall a for 8 s."""
        world = self.two()
        world[A].freeze()
        self.takes_over(world)
        world.run(8 - DETECTION)
        self.expect_owners(world, {ONE}, {ONE, TWO})
        world[A].thaw()
        seconds = world.run_until(lambda: self.divided(world), LATER)
        assert_that(seconds, less_than(HEALING))

    def power_cut(self) -> None:
        """Power-cycle everything except the gateway."""
        world = self.two()
        for machine in world.machines.values():
            machine.reboot()
        world.run(1)
        world.start()
        seconds = world.run_until(lambda: self.divided(world), LATER)
        assert_that(seconds, less_than(HEALING))

    def lone_start(self) -> None:
        """Start b while a is dead and the tiebreaker is up."""
        world = self.two()
        for id in (A, B):
            world[id].reboot()
        world.run(5)
        world[B].start()
        seconds = world.run_until(lambda: self.owners(world) == (set(), {ONE, TWO}), LATER)
        assert_that(seconds, greater_than(1.5))
        assert_that(seconds, less_than(3 * DETECTION))

    def crash_without_tiebreaker(self) -> None:
        world = self.two()
        self.fail_tiebreaker(world)
        world.run(5)
        world[A].reboot()
        world.run(LATER)
        self.expect_owners(world, set(), {TWO})
        world[B].running_node.parts.membership.confirm_down([A])
        self.takes_over(world, 4.0)  # the initial sync waits for two probes of the tiebreaker
        world[A].start()
        world.run_until(lambda: self.divided(world), LATER)


@quick
class ArbiterTests(TwoNodeCase):
    """A third server without systems."""

    arbiter = True
    settings: ClassVar[dict[str, Any]] = {}

    def test_node_crash_fails_over_to_the_peer(self) -> None:
        """failover to b"""
        self.crash()

    def test_daemon_crash_leaves_two_owners_until_the_restart(self) -> None:
        """failover to b; two owners until flip restarts on a"""
        self.daemon_crash()

    def test_graceful_stop_hands_over_at_once(self) -> None:
        """immediate handover to b, with no overlap"""
        self.graceful_stop()

    def test_partition_moves_nothing(self) -> None:
        """nothing moves: the arbiter relays probes"""
        world = self.two()
        world.cut([A], [B])
        self.stays(world)

    def test_link_failure_fails_over_to_the_connected_node(self) -> None:
        """failover to b; a keeps only its own data point; one owner soon after healing"""
        self.isolated(takes=False)

    def test_isolation_with_release_leaves_one_owner(self) -> None:
        """failover to b; a releases after it has lost quorum"""
        self.isolated_release()

    def test_switch_failure_moves_nothing(self) -> None:
        """nothing moves"""
        world = self.two()
        self.fail_switch(world)
        self.stays(world)

    def test_tiebreaker_failure_moves_nothing(self) -> None:
        """nothing moves"""
        world = self.two()
        self.fail_tiebreaker(world)
        self.stays(world)

    def test_crash_without_tiebreaker_needs_confirm_down(self) -> None:
        """no failover until an operator runs `flip confirm-down a`"""
        self.crash_without_tiebreaker()

    def test_stall_leaves_two_owners_until_it_ends(self) -> None:
        """failover to b; two owners until soon after a resumes"""
        self.frozen()

    def test_power_failure_is_followed_by_a_prompt_recovery(self) -> None:
        """both serve again within 3 s"""
        self.power_cut()

    def test_lone_start_acquires_everything(self) -> None:
        """b acquires everything within 8 s"""
        self.lone_start()


@quick
class WitnessTests(TwoNodeCase):
    """A gateway that both nodes can ping."""

    settings: ClassVar[dict[str, Any]] = {"witness": {"ping": [GATEWAY]}}

    def test_node_crash_fails_over_to_the_peer(self) -> None:
        """failover to b"""
        self.crash()

    def test_daemon_crash_leaves_two_owners_until_the_restart(self) -> None:
        """failover to b; two owners until flip restarts on a"""
        self.daemon_crash()

    def test_graceful_stop_hands_over_at_once(self) -> None:
        """immediate handover to b, with no overlap"""
        self.graceful_stop()

    def test_partition_causes_a_split_brain(self) -> None:
        """**both acquire everything**; one owner soon after healing"""
        self.heals(self.split())

    def test_link_failure_fails_over_to_the_connected_node(self) -> None:
        """failover to b; a keeps only its own data point; one owner soon after healing"""
        self.isolated(takes=False)

    def test_isolation_with_release_leaves_one_owner(self) -> None:
        """failover to b; a releases after it has lost quorum"""
        self.isolated_release()

    def test_switch_failure_moves_nothing(self) -> None:
        """nothing moves"""
        world = self.two()
        self.fail_switch(world)
        self.stays(world)

    def test_tiebreaker_failure_moves_nothing(self) -> None:
        """nothing moves"""
        world = self.two()
        self.fail_tiebreaker(world)
        self.stays(world)

    def test_crash_without_tiebreaker_needs_confirm_down(self) -> None:
        """no failover until an operator runs `flip confirm-down a`"""
        self.crash_without_tiebreaker()

    def test_stall_leaves_two_owners_until_it_ends(self) -> None:
        """failover to b; two owners until soon after a resumes"""
        self.frozen()

    def test_power_failure_is_followed_by_a_prompt_recovery(self) -> None:
        """both serve again within 3 s"""
        self.power_cut()

    def test_lone_start_acquires_everything(self) -> None:
        """b acquires everything within 8 s"""
        self.lone_start()


class QuorumOneTests(TwoNodeCase):
    """A quorum of one: each node decides alone."""

    settings: ClassVar[dict[str, Any]] = {"quorum": 1}

    def test_node_crash_fails_over_to_the_peer(self) -> None:
        """failover to b"""
        self.crash()

    def test_daemon_crash_leaves_two_owners_until_the_restart(self) -> None:
        """failover to b; two owners until flip restarts on a"""
        self.daemon_crash()

    def test_graceful_stop_hands_over_at_once(self) -> None:
        """immediate handover to b, with no overlap"""
        self.graceful_stop()

    def test_partition_causes_a_split_brain(self) -> None:
        """**both acquire everything**; one owner soon after healing"""
        self.heals(self.split())

    def test_owner_reannounces_when_a_peer_that_left_in_a_split_returns(self) -> None:
        """The peer had drawn the traffic during the partition."""
        world = self.split()
        world[B].leave()
        world.run_until(lambda: world[B].node is None, SETTLING)
        world.heal()
        world.run(LATER)
        back = world.now
        world[B].start()
        world.run_until(lambda: self.divided(world) and is_converged(world), SETTLING)
        announcements = [
            run for run in world[A].hooks.runs if run[0] >= back and run[1:] == ("alive", ONE)
        ]
        assert_that(announcements, has_length(1), "\n".join(world.history))

    def test_link_failure_causes_a_split_brain(self) -> None:
        """**both acquire everything**; one owner soon after healing"""
        self.isolated(takes=True)

    def test_isolation_with_release_causes_a_split_brain(self) -> None:
        """**both acquire everything**: a never loses quorum"""
        world = self.two(on_isolation="release")
        self.isolate(world, A)
        world.run_until(lambda: self.owners(world) == ({ONE, TWO}, {ONE, TWO}), LATER)
        world.run(LATER)
        self.expect_owners(world, {ONE, TWO}, {ONE, TWO})
        self.heals(world)

    def test_switch_failure_causes_a_split_brain(self) -> None:
        """**both acquire everything**; one owner soon after healing"""
        world = self.two()
        self.fail_switch(world)
        world.run_until(lambda: self.owners(world) == ({ONE, TWO}, {ONE, TWO}), LATER)
        self.heals(world)

    def test_tiebreaker_failure_moves_nothing(self) -> None:
        """not applicable: there is no tiebreaker"""
        world = self.two()
        self.fail_tiebreaker(world)
        self.stays(world)

    def test_crash_without_tiebreaker_fails_over_to_the_peer(self) -> None:
        """failover to b"""
        world = self.two()
        self.fail_tiebreaker(world)
        world[A].reboot()
        self.takes_over(world)

    def test_stall_leaves_two_owners_until_it_ends(self) -> None:
        """failover to b; two owners until soon after a resumes"""
        self.frozen()

    def test_power_failure_is_followed_by_a_prompt_recovery(self) -> None:
        """both serve again within 3 s"""
        self.power_cut()

    def test_lone_start_acquires_everything(self) -> None:
        """b acquires everything within 8 s"""
        self.lone_start()


class QuorumOneAndWitnessTests(TwoNodeCase):
    """With a witness, even a quorum of one checks whether the node itself is isolated."""

    settings: ClassVar[dict[str, Any]] = {"quorum": 1, "witness": {"ping": [GATEWAY]}}

    def test_node_that_reaches_no_peer_or_witness_acquires_nothing(self) -> None:
        self.isolated(takes=False)

    def test_peer_takes_over_after_a_crash(self) -> None:
        self.crash()


class LossTests(TwoNodeCase):
    """Random packet loss."""

    settings: ClassVar[dict[str, Any]] = {"witness": {"ping": [GATEWAY]}}

    @sampled(range(3))
    def test_ten_percent_loss_moves_nothing_in_ten_minutes(self, seeds) -> None:
        """The loss also affects the witness."""
        for seed in seeds:
            world = self.two(seed)
            world.network.loss = 0.1
            ran = [len(machine.hooks.runs) for machine in world.machines.values()]
            world.run(600)
            assert_that([len(one.hooks.runs) for one in world.machines.values()], equal_to(ran))
            reached = [world[id].running_node.parts.membership.witness for id in (A, B)]
            assert_that([one and one.reached() for one in reached], equal_to([True, True]))


class PageTests(ClusterTestCase):
    """The guide matches the tests."""

    columns = (ArbiterTests, WitnessTests, QuorumOneTests)
    faults = (  # in the order of the rows
        "node_crash",
        "daemon_crash",
        "graceful_stop",
        "partition",
        "link_failure",
        "isolation_with_release",
        "switch_failure",
        "tiebreaker_failure",
        "crash_without_tiebreaker",
        "stall",
        "power_failure",
        "lone_start",
    )

    def test_every_table_cell_matches_the_docstring_of_its_test(self) -> None:
        rows = [*table(PAGE.read_text())]
        expected = [[cell(column, one) for column in self.columns] for one in self.faults]
        assert_that(set(self.faults), has_length(12))
        assert_that([one for one in vars(ArbiterTests) if one.startswith("test_")], has_length(12))
        assert_that(rows, equal_to(expected))


def cell(column: type, fault: str) -> str:
    """Return the docstring of the only test in a class whose name starts with a fault."""
    (test,) = (one for name, one in vars(column).items() if name.startswith(f"test_{fault}_"))
    return test.__doc__


def table(page: str) -> Iterator[list[str]]:
    """Yield the outcomes in each row of the guide's fault table, with "same" spelled out."""
    section = page.partition("## Failure scenarios")[2].partition("\n## ")[0]
    for line in [line for line in section.splitlines() if line.startswith("|")][2:]:
        cells = [cell.strip() for cell in line.strip("|").split("|")][1:]
        yield [*accumulate(cells, lambda left, text: left if text == "same" else text)]

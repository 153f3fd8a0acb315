"""A node without quorum draws no traffic from another owner (R10), whatever makes it announce."""

from __future__ import annotations

from unittest.mock import patch

from hamcrest import assert_that, empty, equal_to, only_contains
from msgspec.structs import replace

from flip.base.alarms import Severity
from flip.cluster.wire.messages import RESTART_GRACE
from flip.errors import AddressError
from flip.kernel.interface import Address
from flip.monitoring.reports.status import health, status
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from flip.simulation.kernel import SimulatedKernel
from tests.simulated.scenarios.case import ClusterTestCase, system
from tests.simulated.scenarios.recorders import Announcements
from tests.simulated.steps import await_served
from tests.support.marks import quick

MARKS = [quick]

OLD, NEW, VIP = "flip1", "flip", "192.0.2.10"
ADDRESS = Address("eth0", VIP, 32)


def repair(world):
    world[OLD].stack.remove(ADDRESS)


def link_returns(world):
    world[OLD].stack.set_link("eth0", up=False)
    world.run(0.5)
    world[OLD].stack.set_link("eth0", up=True)


class MutingTests(ClusterTestCase):
    """Gossip is blocked while the link keeps working."""

    def started(self, **config):
        description = system(
            provider="address", type="failover", data=[VIP], config={"interface": "eth0", **config}
        )
        for hook in ("alive", "down"):
            del description["cluster"]["system"]["ip"][hook]
        world = self.cluster(description)
        world.network.arp_passes = True
        self.announcements = Announcements()
        world.observe(self.announcements)
        world.start()
        await_served(world, OLD, {VIP}, 12)
        return world

    def block_gossip(self, world, *ids):
        for id in ids:
            world.cut([id], world.others(id))
        world.run_until(lambda: not world[OLD].node.parts.membership.has_quorum, 10)

    def announcers(self, world, seconds):
        self.announcements.by.clear()
        world.run(seconds)
        return self.announcements.by

    def test_node_without_quorum_stays_silent_beside_another_owner(self):
        """Neither a periodic repeat, a repair nor a returning link makes it announce."""
        world = self.started(announce={"count": 1, "repeat": 1000})
        self.block_gossip(world, OLD)
        await_served(world, NEW, {VIP}, 10)
        world.run(0.5)
        for trigger in (lambda world: None, repair, link_returns):
            self.announcements.by.clear()
            trigger(world)
            world.run(6)
            assert_that(self.announcements.by, equal_to({NEW}))
            assert_that(set(world[OLD].stack.muted), equal_to({ADDRESS}))
        assert_that(world[OLD].held(), equal_to({VIP}))
        world[NEW].reboot()
        assert_that(self.announcers(world, 6), equal_to({OLD}))
        assert_that(world[OLD].stack.muted, empty())

    def test_sole_owner_announces_even_without_quorum(self):
        world = self.started(announce={"count": 1})
        self.block_gossip(world, *world.machines)
        for trigger in (repair, link_returns):
            trigger(world)
            assert_that(self.announcers(world, 4), equal_to({OLD}))

    def test_node_that_cannot_receive_is_silent_until_it_has_quorum(self):
        world = self.started(announce={"count": 1, "repeat": 1000})
        world.network.arp_passes = False
        world.cut(world.others(OLD), [OLD], one_way=True)
        world.run_until(lambda: not world[OLD].node.parts.membership.has_quorum, 10)
        self.assertNotIn(OLD, self.announcers(world, 6))
        world.heal()
        world.run(12)
        assert_that(self.announcers(world, 2), equal_to({OLD}))

    def test_repeat_due_during_a_stall_does_not_use_the_stale_quorum(self):
        for frozen_after in (0.1, 0.5, 0.95):
            world = self.started(announce={"count": 1, "repeat": 1000})
            world.run(frozen_after)
            world[OLD].freeze()
            world.cut([OLD], world.others(OLD))
            await_served(world, NEW, {VIP}, 10)
            world.run(1)
            self.announcements.by.clear()
            world[OLD].thaw()
            world.run(3)
            assert_that(self.announcements.by, equal_to({NEW}))

    def restarting(self):
        """Mute the old owner, and run `flip restart` on it until its process has ended."""
        world = self.started()
        self.block_gossip(world, OLD)
        world.run_until(lambda: world[OLD].stack.muted, 10)
        world.run(3)
        assert_that(status(world[OLD].node.parts)["muted"], equal_to([VIP]))
        schedule_faults(world, [read(f"upgrade {OLD}@{world.now + 0.01:.3f}")])
        world.run_until(lambda: world[OLD].node is None, 10)
        return world

    def test_vip_stays_muted_across_a_restart_until_quorum_returns(self):
        world = self.restarting()
        for _ in range(1000):
            assert_that(world[OLD].stack.mac_of(VIP), equal_to(None))
            world.run(0.002)
        world.heal()
        world.run_until(lambda: world[OLD].node.parts.membership.has_quorum, 5)
        world.run(0.01)
        assert_that(status(world[OLD].node.parts)["muted"], empty())
        assert_that((world[OLD].stack.muted, world[OLD].stack.prolonged), only_contains(empty()))

    def test_muting_expires_after_a_restart_into_an_older_version(self):
        world = self.restarting()
        world[OLD].ticket = replace(world[OLD].ticket, muted=None)
        world.run(0.9)
        world.heal()
        world[NEW].reboot()
        world.run_until(lambda: world[OLD].stack.mac_of(VIP), RESTART_GRACE)

    def test_failure_to_mute_is_critical_until_muting_works(self):
        world = self.started()

        def alarms():
            return {one.code: one.severity for one in health(world[OLD].node.parts).problems}

        with patch.object(SimulatedKernel, "mute", side_effect=AddressError("no nf_tables")):
            self.block_gossip(world, OLD)
            world.run_until(lambda: "address-not-muted" in alarms(), 10)
            assert_that(alarms()["address-not-muted"], equal_to(Severity.CRITICAL))
            assert_that(status(world[OLD].node.parts)["muted"], empty())
            world.run(3)
        world.run_until(lambda: world[OLD].stack.muted, 10)
        self.assertNotIn("address-not-muted", alarms())

    def test_node_starting_without_quorum_mutes_a_leftover_vip(self):
        world = self.started(kernel_lease=False)
        world[OLD].kill()
        await_served(world, NEW, {VIP}, 10)
        world.cut([OLD], world.others(OLD))
        world.start(OLD)
        self.assertNotIn(OLD, self.announcers(world, 2))
        assert_that(set(world[OLD].stack.muted), equal_to({ADDRESS}))

"""A host that starts with an empty state directory, in a cluster that has a revision."""

from __future__ import annotations

from itertools import pairwise

from hamcrest import assert_that, equal_to, has_key, is_not
from twisted.internet.task import deferLater

from flip.cluster.membership.sync import Sync
from flip.simulation.faults import read, schedule_faults
from tests.simulated.scenarios.case import confirm, holdings, larger
from tests.simulated.steps import await_end
from tests.support.marks import first_tier
from tests.support.matchers import has_item
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    data_of,
    with_data,
    with_system,
)

MARKS = [first_tier]  # safety

WITNESS = {"ping": ["10.0.0.254"]}


class ReinstalledHostCase(ReconfigurationCase):
    def remove(self, file, changed, *ids):
        """Commit a change, and then wipe some hosts; return the placement that they were in."""
        world = self.running(file, founded=False)
        self.apply(changed)
        world.run(3)
        before = holdings(world)
        for id in ids:
            world[id].leave()
            await_end(world, world[id], 15)
            world[id].lose_disk()
        world.run(3)
        return before

    def delay_revisions(self, seconds):
        """Delay each response that carries a revision; return the patch."""
        round_trip = Sync._round_trip

        async def slow(sync, peer, message):
            answer = await round_trip(sync, peer, message)
            if getattr(answer, "document", b""):
                await deferLater(sync._clock, seconds)
            return answer

        return self.patch(Sync, "_round_trip", slow)

    def expect_single_handover(self, placement, *ids, seconds=10):
        """Start some hosts, and assert that each data point moves to `placement` at most once."""
        world = self.world
        seen = [holdings(world)]
        world.start(*ids)
        end = world.now + seconds
        world.run_until(lambda: seen.append(holdings(world)) or world.now >= end, 2 * seconds)
        assert_that(holdings(world), equal_to(placement))
        for id in world.machines:
            acquired = [datum for was, now in pairwise(seen) for datum in now[id] - was[id]]
            assert_that(sorted(acquired), equal_to(sorted(placement[id] - seen[0][id])), id)


class LostMajorityTests(ReinstalledHostCase):
    """The lost votes leave no majority, so a forced reconfiguration restores them."""

    def reinstall(self, file, *ids, current=False, seconds=10):
        changed = with_data(file, *data_of(file), "added")
        placement = self.remove(file, changed, *ids)
        self.world.agree(changed if current else file, *ids)
        self.expect_single_handover(placement, *ids, seconds=seconds)
        disks = {id: self.node(id).parts.consensus.state.disk for id in self.world.machines}
        assert_that(self.node().committed.members, equal_to(disks))

    def test_half_of_a_pair_gets_its_share_once(self):
        for id, current in (("n0", True), ("n1", False)):
            self.reinstall(larger(2, 3, witness=WITNESS), id, current=current)

    def test_two_of_three_get_their_shares_once(self):
        for type in ("shard", "failover"):
            self.reinstall(with_system(larger(3, 5), type=type), "n0", "n1")

    def test_slow_transfers_move_nothing_else(self):
        self.delay_revisions(2)
        self.reinstall(larger(2, 3, witness=WITNESS), "n1", seconds=20)


class RemovedMajorityTests(ReinstalledHostCase):
    """Removed hosts return with the original file, by which they have quorum among themselves.

    The remaining members ignore their pings, and so appear to be down.
    """

    def remove_servers(self, file, *ids, forced=True):
        """Remove some servers from a running cluster, and wipe their hosts."""
        world = self.unchecked(file)
        self.begin(world, file)
        self.apply(with_data(file, *data_of(file), "added"))
        survivor = [*world.machines][-1]
        if forced:
            for id in ids:
                world[id].reboot()
            world.run(8)
            confirm(world, survivor, *ids)
        servers = {id: server for id, server in file["servers"].items() if id not in ids}
        self.apply(file | {"servers": servers}, survivor, force=True)
        world.run(15)
        for id in ids:
            world[id].reboot()
            world[id].lose_disk()

    def expect_no_acquisition(self, *ids):
        """Start some hosts, and assert that they learn of their removal before they serve."""
        world = self.world
        placement = holdings(world)
        assert_that(self.served(), equal_to(data_of(self.file)))
        world.start(*ids)
        end = world.now + 20
        world.run_until(lambda: holdings(world) != placement or world.now >= end, 40)
        assert_that(holdings(world), equal_to(placement))
        for id in ids:
            assert_that(self.alarms(id), has_key("node-removed"), id)

    def test_hosts_acquire_nothing_after_a_forced_removal(self):
        self.remove_servers(larger(3, 3), "n0", "n1")
        self.expect_no_acquisition("n0", "n1")

    def test_hosts_acquire_nothing_after_an_ordinary_removal(self):
        """No member tries the addresses of these hosts."""
        self.remove_servers(larger(3, 3), "n0", "n1", forced=False)
        self.expect_no_acquisition("n0", "n1")

    def test_dead_server_does_not_hide_the_survivor(self):
        self.remove_servers(larger(5, 3), "n0", "n1", "n2", "n3")
        self.expect_no_acquisition("n0", "n1", "n2")

    def test_exclusive_system_keeps_one_owner_despite_slow_transfers(self):
        self.remove_servers(with_system(larger(3, 3), exclusive=True), "n0", "n1", forced=False)
        self.delay_revisions(4)
        self.expect_no_acquisition("n0", "n1")

    def test_hosts_release_once_they_reach_a_member(self):
        self.remove_servers(larger(3, 3), "n0", "n1", forced=False)
        world = self.world
        placement = holdings(world)
        world.cut(["n0", "n1"], ["n2"])
        world.start("n0", "n1")
        world.run(15)
        assert_that(holdings(world), is_not(equal_to(placement)))
        world.heal()
        self.await_holdings(world, placement, 25)


class SameDigestTests(ReinstalledHostCase):
    """The revision differs from the host's file only in a setting that the digest omits."""

    def wipe_n1(self):
        file = larger(3, 3)
        return self.remove(file, with_system(file, config={"port": "2"}), "n1")

    def start_n1_without_tcp(self):
        self.wipe_n1()
        self.world.network.udp_only = True
        self.world.start("n1")
        self.world.run(8)
        assert_that(holdings(self.world)["n1"], equal_to(set()))

    def test_host_gets_its_share_only_with_the_committed_settings(self):
        placement = self.wipe_n1()
        self.delay_revisions(2)
        self.expect_single_handover(placement, "n1")

    def test_host_that_cannot_fetch_the_revision_replaces_an_owner(self):
        """The owner crashes and returns, fails permanently, or is drained."""
        for fault in ("kill n0@{start}-{soon}", "reboot n0@{start}", "drain n0@{start}"):
            self.start_n1_without_tcp()
            now = round(self.world.now)
            text = fault.format(start=now + 1, soon=now + 1.5)
            schedule_faults(self.world, [read(text)])
            self.world.run(10)
            assert_that(holdings(self.world)["n1"], has_item("d1"), fault)
            assert_that(self.served(), equal_to(["d0", "d1", "d2"]), fault)

    def test_duplicate_ends_although_the_host_cannot_fetch_the_revision(self):
        self.start_n1_without_tcp()
        now = round(self.world.now)
        schedule_faults(self.world, [read(f"freeze n0@{now + 1}-{now + 6}")])
        self.world.run(10)
        assert_that(self.served(), equal_to(["d0", "d1", "d2"]))

    def test_version_without_revisions_gets_its_share(self):
        placement = self.wipe_n1()
        self.world.network.udp_only = True
        self.world["n1"].file = None
        self.world["n1"].adopt(self.world.configuration_of("n1", self.world.configure(self.file)))
        self.expect_single_handover(placement, "n1")

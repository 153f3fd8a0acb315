"""A node without quorum restores the VIPs that only their kernel lease has taken from it (R13)."""

from hamcrest import assert_that, empty, equal_to, less_than

from flip.addresses.neighbours.passive_link import AT_ONCE
from flip.cluster.wire.claims import Phase
from flip.kernel.interface import Address
from flip.simulation.kernel import StackClient
from tests.simulated.scenarios.case import ADDRESSES, SETTLING, ClusterTestCase, holdings, larger
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

VIP, SECOND = "10.1.0.1", "2001:db8::1"
STALL = 5.0  # seconds, longer than the default lease


def described(data=(VIP,), servers=3, config=None, **settings):
    file = larger(servers, 0)
    system = {**ADDRESSES, "type": "failover", "data": list(data), **settings}
    file["cluster"]["system"]["ip"] = system | {"config": {"interface": "eth0", **(config or {})}}
    return file


class RestorationCase(ClusterTestCase):
    """Gossip is blocked while the link keeps working."""

    def start(self, file=None):
        self.world = world = self.cluster(file or described())
        world.network.arp_passes = True
        world.start()
        self.owner = world["n0"]
        world.run_until(self.owner.held, SETTLING)
        world.run(1)
        self.held = self.owner.held()

    def isolate(self, *ids):
        for id in ids:
            self.world.cut([id], self.world.others(id))
        self.world.run_until(lambda: not any(self.world[id].beliefs.has_quorum for id in ids), 10)

    def isolate_all(self, file=None):
        self.start(file)
        self.isolate(*self.world.machines)

    def stall(self, machine):
        machine.freeze()
        self.world.run(STALL)
        assert_that(machine.held(), empty())
        machine.thaw()

    def restart(self, machine):
        machine.kill()
        self.world.run(STALL)
        assert_that(machine.held(), empty())
        machine.start()

    def expect_restored(self, machine):
        took = self.world.run_until(lambda: machine.held() == self.held, 5)
        assert_that(took, less_than(1))
        self.world.run(STALL)
        expected = {id: self.held if id == machine.id else set() for id in self.world.machines}
        assert_that(holdings(self.world), equal_to(expected))

    def expect_absent(self, machine):
        for _ in range(40):
            self.world.run(0.1)
            assert_that(machine.held(), empty())

    def lose_to_peer(self):
        """Let the VIP of the first owner expire while the second takes it over."""
        self.start()
        self.owner.freeze()
        self.world.cut(["n0"], self.world.others("n0"))
        self.world.run(STALL)
        assert_that(holdings(self.world), equal_to({"n0": set(), "n1": {VIP}, "n2": set()}))


class SoleOwnerTests(RestorationCase):
    def test_vip_returns_after_a_stall(self):
        self.isolate_all()
        self.stall(self.owner)
        self.expect_restored(self.owner)
        assert_that(self.owner.beliefs.claim(("ip", VIP)), equal_to(Phase.HELD))

    def test_vip_returns_with_the_next_run(self):
        self.isolate_all()
        self.restart(self.owner)
        self.expect_restored(self.owner)

    def test_quick_restart_keeps_the_vip_without_a_gap(self):
        self.isolate_all()
        self.owner.kill()
        self.owner.start()
        for _ in range(60):
            self.world.run(0.1)
            assert_that(self.owner.held(), equal_to({VIP}))

    def test_group_with_a_virtual_mac_returns_as_a_whole(self):
        self.isolate_all(described([[VIP, SECOND]], config={"virtual_mac": "02:00:00:00:01:33"}))
        self.stall(self.owner)
        self.expect_restored(self.owner)

    def test_vip_waits_for_a_neighbour_even_across_runs(self):
        self.isolate_all()
        self.world.network.arp_passes = False
        self.stall(self.owner)
        self.expect_absent(self.owner)
        self.restart(self.owner)
        self.expect_absent(self.owner)
        self.world.network.arp_passes = True
        self.world.run_until(self.owner.held, 3)

    def test_reboot_ends_the_right_to_restore_for_all_later_runs(self):
        self.isolate_all()
        self.owner.reboot()
        self.owner.start()
        self.expect_absent(self.owner)
        self.restart(self.owner)
        self.expect_absent(self.owner)

    def test_damaged_record_restores_nothing(self):
        self.isolate_all()
        self.owner.held_vips.save(b'[["ip", 1')
        self.restart(self.owner)
        self.expect_absent(self.owner)

    def test_vip_in_a_subnet_of_its_link_returns_and_runs_on_acquire(self):
        self.isolate_all(described(on_acquire="start"))
        self.stall(self.owner)
        self.expect_restored(self.owner)

    def test_routed_vip_returns_only_if_no_program_could_reroute_it(self):
        self.patch(StackClient, "subnets_on", lambda kernel, interface: frozenset())
        self.isolate_all(described(on_acquire="route"))
        self.stall(self.owner)
        self.expect_absent(self.owner)
        self.isolate_all()
        self.stall(self.owner)
        self.expect_restored(self.owner)

    def test_system_with_wait_for_lease_is_exempt(self):
        self.isolate_all(described(config={"kernel_lease": 3000, "wait_for_lease": True}))
        self.stall(self.owner)
        self.expect_absent(self.owner)

    def test_system_that_releases_on_isolation_is_exempt(self):
        self.start(described(on_isolation="release"))
        self.owner.freeze()
        self.isolate("n1", "n2")
        self.world.run(STALL)
        self.owner.thaw()
        self.expect_absent(self.owner)


class OtherOwnerTests(RestorationCase):
    def test_vip_of_a_new_owner_is_never_added(self):
        self.lose_to_peer()
        self.owner.thaw()
        self.expect_absent(self.owner)

    def test_vip_stays_with_a_new_owner_that_stalls(self):
        self.lose_to_peer()
        self.owner.thaw()
        self.isolate("n1", "n2")
        self.world["n1"].freeze()
        self.world.run(STALL)
        self.expect_absent(self.owner)
        self.restart(self.owner)
        self.expect_absent(self.owner)
        self.world["n1"].thaw()
        self.expect_restored(self.world["n1"])

    def test_foreign_host_with_one_member_keeps_a_group_away(self):
        members = [f"10.1.0.{number + 1}" for number in range(AT_ONCE + 1)]  # for two checks
        self.isolate_all(described([members]))
        self.owner.freeze()
        self.world.run(STALL)
        self.world.foreign_hosts[members[-1]] = "02:00:00:00:00:99"
        self.owner.thaw()
        self.expect_absent(self.owner)

    def muted_beside_new_owner(self):
        self.start()
        self.isolate("n0")
        self.world.run_until(lambda: Address("eth0", VIP, 32) in self.owner.stack.muted, 10)
        self.world.run(1)

    def test_muted_vip_does_not_return_while_its_new_owner_stalls(self):
        for interrupt in (self.stall, self.restart):
            self.muted_beside_new_owner()
            self.world["n2"].freeze()
            self.world["n1"].freeze()
            interrupt(self.owner)
            self.expect_absent(self.owner)

    def test_vip_returns_if_it_was_no_longer_muted(self):
        self.muted_beside_new_owner()
        self.world["n1"].reboot()
        self.world.run_until(lambda: not self.owner.stack.muted, 10)
        self.stall(self.owner)
        self.expect_restored(self.owner)

    def test_claim_of_a_peer_counts_as_its_answer(self):
        self.start(described(servers=5))
        self.owner.freeze()
        self.world.run_until(self.world["n1"].held, 10)
        self.world.run(STALL)
        self.world.cut(["n0", "n2"], ["n1", "n3", "n4"])
        self.world["n1"].reboot()
        self.owner.thaw()
        self.expect_absent(self.owner)

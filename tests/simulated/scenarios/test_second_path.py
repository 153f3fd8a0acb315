"""The cluster's LAN fails, and gossip takes the LAN of the VIP."""

from functools import partial

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_entry,
    has_item,
    has_key,
    not_,
    string_contains_in_order,
)

from flip.addresses.networks import gossip_network
from flip.cluster.consensus.bootstrap import firewalled
from flip.simulation.lans import CLUSTER
from flip.simulation.network import Network
from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.two_networks_case import (
    GATEWAY,
    LINK,
    WITNESS,
    TwoNetworksCase,
    described,
)
from tests.support.marks import first_tier

MARKS = [first_tier]

HANDOVER = [("n0", "ip", "releases"), ("n1", "ip", "acquires")]


def with_arbiter():
    description = described()
    description["servers"]["n2"]["systems"] = []
    return description


class FailedLanTests(TwoNetworksCase):
    checks_invariants = True

    def test_nothing_moves_and_every_node_names_the_network(self):
        for description in (described(), described(exclusive=True), described(2, GATEWAY)):
            world = self.begin(description)
            self.fail_cluster_lan()
            self.assert_still(8)
            self.assert_codes("network-failed")
            for id in world.machines:
                names = string_contains_in_order("10.0.0.0/16", CLUSTER, LINK)
                assert_that(self.troubles(id)["network-failed"], names)
            self.set_ports(CLUSTER, dead=False)
            self.assert_still(5)
            self.assert_codes()

    def test_later_crash_fails_over(self):
        for description in (described(), described(2, GATEWAY)):
            world = self.begin(description)
            self.fail_cluster_lan()
            self.assert_still(4)
            world["n0"].reboot()
            self.await_owner("n1", 2.5)

    def test_cluster_starts_without_its_lan(self):
        self.prepare()
        self.fail_cluster_lan()
        self.start()
        self.assert_codes("network-failed")

    def test_restart_keeps_the_warning_and_the_vip(self):
        world = self.begin()
        self.fail_cluster_lan()
        self.assert_still(4)
        self.restart("n0")
        for _ in range(6):
            assert_that(self.troubles("n0"), has_key("network-failed"))
            self.assert_still(0.5)
        assert_that(world["n0"].beliefs.has_quorum)

    def test_failure_of_tcp_is_blamed_on_the_network(self):
        world = self.begin()
        self.fail_cluster_lan()
        world.run(3)
        membership = world["n0"].running_node.parts.membership
        membership.sync.begin("n1")
        world.run_until(lambda: membership.sync.errors, 0.1)
        for reason in (membership.sync.errors["n1"], firewalled(membership, ["n1"])["n1"]):
            assert_that(reason, contains_string("10.0.0.0/16"))
            assert_that(reason, not_(contains_string("firewall")))
        self.assert_codes("network-failed")
        self.set_ports(CLUSTER, dead=False)
        world.run(2)
        self.assert_codes()

    def test_preview_of_a_change_names_the_network(self):
        world = self.prepare()
        world.agree(described())
        self.start()
        self.fail_cluster_lan()
        world.run(3)
        answers = []
        request = {"file": described(failback="manual"), "dry": True}
        world["n0"].running_node.parts.config_commands.apply(request).addBoth(answers.append)
        world.run_until(lambda: answers, 30)
        assert_that(answers[0]["refusals"], has_item(contains_string("10.0.0.0/16")))

    def test_copies_are_not_counted_as_replays(self):
        world = self.begin()
        world["n1"].freeze()
        world.run(1)
        world["n1"].thaw()
        world.run(3)
        for id in world.machines:
            assert_that(self.status(id)["traffic"], not_(has_key("dropped_ReplayedPacket")))
        self.assert_codes()


class StrandedTests(TwoNetworksCase):
    def strand_owner(self, description=None):
        self.begin(description)
        self.set_ports(CLUSTER, "n0")
        self.await_owner("n1", 4)

    def test_owner_hands_over_in_order_and_returns_with_the_network(self):
        self.checks_invariants = True
        pair = described(2) | {"witness": {"ping": [WITNESS, GATEWAY]}}
        for description in (described(), described(exclusive=True), pair):
            self.strand_owner(description)
            assert_that(self.moves, equal_to(HANDOVER))
            assert_that(self.troubles("n0"), has_entry("not-eligible", contains_string(CLUSTER)))
            assert_that(self.troubles("n1"), has_key("network-failed"))
            self.set_ports(CLUSTER, "n0", dead=False)
            self.await_owner("n0", 2)

    def test_arbiter_on_the_cluster_lan_only_is_a_third_node(self):
        self.strand_owner(with_arbiter())
        self.world.run(1)
        assert_that(self.troubles("n2"), has_entry("network-failed", contains_string("n0")))

    def test_pair_with_its_witness_elsewhere_cannot_tell_who_has_lost_it(self):
        self.begin(described(2, GATEWAY))
        self.set_ports(CLUSTER, "n0")
        self.assert_still(8)

    def test_failure_between_two_nodes_strands_neither(self):
        world = self.begin()
        routes = self.lans.routes
        pair = set(world.addresses("n0", "n1"))
        self.lans.routes = lambda source, target: (
            {source, target} != pair and routes(source, target)
        )
        self.assert_still(8)
        self.assert_codes("network-failed")

    def test_node_that_only_cannot_send_is_stranded(self):
        for description in (described(), with_arbiter()):
            self.begin(description)
            self.mute_on_first_path("n0")
            self.await_owner("n1", 7)

    def mute_on_first_path(self, id):
        routes = self.lans.routes
        mute = self.world[id].address
        self.lans.routes = lambda source, target: source != mute and routes(source, target)

    def test_port_that_returns_a_second_after_the_others(self):
        self.begin()
        self.fail_cluster_lan()
        self.assert_still(5)
        self.set_ports(CLUSTER, "n1", "n2", dead=False)
        self.assert_still(1)
        self.set_ports(CLUSTER, "n0", dead=False)
        self.assert_still(4)

    def test_stranded_node_takes_nothing_back_after_a_restart_or_a_reboot(self):
        self.strand_owner()
        self.moves.clear()
        self.restart("n0")
        self.assert_still(4)
        self.world["n0"].reboot()
        self.assert_still(4)
        self.world["n0"].start()
        self.assert_still(6)

    def test_node_whose_port_was_repaired_while_it_was_off_is_not_stranded(self):
        self.strand_owner()
        world = self.world
        world["n0"].reboot()
        self.set_ports(CLUSTER, "n0", dead=False)
        world.run(3)
        world.network.udp_only = True  # so that the peers' records arrive in a datagram
        send = world.network.send_datagram  # the first path is the slower one
        world.network.send_datagram = lambda *packet: world.schedule(0.01, partial(send, *packet))
        world["n0"].start()
        world.run_until(lambda: world["n0"].beliefs.is_stranded or self.owners() == ["n0"], 3)
        assert_that(self.owners(), equal_to(["n0"]))

    def test_stranded_node_keeps_what_only_it_can_serve(self):
        world = self.prepare(described(check=CHECK, all_unfit="release"))
        for id in ("n1", "n2"):
            world[id].faults.checks.fails.add("ip")
        self.start()
        self.set_ports(CLUSTER, "n0")
        self.assert_still(6)
        assert_that(self.troubles("n0"), has_entry("not-eligible", contains_string(CLUSTER)))

    def test_exclusion_ends_when_a_change_removes_the_second_path(self):
        self.strand_owner()
        self.change(described(config={"peer_probes": False}))
        self.world.run_until(lambda: not self.world["n0"].beliefs.is_stranded, 1)

    def test_nothing_moves_back_when_the_others_lose_the_network_too(self):
        self.strand_owner()
        self.moves.clear()
        self.fail_cluster_lan()
        self.assert_still(4)
        self.restart("n0")
        self.assert_still(2)

    def test_name_is_withdrawn_when_the_others_lose_the_network_too(self):
        self.strand_owner()
        self.world["n0"].reboot()
        self.fail_cluster_lan()
        self.world.run(4)
        self.world["n0"].start()
        self.await_owner("n0", 4)


class StatusTests(TwoNetworksCase):
    def path(self, id, peer):
        return self.status(id)["members"][peer]["second_path"]

    def test_path_is_tested_in_both_directions_and_is_no_alarm(self):
        self.patch(gossip_network, "TEST_INTERVAL", 5.0)
        world = self.prepare()
        self.lans.firewalled.add(world["n2"].address)
        self.start()
        world.run(5.5)
        assert_that(
            self.path("n0", "n1"), equal_to({"interface": LINK, "works": True, "needed": False})
        )
        assert_that(self.path("n0", "n2"), has_entries(works=False))
        assert_that(self.path("n2", "n0"), has_entries(works=False))
        self.assert_codes()
        self.lans.firewalled.clear()
        world.run(6)
        assert_that(self.path("n0", "n2"), has_entries(works=True))

    def test_short_failure_is_no_alarm(self):
        world = self.begin()
        self.fail_cluster_lan()
        world.run(1.5)
        self.assert_codes()

    def test_ipv6_servers_have_no_second_path(self):
        description = described()
        for number, server in enumerate(description["servers"].values(), 1):
            server["ip"] = f"fd00::{number}"
        self.prepare(description).start()
        self.world.run(1)
        assert_that(self.status("n0")["members"]["n1"], not_(has_key("second_path")))

    def test_path_over_a_silent_link_does_not_work(self):
        world = self.begin()
        self.set_ports(LINK)
        world.run(5)
        assert_that(self.path("n0", "n1"), has_entries(works=False))

    def test_healthy_cluster_sends_no_copies(self):
        world = self.begin()
        world.run(8)  # those of the start end
        copies = []
        self.patch(Network, "send_detoured", lambda *arguments: copies.append(arguments))
        world.run(3)
        assert_that(copies, empty())

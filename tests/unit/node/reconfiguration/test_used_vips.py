"""The review of a change refuses a new VIP for which a host outside the cluster answers."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, has_length

from flip.kernel.interface import Address
from flip.kernel.subnets import Subnets
from flip.node.reconfiguration import used_vips
from flip.process.programs.hooks import OWN
from flip.simulation.host import SimulatedHost
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    addresses,
    data_of,
    renamed,
    with_data,
    with_system,
)

USED = "192.0.2.4"
MAC = "02:00:00:00:00:99"
OUTSIDE = f"a host outside the cluster answers for {USED} ({MAC} on eth0)"


class UsedVipTests(ReconfigurationCase):
    def setUp(self):
        super().setUp()
        self.running(addresses(), founded=False)
        self.neighbours = self.world.foreign_hosts
        self.neighbours[USED] = MAC
        self.added = with_data(self.file, *data_of(self.file), USED)

    def refusals(self, file):
        return self.apply(file, dry=True)["refusals"]

    def with_new_system(self, system):
        file = with_system(self.file)
        file["cluster"]["system"]["web"] = {"type": "failover", "data": [USED]} | system
        file["servers"]["n1"]["systems"] = ["ip", "web"]
        return file

    def test_apply_and_reload_are_refused_until_the_change_is_forced(self):
        for command in (self.apply, lambda file: self.reload("n0", file)):
            message = self.refused(command, self.added)
            assert_that(message, contains_string(OUTSIDE))
            assert_that(message, contains_string("--force"))
        assert_that(self.apply(self.added, force=True)["outcome"], equal_to("decided"))
        assert_that(self.refusals(renamed(self.added)), empty())

    def test_bundled_hook_counts_under_any_name(self):
        for alive in ("ip_up", str(OWN / "ip_up")):
            hooks = {"alive": alive, "down": "ip_down", "config": {"interface": "eth0"}}
            refusals = self.refusals(self.with_new_system(hooks))
            assert_that(refusals, has_item(contains_string(OUTSIDE)))

    def test_replicated_vip_is_meant_to_be_on_several_hosts(self):
        system = {"provider": "address", "type": "replicate", "config": {"interface": "eth0"}}
        assert_that(self.refusals(self.with_new_system(system)), empty())

    def test_host_of_a_server_does_not_count(self):
        self.neighbours[self.world["n2"].address] = MAC
        assert_that(self.refusals(self.added), empty())

    def test_only_address_of_a_server_in_a_subnet_counts(self):
        self.neighbours.clear()
        own = [Address("eth1", USED, 24)]
        self.patch(
            SimulatedHost, "has_address", lambda host, ip: ip in (USED, host._machine.address)
        )
        self.patch(
            SimulatedHost,
            "subnets",
            lambda host, vips, routed=(): Subnets([one for one in own if one.ip not in vips]),
        )
        assert_that(self.refusals(self.added), has_item(contains_string("is the own address of")))
        own.append(Address("eth1", "192.0.2.200", 24))  # so the other one is a VIP added by hand
        assert_that(self.refusals(self.added), empty())

    def test_own_virtual_mac_does_not_count(self):
        self.neighbours[USED] = mac = "00:00:5e:00:01:33"
        system = {"provider": "address", "config": {"interface": "eth0", "virtual_mac": mac}}
        assert_that(self.refusals(self.with_new_system(system)), empty())
        self.neighbours[USED] = MAC
        assert_that(self.refusals(self.with_new_system(system)), has_length(1))

    def test_proxy_does_not_count_unlike_a_host_with_many_addresses_or_a_full_subnet(self):
        block = [f"192.0.2.{number}" for number in range(100, 255)]
        self.neighbours.update(dict.fromkeys(block, MAC))
        assert_that(self.refusals(self.added), has_length(3))
        self.neighbours.update({f"192.0.2.{number}": MAC for number in range(20, 100)})
        assert_that(self.refusals(self.added), empty())
        self.neighbours[USED] = "02:00:00:00:00:98"
        assert_that(self.refusals(self.added), has_length(3))

    def test_vips_beyond_the_limit_draw_a_warning(self):
        self.patch(used_vips, "MOST", 0)
        warnings = self.apply(self.added, dry=True)["doubts"]
        assert_that(warnings, has_item(contains_string("not all new VIPs could be probed")))


class LocalReloadTests(ReconfigurationCase):
    def test_reload_without_a_first_revision_is_refused_too(self):
        self.incomplete(addresses())
        self.world.foreign_hosts[USED] = MAC
        added = with_data(self.file, *data_of(self.file), USED)
        assert_that(self.refused(self.reload, "n0", added), contains_string(OUTSIDE))

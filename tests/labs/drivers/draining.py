"""Connection draining on a bond and a VLAN, and its refusal in a VRF."""

from hamcrest import assert_that, equal_to

from tests.real.network.draining.case import DrainingKernelCase


class BondTests(DrainingKernelCase):
    def prepare_links(self):
        for machine in (self.a, self.b):
            self.stack(
                machine, "link add eth0 type bond mode active-backup", "link set low0 master eth0"
            )

    def test_move(self):
        self.assert_move_keeps_downloads()


class VlanTests(DrainingKernelCase):
    def prepare_links(self):
        for machine in (self.a, self.b, self.router):
            self.stack(machine, "link add link low0 name eth0 type vlan id 7")

    def test_move(self):
        self.assert_move_keeps_downloads()


class VrfTests(DrainingKernelCase):
    def test_vrf_is_an_obstacle(self):
        self.a.ip("link add blue up type vrf table 10", "link set eth0 master blue")
        assert_that(self.a.call(self.a.draining.obstacle, "eth0", 4), equal_to("eth0 is in a VRF"))

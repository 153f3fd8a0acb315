"""Interface detection on a real kernel."""

from tests.real.network.host import NODE, HostTestCase

VIP, OWN = "10.88.0.101", "10.88.0.1/24"


class DetectionTests(HostTestCase):
    def places(self):
        """Return the interface that has the VIP and the device of its route, if any."""
        names = [one["ifname"] for one in self.ip(f"addr show to {VIP}") if "ifname" in one]
        return names + [one["dev"] for one in self.ip("route show table all 10.9.0.0/16")]

    def ineligible(self):
        status = self.cluster.status(NODE)
        return status and status["systems"]["ip"]["ineligible"]

    def test_vip_and_route_follow_the_subnet_between_interfaces(self):
        system = self.cluster.system
        system |= {"data": [VIP], "all_unfit": "release"}
        system["config"] = {"routes": [f"10.9.0.0/16 src {VIP}"]}
        self.cluster.write()
        self.cluster.start(NODE)
        self.eventually(lambda: "interface-undetected" in (self.alarms() or ()), True)
        self.ip("link add eth1 up type veth peer name eth2")
        self.ip("link set eth2 up")
        self.ip(f"addr add {OWN} dev eth1")
        self.eventually(self.places, ["eth1", "eth1"])
        self.eventually(self.alarms, [])
        self.ip(f"addr add {OWN} dev eth2")
        self.ip(f"addr del {OWN} dev eth1")
        self.eventually(self.places, ["eth2", "eth2"])
        self.ip(f"addr del {OWN} dev eth2")
        self.eventually(self.places, [])

    def test_node_is_ineligible_while_routed_through_a_dead_spare(self):
        for name in ("eth1", "eth2"):  # the older route wins
            self.ip(f"link add {name} up type veth peer name far-{name}")
            self.ip(f"addr add {OWN} dev {name}")
        self.ip("link set far-eth2 up")
        self.cluster.system.update(data=[VIP], all_unfit="release", config={})
        self.cluster.write()
        self.cluster.start(NODE)
        self.eventually(self.ineligible, "link down: eth1")
        self.eventually(self.places, [])
        self.ip("route del 10.88.0.0/24 dev eth1")
        self.eventually(self.places, ["eth2"])

"""Routes for replies on a real kernel."""

import sys

from tests.real.network.host import NODE, HostTestCase

# Runs each `ip` command, and then prints the IP versions that have a route through eth1.
SCRIPT = """
import socket, subprocess, sys
from flip.kernel.fib.interface_routes import InterfaceRoutes
from flip.kernel.sockets import HostSockets
routes = InterfaceRoutes(HostSockets())
for command in sys.argv[1:]:
    subprocess.run(["ip", *command.split()], check=True)
    print(*(version for version in (4, 6) if routes.exist(socket.if_nametoindex("eth1"), version)))
"""


class ReplyRouteTests(HostTestCase):
    def setUp(self):
        super().setUp()
        self.ip("link add eth1 up type veth peer name far")
        self.ip("link set far up")

    def test_only_routes_that_can_lead_to_clients_count(self):
        steps = {
            "route replace default dev eth0": "",
            "addr add 169.254.3.4/16 dev eth1": "",
            "addr add 10.88.0.101/32 dev eth1": "",
            "addr add fd88::101/128 dev eth1 nodad": "",
            "addr add 10.88.0.1/24 dev eth1": "4",
            "route del 10.88.0.0/24": "",
            "route add default via 10.88.0.9 dev eth1 onlink table 7": "4",
            "route flush table 7": "",
            "route add 10.9.0.0/16 nexthop dev eth0 nexthop dev eth1": "4",
            "-6 route add default via fe80::1 dev eth1": "4 6",
            "-6 route del default dev eth1": "4",
            "addr add fd88::1/64 dev eth1": "4 6",
        }
        printed = self.host.run(sys.executable, "-c", SCRIPT, *steps).stdout.splitlines()
        self.assertEqual(dict(zip(steps, printed, strict=True)), steps)

    def test_node_is_ineligible_while_its_interface_has_lost_its_address(self):
        def addresses():
            return self.host.run("ip", "addr").stdout

        def reason():
            status = self.cluster.status(NODE)
            return status["systems"]["ip"]["ineligible"] if status else "no answer"

        self.cluster.system.update(data=["10.88.0.101"], config={"interface": "eth1"})
        self.cluster.write()
        self.ip("addr add 10.88.0.1/24 dev eth1")
        self.cluster.start(NODE)
        self.cluster.wait(lambda: "10.88.0.101" in addresses(), 60, "it serves")
        self.ip("addr del 10.88.0.1/24 dev eth1")
        self.cluster.wait(lambda: "eth1 has no IPv4 route" in str(reason()), 60, "it is ineligible")
        self.ip("addr add 10.88.0.1/24 dev eth1")
        self.eventually(reason, None)

"""`flip cutover` on a pair of NAT gateways whose uplink has only VIPs: `make test-cutover`."""

import sys
from contextlib import ExitStack
from subprocess import PIPE
from types import SimpleNamespace

from hamcrest import assert_that, equal_to

from tests.labs.hosts import connections
from tests.labs.hosts.cluster import report
from tests.labs.hosts.traffic import Pings
from tests.real.interop.cutover_case import CutoverCase
from tests.real.interop.cutover_lab import CONNECTIONS, VIP, CutoverLab, ended
from tests.real.network.namespaces import Lan
from tests.support.waiting import LIMIT, wait_until

PUBLIC = "198.51.100.10", "2001:db8:1::10"
ROUTERS = "198.51.100.1", "2001:db8:1::1"
SERVERS = "203.0.113.1", "2001:db8:2::1"
# With random ports, a connection does not survive the loss of its conntrack entry by chance.
NAT = "table inet nat { chain out { type nat hook postrouting priority 100; %s; }; }"
MASQUERADE = "oifname eth1 masquerade random"
NEW_FLOWS = """
while [ ! -e "$0" ]; do
    for one; do ping -qc 1 -W 2 $one >/dev/null || echo $one; done
    sleep 0.1
done
"""


class Traffic:
    """Pings, open connections and ever new flows, from one host to the servers."""

    def __init__(self, lab, host):
        def spawn(*command, namespace=None, **options):
            return host.popen(*command, text=True, **options)

        self.end = lab.path(host.namespace, "end")
        self.pings = Pings(SimpleNamespace(directory=lab.directory, spawn=spawn), SERVERS)
        command = sys.executable, "-I", connections.__file__, "keep", str(CONNECTIONS), *SERVERS
        self.connections = spawn(*command, stdin=PIPE, stdout=PIPE)
        assert self.connections.stdout.readline() == "open\n"
        self.new_flows = spawn("sh", "-c", NEW_FLOWS, str(self.end), *SERVERS, stdout=PIPE)

    def stop(self):
        """Return the numbers of lost pings and broken connections, and the failed new flows."""
        self.end.touch()
        failed = self.new_flows.communicate(timeout=LIMIT)[0].split()
        self.pings.stop()
        broken = int(self.connections.communicate(timeout=LIMIT)[0])
        report(f"{self.pings}, {broken} connections broken, failed new flows: {failed}")
        return self.pings.lost, broken, failed


class GatewayTests(CutoverCase):
    def gateways(self, vips, routes):
        """Return a lab in which keepalived serves these VIPs and routes on the uplink."""
        lab, cleanup = CutoverLab(self), ExitStack()
        self.addCleanup(cleanup.close)
        uplink = cleanup.enter_context(Lan(1, alone=False))
        (provider,) = uplink.hosts
        provider.run("ip", "address", "flush", "eth0", "scope", "global")
        for address in (f"{ROUTERS[0]}/24", f"{ROUTERS[1]}/64", *SERVERS):
            provider.run("ip", "address", "add", address, "dev", "eth0")
        provider.popen(sys.executable, "-I", connections.__file__, "serve")
        for id, host in lab.hosts.items():
            port = f"port-{id}"
            host.run(*f"ip link add eth1 up type veth peer {port} netns {uplink.switch}".split())
            host.run("ip", "-n", uplink.switch, "link", "set", port, "master", "lan", "up")
            host.run("sysctl", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
            host.run("nft", NAT % MASQUERADE)
        for gateway in (VIP, lab.hosts["a"].address6):
            lab.client.run("ip", "route", "add", "default", "via", gateway)
        routes = [*routes, *(f"default via {one} dev eth1" for one in ROUTERS)]
        lab.system["config"]["routes"] = routes
        lab.system["data"] += [{"id": vip, "config": {"interface": "eth1"}} for vip in vips]
        sections = {
            "virtual_ipaddress_excluded": [
                f"{vips[0]} dev eth1",
                f"{vips[1]} dev eth1 preferred_lft forever",  # a /128 would be deprecated
            ],
            "virtual_routes": routes,
        }
        lab.start("".join("\n".join((f"{at} {{", *on, "}\n")) for at, on in sections.items()))
        return lab

    def switch(self, lab):
        """Fail to switch, switch, and switch back; assert that no traffic is disturbed."""
        for server in SERVERS:
            ping = "ping", "-c1", "-W1", server
            wait_until(lambda ping=ping: not lab.client.run(*ping, check=False).returncode, server)
        before = [*map(lab.network, lab.hosts)]
        traffic = [Traffic(lab, host) for host in (lab.client, lab.hosts["a"])]
        commands = lab.begin("a", "--from"), lab.begin("b", "--from", "--start-flip", "false")
        assert_that([status for status, _ in map(ended, commands)], equal_to([1, 1]))
        lab.cut_over("--from")
        usable = "ip -o address show eth1 scope global -deprecated"
        listing = lab.hosts["a"].run(*usable.split()).stdout.splitlines()
        assert_that(tuple(line.split()[3].partition("/")[0] for line in listing), equal_to(PUBLIC))
        lab.cut_over("--to")
        assert_that([one.stop() for one in traffic], equal_to([(0, 0, [])] * 2))
        assert_that([*map(lab.network, lab.hosts)], equal_to(before))

    def test_cutover_of_single_addresses_keeps_nat_flows(self):
        routes = ["198.51.100.0/24 dev eth1 scope link", "2001:db8:1::/64 dev eth1"]
        self.switch(self.gateways(PUBLIC, routes))

    def test_cutover_of_addresses_with_prefixes_keeps_nat_flows(self):
        self.switch(self.gateways([f"{PUBLIC[0]}/24", f"{PUBLIC[1]}/64"], []))

"""A single real node on a host whose network the test reconfigures."""

from __future__ import annotations

import json
import signal

from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.addresses import AddressLan
from tests.real.network.namespaces import unavailable

NODE = IDS[0]
VIP = "10.77.0.101"


class HostTestCase(SynchronousTestCase):
    """The node is the only member of its cluster, so it holds every address."""

    skip = unavailable()

    def setUp(self):
        self.cluster = cluster = AddressLan([VIP], quorum=1, **QUICK_GOSSIP)
        self.addCleanup(cluster.close)
        cluster.lan.__enter__()
        for id in IDS[1:]:
            del cluster.servers[id]
        self.host, self.client = cluster.hosts[NODE], cluster.client

    def tearDown(self):
        self.assertNotIn(TRACEBACK, self.cluster.logged(NODE))

    def start(self, data=(VIP,), **config):
        """Start the node, and wait until it holds its addresses."""
        self.cluster.system["data"] = list(data)
        self.cluster.system["config"].update(config)
        self.cluster.write()
        self.cluster.start(NODE)
        self.eventually(lambda: set(data) - set(self.addresses()), set())

    def reload(self, **config):
        """Change the system's `config` while the node runs."""
        self.cluster.system["config"].update(config)
        self.cluster.write()
        self.cluster.nodes[NODE].send(signal.SIGHUP)

    def ip(self, command):
        """Run an `ip` command on the host, and return its JSON output."""
        return json.loads(self.host.run("ip", "-j", *command.split()).stdout or "[]")

    def addresses(self):
        """Return the addresses of eth0, in the kernel's order."""
        return [one["local"] for one in self.ip("addr show eth0")[0]["addr_info"]]

    def alarms(self):
        """Return the codes of the node's active alarms, or None if it does not answer."""
        return self.cluster.alarms(NODE)

    def promote_secondaries(self, value):
        for name in ("all", "eth0"):
            self.host.run("sysctl", "-w", f"net.ipv4.conf.{name}.promote_secondaries={value}")

    def eventually(self, read, expected):
        """Wait until `read` returns the expected value."""
        self.cluster.wait(lambda: read() == expected, 10, lambda: f"{expected}, not {read()}")

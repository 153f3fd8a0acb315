"""The base class of tests of connection draining between simulated nodes."""

from hamcrest import assert_that, empty

from tests.simulated.scenarios.log_case import LogCase
from tests.simulated.scenarios.service_case import described as described_system

VIP, VIP6 = "192.0.2.10", "2001:db8::10"
SECONDS = 30  # the value of `connection_draining`


def described(config=None, **settings):
    """Return three nodes with a failover system that drains; n0 is its default owner."""
    config = {"interface": "eth0", "connection_draining": SECONDS * 1000} | (config or {})
    return described_system(**{"provider": "address", "data": [VIP], "config": config} | settings)


class DrainingCase(LogCase):
    def serving(self, config=None, **settings):
        """Start a cluster in which n0 has five connections to `VIP`."""
        self.running(described(config, **settings), founded=False)
        self.world.run(5)
        self.kernel("n0").connections[VIP] = 5
        self.logs.clear()

    def draining(self, config=None, **settings):
        """Like `serving`, but n0 has been drained a second ago, and n1 has taken over."""
        self.serving(config, **settings)
        self.inject("drain n0", then=1)

    def kernel(self, id):
        return self.world[id].stack.draining

    def progress(self, id):
        return self.node(id).parts.addresses.draining_progress()

    def owners(self, ip=VIP):
        return [id for id, machine in self.world.machines.items() if ip in machine.held()]

    def copies(self, ip=VIP):
        """Return the hosts that have an IP on their loopback interface."""
        return [
            id
            for id, machine in self.world.machines.items()
            if any(address[:2] == ("lo", ip) for address in machine.stack.dump())
        ]

    def mac(self, id):
        return self.world[id].stack.links["eth0"].mac

    def hops(self, ip=VIP):
        """Return the host to which each host forwards an IP."""
        hosts = {self.mac(id): id for id in self.world.machines}
        forwards = {id: self.kernel(id).forwards.get(ip) for id in self.world.machines}
        return {id: hosts[forward.target] for id, forward in forwards.items() if forward}

    def assert_nothing_drains(self):
        assert_that(self.copies(), empty())
        assert_that(self.hops(), empty())
        for id, machine in self.world.machines.items():
            if machine.node is not None:
                assert_that(self.node(id).parts.membership.own.record.draining, empty())

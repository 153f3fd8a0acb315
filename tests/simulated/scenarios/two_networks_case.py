"""The base class of tests in which gossip and the VIPs are on different LANs."""

from collections import defaultdict

from hamcrest import assert_that, empty, equal_to, less_than_or_equal_to

from flip.kernel.arp_ndp.budget import ProbeBudget, port_of
from flip.monitoring.reports.status import status
from flip.simulation.faults import read, schedule_faults
from flip.simulation.lans import CLUSTER
from flip.simulation.placement import interfaces
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.case import ClusterTestCase, larger

VIP, SIX = "192.168.0.101", "fe80::101"
GATEWAY = "192.168.0.254"
WITNESS = "10.0.0.254"  # on the cluster's LAN
LINK = "eth0"


def vip_system(vip=VIP, interface=LINK, config=(), **settings):
    config = {"interface": interface, **dict(config)}
    return {"provider": "address", "type": "failover", "data": [vip], "config": config} | settings


def described(servers=3, witness=None, systems=None, **settings):
    """Return a cluster in which n0 is the default owner; `settings` are those of `vip_system`."""
    systems = systems or {"ip": vip_system(**settings)}
    description = larger(servers, 0) | {"cluster": {"system": systems}}
    for server in description["servers"].values():
        server["systems"] = list(systems)
    return description | ({"witness": {"ping": [witness]}} if witness else {})


class TwoNetworksCase(ClusterTestCase):
    """Builds such hosts, and records what they do.

    :cvar checks_invariants: they double the cost, and know no fault that a test patches in.
    :cvar settling: the seconds from the first acquisition to the test.
    """

    checks_invariants = False
    settling = 2.5

    def setUp(self):
        count = ProbeBudget.count

        def counted(budget, interface, frames=1):
            links = budget._links
            machines = self.world.machines.values()
            [id] = [one.id for one in machines if one.stack.links[CLUSTER] == links[CLUSTER]]
            self.frames[id, port_of(interface, links)] += [self.world.now] * frames
            count(budget, interface, frames)

        self.patch(ProbeBudget, "count", counted)

    def prepare(self, description=None, seed=1, gateways=True):
        """Build the hosts, and record every change of an owner and every frame."""
        self.world = world = World(description or described(), seed)
        self.addCleanup(world.close)
        clients = [name for name in interfaces(world.base) if name != CLUSTER]
        world.separate_networks(dict.fromkeys(clients, gateways))
        self.lans = world.lans
        if self.checks_invariants:
            self.invariants = Invariants(world)
        self.moves = []
        self.frames = defaultdict(list)  # the times of the frames, by machine and physical port
        world.observers.served_changed.append(self._served_changed)
        return world

    def _served_changed(self, machine, point, serves):
        self.moves.append((machine.id, point[0], "acquires" if serves else "releases"))

    def start(self):
        """Start all nodes, and wait until the cluster has settled."""
        world = self.world
        world.start()
        world.run_until(lambda: self.owners(next(iter(world.base.systems))) == ["n0"], 10)
        world.run(self.settling)
        self.moves.clear()
        return world

    def begin(self, *arguments, **options):
        self.prepare(*arguments, **options)
        return self.start()

    def owners(self, system="ip"):
        return [id for id, machine in self.world.machines.items() if machine.held(system)]

    def await_owner(self, id, limit, system="ip"):
        return self.world.run_until(lambda: self.owners(system) == [id], limit)

    def set_ports(self, interface, *hosts, dead=True):
        for host in hosts or self.world.machines:
            self.world.set_port(host, interface, dead=dead)

    def fail_cluster_lan(self):
        self.set_ports(CLUSTER)

    def assert_still(self, seconds):
        self.world.run(seconds)
        assert_that(self.moves, empty(), "\n".join(self.world.history))

    def status(self, id):
        return status(self.world[id].running_node.parts)

    def troubles(self, id):
        """Return the text of each problem of a node, by its code."""
        return {trouble["code"]: trouble["text"] for trouble in self.status(id)["troubles"]}

    def assert_codes(self, *codes):
        """Assert that each running node has exactly these problems."""
        for id, machine in self.world.machines.items():
            if machine.running:
                troubles = self.troubles(id)
                assert_that(sorted(troubles), equal_to(sorted(codes)), f"{id}: {troubles}")

    def assert_busiest_second(self, most, since):
        for port, all_times in self.frames.items():
            times = [time for time in all_times if time >= since]
            counts = (sum(began <= time < began + 0.999 for time in times) for began in times)
            assert_that(max(counts, default=0), less_than_or_equal_to(most), str(port))

    def inject(self, fault):
        schedule_faults(self.world, [read(f"{fault}@{self.world.now + 0.01:.3f}")])

    def restart(self, id):
        """Run `flip restart`, and wait for the next run."""
        before = self.world[id].running_node
        self.inject(f"upgrade {id}")
        self.world.run_until(lambda: self.world[id].node not in (None, before), 10)

    def change(self, description):
        base = self.world.configure(description)
        for id in self.world.machines:
            self.world.offer(id, base)

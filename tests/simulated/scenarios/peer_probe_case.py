"""The base class of tests in which nodes probe the VIPs of their peers."""

from hamcrest import assert_that, empty

from flip.base.alarms import AlarmCode
from flip.kernel.interface import Address
from flip.monitoring.reports.status import status
from flip.simulation import kernel
from flip.simulation.faults import read, schedule_faults
from flip.simulation.world import World
from tests.simulated.scenarios.case import ClusterTestCase, larger

VIP, OTHER, SIX = "192.168.0.101", "192.168.0.102", "fe80::101"
CODE = AlarmCode.ADDRESS_UNANSWERED
FOUND = 16  # seconds from an acquisition to the alarm


def described(data=(VIP, OTHER, SIX), kind="failover", serving=2, **config):
    """Return a trio in which n0 is the default owner, and the last node may be an arbiter."""
    description = larger(3, 0)
    for id in list(description["servers"])[serving:]:
        description["servers"][id]["systems"] = []
    config = {"interface": "eth0", **config}
    system = {"provider": "address", "type": kind, "data": list(data), "config": config}
    return description | {"cluster": {"system": {"ip": system}}}


def give_addresses(world, interfaces=("eth0",)):
    """Give each host addresses of its own, on a link that is not the one for gossip."""
    for number, machine in enumerate(world.machines.values(), 1):
        for name in interfaces:
            own = Address(name, f"192.168.0.{number}", 24), Address(name, f"fe80::{number}", 64)
            machine.stack.configure(*own)


def unanswered(machine):
    addresses = machine.node and machine.node.parts.addresses
    return addresses.unanswered() if addresses else {}


class PeerProbeCase(ClusterTestCase):
    def begin(self, description=None, seed=1, dead=(), prepare=give_addresses):
        self.world = world = World(description or described(), seed)
        self.addCleanup(world.close)
        self.asked = []
        resolve = kernel.SimulatedKernel.resolve

        def recorded(kernel, address, source):
            self.asked.append((kernel._machine.id, address.ip, source))
            return resolve(kernel, address, source)

        self.patch(kernel.SimulatedKernel, "resolve", recorded)
        prepare(world)
        world["n0"].stack.filtered.update(dead)
        world.start()
        world.run_until(world["n0"].held, 10)
        return world

    def alarmed(self, description=None, **options):
        world = self.begin(description, dead=[VIP], **options)
        world.run_until(lambda: unanswered(world["n0"]), FOUND)
        return world

    def alarms(self, id):
        troubles = status(self.world[id].running_node.parts)["troubles"]
        return [one for one in troubles if one["code"] == CODE]

    def verified(self, id="n0"):
        kept = status(self.world[id].running_node.parts)["systems"]["ip"]["addresses"]
        return {ip for one in kept.values() for ip in one["verified"]}

    def events(self, id="n0"):
        events = self.world[id].running_node.journal.events_after(0, 1000)
        return [event.kind for event in events if f"[{CODE}]" in event.text]

    def stay_silent(self, seconds=45):
        for _ in range(seconds):
            self.world.run(1)
            assert_that([*filter(unanswered, self.world.machines.values())], empty())

    def inject(self, fault):
        schedule_faults(self.world, [read(f"{fault}@{self.world.now + 0.01:.3f}")])

    def change(self, description):
        base = self.world.configure(description)
        for id in self.world.machines:
            self.world.offer(id, base)

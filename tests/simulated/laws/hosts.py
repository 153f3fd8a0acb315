"""Ground truth about resources, identified by name as on real hosts, in any data point."""

from collections import defaultdict

from flip.base.unit_names import RESTART, instance
from flip.kernel.capabilities import marks
from flip.simulation.observer import WorldObserver
from flip.simulation.placement import addresses_in, has_service, units_of


class Resources(WorldObserver):
    """The hosts that have each resource, from the start of `alive` to the end of `down`.

    :ivar released: the pairs of host and resource for which `down` ran while it was active.
    :ivar doubled: the resources that a second host acquired although they have a single owner.
    """

    def __init__(self, world):
        self.hosts = defaultdict(set)
        self.released, self.doubled = set(), set()
        world.observe(self)

    def hook_started(self, machine, call):
        system = machine.config.systems.get(call.system)
        for member in _members(machine, call):
            hosts = self.hosts[member]
            if call.event == "down" and machine.id in hosts:
                self.released.add((machine.id, member))
            elif call.event == "alive" and machine.id not in hosts:
                if hosts and (system is None or system.type != "replicate"):
                    self.doubled.add(member)
                hosts.add(machine.id)

    def hook_ended(self, machine, call, good):
        if call.event == "down" and good:
            for member in _members(machine, call):
                self.hosts[member].discard(machine.id)

    def process_changed(self, machine):
        if machine.node is None:
            for hosts in self.hosts.values():
                hosts.discard(machine.id)

    def forget(self):
        self.released.clear()
        self.doubled.clear()


def _members(machine, call):
    """Return the resources of a call; a service beside VIPs is one of its own."""
    if call.hook.units:
        return [instance(unit, call.datum) for unit in call.hook.units if unit != RESTART]
    return [f"service of {call.datum}"] if machine.resources.is_service(call) else call.members


def running(world):
    """Return the machines that are members and run a node, by ID."""
    return {id: one for id, one in world.machines.items() if one.running and not one.retired}


def terms(machine):
    """Return, by resource, everything that determines what its activation does on a machine."""
    config, found, addresses = machine.config, {}, defaultdict(list)
    for point, address in addresses_in(config, machine.id):
        addresses[point].append(address)
    for name in config.me.systems:
        system = config.systems[name]
        for datum, point in system.points.items():
            given = point.config
            if system.provider is not None:
                label = given.get("label", False if marks() else "flip")
                mac = given.get("virtual_mac", False)
                given = addresses[name, datum], label, mac
            service = units_of(system, datum) if system.units else [f"service of {datum}"]
            entry = name, datum, point.members, system.exclusive, given
            entry += system.units, has_service(system), system.fence
            found |= dict.fromkeys((*point.members, *service), entry)
    return found

"""The base class of tests of a system with one watched unit."""

from twisted.internet.defer import Deferred

from flip.monitoring.reports.status import health
from flip.simulation.host import SimulatedHost
from tests.simulated.scenarios.case import holdings, larger
from tests.unit.node.reconfiguration.case import ReconfigurationCase

UNIT = "db.service"


def description(**settings):
    file = larger(3, 1)
    system = {"type": "failover", "data": ["d0"], "units": [UNIT], **settings}
    return file | {"cluster": {"system": {"ip": system}}}


class UnitWatchCase(ReconfigurationCase):
    def serving(self, **settings):
        """Start a cluster without invariants, which know nothing of faulty and stray units."""
        self.begin(self.unchecked(description(**settings)), description(**settings))
        self.world.run_until(lambda: self.owners() == ["n0"], 60)
        return self.world

    def owners(self):
        return [id for id, held in holdings(self.world).items() if held]

    def problems(self, id):
        return [one.code for one in health(self.node(id).parts).problems]

    def changes(self):
        return sum(machine.services[UNIT].changes for machine in self.world.machines.values())

    def delay_surveys(self, id):
        """Make a node's later runs wait 3 s for each survey."""
        real, machine = SimulatedHost.units, self.world[id]

        def units(host, *arguments):
            if host._machine is not machine:
                return real(host, *arguments)
            late = Deferred().addCallback(lambda _: real(host, *arguments))
            machine.clock.after(3, lambda: late.callback(None) or True)
            return late

        self.patch(SimulatedHost, "units", units)

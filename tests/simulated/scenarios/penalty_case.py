"""The base classes of tests of clusters with several health checks."""

import copy

from hamcrest import assert_that, equal_to, is_not, same_instance

from flip.monitoring.reports.status import status
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.oracles.convergence import Convergence
from tests.simulated.scenarios.case import SETTLING, holdings, larger
from tests.simulated.scenarios.reload_case import ReloadTestCase

TIMING = {"interval": 500, "timeout": 400, "rise": 2, "fall": 2}
CHECKS = [
    {"name": "web", "tcp": "127.0.0.1:80", **TIMING},
    {"name": "cache", "tcp": "127.0.0.1:81", "penalty": 10, **TIMING},
    {"name": "db", "tcp": "127.0.0.1:82", "penalty": 20, **TIMING},
    {"name": "uplink", "link": "eth1", "penalty": 15},
]
QUIET = 2.5  # seconds after which a check has failed or recovered, and its move is complete


class PenaltyCase(ReloadTestCase):
    """Three servers with one data point, which fails over in the order n0, n1, n2."""

    def describe(self, **settings):
        description = larger(3, 1)
        settings = {"type": "failover", "check": copy.deepcopy(CHECKS), **settings}
        description["cluster"]["system"]["ip"] |= settings
        return description

    def begin(self, **settings):
        self.world = world = self.cluster(self.describe(**settings))
        world.start()
        world.run_until(Convergence(world, self.invariants.neighbours).reached, SETTLING)
        return world

    def break_checks(self, **checks):
        """Make exactly these checks fail on the named nodes, and wait for the consequences."""
        for id, names in checks.items():
            self.world[id].faults.checks.fails = {f"ip/{name}" for name in names.split()}
        self.world.fault(f"failing checks: {checks}")
        self.world.run(QUIET)

    def expect_owners(self, *ids):
        found = [id for id, held in holdings(self.world).items() if held]
        assert_that(found, equal_to([*ids]), "\n".join(self.world.history))

    def events(self, id, *kinds):
        log = self.world[id].running_node.parts.events
        return [event for event in log.after(0) if event.kind in kinds]

    def status(self, id):
        return status(self.world[id].running_node.parts)

    def failback(self, id):
        return self.world[id].running_node.parts.reconciler.failback

    def forget_hooks(self):
        for machine in self.world.machines.values():
            machine.hooks.runs.clear()


class DelayCase(PenaltyCase):
    def link(self, id="n0", *, up):
        self.world[id].stack.set_link("eth0", up=up)

    def time_until_owner(self, id):
        return self.world.run_until(self.world[id].held, 2 * SETTLING)

    def expect_nothing_for(self, seconds):
        before, end = holdings(self.world), self.world.now + seconds
        while self.world.now < end:
            self.world.run(0.05)
            assert_that(holdings(self.world), equal_to(before))

    def restart(self, id="n0"):
        """Run `flip restart`, and return the seconds until the new run acts."""
        machine, before = self.world[id], self.world[id].node
        schedule_faults(self.world, [read(f"upgrade {id}@{self.world.now + 0.01}")])
        began = self.world.now
        self.world.run(3)
        assert_that(machine.running_node, is_not(same_instance(before)))
        return self.world.now - began

    def change(self, check):
        self.reload(self.world, self.describe(check=check), pause=0)

    def check_of(self, id):
        (check,) = self.status(id)["systems"]["ip"]["checks"]
        return check

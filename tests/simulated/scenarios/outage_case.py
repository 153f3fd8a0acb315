"""The base class of tests of how outages are reported."""

from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from tests.simulated.scenarios.case import ONE, larger
from tests.simulated.scenarios.verdict_case import VerdictCase

CHECK = {"tcp": "127.0.0.1:80", "interval": 1000, "timeout": 500, "rise": 2, "fall": 3}
NODES = ("n0", "n1", "n2")


def described(**settings):
    """Return a cluster in which n0 is the owner, n1 the standby, and n2 an arbiter."""
    description = larger(3, 1)
    description["servers"]["n2"]["systems"] = []
    hooks = {} if "provider" in settings else {"alive": "ip_up", "down": "ip_down"}
    description["cluster"]["system"]["ip"] = {"type": "failover", "data": [ONE]} | hooks | settings
    return description


class OutageCase(VerdictCase):
    def start(self, description):
        self.world = self.cluster(description)
        self.world.start()
        self.world.run(15)
        self.began = self.world[min(self.world.machines)].wall()

    def play(self, *faults, seconds, lasting=None):
        now = self.world.now
        end = "" if lasting is None else f"-{now + lasting:.2f}"
        schedule_faults(self.world, [read(f"{one}@{now + 0.01:.2f}{end}") for one in faults])
        self.world.run(seconds)

    def events(self, id, kind, code=None):
        return [
            event
            for event in self.world[id].running_node.journal.events(1000)
            if event.kind == kind and event.time > self.began and code in (None, event.about.code)
        ]

    def figures(self, id):
        moves = (event.about for event in self.events(id, "taken"))
        return [move.unserved for move in moves if move.reason != "reannounced"]

    def slow_hooks(self, id, seconds):
        self.world[id].hooks.duration = Uniform(seconds, seconds)

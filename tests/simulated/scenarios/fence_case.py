"""The base class of tests of a fenced system."""

from hamcrest import assert_that, equal_to

from flip.cluster.consensus import stopping, successors
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from flip.simulation.observer import WorldObserver
from tests.simulated.scenarios.case import ONE, ClusterTestCase, system

OWNER, HEIR = "flip", "flip1"
STOP = 25.0  # seconds that a slow stop takes
FAILOVER = 15.0  # seconds
FENCED = {
    "exclusive": True,
    "fence": "watchdog",
    "type": "failover",
    "data": [ONE],
    "order": [OWNER, HEIR],
    "hook_timeout": 60_000,
}


def without_stop_rule(testcase):
    """Make all nodes propose changes as the releases without E15 do."""
    testcase.patch(stopping, "obstructing", lambda *arguments: [])
    testcase.patch(successors, "_stop_barriers", lambda *arguments: [])


class Resets(WorldObserver):
    def __init__(self):
        self.machines = []

    def reset(self, machine):
        self.machines.append(machine.id)


class FenceTestCase(ClusterTestCase):
    def start(self, file=None, defects=(), **settings):
        self.file = file or system(**FENCED | settings)
        self.world = world = self.cluster(self.file)
        self.owner, self.heir, self.resets = world[OWNER], world[HEIR], Resets()
        world.observe(self.resets)
        world.store_first_revision({})
        for id, defect in dict(defects).items():
            world[id].watchdog.defect = defect
        world.start()
        if defects:
            world.run(20)
        else:
            world.run_until(self.owner.held, 20)
            world.run(2)

    def slow(self, seconds=STOP):
        self.owner.hooks.duration = Uniform(seconds, seconds)

    def inject(self, *faults):
        """Inject faults, in which T stands for the present."""
        now = f"{self.world.now + 0.01:.2f}"
        schedule_faults(self.world, [read(one.replace("T", now)) for one in faults])

    def kill_both(self):
        self.owner.kill()
        self.owner.processes.kill_guard()

    def expect_failover(self, *, reset, limit=FAILOVER):
        self.world.run_until(lambda: self.heir.resources.served, limit)
        assert_that(self.resets.machines, equal_to([OWNER] if reset else []))
        assert_that((self.owner.watchdog.armed, self.heir.watchdog.armed), equal_to((False, True)))

    def expect_undisturbed(self):
        self.world.run(FAILOVER)
        assert_that((self.resets.machines, self.owner.held()), equal_to(([], {ONE})))
        assert_that((self.owner.watchdog.armed, self.heir.watchdog.armed), equal_to((True, False)))

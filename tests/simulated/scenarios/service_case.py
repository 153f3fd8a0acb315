"""The base class of tests of a service with a VIP, a mount and a database."""

from hamcrest import assert_that, equal_to

from flip.simulation.faults import read
from flip.simulation.observer import WorldObserver
from flip.simulation.services import UnitState
from tests.simulated.scenarios.case import ClusterTestCase, larger

VIP, MOUNT, DB = "192.0.2.20", "srv.mount", "db.service"
POINT = "ip", VIP
PROVIDER = {"provider": "address", "config": {"interface": "eth0"}}
UNITS = {"units": [MOUNT, DB], **PROVIDER}
EXCLUSIVE = {"exclusive": True, "hook_timeout": 1000}


def described(**settings):
    description = larger(3, 0)
    description["cluster"]["system"]["ip"] = {"type": "failover", "data": [VIP], **settings}
    return description


class Steps(WorldObserver):
    """Records each unit that has started or stopped, and each VIP that has come or gone."""

    def __init__(self, world):
        self.seen = []
        world.observe(self)

    def unit_changed(self, machine, unit, point, call):
        sign = {UnitState.ACTIVE: "+", UnitState.INACTIVE: "-"}.get(unit.state)
        if sign and not unit.hung:
            self.seen.append(f"{machine.id} {sign}{unit.name}")

    def addressed_changed(self, machine, point, has):
        self.seen.append(f"{machine.id} {'+' if has else '-'}VIP")


class ServiceCase(ClusterTestCase):
    def start(self, *faults, **settings):
        """Start a cluster in which n0 acquires the data point."""
        self.world = self.cluster(described(**settings))
        self.steps = Steps(self.world)
        self.fault(*faults)
        self.world.start()
        self.world.run(12 if settings.get("exclusive") else 3)

    def running(self, **settings):
        self.start(**settings)
        self.steps.seen.clear()

    def fault(self, *texts):
        for text in texts:
            self.world.fault(text)
            read(f"{text}@0").impose(self.world)

    def lift(self, text):
        self.world.fault(text, False)
        read(f"{text}@0").lift(self.world, ())

    def expect_steps(self, seconds, *steps):
        self.world.run(seconds)
        seen, self.steps.seen = self.steps.seen, []
        assert_that(seen, equal_to([*steps]), "\n".join(self.world.history))

    def expect_claim(self, id, phase):
        assert_that(self.world[id].beliefs.claim(POINT), equal_to(phase))

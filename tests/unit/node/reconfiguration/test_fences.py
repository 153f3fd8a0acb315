"""An exclusive resource has one owner, whichever data point it moves to."""

import copy

from hamcrest import assert_that, contains_string, empty, equal_to, less_than, not_
from twisted.internet.defer import Deferred

from flip.cluster.leases.lease import kept
from flip.simulation.distributions import Uniform
from flip.simulation.observer import WorldObserver
from tests.simulated.scenarios.case import larger
from tests.support.marks import first_tier, slow
from tests.support.samples import sampled
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    renamed,
    with_data,
    with_system,
)

MARKS = [slow, first_tier]  # safety

RESOURCES = ("d0", "d1", "d2")
FILE = with_system(larger(3, 3), exclusive=True, lease=10_000)


def moved(file):
    """Move d2 into a second system."""
    file = with_data(file, "d0", "d1")
    file["cluster"]["system"]["web"] = file["cluster"]["system"]["ip"] | {"data": ["d2"]}
    file["servers"]["n0"]["systems"].append("web")
    return file


CHANGES = {
    "renamed": [renamed],
    "moved": [moved],
    "regrouped": [lambda file: with_data(file, ["d0", "d2"], "d1")],
    "ungrouped": [lambda file: with_data(file, "d0", "d1", {"id": "x", "members": ["d2"]})],
    "added_again": [lambda file: with_data(file, "d0", "d1"), moved],
}


class Owners(WorldObserver):
    """Records each moment at which two machines have the same resource."""

    def __init__(self, world):
        self.world, self.twice = world, []

    def of(self, resource):
        machines = self.world.machines.values()
        return [
            one.id
            for one in machines
            if any(one.resources.has(point, resource) for point in one.resources.served)
        ]

    def stepped(self, now):
        self.twice += [(now, one) for one in RESOURCES if len(self.of(one)) > 1]


class FenceTests(ReconfigurationCase):
    def prepare(self, file=FILE):
        world = self.running(copy.deepcopy(file))
        self.owners = Owners(world)
        world.observe(self.owners)
        assert_that(self.owners.of("d2"), equal_to(["n2"]))
        return world

    def await_served(self, limit):
        return self.world.run_until(lambda: all(map(self.owners.of, RESOURCES)), limit)

    def test_new_owner_waits_for_the_lease_of_an_isolated_owner(self):
        for name, steps in CHANGES.items():
            world = self.prepare()
            world.cut(["n2"], ["n0", "n1"])
            world.run(3)
            for step in steps:
                self.apply(step(self.file))
            world.run(15)
            self.await_served(30)
            assert_that(self.owners.twice, empty(), name)

    def test_owner_that_misses_the_revision_does_not_overlap(self):
        """The voters are reachable, but renew no lease for a data point that has lost a member."""
        world = self.prepare(with_data(FILE, "d0", "d1", ["x", "d2"]))
        self.patch(self.node("n2").parts.reload, "follow", lambda revision: Deferred())
        self.apply(with_data(self.file, ["d0", "d2"], "d1", "x"))
        world.run(40)
        assert_that(self.owners.twice, empty())

    @sampled([*CHANGES])
    def test_fence_is_lifted_as_soon_as_all_nodes_have_released(self, names):
        for name in names:
            world = self.prepare()
            world["n2"].hooks.duration = Uniform(0.5, 0.6)
            for step in CHANGES[name]:
                self.apply(step(self.file))
            assert_that(self.await_served(30), less_than(3), name)
            world.run(3)
            assert_that(self.owners.twice, empty(), name)
            assert_that(self.node().committed.fences, empty(), name)

    def test_owner_that_has_lost_its_state_cannot_lift_the_fence_early(self):
        """It does not know what it held, so only the end of the old lease proves a release."""
        world = self.prepare()
        world["n2"].kill()
        world.run(3)
        self.apply(renamed(self.file))
        self.restart("n2", lose_state=True)
        assert_that(self.node().committed.fences, not_(empty()))
        world.run_until(lambda: not self.node().committed.fences, kept(10))

    def test_local_reload_that_would_need_a_fence_is_refused(self):
        """Only a revision can hold a fence."""
        self.incomplete(FILE)
        assert_that(self.refused(self.reload, "n0", renamed(FILE)), contains_string("two leases"))

"""`flip apply` during random faults; each seed is a different scenario."""

from __future__ import annotations

import random
from collections.abc import Mapping
from itertools import chain
from typing import Any

from hamcrest import assert_that, empty, equal_to, has_length

from flip.errors import CannotAgree
from flip.simulation.world import World
from tests.simulated.scenarios.case import SETTLING, holdings, larger
from tests.simulated.scenarios.consensus_case import ConsensusCase
from tests.support.samples import sampled

# Each seed takes about 1 s. In the last one, the proposer is dead when a peer queries it.
SEEDS = (*range(4), 155)
DATA = 5


class FaultTests(ConsensusCase):
    """Two to five servers; half of the clusters are exclusive, and some gain a server."""

    def play(self, seed: int) -> None:
        """Interleave faults and changes, then assert that a final change is committed."""
        rng = random.Random(seed)
        self.exclusive, before = rng.random() < 0.5, rng.choice([2, 3, 3, 4, 5])
        after = before + (rng.random() < 0.4)
        world = self.cluster(self.file(after), seed)
        former = world.configure(self.file(before))
        world.agree(self.file(before), *former.servers)
        world.agree(self.file(after), *(world.machines.keys() - former.servers.keys()))
        for id in former.servers:
            world[id].start(world.configuration_of(id, former))
        world.run(SETTLING)
        self.expect_committed_everywhere(
            world, self.apply(world, "n0", self.file(before, ping_timeout=1400))
        )
        world.run(8)
        for number in range(rng.randrange(2, 6)):
            running = [id for id, machine in world.machines.items() if machine.node]
            proposer = rng.choice(running)
            self.propose(world, proposer, self.file(after, ping_timeout=1000 + number))
            if rng.random() < 0.3:
                self.propose(
                    world, rng.choice(running), self.file(after, ping_timeout=1200 + number)
                )
            world.run(rng.choice([0.002, 0.01, 0.03, 0.1, 1, 4]))  # between two rounds, or later
            self.inject_fault(world, rng.choice([proposer, rng.choice(running)]), rng)
            world.run(rng.choice([0, 0.5, 8]))
        for machine in world.machines.values():
            if machine.node is None:
                machine.start()
        world.run(60)
        self.expect_committed(world, self.apply(world, "n0", self.file(after, ping_timeout=1700)))
        world.run(30)
        revision = self.consensus(world, "n0").revision
        assert revision is not None
        assert_that(revision.members.keys(), equal_to(world.machines.keys()))
        assert_that(self.consensus(world, "n0").without_vote, empty())
        assert_that([*chain(*holdings(world).values())], has_length(DATA))

    def file(self, servers: int, **settings: Any) -> Mapping[str, Any]:
        description = larger(servers, DATA, **settings)
        if self.exclusive:
            description["cluster"]["system"]["ip"]["exclusive"] = True
        return description

    def propose(self, world: World, id: str, file: Mapping[str, Any]) -> None:
        """Propose a change, which may be refused."""
        self.apply(world, id, file).addErrback(lambda failure: failure.trap(CannotAgree))

    def inject_fault(self, world: World, id: str, rng: random.Random) -> None:
        """Power a server off, possibly losing its disk, or partition it, or do nothing."""
        fault, lasting = rng.random(), rng.choice([0.1, 3, 6])
        if fault < 0.4:
            world[id].reboot()
            if fault < 0.2 and not self.lost and len(world.machines) > 2:
                world[id].lose_disk()
                self.lost = True
            world.run(lasting)
            world[id].start()
        elif fault < 0.6:
            world.cut((id,), world.others(id))
            world.run(lasting)
            world.heal()

    @sampled(SEEDS, small=SEEDS[-1:])
    def test_cluster_recovers_from_faults_during_changes(self, seeds) -> None:
        """In the end, every configured server is an acceptor and every data point is served."""
        for seed in seeds:
            self.lost = False
            self.play(seed)

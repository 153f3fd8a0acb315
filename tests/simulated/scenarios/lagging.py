"""Fixtures for clusters in which some nodes run an earlier configuration."""

from copy import deepcopy

from twisted.internet.task import deferLater

from flip.cluster.membership.sync import TIME_LIMIT, Sync
from flip.errors import SyncFailed
from flip.reconciler.cluster.summary_exchange import SummarySender
from flip.simulation.faults import read, schedule_faults
from tests.simulated.oracles.quorum_side import QuorumSide
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.scenarios.command_line_case import CommandLineCase

CHECK = {"name": "a", "run": "a", "interval": 200, "fall": 1, "rise": 1}


class LaggingCase(CommandLineCase):
    def without_summaries(self):
        """Lose every request for a summary; return the patch.

        An outdated node then acquires nothing. `Served` knows no such fault, so it has to be told.
        """
        is_obstructed = QuorumSide.is_obstructed
        self.patch(
            QuorumSide,
            "is_obstructed",
            lambda side, machine, point: (
                machine in side.outdated or is_obstructed(side, machine, point)
            ),
        )
        return self.patch(SummarySender, "_requested", lambda *_: None)

    def black_hole(self, id="n2", *, total=False):
        """Lose a node's TCP messages that carry a revision, or all of them; return the patch."""
        round_trip = Sync._round_trip

        async def lossy(sync, peer, message):
            async def carry(sent):
                if id in (peer, sync._roster.me) and (total or getattr(sent, "document", b"")):
                    await deferLater(sync._clock, TIME_LIMIT)
                    raise SyncFailed("(timeout)")
                return sent

            return await carry(await round_trip(sync, peer, await carry(message)))

        return self.patch(Sync, "_round_trip", lossy)

    def found(self, count=3, **settings):
        self.file = larger(count, 6, **{"witness": {"ping": ["10.0.9.9"]}} if count == 2 else {})
        self.file["cluster"]["system"]["ip"] |= settings
        self.launch(deepcopy(self.file))
        self.commit(self.file | {"ping_timeout": 1600})

    def commit(self, file, seconds=30):
        self.request("n0", "apply", file=file, force=True, timeout=120)
        self.world.run(seconds)

    def problems(self, id):
        found = self.request(id, "status")["troubles"]
        return {problem["code"]: f"{problem['text']}. {problem['cure']}" for problem in found}

    def owners(self, datum):
        return [id for id, data in holdings(self.world).items() if datum in data]

    def during(self, fault, seconds, after=5):
        now = self.world.now + 0.01
        schedule_faults(self.world, [read(f"{fault}@{now:.3f}-{now + seconds:.3f}")])
        self.world.run(seconds + after)

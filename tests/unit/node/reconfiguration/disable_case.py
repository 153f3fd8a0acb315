"""A simulated cluster on which an operator runs `flip disable` and `flip enable`."""

from flip.errors import BadRequest
from flip.simulation.faults import read
from tests.simulated.scenarios.service_case import UNITS, described
from tests.unit.node.reconfiguration.case import ReconfigurationCase

FENCED = {**UNITS, "exclusive": True, "fence": "watchdog"}


class DisableCase(ReconfigurationCase):
    def service(self, settings=UNITS, **options):
        """Start a cluster in which n0 serves."""
        self.running(described(**settings), **options)
        self.world.run_until(self.served, 60)
        self.world.run(2)

    def fault(self, text, seconds=0):
        self.world.fault(text)
        read(f"{text}@0").impose(self.world)
        self.world.run(seconds)

    def outdate(self, id):
        """Keep a node from activating any further revision."""

        async def follow(revision):
            raise BadRequest("unknown setting")

        self.world.fault(f"outdated {id}")
        self.node(id).parts.reload.follow = follow

    def commit(self, disabled, system="ip", **options):
        request = {"system": system, "disabled": disabled, **options}
        return request | self.result(self.node("n1").parts.disable_command.commit(request))

    def follow(self, request, limit=60):
        """Return the first progress that is not "moving", or that after `limit` seconds."""
        began = self.world.now
        while True:
            waited = self.world.now - began
            command = self.node("n1").parts.disable_command
            progress = self.result(command.progress(request | {"waited": waited}))
            if progress["state"] != "moving" or waited >= limit:
                return progress
            self.world.run(max(0.1, waited / 10))

    def disable(self, **options):
        return self.follow(self.commit(True, **options))

    def enable(self, **options):
        return self.follow(self.commit(False, **options))

    def flag(self, system="ip"):
        return self.committed("n1")["cluster"]["system"][system].get("disabled")

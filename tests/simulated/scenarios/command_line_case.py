"""The base class of tests that run commands on simulated nodes."""

import json
from types import SimpleNamespace

from hamcrest import assert_that, less_than
from twisted.internet.defer import maybeDeferred
from twisted.python.failure import Failure

from flip.cli import progress
from flip.control import client
from flip.control.commands import commands
from flip.errors import BadRequest, ControlUnavailable, FlipError, RequestRefused
from flip.simulation.faults import language
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.consensus_case import ConsensusCase
from tests.unit.cli.case import CommandCase

UNKNOWN, NOT_SERVED = 3, 5  # exit statuses
START = {"n0": {"d0", "d3"}, "n1": {"d1", "d4"}, "n2": {"d2", "d5"}}


class CommandLineCase(ConsensusCase, CommandCase):
    """Runs commands on the simulated node that ``--socket`` names."""

    def start(self, data=6, **settings):
        description = larger(3, data)
        description["cluster"]["system"]["ip"] |= settings
        self.launch(description)

    def launch(self, description):
        self.world = world = self.running(description)
        self.patch(client, "request", self.request)
        self.patch(progress, "time", SimpleNamespace(sleep=self.sleep, monotonic=lambda: world.now))

    def sleep(self, seconds):
        assert_that(self.world.now, less_than(600), "the command hangs")
        self.world.run(seconds)

    def request(self, path, command, *, timeout=5, **request):
        node, results = self.world[str(path)].node, []
        if node is None:
            raise ControlUnavailable("not running")
        further = {
            "move": node.parts.move_command.commit,
            "move-progress": node.parts.move_command.progress,
        }
        further |= {
            "apply": node.parts.config_commands.apply,
            "config": node.parts.config_commands.config,
        }
        further["drop-key"] = node.parts.key_command.drop_key
        further["set-disabled"] = node.parts.disable_command.commit
        further["disabled-progress"] = node.parts.disable_command.progress
        further["plan"] = node.parts.plan_command.plan
        known = commands(node, node.parts.file_watch.reload, further)
        maybeDeferred(known[command], request).addBoth(results.append)
        self.world.run_until(lambda: bool(results), timeout)
        if isinstance(results[0], Failure):
            results[0].trap(FlipError)
            raise RequestRefused(str(results[0].value))
        return json.loads(json.dumps(results[0]))

    def on(self, id, line):
        return self.flip(*line.split(), "--socket", id)

    def fault(self, text, seconds=6):
        language.read(f"{text}@0").impose(self.world)
        self.world.run(seconds)

    def outdate(self, id):
        """Make a node unable to activate further revisions."""

        async def follow(revision):
            raise BadRequest("unknown setting")

        self.patch(self.consensus(self.world, id)._applier._host, "follow", follow)

    def hooks_since(self, began):
        machines = self.world.machines.values()
        return {(one.id, *run[1:]) for one in machines for run in one.hooks.runs if run[0] >= began}

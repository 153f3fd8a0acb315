"""No typing mistake puts a secret into the output of a command, a check or a node.

FLIP_TYPOS sets the number of files.
"""

import json
import os
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, empty, greater_than
from twisted.logger import capturedLogs, eventAsText

from flip.config import load
from flip.config.loading import read_document
from flip.control.commands import commands
from flip.errors import ConfigError, FlipError
from flip.simulation.world import World
from tests.support.samples import sampled
from tests.unit.cli.case import CommandCase
from tests.unit.config.typos import LEAK, mistyped, settings
from tests.unit.node.reconfiguration.case import Operator
from tests.unit.reconciler.checks.case import ProbeCase

SEEDS = range(int(os.environ.get("FLIP_TYPOS", "300")))


class TypingMistakeTests(Operator, CommandCase, ProbeCase):
    def setUp(self):
        CommandCase.setUp(self)
        self.path = Path(self.enterContext(TemporaryDirectory()), "flip.json")

    def save(self, text):
        self.path.write_text(text.replace("{", '{"state_dir": "state", "control": "socket", ', 1))

    def command_output(self):
        for command in ("check", "health"):
            self.flip(command, "-c", str(self.path), "--id", "a")
        for stream in (self.out, self.err):
            yield stream.getvalue()
            stream.seek(0)
            stream.truncate()

    def check_output(self, config):
        """Yield why the real probes fail, against a service that echoes and hangs up."""
        for system in config.systems.values():
            for check in system.probed:
                if check.kind in ("tcp", "http"):
                    yield self.failure_of(check)

    def node_output(self, file):
        """Yield what a node reports when it reloads the file, and runs with it."""
        self.world = world = World(settings(), 1)
        try:
            world.agree(settings())
            world.start()
            world.run(1)
            try:
                yield self.reload("a", file)
            except FlipError as error:
                yield str(error)
            node = commands(self.node("a"), self.node("a").parts.file_watch.reload)
            yield json.dumps(self.result(node["status"]({})))
            yield json.dumps(self.result(node["events"]({"last": 1000})))
            yield from world.history  # `flip simulate` prints it after a violation
        finally:
            world.close()

    def outcome(self):
        """Return how far the file gets, and the output on the way."""
        output = [*self.command_output()]
        try:
            file = read_document(self.path).value
        except ConfigError:
            return "unparsable", output
        try:
            config = load(self.path, id="a")
        except ConfigError:
            return "invalid", output
        del file["state_dir"], file["control"]
        return "accepted", [*output, *self.check_output(config), *self.node_output(file)]

    @sampled(SEEDS)
    def test_no_output_has_a_secret(self, seeds):
        outcomes = Counter()
        leaks = []
        for seed in seeds:
            self.save(mistyped(seed))
            with capturedLogs() as events:
                outcome, output = self.outcome()
            outcomes[outcome] += 1
            lines = "\n".join((*output, *map(eventAsText, events))).splitlines()
            leaks += [f"seed {seed}: {line}" for line in lines if LEAK.search(line)][:1]
        assert_that(leaks, empty(), "\n".join(leaks))
        for outcome in ("unparsable", "invalid", "accepted"):
            assert_that(outcomes[outcome], greater_than(len(seeds) // 20), outcome)

"""Twisted's routine startup and shutdown messages, in the log of a real node."""

from __future__ import annotations

import json
import signal

from hamcrest import assert_that, contains_string, empty, has_item
from twisted.trial.unittest import SynchronousTestCase

from tests.real.end_to_end.cluster import LOOPBACK
from tests.real.end_to_end.single_node import SingleNode
from tests.support.ports import free_ports

LIMIT = 10.0  # seconds
SIGNALLED = "Received SIGTERM, shutting down."
NOISE = (
    "starting up",
    "reactor class",
    "GossipProtocol starting on",
    "RateLimitedFactory starting on",
    "(UDP Port",
    "(TCP Port",
    "(UNIX Port",
    "Main loop terminated",
    "Server Shut Down",
)


class LogNoiseTests(SynchronousTestCase):
    """Each test starts a node with an HTTP listener, and stops it with SIGTERM."""

    def setUp(self) -> None:
        self.node = SingleNode("p1")
        self.addCleanup(self.node.close)
        [port] = free_ports(LOOPBACK, 1)
        self.node.configuration["http"] = {"listen": f"{LOOPBACK}:{port}"}

    def run_node(self, *options: str, program: str = "twistd") -> str:
        """Run the node from start to exit, and return its output."""
        process = self.node.launch(*options, program=program)
        self.node.wait(lambda: self.node.held or not process.running, LIMIT, "the node starts")
        process.send(signal.SIGTERM)
        process.wait(LIMIT)
        return self.node.log.read_text()

    def assert_quiet(self, text: str) -> None:
        """Check that the noise is gone, and that flip's lines and the signal are still logged."""
        unwanted = (*NOISE, "starting on", "Starting reactor", "ing factory", "ing protocol")
        assert_that([one for one in unwanted if one in text], empty(), text)
        assert_that(text, contains_string("starting flip"))
        assert_that(text, contains_string(SIGNALLED))

    def test_text_log_omits_routine_messages(self) -> None:
        self.assert_quiet(self.run_node("-n"))

    def test_json_log_has_only_the_signal_from_twisted(self) -> None:
        self.node.configuration["log_format"] = "json"
        text = self.run_node("-n")
        self.assert_quiet(text)
        lines = [json.loads(line) for line in text.splitlines()]
        foreign = [one["text"] for one in lines if not one["module"].startswith("flip.")]
        assert_that(foreign, has_item(SIGNALLED))
        assert_that([one for one in foreign if one != SIGNALLED], empty())

    def test_logfile_omits_routine_messages(self) -> None:
        path = self.node.root / "twistd.log"
        self.run_node("-n", f"--logfile={path}")
        self.assert_quiet(path.read_text())

    def test_log_under_twist_omits_routine_messages(self) -> None:
        """``twist`` wraps its observer, so this also covers observers that flip does not know."""
        self.assert_quiet(self.run_node("--log-format=text", program="twist"))

    def test_debug_level_keeps_routine_messages(self) -> None:
        """This also shows that `NOISE` is up to date."""
        self.node.configuration["log_level"] = "debug"
        text = self.run_node("-n")
        assert_that([one for one in NOISE if one not in text], empty(), text)

"""Tests for `flip.node.reconfiguration.start_watch`."""

import json
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, contains_string, equal_to, has_key, is_not, none
from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.active_config import read
from flip.cluster.consensus.host import LocalHost
from flip.cluster.consensus.revision import encode, first, shared
from flip.node.reconfiguration.start_watch import FAILING_PERIOD, PERIOD, StartWatch
from tests.simulated.scenarios.case import larger, system
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_system

KEY = "q3Zr8LwT1vXk5NbYc0HsJd7GmPa2UeRf9OiVt4KxWn8="


class FileTests(SynchronousTestCase):
    """A node with its files on a real disk."""

    def setUp(self):
        self.path = Path(self.mktemp(), "flip.json").resolve()
        self.path.parent.mkdir()
        self.key = self.path.with_name("flip.key")
        self.key.write_text(KEY)
        self.file = system() | {"id": "flip1", "key_file": "flip.key", "control": "/run/a.sock"}
        del self.file["key"]
        self.write(self.file)
        self.host = LocalHost(str(self.path))
        self.loaded = read(str(self.path), None)
        reloader = SimpleNamespace(host=self.host, loaded=self.loaded, in_thread=maybeDeferred)
        self.consensus = SimpleNamespace(is_removed=False, state=AcceptorState("disk"))
        self.clock = Clock()
        self.alarm = None
        StartWatch(self.clock, reloader, self.consensus, self.set_alarm).start()
        self.clock.advance(PERIOD)

    def set_alarm(self, code, message):
        self.alarm = message

    def write(self, file):
        self.path.write_text(json.dumps(file))

    def alarm_for(self, file):
        self.write(file)
        self.clock.advance(PERIOD)
        return self.alarm

    def commit(self):
        revision = first(shared(self.loaded.file), dict.fromkeys(self.file["servers"], "disk"))
        self.consensus.state = AcceptorState("disk", number=1, document=encode(revision))

    def test_syntax_error_raises_the_alarm_until_it_is_repaired(self):
        self.commit()
        self.path.write_text(self.path.read_text().replace(",", "", 1))
        self.clock.advance(PERIOD)
        assert_that(self.alarm, contains_string(f"{self.path}: line 1"))
        assert_that(self.alarm, is_not(contains_string("\n")))
        self.write(self.file)
        self.clock.advance(FAILING_PERIOD)
        assert_that(self.alarm, none())

    def test_cluster_wide_mistakes_count_only_before_the_first_revision(self):
        mistakes = self.file | {"quorum": 9}, with_system(self.file, alive="no-such-program")
        for file in mistakes:
            assert_that(self.alarm_for(file), contains_string("could not start"))
        self.commit()
        for file in mistakes:
            assert_that(self.alarm_for(file), none())

    def test_node_local_mistakes_always_count(self):
        self.commit()
        for mistake, phrase in (
            ({"log_level": "loud"}, "log_level"),
            ({"id": "flop"}, "flop"),
            ({"bind": "203.0.113.77"}, "cannot listen on 203.0.113.77"),
        ):
            assert_that(self.alarm_for(self.file | mistake), contains_string(phrase))

    def test_valid_edit_raises_no_alarm(self):
        assert_that(self.alarm_for(self.file | {"ping_timeout": 1600}), none())

    def test_lost_key_file_and_lost_file_count(self):
        for path, phrase in ((self.key, "key_file"), (self.path, "no such file")):
            path.unlink()
            self.clock.advance(PERIOD)
            assert_that(self.alarm, contains_string(phrase))

    def test_unchanged_file_is_not_read_again(self):
        reads = []
        self.patch(self.host, "read", lambda: reads.append(None))
        self.clock.pump([PERIOD] * 3)
        assert_that((reads, self.alarm), equal_to(([], None)))


class NodeTests(ReconfigurationCase):
    def test_only_the_node_with_the_file_warns(self):
        world = self.running(larger(2, 1), founded=False)
        world["n1"].file = self.file | {"log_level": "loud"}
        world.run(PERIOD)
        assert_that(self.alarms("n1"), has_key("config-unstartable"))
        assert_that(self.alarms("n0"), equal_to({}))

"""Tests for `flip.node.reconfiguration.restart_command`, and for the state that it moves."""

import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import msgspec
from hamcrest import assert_that, contains_string, equal_to, has_length, less_than
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, AcceptorStore
from flip.cluster.consensus.active_config import start, stored
from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.grant_store import STUCK
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.relocation import move, must_move
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.errors import CannotRestart, StateDirectoryInUse
from flip.node.reconfiguration import restart_command, trial_start
from flip.node.reconfiguration.restart_command import ProcessRestart, decode_ticket, encode_ticket
from flip.process.predecessor import Predecessor
from flip.reconciler.restart_ticket import RestartTicket
from tests.simulated.scenarios.case import system
from tests.support import phrases
from tests.support.lazy_imports import replaced_module
from tests.unit.reconciler.fakes import open_journal


class TicketTests(SynchronousTestCase):
    def test_ticket_with_a_field_of_a_later_version_is_decoded(self):
        ticket = decode_ticket('{"deadline": 12.5, "eligible": ["ip"], "later": null}')
        assert_that(ticket, equal_to(RestartTicket(12.5, frozenset({"ip"}))))

    def test_large_ticket_encodes_to_a_short_string(self):
        """The kernel would refuse to execute a program with so long a variable."""
        ticket = RestartTicket(1.0, memories={"large": msgspec.Raw(b'"%s"' % (b"x" * 200_000))})
        encoded = encode_ticket(ticket)
        assert_that(encoded, has_length(less_than(1000)))
        assert_that(decode_ticket(encoded), equal_to(ticket))


class FileTestCase(SynchronousTestCase):
    """The node flip1, with a real file and state directory."""

    def setUp(self):
        self.root = Path(tempfile.mkdtemp())  # short enough for a socket
        self.addCleanup(shutil.rmtree, self.root)
        self.state = self.root / "state"
        self.file = system(alive="/bin/true", down="/bin/true") | {"key": "a" * 43 + "="}
        self.file |= {"state_dir": str(self.state), "control": str(self.root / "control")}

    def write(self, **settings):
        path = self.root / "flip.json"
        path.write_text(json.dumps(self.file | settings))
        return start(str(path), "flip1", str)[0].config


class CommandTests(FileTestCase):
    """The daemon's own part of the check."""

    def setUp(self):
        super().setUp()
        self.patch(restart_command, "check_installed", lambda *arguments: "1.0.0")
        self.disk = StateDirectory(self.state)
        journal = Journal(self.disk, now=lambda: 1.0)
        journal.open()
        self.addCleanup(journal.close)
        save = partial(self.disk.save, name=AGREEMENT)
        self.store = AcceptorStore(AcceptorState("disk"), save, maybeDeferred, lambda: 1.0)
        self.store.write()
        self.parts = Mock(config=self.write(), journal=journal)
        self.parts.reconciler.claims = lambda: {"ip": {"one": Phase.HELD}}
        self.parts.membership.own.record.boot = 1

    def restart(self):
        async def prepare(check):
            self.outdated = await check()

        storage = self.disk, self.store
        return ProcessRestart(self, prepare, Mock(), maybeDeferred, None, *storage)({})

    def refused(self, why):
        error = self.failureResultOf(self.restart(), CannotRestart).value
        assert_that(str(error), contains_string(why))

    def test_deleted_state_is_written_again_even_after_the_check(self):
        journal = self.parts.journal
        held = Held("ip", "one", Phase.HELD, ("down",), "{}", ("one",))
        journal.hold(held)
        journal.remember_drain(["ip"], scope=None)
        journal.keep_grants_of("flip1")
        for name in ("", "lock", "register.json", "journal.sqlite", AGREEMENT):
            self.successResultOf(self.restart())
            assert not self.outdated()
            (self.state / name).unlink() if name else shutil.rmtree(self.state)
            assert self.outdated()
            self.successResultOf(self.restart())
            self.assertRaises(StateDirectoryInUse, StateDirectory(self.state).lock)
            copy = open_journal(shutil.copytree(self.state, Path(self.mktemp())), Clock())
            self.addCleanup(copy.close)
            found = copy.clean, copy.held(), copy.drained, copy.has_grants_of("flip1")
            assert_that(found, equal_to((True, [held], {"ip"}, True)), name)
            assert_that(stored("", self.state, str), equal_to(self.store.state))

    def test_restart_is_refused_if_deleted_state_cannot_be_written(self):
        self.parts.journal.durable()
        (self.state / "register.json").unlink()
        (self.state / ".register.json.new").mkdir()
        self.refused("cannot be written again")

    def test_restart_is_refused_if_the_disk_hangs_even_after_the_check(self):
        self.successResultOf(self.restart())
        self.patch(Journal, "hung", True)
        assert self.outdated()
        self.refused("does not complete a write")

    def test_restart_is_refused_if_only_a_sync_hangs(self):
        self.parts.clock = Clock()
        self.disk.await_synced = Deferred
        restarting = self.restart()
        self.parts.clock.advance(STUCK)
        error = self.failureResultOf(restarting, CannotRestart).value
        assert_that(str(error), contains_string("does not complete a write"))

    def test_downgrade_to_a_version_that_is_too_old_is_refused(self):
        self.patch(restart_command, "check_installed", lambda *arguments: "0.4.0")
        self.refused("Downgrade all nodes to 0.5.0 first")

    def test_writing_the_file_invalidates_the_check(self):
        self.successResultOf(self.restart())
        self.write(log_level="debug")
        assert self.outdated()

    def test_writing_the_key_file_invalidates_the_check(self):
        key_file = self.root / "key"
        self.parts.config = replace(self.parts.config, key_file=key_file)
        self.successResultOf(self.restart())
        key_file.touch()
        assert self.outdated()

    def test_restart_is_refused_if_it_drops_a_needed_witness(self):
        """One answering address suffices. With a revision, the file's servers do not count."""
        self.parts.config = self.write(witness={"ping": ["10.0.0.254"]})
        membership = self.parts.membership
        membership.roster = [*self.parts.config.servers]
        membership.quorum_tracker.unreachable.return_value = membership.roster[1:]
        membership.witness.answering.return_value = ["10.0.0.254"]
        self.write(witness={"ping": ["10.0.0.253", "10.0.0.254"]})
        self.successResultOf(self.restart())
        self.write(quorum=1)
        self.successResultOf(self.restart())
        self.write()
        self.refused(phrases.WITNESS_NEEDED)
        self.write(servers={"flip1": self.file["servers"]["flip1"]}, quorum=1)
        self.successResultOf(self.restart())
        self.parts.config = replace(self.parts.config, revision=1)
        self.refused(phrases.WITNESS_NEEDED)

    def test_response_reports_missing_quorum(self):
        self.parts.membership.has_quorum = False
        assert self.successResultOf(self.restart())["in_touch"] is False


class TrialStartTests(FileTestCase):
    """The next version's part of the check."""

    def setUp(self):
        super().setUp()
        self.patch(trial_start, "NodeSockets", Mock())
        self.patch(trial_start, "ControlService", lambda reactor, path, _: path.touch() or Mock())
        self.state.mkdir()
        (self.state / AGREEMENT).write_text('{"disk": "own"}')

    def try_start(self, **settings):
        running = Predecessor(os.getpid(), str(self.state), ())
        trial_start.try_start(self.write(**settings), None, running)

    def refused(self, why, **settings):
        error = self.assertRaises(CannotRestart, self.try_start, **settings)
        assert_that(str(error), contains_string(why))

    def test_failure_of_an_import_that_the_start_needs_is_refused(self):
        ip = {"type": "shard", "provider": "address", "data": ["10.0.0.9"], "check": {"link": "lo"}}
        for module in ("addresses.service", "kernel.linux", "kernel.addressing.watch"):
            with replaced_module(f"flip.{module}"):
                self.refused("Repair the installation", cluster={"system": {"ip": ip}})

    def test_check_waits_for_the_disks_of_the_log_and_the_pidfile(self):
        awaited = []
        self.patch(trial_start, "wait_until_thawed", lambda path: awaited.append(path.resolve()))
        log = self.root.resolve() / "log"
        pidfile = self.root.resolve() / "pid"
        running = Predecessor(os.getpid(), str(self.state), (f"--pidfile={pidfile}",))
        with log.open("w"):
            trial_start.try_start(self.write(), None, running)
        self.assertIn(log, awaited)
        self.assertIn(pidfile, awaited)

    def test_new_bind_address_that_peers_cannot_reach_is_refused(self):
        self.patch(trial_start, "is_local", lambda address: True)
        self.try_start(bind="0.0.0.0")
        self.refused(phrases.BIND_UNREACHABLE, bind="127.0.0.78")
        self.patch(Predecessor, "listens_on", lambda *arguments: True)
        self.try_start(bind="127.0.0.78")  # the daemon already listens there

    def test_new_state_directory_must_not_hold_conflicting_files(self):
        """Unrelated files and a copy of this node's state are allowed."""
        target = self.root / "new"
        (target / "revisions").mkdir(parents=True)
        (target / "revisions" / "mine.json").touch()
        self.try_start(state_dir=str(target))
        (target / AGREEMENT).write_text('{"disk": "other"}')
        self.refused(AGREEMENT, state_dir=str(target))
        shutil.copy(self.state / AGREEMENT, target)
        self.try_start(state_dir=str(target))
        (target / "hooks").mkdir()
        self.refused("hooks", state_dir=str(target))


class RelocationTests(SynchronousTestCase):
    def setUp(self):
        self.source, self.target = Path(self.mktemp()), Path(self.mktemp())
        (self.source / "revisions").mkdir(parents=True)
        (self.source / "hooks").mkdir()
        for name in ("register.json", "revisions/1.json", "revisions/mine", "hooks/mine"):
            (self.source / name).write_text("current")

    def files(self, directory):
        found = (one for one in directory.rglob("*") if one.is_file() and one.name != "lock")
        return {str(one.relative_to(directory)): one.read_text() for one in found}

    def test_outdated_state_is_set_aside(self):
        self.target.mkdir()
        (self.target / "agreement.json").write_text("old")
        move(self.source, self.target, "1")
        moved = {"register.json": "current", "revisions/1.json": "current"}
        assert_that(self.files(self.target), equal_to(moved | {"replaced-1/agreement.json": "old"}))
        users = {"revisions/mine": "current", "hooks/mine": "current"}
        assert_that(self.files(self.source), equal_to(users))

    def test_move_into_the_directory_of_a_running_node_fails(self):
        directory = StateDirectory(self.target)
        directory.lock()
        self.addCleanup(directory.unlock)
        self.assertRaises(StateDirectoryInUse, move, self.source, self.target, "1")

    def test_symlink_to_the_same_directory_needs_no_move(self):
        self.target.symlink_to(self.source.absolute())
        assert not must_move(self.source, self.target)


class PredecessorTests(SynchronousTestCase):
    def setUp(self):
        if sys.platform != "linux":
            raise SkipTest("needs /proc")

    def test_restart_frees_only_the_daemons_own_sockets(self):
        with (
            subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child,
            socket.create_server(("127.0.0.1", 0)) as server,
        ):
            port = server.getsockname()[1]
            own = Predecessor(os.getpid(), "", ())
            other = Predecessor(child.pid, "", ())
            assert own.frees("0.0.0.0", port)
            assert other.frees("127.0.0.2", port)
            assert not other.frees("127.0.0.1", port)
            assert not other.frees("::", port)

    def test_options_are_read_from_the_command_line(self):
        running = Predecessor(1, "", ("python", "twistd", "-n", "-l", "log", "flip", "--id=a"))
        found = [running.option("--id"), running.option("-l"), running.option("--pidfile")]
        assert_that(found, equal_to(["a", "log", None]))

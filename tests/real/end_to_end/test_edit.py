"""``flip edit`` with a real editor on a pseudo-terminal, against a real node."""

import contextlib
import os
import pty
import shlex
import subprocess

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.cluster import environment
from tests.real.end_to_end.single_node import ID, SingleNode
from tests.support.launcher import BIN
from tests.support.required import require
from tests.support.waiting import wait_until


class Terminal:
    """A command of flip with a controlling terminal."""

    def __init__(self, words, **environ):
        self._master, slave = pty.openpty()
        os.set_blocking(self._master, False)
        self.process = subprocess.Popen(
            [BIN / "flip", *words],
            env=environment(os.environ) | environ,
            preexec_fn=lambda: os.login_tty(slave),
        )
        os.close(slave)
        self._unread = ""

    def expect(self, text, then_type=""):
        """Wait for a text, and return the output before it."""

        def has_appeared():
            with contextlib.suppress(OSError):
                self._unread += os.read(self._master, 65536).decode(errors="replace")
            return text in self._unread

        wait_until(has_appeared, lambda: f"{text!r} is in {self._unread!r}")
        before, _, self._unread = self._unread.partition(text)
        os.write(self._master, then_type.encode())
        return before

    def hang_up(self):
        """Close the terminal, and return the exit status."""
        if self._master is not None:
            os.close(self._master)
            self._master = None
        return self.process.wait(20)


class EditTests(SynchronousTestCase):
    def test_edit_outlasts_a_mistake_a_hangup_and_a_concurrent_change(self):
        require("ed")
        node = SingleNode("first")
        self.addCleanup(node.close)
        node.launch("-n")
        node.await_served()
        socket = "--socket", str(node.workspace.control(ID))

        def run(*words):
            terminal = Terminal(words, VISUAL="ed -p 'ed> '", TMPDIR=str(node.root))
            self.addCleanup(terminal.hang_up)
            return terminal

        terminal = run("edit", *socket)
        terminal.expect("ed> ", ',s/"first"/& "mine"/\nwq\n')
        terminal.expect("Edit again? [Y/n]", "\n")
        terminal.expect("ed> ", ',s/ "mine"/,&/\nwq\n')
        terminal.expect("[y/N]")
        terminal.hang_up()

        node.flip("data", "add", "ip", "theirs", "--yes", *socket).check_returncode()
        terminal = run("edit", *socket)
        terminal.expect("is kept: flip ")
        terminal = run(*shlex.split(terminal.expect("\n", "q\n")))
        terminal.expect("ed> ", "q\n")
        terminal.expect("[y/N]", "y\n")
        terminal.expect("Committed")
        assert_that(terminal.process.wait(20), equal_to(0))
        node.system["data"] += ["mine", "theirs"]
        node.await_served()
        copies = node.root.glob("flip-edit-*/*")
        assert_that([path for path in copies if "mine" in path.read_text()], empty())

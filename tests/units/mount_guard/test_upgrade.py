"""The guard that an upgrade gives a host whose operator has made no choice."""

import os
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to

import flip
from flip.cli import own_shell
from flip.cli.installation import guard_upgrade
from flip.config import paths
from flip.control import client
from flip.hooks import units
from flip.units import permissions
from flip.units.mount_guard import guard_files
from flip.units.mount_guard.processes import MountEntry, Process
from tests.units.mount_guard.case import GATE, MOUNT, SERVICE, GuardCase


class UpgradeTests(GuardCase):
    def setUp(self):
        super().setUp()
        self.patch(units, "BOOTED", os.curdir)
        self.patch(paths, "SYSTEM_FILE", self.path)
        self.allow("--no-guard-mounts", MOUNT, SERVICE)
        self.choice = paths.SYSTEM_FILE.with_name(guard_files.CHOICE)
        self.choice.unlink()
        self.run_nodes()

    def run_nodes(self, *versions):
        """Let a node of each version answer, at a socket with that name."""
        self.patch(guard_upgrade, "answering_sockets", lambda: map(Path, versions))
        self.patch(client, "request", lambda control, *_, **__: {"version": control.name})

    def upgrade(self):
        """Return the mounts that are guarded afterwards."""
        guard_upgrade.add_guards()
        return self.guarded()

    def test_active_mount_is_guarded_and_its_gate_is_open(self):
        self.systemd.set(MOUNT, ActiveState="active")
        assert_that(self.upgrade(), equal_to([MOUNT]))
        assert f"start {GATE}" in self.systemd.jobs()
        assert_that((self.upgrade(), self.systemd.jobs()), equal_to(([MOUNT], [])))

    def test_stored_choice_is_kept(self):
        for text, guarded in (("no\n", []), ("yes\n", [MOUNT])):
            self.choice.write_text(text)
            assert_that((self.upgrade(), self.choice.read_text()), equal_to((guarded, text)))

    def test_guard_waits_until_the_last_node_has_restarted(self):
        self.run_nodes(flip.__version__, "0.4.0")
        assert_that(self.upgrade(), empty())
        self.run_nodes(flip.__version__, flip.__version__)
        assert_that(self.upgrade(), equal_to([MOUNT]))

    def test_mount_that_the_upgrade_itself_uses_is_left_to_the_operator(self):
        mount = MountEntry("2", "1", "0:1", "/", "/srv", "tmpfs", "none", is_private=False)
        self.patch(own_shell, "mounts", lambda: [mount])
        self.patch(Process, "uses", lambda process, mount: process.pid == os.getpid())
        assert_that(self.upgrade(), empty())
        assert_that(self.err.getvalue(), contains_string("NOT guarded yet. This shell or command"))

    def test_no_further_unit_is_allowed(self):
        self.configure(MOUNT, "other.mount", exclusive=True)
        assert_that(self.upgrade(), equal_to([MOUNT]))
        assert_that(permissions.read(self.root).units.keys(), equal_to({MOUNT, SERVICE}))

    def test_mount_of_an_ordinary_system_changes_nothing(self):
        self.configure(MOUNT, SERVICE)
        self.systemd.jobs()
        assert_that((self.upgrade(), self.systemd.jobs()), equal_to(([], [])))

    def test_invalid_file_is_only_reported(self):
        self.path.write_text("{")
        assert_that(self.upgrade(), empty())
        assert_that(self.err.getvalue(), contains_string("NOT guarded yet"))

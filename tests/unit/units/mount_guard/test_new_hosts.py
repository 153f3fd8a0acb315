"""The guard on the hosts of `flip init` and `flip join`."""

import io
import json
import os
import subprocess
import sys

from hamcrest import assert_that, equal_to, none

from flip.cli.installation import init, invitation, private_files
from flip.config import paths
from flip.guard import device
from flip.guard.drivers import SOFTDOG
from flip.guard.fence import Inspection
from flip.hooks import units
from flip.units.mount_guard import guard_files
from tests.real.end_to_end.releases import LAST_RELEASE, installed_release
from tests.support.lazy_imports import patch_source
from tests.unit.cli.invite_case import InviteCase
from tests.unit.units.mount_guard.case import MOUNT, GuardCase

NODES = ["--node=a=127.0.0.1", "--node=b=127.0.0.2", "--node=c=127.0.0.3"]
IMPORTS = "import json, sys; from flip.cli.installation import invitation"
JOINING = {"id": "a", "key": "0123456789abcdefghij", "servers": {"a": {"ip": "127.0.0.1"}}}


class NewHostTests(GuardCase):
    def setUp(self):
        super().setUp()
        patch_source(self, units, "BOOTED", os.curdir)
        self.patch(private_files, "service_group", os.getegid)
        self.patch(paths.Paths, "_state_dir", lambda _: self.root / "state")
        self.patch(init, "identify", lambda servers: "a")
        patch_source(self, device, "inspect", lambda path: Inspection(False, 30, identity=SOFTDOG))
        self.choice = paths.SYSTEM_FILE.with_name(guard_files.CHOICE)

    def init(self, *words):
        status = self.flip("init", *NODES, f"--unit={MOUNT}", *words)
        assert_that(status, equal_to(0), self.err.getvalue())

    def join(self, guard_mounts):
        choice = {} if guard_mounts is None else {invitation.GUARD_MOUNTS: guard_mounts}
        line = invitation.write(JOINING | choice)
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(line.encode())))
        assert_that(self.flip("join"), equal_to(0), self.err.getvalue())
        assert_that(json.loads(paths.SYSTEM_FILE.read_text()), equal_to(JOINING))

    def test_new_cluster_is_guarded(self):
        self.init()
        assert_that((self.guarded(), guard_files.choice()), equal_to(([MOUNT], None)))

    def test_init_keeps_an_earlier_choice(self):
        guard_files.remember(wanted=False)
        self.init()
        assert_that((self.guarded(), guard_files.choice()), equal_to(([], False)))

    def test_repeated_join_does_not_choose_for_an_existing_host(self):
        self.join(None)
        self.join(False)
        assert_that(guard_files.choice(), none())

    def test_joining_host_gets_the_choice_of_the_inviting_one(self):
        for choice in (None, True, False):
            self.join(choice)
            assert_that(guard_files.choice(), equal_to(choice))
            paths.SYSTEM_FILE.unlink()
            self.choice.unlink(missing_ok=True)

    def test_service_can_read_the_choice_whatever_the_umask(self):
        self.addCleanup(os.umask, os.umask(0o077))
        guard_files.remember(wanted=True)
        assert_that(self.choice.stat().st_mode & 0o777, equal_to(0o644))


class InvitationTests(InviteCase):
    def test_invitation_has_the_choice(self):
        self.write()
        guard_files.remember(wanted=True)
        for options in ((), ("--local-settings",)):
            assert_that(self.invite("flip1", *options), equal_to(0), self.err.getvalue())
            assert_that(self.invited()[invitation.GUARD_MOUNTS], equal_to(True))

    def test_last_release_reads_the_choice(self):
        content = JOINING | {"key_file": True, invitation.GUARD_MOUNTS: True}
        code = "print(json.dumps(invitation.read(sys.stdin.buffer)))"
        printed = run_release(LAST_RELEASE, code, stdin=invitation.write(content))
        assert_that(json.loads(printed), equal_to(content))

    def test_choice_in_an_invitation_of_the_last_release_is_read(self):
        content = JOINING | {"key_file": True, invitation.GUARD_MOUNTS: True}
        code = "print(invitation.write(json.load(sys.stdin)))"
        line = run_release(LAST_RELEASE, code, stdin=json.dumps(content))
        assert_that(invitation.read([line.encode()]), equal_to(content))

    def test_choice_in_a_continued_invitation_of_0_4_0_is_read(self):
        code = (
            "print(invitation.write(json.load(sys.stdin), dict(key_file=True), guard_mounts=True))"
        )
        line = run_release("278fbab9", code, stdin=json.dumps(JOINING))
        expected = JOINING | {"key_file": True, invitation.GUARD_MOUNTS: True}
        assert_that(invitation.read([line.encode()]), equal_to(expected))


def run_release(commit, code, stdin):
    """Return the output of Python code that uses the `invitation` module of a release."""
    return subprocess.check_output(
        [sys.executable, "-P", "-c", f"{IMPORTS}; {code}"],
        input=stdin,
        env={"PYTHONPATH": str(installed_release(commit))},
        text=True,
    )

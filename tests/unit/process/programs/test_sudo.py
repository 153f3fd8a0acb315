"""A failure that the sandbox causes by denying sudo is named as such."""

from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, is_not
from twisted.trial.unittest import SynchronousTestCase

from flip.process.programs import sudo
from flip.process.programs.call import Hook, HookCall, failed

CALL = HookCall(Hook("check", ("/check",)), "check", "ip", "", "{}", "web1", 1.0, ("",))
COMPLAINT = "sudo: If sudo is running in a container, you may need to adjust the container"


class SudoTests(SynchronousTestCase):
    def confine(self, flag):
        status = Path(self.mktemp())
        status.write_text(f"Name:\tflip\nNoNewPrivs:\t{flag}\nSeccomp:\t2\n")
        self.patch(sudo, "STATUS", str(status))

    def test_complaint_of_sudo_is_explained_only_in_the_sandbox(self):
        cause = contains_string("denies sudo")
        self.confine(1)
        assert_that(failed(CALL, "exit status 1", COMPLAINT), cause)
        assert_that(failed(CALL, "exit status 1", "no such process"), is_not(cause))
        self.confine(0)
        assert_that(failed(CALL, "exit status 1", COMPLAINT), is_not(cause))

    def test_call_is_found_in_arguments_and_scripts_but_not_in_comments(self):
        self.confine(1)
        script = Path(self.mktemp())
        for text, expected in (
            ("/usr/bin/sudo -n true 2>/dev/null", True),
            ("x=$(sudo id)", True),
            ("true  # needs no sudo", False),
            ("cat /etc/sudoers /run/sudo/ts pseudo", False),
        ):
            script.write_text(f"#!/bin/sh\n{text}\n")
            assert_that(sudo.would_be_denied([str(script)]), equal_to(expected), text)
        assert_that(sudo.would_be_denied(["/missing/sh", "-c", "sudo true"]))
        self.confine(0)
        assert_that(not sudo.would_be_denied(["/usr/bin/sudo"]))

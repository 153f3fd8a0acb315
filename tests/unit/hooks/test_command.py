"""`ip_up` and `ip_down` as programs; their `ifconfig` backend is only tested with this fake."""

from __future__ import annotations

import io
import json
import os
import socket
import subprocess
import sys
from contextlib import redirect_stderr
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, equal_to, matches_regexp, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.hooks import bsd
from flip.hooks.command import main
from flip.process.programs.hooks import OWN
from tests.support.matchers import all_of

CONFIG = json.dumps({"interface": "em0"})
FREEBSD = """\
em0: flags=8843<UP,BROADCAST,RUNNING,SIMPLEX,MULTICAST> metric 0 mtu 1500
\tether 58:9c:fc:00:00:01
\tinet 192.0.2.10 netmask 0xffffff00 broadcast 192.0.2.255
\tinet 192.0.2.1 netmask 0xffffffff broadcast 192.0.2.1
\tinet6 fe80::1%em0 prefixlen 64 scopeid 0x1
\tinet6 2001:db8::1 prefixlen 128
\tmedia: Ethernet autoselect (1000baseT <full-duplex>)
\tstatus: active
"""
NETBSD = """\
em0: flags=0x8843<UP,BROADCAST,RUNNING,SIMPLEX,MULTICAST> mtu 1500
\tinet 192.0.2.1/32 flags 0
"""
ONE_LINE = matches_regexp(r"\A[^\n]+\n\Z")  # an error is one log line


class IfconfigTests(SynchronousTestCase):
    """macOS and the BSDs."""

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.bin = Path(directory.name)
        self.patch(os, "environ", {**os.environ, "PATH": f"{self.bin}:/usr/bin:/bin"})
        self.patch(bsd, "FALLBACK_DIRECTORIES", ())
        self.interfaces = [(1, "lo0"), (2, "em0")]
        self.patch(socket, "if_nameindex", lambda: self.interfaces)

    def fake(self, script: str) -> None:
        path = self.bin / "ifconfig"
        path.write_text(f'#!/bin/sh\necho "$@" >> {self.bin}/asked\n{script}\n')
        path.chmod(0o755)

    def invocations(self) -> list[str]:
        path = self.bin / "asked"
        return path.read_text().splitlines() if path.exists() else []

    def run_hook(self, event: str, datum: str, config: str = CONFIG) -> tuple[int, str]:
        errors = io.StringIO()
        with redirect_stderr(errors):
            status = main(event, [datum, config], "freebsd14")
        return status, errors.getvalue()

    def describe(self, description: str = FREEBSD, script: str = "") -> None:
        (self.bin / "description").write_text(description)
        self.fake(f"if [ $# = 1 ]; then cat {self.bin}/description; exit; fi\n{script}")

    def test_up_always_adds_the_alias(self) -> None:
        """Adding it again makes these systems announce it again."""
        self.describe()
        for datum, command in (
            ("192.0.2.1", "em0 inet 192.0.2.1 netmask 255.255.255.255 alias"),
            ("192.0.2.2/24", "em0 inet 192.0.2.2 netmask 255.255.255.0 alias"),
            ("2001:db8::2", "em0 inet6 2001:db8::2 prefixlen 128 pltime 0 alias"),
            ("2001:db8::2/64", "em0 inet6 2001:db8::2 prefixlen 64 alias"),
        ):
            assert_that(self.run_hook("up", datum), equal_to((0, "")))
            assert_that(self.invocations()[-1], equal_to(command))

    def test_down_removes_a_present_address_in_any_output_format(self) -> None:
        for description in (FREEBSD, NETBSD):
            self.describe(description)
            assert_that(self.run_hook("down", "192.0.2.1"), equal_to((0, "")))
            assert_that(self.invocations()[-1], equal_to("em0 inet 192.0.2.1 -alias"))
        self.describe()
        assert_that(self.run_hook("down", "2001:db8:0::1"), equal_to((0, "")))
        assert_that(self.invocations()[-1], equal_to("em0 inet6 2001:db8::1 -alias"))

    def test_down_of_an_absent_address_removes_nothing(self) -> None:
        self.describe()
        for datum in ("192.0.2.3", "2001:db8::3"):
            assert_that(self.run_hook("down", datum), equal_to((0, "")))
        assert_that(self.invocations(), equal_to(["em0", "em0"]))

    def test_refused_removal_fails_only_if_the_address_remains(self) -> None:
        self.describe(script="echo 'ifconfig: ioctl (SIOCDIFADDR): whatever' >&2; exit 1")
        assert_that(self.run_hook("down", "192.0.2.1")[0], equal_to(1))
        self.describe(script=f"echo em0: > {self.bin}/description; echo gone >&2; exit 1")
        assert_that(self.run_hook("down", "192.0.2.1"), equal_to((0, "")))

    def test_up_succeeds_if_the_address_already_exists(self) -> None:
        self.describe(script="echo 'ifconfig: ioctl (SIOCAIFADDR): File exists' >&2; exit 1")
        assert_that(self.run_hook("up", "192.0.2.1"), equal_to((0, "")))

    def test_permission_error_names_the_remedy(self) -> None:
        self.describe(script="echo 'ifconfig: ioctl (SIOCAIFADDR): permission denied' >&2; exit 1")
        status, errors = self.run_hook("up", "192.0.2.1")
        assert_that(status, equal_to(1))
        assert_that(errors, all_of(contains_string("run flip as root"), ONE_LINE))

    def test_failure_to_describe_an_existing_interface_fails_both_hooks(self) -> None:
        self.fake("echo 'ifconfig: socket: No buffer space available' >&2; exit 1")
        for event in ("down", "up"):
            status, errors = self.run_hook(event, "192.0.2.1")
            assert_that(status, equal_to(1))
            assert_that(errors, all_of(contains_string("No buffer space available"), ONE_LINE))

    def test_down_fails_if_the_interfaces_cannot_be_listed_either(self) -> None:
        def refuse() -> None:
            raise OSError("Cannot allocate memory")

        self.patch(socket, "if_nameindex", refuse)
        self.fake("exit 1")
        assert_that(self.run_hook("down", "192.0.2.1")[0], equal_to(1))

    def test_refused_removal_fails_if_its_result_cannot_be_checked(self) -> None:
        self.describe(script=f"rm {self.bin}/description; exit 1")
        assert_that(self.run_hook("down", "192.0.2.1")[0], equal_to(1))

    def test_missing_interface_fails_up_but_not_down(self) -> None:
        self.interfaces = [(1, "lo0")]
        self.fake("echo 'ifconfig: interface em0 does not exist' >&2; exit 1")
        status, errors = self.run_hook("up", "192.0.2.1")
        assert_that(status, equal_to(2))
        assert_that(errors, contains_string("no such interface: em0"))
        status, errors = self.run_hook("down", "192.0.2.1")
        assert_that(status, equal_to(0))
        assert_that(errors, contains_string("no such interface: em0"))

    def test_up_refuses_an_interface_that_is_down_or_without_carrier(self) -> None:
        """The address would be a black hole."""
        self.describe(FREEBSD.replace("<UP,", "<"))
        assert_that(self.run_hook("up", "192.0.2.1")[1], contains_string("em0 is down"))
        self.describe(FREEBSD.replace("status: active", "status: no carrier"))
        assert_that(self.run_hook("up", "192.0.2.1")[1], contains_string("no carrier"))

    def test_missing_ifconfig_is_reported_with_the_search_path(self) -> None:
        self.patch(os, "environ", {"PATH": str(self.bin)})
        status, errors = self.run_hook("up", "192.0.2.1")
        assert_that(status, equal_to(1))
        assert_that(errors, all_of(contains_string("ifconfig is neither on PATH nor"), ONE_LINE))

    def test_ifconfig_is_found_outside_path(self) -> None:
        """An ordinary user's PATH lacks /sbin."""
        self.fake("echo 'em0: flags=8843<UP>'")
        self.patch(os, "environ", {"PATH": "relative:"})
        self.patch(bsd, "FALLBACK_DIRECTORIES", ("/nonesuch", str(self.bin)))
        assert_that(self.run_hook("down", "192.0.2.3"), equal_to((0, "")))

    def test_down_succeeds_for_arguments_that_up_refuses(self) -> None:
        for datum, config in (
            ("billing", CONFIG),
            ("192.0.2.1", "{}"),
            ("192.0.2.1", '{"interface": "a b"}'),
            ("192.0.2.1", "{"),
        ):
            assert_that(self.run_hook("up", datum, config)[0], equal_to(2))
            status, errors = self.run_hook("down", datum, config)
            assert_that(status, equal_to(0))
            assert_that(errors, all_of(contains_string("never added"), ONE_LINE))
        assert_that(self.invocations(), equal_to([]))


class ScriptTests(SynchronousTestCase):
    """The executables themselves."""

    def test_scripts_find_their_modules_in_isolated_mode(self) -> None:
        for name, status in (("ip_up", 2), ("ip_down", 0)):
            done = subprocess.run(
                [sys.executable, "-IS", OWN / name, "x", "{}"],
                capture_output=True,
                text=True,
                cwd="/",
                env={},
                check=False,
            )
            assert_that(done.returncode, equal_to(status))
            assert_that(done.stderr, starts_with(f"{name}: data point 'x' is not an address"))

    def test_scripts_write_no_bytecode(self) -> None:
        """The installation may be on a frozen disk."""
        for name in ("ip_up", "ip_down", "_units"):
            program = (
                "import atexit, os, runpy, sys;"
                "os._exit = sys.exit;"
                "atexit.register(lambda: print(sys.dont_write_bytecode));"
                f"runpy.run_path({str(OWN / name)!r})"
            )
            command = [sys.executable, "-ISc", program]
            done = subprocess.run(command, capture_output=True, text=True, env={}, check=False)
            assert_that(done.stdout, equal_to("True\n"))

    def test_scripts_are_executable_and_have_a_shebang(self) -> None:
        for name in ("ip_up", "ip_down"):
            assert_that((OWN / name).read_text(), starts_with("#!/usr/bin/env -S python3.15 -IS\n"))
            assert_that(os.access(OWN / name, os.X_OK))

    def test_scripts_import_no_slow_modules(self) -> None:
        """They run once per address of a failover."""
        script = "import sys; import flip.hooks.command, flip.hooks.linux; print(*sys.modules)"
        done = subprocess.run(
            [sys.executable, "-SE", "-c", script],
            capture_output=True,
            text=True,
            cwd=OWN.parent.parent,
            check=True,
        )
        slow = {"twisted", "dataclasses", "inspect", "shutil", "asyncio", "logging"}
        slow |= {"subprocess", "ctypes"}
        assert_that(slow & set(done.stdout.split()), equal_to(set()))

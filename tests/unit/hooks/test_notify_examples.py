"""The examples in etc/notify call the right programs with the right arguments."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, empty, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import Event, EventDetails
from flip.monitoring.history.notify import variables
from flip.process.programs.hooks import find_hook
from tests.support.checkout import ROOT

ETC = ROOT / "etc"
DATA = ("192.0.2.1", "192.0.2.2")


class NotifyExampleTests(SynchronousTestCase):
    """Run as flip runs them, on the node "me", with fakes for the programs that they call."""

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.asked = self.directory / "asked"
        for name in ("vtysh", "conntrackd"):
            path = self.directory / name
            path.write_text(f'#!/bin/sh\n{{ printf "%s\\n" "$*"; cat; }} >> "{self.asked}"\n')
            path.chmod(0o700)

    def calls(
        self,
        name: str,
        kind: str,
        source: str | None,
        target: str | None,
        status: int = 0,
        error: str = "",
    ) -> list[str]:
        """Run an example for an event, and return the arguments and input of its calls."""
        self.asked.write_text("")
        event = Event(
            1.0, kind, "a sentence\nin two lines", 1, EventDetails("ip", DATA, source, target)
        )
        done = subprocess.run(
            find_hook(f"notify/{name}", base=ETC, hook_dir=None, path="").argv,
            env={
                "PATH": f"{self.directory}:{os.environ['PATH']}",
                "XDG_RUNTIME_DIR": str(self.directory),
                **variables(event, "me", 0),
            },
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        assert_that((done.returncode, done.stderr), equal_to((status, error)))
        return self.asked.read_text().splitlines()

    def test_examples_ignore_unrelated_events(self) -> None:
        for name in ("bgp_route", "conntrackd"):
            for kind in ("taken", "released", "gave-up"):
                assert_that(self.calls(name, kind, "flip1", "flip2"), empty())

    def test_one_failed_address_does_not_stop_the_others(self) -> None:
        """The exit status still reports the failure."""
        fails = f'case "$*" in *{DATA[0]}*) exit 1;; esac; echo "$*" >> "{self.asked}"'
        (self.directory / "vtysh").write_text(f"#!/bin/sh\n{fails}\n")
        (call,) = self.calls("bgp_route", "acquire", None, None, status=1)
        assert_that(call, contains_string(DATA[1]))

    def test_bgp_route_announces_and_withdraws_with_the_addresses(self) -> None:
        ours = self.calls("bgp_route", "taken", None, "me")
        assert_that([line.split(" -c ")[-1] for line in ours], equal_to(NETWORKS))
        gone = [f"no {line}" for line in NETWORKS]
        for kind, target in (("taken", "flip1"), ("released", None)):
            lines = self.calls("bgp_route", kind, "me", target)
            assert_that([line.split(" -c ")[-1] for line in lines], equal_to(gone))

    def test_conntrackd_keeps_its_cache_for_the_retry_if_the_commit_fails(self) -> None:
        (self.directory / "conntrackd").write_text(
            f'#!/bin/sh\necho "$1" >> "{self.asked}"\n[ "$1" != -c ]\n'
        )
        assert_that(self.calls("conntrackd", "taken", "flip1", "me", status=1), equal_to(["-c"]))

    def check_bgp(self, *shown: str, status: int = 0, error: str = "") -> list[str]:
        """Run the health check while FRR shows some lines, and return its changes."""
        text = "\n  ".join(["router bgp 65001", *shown])
        (self.directory / "vtysh").write_text(
            f'#!/bin/sh\nif [ $1 = -d ]; then echo "{text}"; else echo "$8" >> "{self.asked}"; fi'
        )
        return self.calls("bgp_route", "check", None, None, status, error)

    def test_bgp_check_restores_only_the_missing_routes(self) -> None:
        self.calls("bgp_route", "acquire", None, None)
        assert_that(self.check_bgp(NETWORKS[0], SESSION), equal_to(NETWORKS[1:]))

    def test_bgp_check_withdraws_a_saved_route_and_restores_no_released_one(self) -> None:
        self.calls("bgp_route", "acquire", None, None)
        (self.directory / "vtysh").write_text("#!/bin/sh\nexit 1\n")
        self.calls("bgp_route", "release", None, None, status=1)
        assert_that(self.check_bgp(NETWORKS[0], SESSION), equal_to([f"no {NETWORKS[0]}"]))

    def test_bgp_check_leaves_other_routes_alone(self) -> None:
        assert_that(self.check_bgp(*NETWORKS, SESSION), empty())

    def test_bgp_check_fails_without_a_session(self) -> None:
        self.check_bgp("BGP state = Active", status=1, error="FRR has no established BGP session\n")

    def test_bgp_route_holds_its_lock_while_it_calls_frr(self) -> None:
        lock = self.directory / "flip" / "bgp_route-me" / ".lock"
        (self.directory / "vtysh").write_text(f'#!/bin/sh\n! flock -n "{lock}" true\n')
        self.calls("bgp_route", "acquire", None, None)

    def test_only_the_bgp_check_needs_the_runtime_directory(self) -> None:
        (self.directory / "flip").touch()
        assert_that(self.calls("bgp_route", "acquire", None, None), has_length(2))
        records = self.directory / "flip" / "bgp_route-me"
        error = f"cannot write to {records} or lock it, so routes cannot be restored\n"
        self.check_bgp(SESSION, status=1, error=error)

    def test_conntrackd_commits_on_the_new_owner_and_resyncs_on_the_old(self) -> None:
        assert_that(
            self.calls("conntrackd", "taken", "flip1", "me"), equal_to(["-c", "-f", "-R", "-B"])
        )
        assert_that(self.calls("conntrackd", "taken", "me", "flip1"), equal_to(["-t", "-n"]))


NETWORKS = [f"network {address}/32" for address in DATA]
SESSION = "BGP state = Established, up for 00:00:05"

"""Tests for `flip.cli.demo.workspace`: directories, hooks and configurations."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from hamcrest import assert_that, calling, contains_string, empty, equal_to, is_, raises
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo import workspace
from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import HOOKS, Workspace
from flip.config import load
from flip.errors import DemoFailed


class WorkspaceTests(SynchronousTestCase):
    """The contents of the demo's directory."""

    def setUp(self) -> None:
        self.base = Path(tempfile.mkdtemp(prefix="it's here "))
        self.addCleanup(shutil.rmtree, self.base)
        self.patch(workspace, "_candidate_directories", lambda: iter((str(self.base),)))
        self.place = Workspace.make()

    def hook(self, name: str, node: str, datum: str) -> None:
        event = "alive" if name == "ip_up" else "down"
        environ = {**os.environ, "FLIP_NODE": node, "FLIP_EVENT": event}
        subprocess.run([self.place.root / "hooks" / name, datum, "{}"], env=environ, check=True)

    def test_hooks_create_and_remove_files_and_record_their_times(self) -> None:
        self.hook("ip_up", "flip", "192.168.0.1")
        assert_that(self.place.files("flip"), equal_to({"192.168.0.1"}))
        assert_that(self.place.files("flip1"), empty())
        self.hook("ip_down", "flip", "192.168.0.1")
        self.hook("ip_down", "flip", "192.168.0.1")
        assert_that(self.place.files("flip"), empty())
        runs = self.place.runs()
        assert_that([run.event for run in runs], equal_to(["alive", "down", "down"]))
        assert_that({run.node for run in runs}, equal_to({"flip"}))
        times = [time for run in runs for time in (run.began, run.ended)]
        assert_that(times, equal_to(sorted(times)))

    def test_hooks_record_times_when_date_has_no_nanoseconds(self) -> None:
        date = self.base / "date"
        date.write_text("#!/bin/sh\necho 1700000000N\n")
        date.chmod(0o700)
        self.patch(os, "environ", {**os.environ, "PATH": f"{self.base}:{os.environ['PATH']}"})
        self.place = Workspace.make()
        self.hook("ip_up", "flip", "a")
        (run,) = self.place.runs()
        assert_that(run.ended - run.began > 1000)
        assert_that(len(str(run.began)), equal_to(19))

    def test_each_node_gets_a_valid_configuration_with_its_own_ports(self) -> None:
        for number, id in enumerate(IDS):
            ports = {other: 20000 + 10 * number + at for at, other in enumerate(IDS)}
            config = load(self.place.configure(id, ports), environ={})
            assert_that(config.id, equal_to(id))
            found = {server.id: server.port for server in config.servers.values()}
            assert_that(found, equal_to(ports))
            assert_that(config.control, equal_to(self.place.control(id)))
            assert_that(str(config.state_dir), contains_string(str(self.place.root / id)))

    def test_all_node_configurations_have_the_same_digest(self) -> None:
        ports = {id: 20000 + at for at, id in enumerate(IDS)}
        others = {id: 30000 + at for at, id in enumerate(IDS)}
        one = load(self.place.configure("flip", ports), environ={})
        two = load(self.place.configure("flip1", others), environ={})
        assert_that(one.digest, equal_to(two.digest))

    def test_configuration_names_only_the_demo_hooks(self) -> None:
        """Any other hook could modify the host."""
        config = load(self.place.configure("flip", {}), environ={})
        system = config.systems["ip"]
        for hook, name in zip((system.alive, system.down), HOOKS, strict=True):
            assert_that(Path(hook), equal_to(self.place.root / "hooks" / name))

    def test_last_lines_returns_the_log_tail_or_nothing(self) -> None:
        assert_that(self.place.last_lines("flip"), empty())
        self.place.log("flip").write_text("".join(f"line {n}\n" for n in range(100)))
        assert_that(self.place.last_lines("flip")[-1], equal_to("line 99"))
        assert_that(len(self.place.last_lines("flip")), equal_to(workspace.LAST_LINES))

    def test_traceback_in_a_log_is_detected(self) -> None:
        self.place.log("flip").write_text("2026 [-] all is well\n")
        assert_that(self.place.has_traceback("flip"), is_(False))
        with self.place.log("flip").open("a") as log:
            log.write("2026 [x#critical] oh\n\tTraceback (most recent call last):\n")
        assert_that(self.place.has_traceback("flip"), is_(True))

    def test_remove_leaves_nothing_behind(self) -> None:
        self.place.remove()
        assert_that(list(self.base.iterdir()), empty())


class ChoiceTests(SynchronousTestCase):
    """The choice of the parent directory."""

    def setUp(self) -> None:
        self.good = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.good)

    def make(self, *places: str | Path) -> Workspace:
        self.patch(workspace, "_candidate_directories", lambda: map(str, places))
        return Workspace.make()

    def assert_skipped(self, bad: Path) -> None:
        """Assert that the next directory is used, and that nothing is left in this one."""
        assert_that(self.make(bad, self.good).root.parent, equal_to(self.good))
        if bad.exists():
            assert_that(list(bad.iterdir()), empty())

    def test_missing_directory_is_skipped(self) -> None:
        self.assert_skipped(self.good / "missing")

    def test_directory_too_long_in_bytes_for_a_socket_is_skipped(self) -> None:
        bad = self.good / ("\u00fc" * 40)
        bad.mkdir()
        self.addCleanup(shutil.rmtree, bad)
        self.assert_skipped(bad)

    def test_directory_with_an_id_placeholder_is_skipped(self) -> None:
        bad = self.good / "{id}"
        bad.mkdir()
        self.addCleanup(shutil.rmtree, bad)
        self.assert_skipped(bad)

    def test_noexec_directory_is_skipped(self) -> None:
        bad = self.good / "noexec"
        bad.mkdir()
        self.addCleanup(shutil.rmtree, bad)
        real = os.access
        self.patch(os, "access", lambda path, mode: str(bad) not in str(path) and real(path, mode))
        self.assert_skipped(bad)

    def test_error_lists_the_directories_tried_and_the_remedy(self) -> None:
        missing = self.good / "missing"
        words = f"{missing}: No such file or directory.*TMPDIR"
        assert_that(calling(self.make).with_args(missing), raises(DemoFailed, words))

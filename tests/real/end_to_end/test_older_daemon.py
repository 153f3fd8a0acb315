"""This version's commands address a node of an earlier release, as they do after pip."""

import subprocess
from contextlib import redirect_stdout
from io import StringIO
from signal import SIGTERM

from hamcrest import assert_that, contains_string, equal_to, not_, starts_with

from flip.cli.demo.scenario import ALL_ACTIVE, DATA, IDS, SYSTEM
from flip.cli.demo.workspace import TRACEBACK
from flip.control import stop_command
from tests.real.end_to_end.release_case import ReleaseTestCase
from tests.real.end_to_end.releases import LAST_RELEASE
from tests.support.checkout import ROOT
from tests.support.launcher import BIN
from tests.support.marks import first_tier

MARKS = [first_tier]


class OlderDaemonTests(ReleaseTestCase):
    """All nodes run the earlier release."""

    def start_cluster(self, release):
        self.release = release
        self.prepare(self.cluster())
        for id in IDS:
            self.start(id, old=True)
        self.nodes.await_row(ALL_ACTIVE)

    def test_commands_work_with_the_oldest_supported_release(self):
        self.start_cluster(LAST_RELEASE)
        for line in (
            "status --verbose",
            f"status {DATA[0]}",
            f"status {SYSTEM}",
            "events",
            "config",
            f"diff {self.path}",
            f"move {DATA[0]} flip1",
            "revert --yes",
            f"disable {SYSTEM} --yes",
            f"enable {SYSTEM} --yes",
            "config --history",
            "config --save --dry-run",
            "invite flip2 --yes",
            "drain --wait",
            "undrain",
        ):
            self.flip("flip", *line.split())
        assert_that(self.flip("flip", "health"), starts_with("FLIP OK"))

    def test_commands_refuse_0_4_0(self):
        self.start_cluster("278fbab9")
        control = str(self.nodes.root / "flip" / "control")
        for command, code in (("status", 1), ("health", 3), ("drain", 1), ("config", 1)):
            done = subprocess.run(
                [BIN / "flip", command, "--socket", control],
                env={"PYTHONPATH": str(ROOT)},
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                check=False,
            )
            assert_that(done.returncode, equal_to(code), done.stdout)
            assert_that(done.stdout, contains_string("Upgrade all nodes to 0.5.0 first"))
            assert_that(done.stdout, not_(contains_string(TRACEBACK)))

    def test_stop_command_lets_a_node_without_that_request_stop(self):
        """flip-handover.service runs it before the node gets its signal."""
        self.start_cluster("e2217122")  # 0.3.0
        systemd = {
            "show": ["ActiveState=active", "MainPID=7"],
            "list-jobs": ["1 unit stop waiting"],
        }
        self.patch(stop_command, "_systemctl", lambda verb, *arguments: systemd[verb])
        self.patch(stop_command, "control_socket", {7: self.nodes.root / "flip" / "control"}.get)
        with redirect_stdout(StringIO()) as output:
            stop_command.main("unit")
        assert_that(output.getvalue(), starts_with("handover before the stop: failed: "))
        self.nodes.nodes["flip"].send(SIGTERM)
        assert_that(self.nodes.nodes["flip"].wait(10), equal_to(-SIGTERM))

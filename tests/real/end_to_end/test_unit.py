"""The systemd units in etc/."""

from __future__ import annotations

import configparser
import json
import shlex
import subprocess
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_entries
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.messages import RESTART_GRACE
from flip.config.settings import USUAL
from flip.errors import BAD_CONFIGURATION
from flip.monitoring.reports.systemd_reporter import INTERVAL, STARTUP_LIMIT
from flip.tap import Options
from tests.support.checkout import ROOT
from tests.support.launcher import BIN
from tests.support.required import require

UNIT = ROOT / "etc" / "flip@.service"
RULE = UNIT.parent / "polkit" / "50-flip.rules"
STOP_LIMIT = 10  # seconds; the documented limit


class UnitTests(SynchronousTestCase):
    """The unit's settings agree with flip's behaviour."""

    unit = UNIT
    node_id = "%i"

    def setUp(self) -> None:
        parser = configparser.ConfigParser(interpolation=None, strict=False)
        parser.optionxform = str  # type: ignore[assignment,method-assign]
        parser.read(self.unit)
        self.service = dict(parser["Service"])

    def test_unit_runs_twistd_in_the_foreground_with_valid_options(self) -> None:
        args = shlex.split(self.service["ExecStart"])
        assert_that(args[1:4], equal_to(["--nodaemon", "--pidfile=", "flip"]))
        options = Options()
        options.parseOptions(args[4:])
        assert_that(options, has_entries(config="/etc/flip/flip.json", id=self.node_id))

    def test_stop_signals_only_the_daemon_and_bad_configuration_is_final(self) -> None:
        """Any other KillMode would kill the guard together with the daemon."""
        assert_that(self.service, has_entries(KillMode="process", Restart="on-failure"))
        assert_that(self.service["RestartPreventExitStatus"], equal_to(str(BAD_CONFIGURATION)))
        self.assertGreater(int(self.service["TimeoutStopSec"]), STOP_LIMIT)

    def test_systemd_timeouts_exceed_those_of_flip(self) -> None:
        """The watchdog uses SIGKILL, which also ends a stopped process."""
        assert_that(self.service, has_entries(Type="notify", WatchdogSignal="SIGKILL"))
        self.assertGreater(int(self.service["TimeoutStartSec"]), STARTUP_LIMIT)
        self.assertGreater(int(self.service["WatchdogSec"]), RESTART_GRACE + INTERVAL)

    def test_unit_permits_realtime_without_imposing_it(self) -> None:
        assert_that(int(self.service["LimitRTPRIO"]), equal_to(USUAL))
        self.assertNotIn("CPUSchedulingPolicy", self.service)

    def test_systemd_analyze_verify_accepts_the_unit(self) -> None:
        require("systemd-analyze")
        directory = Path(self.mktemp())
        directory.mkdir()
        copy = directory / self.unit.name.replace("@", "@node")
        text = self.unit.read_text()
        # This host has a different installation path, and may lack the user.
        for shipped, local in (
            ("/opt/flip/bin/", f"{BIN}/"),
            ("User=flip", "User=root"),
        ):
            assert_that(text, contains_string(shipped))
            text = text.replace(shipped, local)
        copy.write_text(text)
        verified = subprocess.run(
            ["systemd-analyze", "verify", str(copy.resolve())],
            capture_output=True,
            text=True,
            check=False,
        )
        assert_that((verified.returncode, verified.stdout + verified.stderr), equal_to((0, "")))


class SandboxedUnitTests(UnitTests):
    """The same for the unit without an instance name."""

    unit = UNIT.with_name("flip.service")
    node_id = None

    def test_exposure_is_rated_at_most_2_5(self) -> None:
        require("systemd-analyze")
        args = ["systemd-analyze", "security", "--offline=true", "--threshold=25", str(self.unit)]
        rated = subprocess.run(args, capture_output=True, text=True, check=False)
        assert_that(rated.returncode, equal_to(0), rated.stdout + rated.stderr)


class RuleTests(SynchronousTestCase):
    """The polkit rule for the unit's user."""

    def test_only_flip_may_start_and_stop_only_the_listed_templates(self) -> None:
        require("node")
        requests = [
            ("flip", "manage-units", "worker@emea-1.service", "start"),
            ("flip", "manage-units", "worker@emea-1.service", "stop"),
            ("flip", "manage-units", "worker@a.service", "kill"),
            ("flip", "manage-units", "ssh.service", "stop"),
            ("flip", "manage-units", "other@a.service", "start"),
            ("flip", "manage-units", "worker@a.service/../ssh.service", "stop"),
            ("flip", "manage-unit-files", None, None),
            ("nobody", "manage-units", "worker@a.service", "start"),
        ]
        script = "\n".join((
            "let rule; const polkit = {Result: {YES: 1, NOT_HANDLED: 0}, addRule: f => rule = f};",
            RULE.read_text(),
            f"const found = {json.dumps(requests)}.map(([user, id, unit, verb]) => rule(",
            "  {id: 'org.freedesktop.systemd1.' + id, lookup: name => ({unit, verb})[name]},",
            "  {user}));",
            "console.log(JSON.stringify(found));",
        ))  # fmt: skip
        run = subprocess.run(
            ["node", "-"], input=script, capture_output=True, text=True, check=True
        )
        assert_that(json.loads(run.stdout), equal_to([1, 1, 0, 0, 0, 0, 0, 0]))

"""The systemd units in etc/."""

from __future__ import annotations

import configparser
import json
import shlex
import subprocess
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_entries
from twisted.trial.unittest import SynchronousTestCase

from flip.config.sections.realtime import USUAL
from flip.monitoring.systemd_reporter import INTERVAL, STARTUP_LIMIT
from flip.tap import BAD_CONFIGURATION, Options
from flip.wire.messages import RESTART_GRACE
from tests.end_to_end.processes import BIN
from tests.required import require

UNIT = Path(__file__).parents[2] / "etc" / "flip@.service"
RULE = UNIT.parent / "polkit" / "50-flip.rules"
STOP_LIMIT = 10  # seconds: what flip promises


class UnitTests(SynchronousTestCase):
    """What the unit says is what flip does."""

    unit = UNIT
    node_id = "%i"

    def setUp(self) -> None:
        parser = configparser.ConfigParser(interpolation=None, strict=False)
        parser.optionxform = str  # type: ignore[assignment,method-assign]
        parser.read(self.unit)
        self.service = dict(parser["Service"])

    def test_command(self) -> None:
        """twistd in the foreground, and options that ``twistd flip`` has."""
        words = shlex.split(self.service["ExecStart"])
        assert_that(words[1:4], equal_to(["--nodaemon", "--pidfile=", "flip"]))
        options = Options()
        options.parseOptions(words[4:])
        assert_that(options, has_entries(config="/etc/flip/flip.json", id=self.node_id))

    def test_end(self) -> None:
        """Only the daemon gets SIGTERM, and time enough; a wrong configuration is final.

        Any other KillMode would kill the guard together with the daemon.
        """
        assert_that(self.service, has_entries(KillMode="process", Restart="on-failure"))
        assert_that(self.service["RestartPreventExitStatus"], equal_to(str(BAD_CONFIGURATION)))
        self.assertGreater(int(self.service["TimeoutStopSec"]), STOP_LIMIT)

    def test_notify(self) -> None:
        """systemd outwaits flip's own limits, and its watchdog also ends a stopped process."""
        assert_that(self.service, has_entries(Type="notify", WatchdogSignal="SIGKILL"))
        self.assertGreater(int(self.service["TimeoutStartSec"]), STARTUP_LIMIT)
        self.assertGreater(int(self.service["WatchdogSec"]), RESTART_GRACE + INTERVAL)

    def test_realtime(self) -> None:
        """`"realtime": true` is permitted by it, and children are not real-time by it."""
        assert_that(int(self.service["LimitRTPRIO"]), equal_to(USUAL))
        self.assertNotIn("CPUSchedulingPolicy", self.service)

    def test_verified(self) -> None:
        """systemd has nothing to say against it."""
        require("systemd-analyze")
        directory = Path(self.mktemp())
        directory.mkdir()
        copy = directory / self.unit.name.replace("@", "@node")
        text = self.unit.read_text()
        # This host has them somewhere else, and maybe no such user.
        for ours, here in (
            ("/opt/flip/bin/", f"{BIN}/"),
            ("User=flip", "User=root"),
        ):
            assert_that(text, contains_string(ours))
            text = text.replace(ours, here)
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

    def test_exposure(self) -> None:
        """systemd rates its exposure at 2.5 or better."""
        require("systemd-analyze")
        words = ["systemd-analyze", "security", "--offline=true", "--threshold=25", str(self.unit)]
        rated = subprocess.run(words, capture_output=True, text=True, check=False)
        assert_that(rated.returncode, equal_to(0), rated.stdout + rated.stderr)


class RuleTests(SynchronousTestCase):
    """What polkit lets the unit's user do."""

    def test_rule(self) -> None:
        """It may start and stop the instances of the named templates, and nobody else may more."""
        require("node")
        asked = [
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
            f"const found = {json.dumps(asked)}.map(([user, id, unit, verb]) => rule(",
            "  {id: 'org.freedesktop.systemd1.' + id, lookup: name => ({unit, verb})[name]},",
            "  {user}));",
            "console.log(JSON.stringify(found));",
        ))  # fmt: skip
        run = subprocess.run(
            ["node", "-"], input=script, capture_output=True, text=True, check=True
        )
        assert_that(json.loads(run.stdout), equal_to([1, 1, 0, 0, 0, 0, 0, 0]))

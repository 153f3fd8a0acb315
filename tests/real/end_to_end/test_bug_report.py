"""The commands of the bug report template, on a real node whose configuration has secrets."""

import json
import os
import re
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, empty
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.cluster import environment
from tests.support.checkout import ROOT
from tests.support.launcher import BIN, Process, node_command
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

TEMPLATE = ROOT / ".github/ISSUE_TEMPLATE/bug_report.md"
SECRET = "Zq7xK"  # part of every secret


def configuration(port, closed_port, secret):
    """Return a node whose hook and checks all fail, so that it has a reason to describe them."""
    failing = ["/bin/false", f"--password={secret}-argument"]
    checks = [
        {"name": "run", "run": failing},
        {
            "name": "http",
            "http": f"http://127.0.0.1:{closed_port}/{secret}-path?token={secret}-query",
        },
        {"name": "tcp", "tcp": f"127.0.0.1:{closed_port}", "send": f"AUTH {secret}-send\r\n"},
        {"name": "host", "tcp": f"{secret}@127.0.0.1:{closed_port}"},
        {"name": "tls", "http": f"https://127.0.0.1;{secret}/", "verify": False},
    ]
    hooks = {"type": "failover", "alive": failing, "down": "/bin/true"}
    systems = {
        "hooked": {**hooks, "data": ["job"], "config": {"password": f"{secret}-config"}},
        "checked": {**hooks, "data": ["task"], "check": checks},
    }
    return {
        "id": "only",
        "key": f"{SECRET}-is-the-passphrase-of-this-cluster",
        "state_dir": "state",
        "control": "control.sock",
        "servers": {"only": {"ip": "127.0.0.1", "port": port, "systems": [*systems]}},
        "cluster": {"system": systems},
    }


class BugReportTests(SynchronousTestCase):
    """Users post this output in public."""

    def setUp(self):
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        self.file = self.directory / "flip.json"
        self.ports = free_ports("127.0.0.1", 2)
        self.write(f"{SECRET}-old")
        self.start("first.log")

    def start(self, log_name):
        self.node = node = Process(node_command(self.file), self.directory / log_name)
        self.addCleanup(node.close)
        wait_until(lambda: re.search("job.*status 1", node.log.read_text()), "the hook fails")

    def write(self, secret):
        self.file.write_text(json.dumps(configuration(*self.ports, secret)))

    def output(self, command, status=0):
        """Run a command for this test's node, and return all that it prints."""
        program, *words = command.split()
        if words != ["version"]:
            words += ["--socket", self.directory / "control.sock"]
        result = subprocess.run(
            [BIN / program, *words], env=environment(os.environ), capture_output=True, text=True
        )
        printed = result.stdout + result.stderr
        assert result.returncode == status, printed
        return printed

    def report(self):
        """Return the output of the template's commands, and the log."""
        commands = re.findall(r"(?m)^flip .*", TEMPLATE.read_text().split("```")[1])
        return "".join(self.output(command) for command in commands) + self.node.log.read_text()

    def test_failures_and_a_change_of_secrets_disclose_none(self):
        self.write(f"{SECRET}-new")
        self.output("flip reload")
        url = f"http://127.0.0.1:{self.ports[1]}/...: "
        wait_until(lambda: url in self.output("flip status --json"), "the check fails")
        report = self.report()
        assert_that(re.findall(f".*{SECRET}.*", report), empty())
        assert_that(re.findall(".*(?:Traceback|installation).*", report), empty())
        for evidence in (url, "config.password", "status 1"):
            assert_that(report, contains_string(evidence))

    def test_rejected_file_discloses_no_line_and_no_value(self):
        valid = self.file.read_text()
        password_in_url = valid.replace("://", f"://user:{SECRET}@")
        missing_colon = valid.replace('"key":', '"key"')
        broken_config = valid.replace('"password":', '"password"')
        misplaced_value = valid.replace('"failover"', f'"{SECRET}"')
        command_line = valid.replace("/bin/true", f"/bin/true -p{SECRET}")
        for text in (password_in_url, missing_colon, broken_config, misplaced_value, command_line):
            self.file.write_text(text)
            self.output("flip reload", status=1)
            assert_that(re.findall(f".*{SECRET}.*", self.report()), empty())

    def test_key_in_place_of_its_path_is_not_disclosed(self):
        self.write(f"{SECRET}-new")
        self.output("flip reload")  # only a node with a revision checks its key file
        valid = self.file.read_text()
        self.file.write_text(valid.replace('"key":', '"key_file":'))
        self.output("flip reload", status=1)
        wait_until(lambda: "key-outdated" in self.output("flip status --json"), "the alarm")
        assert_that(re.findall(f".*{SECRET}.*", self.report()), empty())

        self.node.close()
        self.start("second.log")
        assert_that(re.findall(f".*{SECRET}.*", self.report()), empty())
        self.file.write_text(valid)
        self.output("flip reload")
        assert_that(re.findall(f".*{SECRET}.*", self.report()), empty())

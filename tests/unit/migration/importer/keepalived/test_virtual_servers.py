"""A virtual server whose script stops keepalived is reported as a health check."""

from pathlib import Path

from hamcrest import assert_that, contains_string, not_

from tests.unit.migration.importer.case import ConversionCase, instance

REAL = "virtual_server 192.0.2.10 80 {;real_server 192.0.2.1 3306 {;%s;};}"


class VirtualServerTests(ConversionCase):
    def script(self, command):
        path = Path(self.mktemp()).absolute()
        path.write_text(f"#!/bin/sh\n{command}\n")
        path.chmod(0o755)
        return path

    def test_script_that_stops_keepalived_calls_for_a_check(self):
        script = self.script("systemctl stop keepalived")
        for block, port in (
            (REAL % f"notify_down {script}", "3306"),
            (REAL % f"notify_down {script};TCP_CHECK {{;connect_port 3307;}}", "3307"),
            (REAL % 'notify_down "pkill keepalived"', "3306"),
            (REAL % f"MISC_CHECK {{;misc_path {script};}}", "3306"),
            (f"virtual_server 192.0.2.10 80 {{;quorum_down {script};}}", "80"),
            (f"virtual_server fwmark 1 {{;quorum_down {script};}}", "PORT"),
        ):
            self.convert(instance() + block)
            self.assert_reported("This script stops keepalived", f'"127.0.0.1:{port}"')

    def test_unreadable_script_may_be_a_check(self):
        self.convert(instance() + REAL % "notify_down /nowhere/mysql.sh")
        self.assert_reported("Possible health checks in virtual servers")

    def test_other_scripts_are_not_reported(self):
        for command in (self.script("logger stopping keepalived"), ""):
            self.convert(instance() + REAL % f"notify_down {command}")
            assert_that(self.report, not_(contains_string("checks in virtual servers")))

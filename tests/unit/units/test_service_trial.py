"""Testing a file as the service would run it, and the warnings of `flip check` about that."""

import json
import os
import pwd
import subprocess
import sys
from pathlib import Path
from subprocess import CompletedProcess

import msgspec
from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, has_item
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from flip.config import Problem, load
from flip.errors import SystemdUnavailable
from flip.node import service_check
from flip.units import clone
from flip.units.service_trial import CHECK_LIMIT, FailedCheck, ServiceTrial, own_user, try_service
from tests.support.required import require
from tests.unit.cli.case import CommandCase
from tests.unit.units.fake import FakeSystemd


class ServiceTrialCase(CommandCase):
    def setUp(self):
        super().setUp()
        self.path = self.path.absolute()
        self.system = {"type": "failover", "data": ["x"], "alive": "true", "down": "true"}
        servers = {
            f"web{n}": {"ip": ip, "systems": ["db"]}
            for n, ip in enumerate(("127.0.0.1", "198.51.100.2", "198.51.100.3"), 1)
        }
        self.description = {"id": "web1", "key": "0123456789abcdefghij", "servers": servers}
        self.description |= {"state_dir": "state", "control": "/tmp/flip-trial.sock"}
        self.description["cluster"] = {"system": {"db": self.system}}


class ProgramTests(ServiceTrialCase):
    """`flip.node.service_check`."""

    def test_failed_checks_and_missing_permissions_are_reported(self):
        self.description["state_dir"] = "/dev/null/state"
        self.system["check"] = [
            {"name": "good", "run": ["true"], "timeout": 50000, "interval": 50000},
            {"name": "bad", "run": ["sh", "-c", "echo denied; exit 4"], "penalty": 1},
            {"name": "link", "link": "nonexistent0"},
        ]
        found = try_service(None, Path(self.write()))
        assert_that([one.place for one in found.problems], equal_to(["state_dir"]))
        assert_that([one[:2] for one in found.failures], equal_to([("db", "bad"), ("db", "link")]))
        assert_that(found.user, equal_to(own_user()))

    def test_check_that_hides_the_complaint_of_sudo_gets_the_cause(self):
        require("setpriv")
        self.system["check"] = {"run": ["sh", "-c", "sudo -n false 2>/dev/null"]}
        program = [sys.executable, "-m", "flip.node.service_check", self.write()]
        printed = subprocess.check_output(["setpriv", "--no-new-privs", *program], text=True)
        assert_that(printed, contains_string("denies sudo"))

    def test_file_that_cannot_be_loaded_is_a_problem(self):
        self.system["alive"] = "/nonexistent/hook"
        examined = service_check.examine(Clock(), self.write(), None)
        (problem,) = self.successResultOf(Deferred.fromCoroutine(examined)).problems
        assert_that(problem.message, contains_string("/nonexistent/hook"))

    def test_alert_program_that_the_service_cannot_see_is_reported(self):
        self.description["alert"] = {"run": "/nonexistent/page"}
        examined = service_check.examine(Clock(), self.write(), None)
        found = self.successResultOf(Deferred.fromCoroutine(examined))
        assert_that([problem.place for problem in found.problems], equal_to(["alert.run"]))
        assert_that(found.obstacles, empty())

    def test_problem_of_the_whole_file_names_the_file(self):
        examined = service_check.examine(Clock(), str(self.path), None)
        (problem,) = self.successResultOf(Deferred.fromCoroutine(examined)).problems
        assert_that(str(problem), contains_string(f"{self.path}: no such file"))

    def test_check_with_a_long_timeout_is_cut_short_and_a_role_check_is_left_out(self):
        class Hanging:
            def probe(self, system, name):
                return Deferred()

        role = {"name": "primary", "run": ["true"], "role": True}
        self.system["check"] = [{"name": "slow", "run": ["true"]}, role]
        clock = Clock()
        checking = service_check.failed_checks(load(self.write()), Hanging(), clock)
        result = Deferred.fromCoroutine(checking)
        clock.advance(CHECK_LIMIT)
        assert_that([one.name for one in self.successResultOf(result)], equal_to(["slow"]))


class CheckCommandTests(ServiceTrialCase):
    """`flip check` on a host with systemd."""

    def setUp(self):
        super().setUp()
        self.systemd = FakeSystemd(self, uid=0)
        self.install("flip.service")
        self.found = ServiceTrial((), (FailedCheck("db", "", "denied"),), "flip")
        self.runs = []
        self.patch(clone, "run_in_clone", self.run_in_clone)

    def install(self, unit, twistd="/nonexistent/twistd", file=None, **properties):
        argv = f"{twistd} --nodaemon --pidfile= flip --config {file or self.path}"
        start = f"{{ path={twistd} ; argv[]={argv} ; ignore_errors=no }}"
        self.systemd.install(unit, ExecStart=start, **{"User": "flip"} | properties)

    def run_in_clone(self, systemd, service, command, timeout):
        self.runs.append((service.name, command[0], *command[4:]))
        if isinstance(self.found, Exception):
            raise self.found
        if isinstance(self.found, str):
            return CompletedProcess(command, 1, "", self.found)
        return CompletedProcess(command, 0, msgspec.json.encode(self.found).decode(), "")

    def warnings(self, *options):
        self.out.seek(0)
        self.out.truncate()
        assert_that(self.flip("check", "--json", "-c", self.write(), *options), equal_to(0))
        answer = json.loads(self.out.getvalue())
        return [str(Problem(**one)) for one in answer["warnings"] if ".service" in one["message"]]

    def test_check_that_fails_in_the_service_is_a_warning(self):
        expected = "cluster.system.db.check: in flip.service (user flip), the check fails: denied"
        assert_that(self.warnings(), equal_to([expected]))
        assert_that(self.runs, equal_to([("flip.service", sys.executable, str(self.path))]))

    def test_file_that_the_service_cannot_read_is_a_warning(self):
        self.found = ServiceTrial((Problem("", "cannot be read"),), (), "flip")
        assert_that(self.warnings(), equal_to(["in flip.service (user flip): cannot be read"]))

    def test_problem_that_root_has_too_is_reported_once(self):
        self.description["state_dir"] = "/dev/null/state"
        problem = Problem("state_dir", "cannot be used: /dev/null is not a directory")
        self.found = ServiceTrial((problem,), (), "flip")
        assert_that(self.warnings(), empty())

    def test_instance_is_tested_if_it_is_enabled(self):
        self.install("flip@web1.service", UnitFileState="enabled")
        self.warnings()
        expected = ("flip@web1.service", sys.executable, str(self.path), "web1")
        assert_that(self.runs, equal_to([expected]))

    def test_python_is_that_of_the_service(self):
        python = self.path.with_name("python3")
        python.touch()
        self.install("flip.service", python.with_name("twistd"))
        self.warnings()
        assert_that(self.runs[0][1], equal_to(str(python)))

    def test_file_that_the_service_does_not_use_is_not_tested(self):
        self.install("flip.service", file=f"{self.path}.old")
        assert_that((self.warnings(), self.runs), equal_to(([], [])))

    def test_node_of_a_different_host_is_not_tested(self):
        assert_that((self.warnings("--id", "web2"), self.runs), equal_to(([], [])))

    def test_only_root_tests_the_service(self):
        self.systemd = FakeSystemd(self, uid=1000)
        self.install("flip.service")
        assert_that((self.warnings(), self.runs), equal_to(([], [])))

    def test_host_without_systemd_gets_no_warning(self):
        self.systemd.break_down()
        assert_that(self.warnings(), empty())

    def test_clone_that_cannot_start_is_a_warning(self):
        self.found = SystemdUnavailable("timed out")
        assert_that(self.warnings(), equal_to(["cannot be tested as flip.service: timed out"]))

    def test_crash_of_the_program_is_not_a_success(self):
        self.found = "Traceback\nImportError: msgspec\n"
        assert_that(self.warnings(), contains_exactly(contains_string("ImportError: msgspec")))

    def test_service_is_not_cloned_while_it_still_runs_as_a_former_user(self):
        for user in ("4242", "daemon"):
            self.install("flip.service", User=user, MainPID=os.getpid())
            assert_that(self.warnings(), contains_exactly(contains_string("systemctl restart")))
        assert_that(self.runs, empty())

    def test_running_service_is_cloned_if_its_user_is_unchanged(self):
        for user in (os.getuid(), pwd.getpwuid(os.getuid()).pw_name):
            self.install("flip.service", User=user, MainPID=os.getpid())
            self.warnings()
        assert_that(len(self.runs), equal_to(2))

    def test_unit_that_systemd_would_not_run_as_written_is_a_problem(self):
        for properties, text in (
            ({"NeedDaemonReload": "yes"}, "daemon-reload"),
            ({"LoadState": "masked"}, "is masked"),
        ):
            self.install("flip.service", **properties)
            found = try_service("flip.service", self.path)
            assert_that(map(str, found.problems), has_item(contains_string(text)))
        assert_that(self.runs, empty())

"""The unit file of a clone, and its removal.

`tests.labs.hosts.migration` runs one under systemd.
"""

import re
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_key, is_not
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import SystemdUnavailable
from flip.hooks.units import Unit
from flip.units import clone
from flip.units.systemd import Systemd
from tests.support.checkout import ROOT

SERVICE = ROOT / "etc" / "flip.service"


def settings(text):
    """Return the values of each setting; an empty one resets those before it."""
    found = {}
    for key, value in re.findall(r"^(\w+)=(.*)$", text, re.MULTILINE):
        found[key] = [*found.get(key, ()), value] if value else []
    return found


class CloneTests(SynchronousTestCase):
    def setUp(self):
        self.run_directory = Path(self.mktemp()).absolute()
        (self.run_directory / "system").mkdir(parents=True)
        self.patch(clone, "RUNTIME_UNITS", self.run_directory / "system")
        self.patch(Systemd, "control", lambda systemd, verb, name: self.control(verb, name))
        self.patch(Systemd, "show", lambda *_: {"": Unit("", "ExecMainStatus=3")})
        self.jobs, self.error = [], None

    def control(self, verb, name):
        self.jobs.append(verb)
        file = clone.RUNTIME_UNITS / name
        self.name, self.text, self.mode = name, file.read_text(), file.stat().st_mode & 0o777
        Path(settings(self.text)["StandardOutput"][-1].removeprefix("file:")).write_text("hello")
        if self.error and verb == "start":
            raise self.error

    def clone(self, *drop_ins, name="flip.service", command=("/bin/id",)):
        paths = [Path(self.mktemp()) for _ in drop_ins]
        for path, text in zip(paths, drop_ins, strict=True):
            path.write_text(text)
            path.chmod(0o600)
        shown = f"FragmentPath={SERVICE}\nDropInPaths={' '.join(map(str, paths))}"
        return clone.run_in_clone(Systemd(), Unit(name, shown), command, 5)

    def assert_nothing_is_left(self):
        assert_that(self.jobs, equal_to(["start", "stop"]))
        assert_that([one.name for one in self.run_directory.rglob("*")], equal_to(["system"]))

    def test_result_is_that_of_the_command(self):
        done = self.clone()
        assert_that((done.returncode, done.stdout, done.stderr), equal_to((3, "hello", "")))
        self.assert_nothing_is_left()

    def test_clone_has_the_user_the_sandbox_and_the_drop_ins(self):
        self.clone("[Service]\nReadWritePaths=/srv\n", "\ufeff[Service]\r\nUser=web")
        expected = {"ProtectSystem": ["strict"], "ReadWritePaths": ["/srv"]}
        assert_that(settings(self.text), has_entries(expected | {"User": ["flip", "web"]}))
        assert_that(self.mode, equal_to(0o600))

    def test_clone_is_public_only_if_every_user_can_read_the_service(self):
        with TemporaryDirectory(dir="/tmp") as directory:
            file = Path(directory, "flip.service")
            file.write_text("[Service]\n")
            for directory_mode, file_mode, expected in (
                (0o755, 0o644, 0o644),
                (0o755, 0o640, 0o600),
                (0o750, 0o644, 0o600),
            ):
                file.parent.chmod(directory_mode)
                file.chmod(file_mode)
                service = Unit(file.name, f"FragmentPath={file}\nDropInPaths=")
                clone.run_in_clone(Systemd(), service, ["/bin/id"], 5)
                assert_that(self.mode, equal_to(expected))

    def test_clone_runs_none_of_the_commands_of_the_service(self):
        steps = ("Condition", "StartPre", "Start", "StartPost", "Reload", "Stop", "StopPost")
        self.clone("[Service]\n" + "".join(f"Exec{one}=/bin/reboot\n" for one in steps))
        commands = [values for key, values in settings(self.text).items() if key[:4] == "Exec"]
        assert_that([*filter(None, commands)], equal_to([['-"/bin/id"']]))

    def test_clone_omits_the_bus_name_because_systemd_rejects_an_empty_one(self):
        self.clone("[Service]\nBusName=org.example.Web\n")
        assert_that(settings(self.text), is_not(has_key("BusName")))

    def test_clone_affects_neither_other_units_nor_the_files_of_the_service(self):
        relations = "[Unit]\nConflicts=keepalived.service\nOnFailure=mail.service\n"
        files = "PIDFile=/run/flip.pid\nRuntimeDirectoryPreserve=no\n"
        self.clone(f"[Service]\n{files}{relations}")
        found = settings(self.text)
        for key in ("Conflicts", "OnFailure", "Wants", "After", "WantedBy"):
            assert_that(found, is_not(has_key(key)))
        assert_that(found["PIDFile"], empty())
        assert_that(found["RuntimeDirectoryPreserve"][-1], equal_to("yes"))
        assert_that(found["KillMode"][-1], equal_to("control-group"))

    def test_clone_of_an_instance_has_the_same_instance_name(self):
        self.clone(name="flip@web1.service")
        self.assertRegex(self.name, r"^flip-clone-\w+@web1\.service$")

    def test_arguments_stay_text(self):
        self.clone(command=("/bin/echo", '%i $HOME "\\', "a\nUser=root"))
        expected = r'"%%i $$HOME \x22\x5c" "a\x0aUser=root"'
        assert_that(self.text, contains_string(expected))

    def test_clone_is_removed_after_a_failure_or_an_interrupt(self):
        for self.error in (SystemdUnavailable("timed out"), KeyboardInterrupt()):
            self.jobs.clear()
            with self.assertRaises(type(self.error)):
                self.clone()
            self.assert_nothing_is_left()

"""Tests for `flip allow`, below a temporary root directory."""

import json
import os
import re
import subprocess
from pathlib import Path
from textwrap import indent

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, has_key, is_not

from flip.cli import committed
from flip.cli.installation import allow, init, private_files
from flip.config import load, paths
from flip.hooks import units
from flip.units import permissions, systemd
from tests.support import manual
from tests.support.checkout import ROOT
from tests.support.lazy_imports import patch_source
from tests.support.required import require
from tests.unit.units.case import UnitsCase

MOUNT = r"srv-my\x2ddb.mount"
POLKIT = """
var rule, polkit = {addRule: one => rule = one, Result: {YES: true, NOT_HANDLED: false}};
%s
console.log(JSON.stringify(%s.filter(([user, id, unit, verb, message]) => rule(
    {id: "org.freedesktop.systemd1." + id,
     lookup: key => ({unit, verb, "polkit.message": message})[key]}, {user}))));
"""


class AllowTests(UnitsCase):
    UID = 0

    def setUp(self):
        super().setUp()
        self.patch(allow, "ROOT", self.root)
        self.systemd.install("flip.service", User="flip")
        self.systemd.install("a.service", "b.service", "w@.service", MOUNT)

    def allow(self, *words, status=0):
        """Return the lines of output."""
        self.out.seek(0)
        self.out.truncate()
        result = self.flip("allow", "-c", str(self.path), *words)
        assert_that(result, equal_to(status), self.err.getvalue())
        return self.out.getvalue().splitlines()

    def install_polkit(self, version):
        program = self.systemd.directory / "pkaction"
        program.write_text(f"#!/bin/sh\necho pkaction version {version}\n")
        program.chmod(0o755)

    def allowed(self):
        return sorted(permissions.read(self.root).units)

    def files(self):
        found = (path for path in self.root.rglob("*") if path.is_file())
        return {str(path.relative_to(self.root / "etc")): path.read_text() for path in found}

    def test_refresh_adds_and_removes_and_says_so(self):
        assert_that(self.allow("a.service"), equal_to(["+ start and stop a.service"]))
        self.configure("b.service")
        expected = ["- start and stop a.service", "+ start and stop b.service"]
        assert_that(self.allow("--dry-run"), equal_to(expected))
        assert_that(self.allowed(), equal_to(["a.service"]))
        assert_that(self.allow(), equal_to(expected))
        assert_that(self.files(), is_not(has_key(contains_string("a.service"))))
        self.allow(MOUNT)
        assert_that(self.allowed(), equal_to(["b.service", MOUNT]))
        assert_that(
            self.systemd.jobs()[-2:], equal_to(["daemon-reload", "start flip-units.target"])
        )

    def test_committed_units_count_as_well_as_those_of_the_file(self):
        self.configure("a.service")
        revision = load(self.path)
        patch_source(self, committed, "local_configs", lambda path, file: [revision])
        self.configure("b.service")
        self.allow()
        assert_that(self.allowed(), equal_to(["a.service", "b.service"]))

    def test_join_file_is_refused_until_the_node_has_fetched_the_configuration(self):
        self.configure("a.service")
        revision = load(self.path)
        self.allow("b.service")
        del self.description["cluster"]
        for server in self.description["servers"].values():
            server["systems"] = []
        self.write()
        self.allow(status=1)
        assert_that(self.err.getvalue(), contains_string("Start the node"))
        assert_that(self.allowed(), equal_to(["b.service"]))
        patch_source(self, committed, "local_configs", lambda path, file: [revision])
        self.allow()
        assert_that(self.allowed(), equal_to(["a.service"]))

    def test_running_node_keeps_its_permissions_after_a_change_of_user(self):
        self.allow("a.service")
        before = self.files()
        self.run_service_as(user_id=999)
        self.systemd.install("flip.service", User="root", MainPID=7)
        self.allow("b.service", status=1)
        assert_that(self.err.getvalue(), contains_string("systemctl restart flip"))
        assert_that(self.files(), equal_to(before))

    def test_change_of_the_user_alone_is_reported(self):
        for permission, old, new in (
            ("--watchdog", "flip", "nobody"),
            ("a.service", "nobody", "flip"),
        ):
            self.allow(permission)
            self.systemd.install("flip.service", User=new)
            expected = f"The permissions pass from the user {old} to {new}."
            assert_that(self.allow(permission), equal_to([expected]))
            assert_that(self.allow(permission), equal_to(["No permission changes."]))

    def test_node_that_still_runs_as_root_needs_no_permissions(self):
        self.run_service_as(user_id=0)
        self.systemd.install("flip.service", User="nobody", MainPID=7)
        self.allow("a.service")
        assert_that(self.allowed(), equal_to(["a.service"]))

    def run_service_as(self, user_id):
        processes = Path(self.mktemp())
        (processes / "7").mkdir(parents=True)
        (processes / "7/status").write_text(f"Name:\ttwistd\nUid:\t{user_id}\t{user_id}\n")
        self.patch(systemd, "PROCESSES", processes)

    def test_unit_stays_allowed_while_it_runs(self):
        self.allow("a.service", "w@.service")
        self.systemd.install("a.service", "w@x.service", ActiveState="active")
        self.configure("b.service")
        self.allow()
        assert_that(self.allowed(), equal_to(["a.service", "b.service", "w@.service"]))

    def test_arbiter_keeps_no_file(self):
        self.allow("a.service", "--watchdog")
        self.configure("a.service")
        self.description["servers"]["web1"]["systems"] = []
        self.write()
        self.allow()
        assert_that(self.files(), empty())

    def test_missing_units_and_flip_itself_are_left_out(self):
        self.systemd.install("flip-units.service")
        self.allow("a.service", "missing.service", "flip.service", "flip-units.service", status=1)
        assert_that(self.allowed(), equal_to(["a.service"]))

    def test_bad_name_and_other_users_change_nothing(self):
        for name in ("a", "../a.service", 'a".service', "a.service\n", "*.service"):
            self.allow(name, status=2)
        self.patch(os, "geteuid", lambda: 1000)
        self.allow("a.service", status=1)
        assert_that(self.files(), empty())

    def test_rule_that_polkit_does_not_apply_is_a_failure_except_for_a_root_daemon(self):
        self.patch(allow, "PATIENCE", 0.0)
        self.install_polkit("122")
        self.systemd.deny("a.service")
        self.allow("a.service", status=1)
        assert_that(self.err.getvalue(), contains_string("apt install polkitd"))
        self.systemd.install("flip.service")
        self.allow("a.service")

    def test_polkit_without_rules_gets_the_manuals_commands_for_a_root_daemon(self):
        self.install_polkit("0.105")
        self.systemd.deny("a.service")
        self.allow("a.service", status=1)
        (commands,) = manual.blocks("reference/platforms.md", "Units on Ubuntu 22.04")
        assert_that(self.err.getvalue(), contains_string(indent(commands, "  ")))
        assert_that(self.err.getvalue(), is_not(contains_string("apt install")))

    def test_newer_polkit_that_refuses_is_no_reason_for_a_root_daemon(self):
        self.patch(allow, "PATIENCE", 0.0)
        self.systemd.deny("a.service")
        for version in ("0.106", "0.117", "122"):
            self.install_polkit(version)
            self.allow("a.service", status=1)
        assert_that(self.err.getvalue(), is_not(contains_string("User=root")))

    def test_rule_allows_exactly_what_the_hook_needs(self):
        require("node")
        self.systemd.install("alias.service", Id="real.service")
        self.systemd.install("t@.timer", Triggers="job@flip_probe.service")
        self.systemd.install("pg@15.service")
        self.allow(MOUNT, "alias.service", "t@.timer", "pg@15.service")
        granted = [
            *([MOUNT, verb] for verb in ("start", "stop", "reset-failed", "ref", "kill")),
            *(["real.service", "start"], ["pg@15.service", "start"]),
            *(["t@x.y.timer", "start"], ["job@x.service", "stop"], ["job@x.service", "kill"]),
        ]
        refused = [
            *(["pg@16.service", "kill"], [MOUNT, "set-property"], [MOUNT, None], [None, None]),
            *(["srv-my-db.mount", "start"], ["pg@16.service", "start"], ["t@x.service", "start"]),
            *(["job@x.service", "start"], ["xreal.service", "start"], ["constructor", "start"]),
        ]
        asked = [["flip", "manage-units", *one] for one in granted + refused]
        asked += [["web", "manage-units", *granted[0]], ["flip", "reload-daemon", *granted[0]]]
        script = POLKIT % ((self.root / permissions.POLKIT_RULE).read_text(), json.dumps(asked))
        answer = subprocess.check_output(["node", "-"], input=script, text=True)
        assert_that(json.loads(answer), equal_to(asked[: len(granted)]))

    def test_rule_and_the_example_rule_refuse_a_transient_unit(self):
        require("node")
        self.systemd.install("worker@.service")
        self.allow("worker@.service")
        request = ["flip", "manage-units", "worker@transient.service", "start"]
        ordinary = [*request, "Authentication is required to start '$(unit)'."]
        transient = [*request, "Authentication is required to start transient unit '$(unit)'."]
        example = ROOT / "etc/polkit/50-flip.rules"
        for rule in (self.root / permissions.POLKIT_RULE, example):
            script = POLKIT % (rule.read_text(), json.dumps([ordinary, transient]))
            answer = subprocess.check_output(["node", "-"], input=script, text=True)
            assert_that(json.loads(answer), equal_to([ordinary]), rule.name)

    def test_every_start_of_the_target_is_freed_from_its_ordering(self):
        self.allow("a.service")
        target = self.files()["systemd/system/flip-units.target"]
        starter = self.files()["systemd/system/flip-units.service"]
        assert_that(target, contains_string("Wants=flip-units.service"))
        assert_that(starter, contains_string("--job-mode=ignore-dependencies flip-units.target"))

    def test_units_stop_after_flip_unless_that_makes_a_cycle(self):
        self.systemd.set("b.service", After="c.service")
        self.systemd.install("c.service", After="multi-user.target")
        assert_that(self.allow("a.service", "b.service"), has_item(contains_string("after flip")))
        files = self.files()
        for unit, line in (("a", "Before"), ("flip", "After"), ("flip@", "After")):
            text = files[f"systemd/system/{unit}.service.d/{permissions.DROP_IN}"]
            assert_that(text, contains_string(f"{line}=flip-units.target"))
        assert_that(files, is_not(has_key(contains_string("b.service"))))

    def configure_script_user(self):
        self.configure("a.service")
        for system in self.description["cluster"]["system"].values():
            system["check"] = {"run": "true", "user": "root"}
        self.write()

    def test_configuration_alone_never_grants_script_users(self):
        self.configure_script_user()
        self.allow(status=1)
        assert_that(permissions.read(self.root).script_users, equal_to(False))
        assert_that(self.allow("--script-users"), has_item(contains_string("as root")))
        self.allow()
        assert_that(permissions.read(self.root).script_users, equal_to(True))
        assert_that(self.allowed(), equal_to(["a.service"]))

    def test_script_users_are_withdrawn_only_when_no_program_needs_them(self):
        self.configure_script_user()
        self.allow("--script-users")
        self.allow("--no-script-users", status=1)
        assert_that(permissions.read(self.root).script_users, equal_to(True))
        self.configure("a.service")
        self.allow("--no-script-users")
        assert_that(self.files(), empty())

    def test_script_users_undo_the_whole_sandbox_and_keep_the_device(self):
        self.allow("--watchdog")
        before = self.files()
        self.allow("--script-users")
        unit = (ROOT / "etc" / "flip.service").read_text()
        sandbox = unit[unit.index("# The sandbox") : unit.index("[Install]")]
        drop_in = self.files()[f"systemd/system/flip.service.d/{permissions.DROP_IN}"]
        limits, undone = (set(re.findall(r"(?m)^(\w+)=", one)) for one in (sandbox, drop_in))
        assert_that(limits - undone, empty())
        assert_that(undone & {"DeviceAllow", "DevicePolicy", "User"}, empty())
        self.configure("a.service")
        self.allow("--no-script-users")
        assert_that(self.files(), equal_to(before))

    def test_only_a_fence_gives_access_to_the_device_of_the_file(self):
        self.configure("a.service", exclusive=True)
        self.allow()
        assert_that(permissions.read(self.root).device, equal_to(None))
        self.configure("a.service", exclusive=True, fence="watchdog")
        for device, status in (("/etc/shadow", 1), ("/dev/watchdog7", 0)):
            self.description["watchdog_device"] = device
            self.write()
            self.allow(status=status)
            assert_that(permissions.read(self.root).device, equal_to(None if status else device))
        rule = self.files()["udev/rules.d/60-flip-allow.rules"]
        assert_that(rule, contains_string('KERNEL=="watchdog7"'))

    def test_init_allows_the_units_on_every_host(self):
        patch_source(self, units, "BOOTED", os.curdir)
        self.patch(private_files, "service_group", os.getegid)
        self.patch(paths.Paths, "_state_dir", lambda _: self.root / "state")
        self.patch(init, "identify", lambda servers: "a")
        nodes = ["--node=a=127.0.0.1", "--node=b=127.0.0.2", "--node=c=127.0.0.3"]
        assert_that(self.flip("init", *nodes, "--unit=a.service", "--fence=watchdog"), equal_to(0))
        system = load(paths.SYSTEM_FILE, id="a").systems["service"]
        assert_that((system.exclusive, system.fence), equal_to((True, "watchdog")))
        first = self.files()
        self.patch(allow, "ROOT", other := Path(self.mktemp()).absolute())
        self.root = other
        assert_that(self.type(self.out.getvalue().removeprefix("flip ")), equal_to(0))
        assert_that((self.files(), self.allowed()), equal_to((first, ["a.service"])))
        assert_that(self.err.getvalue().count("+ start and stop a.service"), equal_to(2))

    def test_init_of_a_pair_in_a_different_directory_only_gives_advice(self):
        patch_source(self, units, "BOOTED", os.curdir)
        self.patch(private_files, "service_group", os.getegid)
        self.patch(paths.Paths, "_state_dir", lambda _: self.root / "state")
        self.patch(init, "identify", lambda servers: "a")
        words = ["init", "--node=a=127.0.0.1", "--node=b=127.0.0.2", "--witness=198.51.100.1"]
        words += ["--unit=a.service", f"--directory={self.mktemp()}"]
        assert_that(self.flip(*words, "--fence=watchdog"), equal_to(2))
        assert_that((self.flip(*words), self.files()), equal_to((0, {})), self.err.getvalue())
        assert_that(self.err.getvalue(), contains_string("both of two nodes can run the units"))
        assert_that(self.err.getvalue(), contains_string("run as root: flip allow -c"))

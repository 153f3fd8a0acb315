"""Tests for `flip setup`, with the real systemd-sysusers below a temporary root."""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path
from unittest import SkipTest

from hamcrest import assert_that, calling, contains_string, empty, equal_to, raises

import flip
import twisted
from flip.cli.installation.setup import check_loadable, check_usable, write_caches
from flip.config.settings import PORT
from flip.errors import SetupFailed
from flip.units.permissions import POLKIT_RULE
from tests.support.marks import slow
from tests.support.required import require
from tests.unit.cli.case import CommandCase
from tests.unit.units.case import CURRENT, install_earlier_files


class RefusalTests(CommandCase):
    """Conditions under which the service cannot be installed, or could not start."""

    def test_non_root_user_is_refused(self):
        self.patch(os, "geteuid", lambda: 1000)
        assert_that(self.flip("setup", "--root", str(self.path)), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("use sudo"))

    def test_installation_that_the_service_cannot_access_is_refused(self):
        self.path.mkdir(mode=0o700)
        (self.path / "flip").touch()
        checking = calling(check_usable).with_args(self.path / "flip")
        assert_that(checking, raises(SetupFailed, "cannot access"))

    def test_library_that_only_root_can_read_is_refused(self):
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        home = self.path.resolve()
        venv.create(home)
        (site,) = home.glob("lib/*/site-packages")
        (site / "twisted.py").write_text("raise SystemExit(0)")
        (site / "twisted.py").chmod(0o640)
        checking = calling(check_loadable).with_args(home / "bin/python", "nobody")
        assert_that(checking, raises(SetupFailed, "nobody cannot load"))
        check_loadable(home / "bin/python", "root")


@slow
class CacheTests(CommandCase):
    """An installation without bytecode and plugin cache, as some installers leave it."""

    def test_start_compiles_no_module_of_flip_and_imports_no_unrelated_plugin(self):
        home = self.path.resolve()
        venv.create(home)
        python, (site,) = home / "bin/python", home.glob("lib/*/site-packages")
        omitted = shutil.ignore_patterns("__pycache__", "dropin.cache", "test")
        checkout = Path(flip.__file__).parent.parent
        for source in (Path(twisted.__path__[0]), checkout / "twisted", checkout / "flip"):
            shutil.copytree(source, site / source.name, ignore=omitted, dirs_exist_ok=True)
        (site / "libraries.pth").write_text(sysconfig.get_path("purelib"))

        write_caches(python)

        script = "from twisted.scripts.twistd import run; import flip.kernel.linux; run()"
        start = [python, "-IBv", "-c", script, "flip", "-c", home / "absent.json"]
        trace = subprocess.run(start, capture_output=True, text=True).stderr
        assert_that(trace, contains_string("import 'flip.node.daemon'"))
        needless = (f"# code object from {site}/flip", "import 'twisted.plugins.cred_file'")
        assert_that([line for line in trace.splitlines() if line.startswith(needless)], empty())


class SetupTests(CommandCase):
    """Installation below an empty directory."""

    def setUp(self):
        super().setUp()
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        require("systemd-sysusers")
        self.path.mkdir()
        self.unit = self.path / "etc/systemd/system/flip.service"
        self.link = self.path / "usr/local/bin/flip"
        self.programs = sysconfig.get_path("scripts")

    def install(self, *options):
        return self.flip("setup", "--root", str(self.path), *options)

    def snapshot(self):
        return {path: path.lstat().st_ctime_ns for path in self.path.rglob("*")}

    def assert_shared(self, name, mode):
        group = int((self.path / "etc/group").read_text().partition("flip:x:")[2].split(":")[0])
        found = (self.path / name).stat()
        assert_that(
            (found.st_uid, found.st_gid, stat.S_IMODE(found.st_mode)), equal_to((0, group, mode))
        )

    def test_first_run_installs_everything_and_the_second_changes_nothing(self):
        assert_that(self.install(), equal_to(0), self.err.getvalue())
        self.assert_shared("etc/flip", 0o750)
        for unit in (self.unit, self.unit.with_name("flip@.service")):
            assert_that(unit.read_text(), contains_string(f"ExecStart={self.programs}/"))
            manual = unit.read_text().partition("Documentation=file:")[2].split()[0]
            assert Path(manual).is_file()
        assert_that(self.link.readlink(), equal_to(Path(self.programs, "flip")))
        before = self.snapshot()
        assert_that(self.install(), equal_to(0))
        assert_that(self.snapshot(), equal_to(before))

    def test_handover_units_run_this_interpreter_and_can_be_masked(self):
        mask = self.unit.with_name("flip-handover.service")
        mask.parent.mkdir(parents=True)
        mask.symlink_to("/dev/null")
        assert_that(self.install(), equal_to(0), self.err.getvalue())
        assert_that(mask.readlink(), equal_to(Path("/dev/null")))
        for name in ("flip-handover.service", "flip-handover@.service"):
            text = (self.path / "usr/local/lib/systemd/system" / name).read_text()
            assert_that(text, contains_string(f"ExecStop=-{sys.executable} -"))

    def test_firewalld_gets_a_service_definition_that_is_never_replaced(self):
        self.install()
        assert not (self.path / "etc/firewalld").exists()
        (self.path / "etc/firewalld").mkdir()
        assert_that(self.install(), equal_to(0))
        definition = self.path / "etc/firewalld/services/flip.xml"
        for protocol in ("udp", "tcp"):
            port = f'<port protocol="{protocol}" port="{PORT}"/>'
            assert_that(definition.read_text(), contains_string(port))
        definition.write_text("edited")
        assert_that(self.install("--force"), equal_to(0))
        assert_that(definition.read_text(), equal_to("edited"))

    def test_needrestart_gets_a_rule_that_is_never_replaced(self):
        assert_that(self.install(), equal_to(0))
        rule = self.path / "etc/needrestart/conf.d/flip.conf"
        assert_that(rule.read_text(), contains_string("override_rc"))
        rule.write_text("edited")
        assert_that(self.install("--force"), equal_to(0))
        assert_that(rule.read_text(), equal_to("edited"))

    def test_files_of_flip_allow_are_updated_or_the_setup_fails(self):
        install_earlier_files(self.path)
        rule = self.path / POLKIT_RULE
        assert_that(self.install(), equal_to(0))
        assert_that(rule.read_text(), equal_to(CURRENT[POLKIT_RULE]))
        rule.write_text("damaged")
        assert_that(self.install(), equal_to(1))

    def test_existing_files_become_readable_for_the_service_group(self):
        (self.path / "etc/flip").mkdir(parents=True)
        (self.path / "etc/flip/flip.key").touch(mode=0o600)
        assert_that(self.install(), equal_to(0))
        self.assert_shared("etc/flip/flip.key", 0o640)

    def test_unmodified_unit_of_another_installation_is_replaced(self):
        self.install()
        self.link.unlink()
        self.patch(sysconfig, "get_path", lambda name: "/srv/new/bin")
        assert_that(self.install(), equal_to(0))
        assert_that(self.unit.read_text(), contains_string("ExecStart=/srv/new/bin/"))

    def test_modified_files_are_replaced_only_with_force_and_backed_up(self):
        self.install()
        original = self.unit.read_text()
        self.unit.write_text(f"{original}# mine\n")
        self.link.unlink()
        self.link.write_text("a different program")
        before = self.snapshot()
        assert_that(self.install(), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("flip.service, "))
        assert_that(self.snapshot(), equal_to(before))
        assert_that(self.install("--force"), equal_to(0))
        assert_that(self.unit.read_text(), equal_to(original))
        assert_that(Path(f"{self.unit}.old").read_text(), contains_string("# mine"))
        assert_that(Path(f"{self.link}.old").read_text(), equal_to("a different program"))

    def test_packaged_units_are_not_overridden(self):
        packaged = self.path / "usr/lib/systemd/system/flip.service"
        packaged.parent.mkdir(parents=True)
        packaged.touch()
        assert_that(self.install(), equal_to(1))
        assert not self.unit.exists()

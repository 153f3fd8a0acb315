"""Which mounts `flip allow` guards, and the files with which it does."""

import json
import os
import subprocess
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, is_not, none

from flip.cli import committed
from flip.config import load, paths
from flip.hooks import guarded_mounts
from flip.units import permissions
from flip.units.mount_guard import guard_files
from flip.units.permissions import CONTROL, DROP_IN, POLKIT_RULE, SYSTEMD
from tests.support.checkout import ROOT
from tests.support.lazy_imports import patch_source
from tests.support.matchers import has_items
from tests.unit.units.mount_guard.case import EVICTOR, GATE, MOUNT, SERVICE, GuardCase

POSTRM = ROOT / "debian/postrm"
DECONFIGURE = POSTRM.parents[1] / "tools/maintainer/deconfigure"


class ChoiceTests(GuardCase):
    def test_host_without_a_choice_is_guarded(self):
        assert_that(self.allow("--dry-run"), contains_string(f"+ guard {MOUNT}"))
        assert_that(self.guarded(), empty())
        self.allow()
        assert_that((self.guarded(), guard_files.choice()), equal_to(([MOUNT], None)))
        assert_that(self.allow(), equal_to("No permission changes.\n"))

    def test_guard_that_was_not_requested_does_not_fail_the_command(self):
        assert_that(self.allow(SERVICE), contains_string(f"warning: {MOUNT} is not guarded"))
        self.systemd.set(MOUNT, RequiredBy="other.mount")
        self.systemd.set("other.mount", RequiredBy="local-fs.target")
        assert_that(self.allow(), contains_string("because of other.mount"))
        assert_that(self.guarded(), empty())

    def test_host_opts_in_again_and_the_choice_is_remembered(self):
        self.allow("--no-guard-mounts")
        self.allow()
        self.allow("--guard-mounts", "--dry-run")
        assert_that((self.guarded(), guard_files.choice()), equal_to(([], False)))
        assert_that(self.allow("--guard-mounts"), contains_string(f"+ guard {MOUNT}"))
        assert_that(self.allow(), equal_to("No permission changes.\n"))
        self.configure(SERVICE)
        self.allow()
        self.configure("other.mount", exclusive=True)
        self.allow()
        assert_that(self.guarded(), equal_to(["other.mount"]))

    def test_opting_out_restores_the_former_files_and_is_remembered(self):
        self.allow("--no-guard-mounts")
        self.allow()
        before = self.paths()
        self.guard()
        assert_that(self.allow("--no-guard-mounts"), contains_string(f"- guard {MOUNT}"))
        self.allow()
        assert_that((self.paths(), self.guarded()), equal_to((before, [])))

    def test_choice_can_precede_the_configuration(self):
        self.path = paths.SYSTEM_FILE
        self.allow("--guard-mounts", MOUNT)
        assert_that((self.guarded(), guard_files.choice()), equal_to(([], True)))

    def test_mistyped_file_is_an_error(self):
        self.path.unlink()
        assert_that(self.allow("--guard-mounts", status=2), contains_string(self.path.name))
        assert_that(guard_files.choice(), none())

    def test_invalid_file_fails_the_option_but_leaves_the_guards_otherwise(self):
        self.guard()
        self.path.write_text("{")
        self.allow("--guard-mounts", status=2)
        self.allow("other.mount")
        assert_that(self.guarded(), equal_to([MOUNT]))


class CoverageTests(GuardCase):
    def test_only_mounts_that_an_exclusive_system_lists_are_guarded(self):
        self.guard()
        self.allow("other.mount")
        assert_that(self.guarded(), equal_to([MOUNT]))
        self.configure(MOUNT, SERVICE)
        self.allow()
        assert_that(self.guarded(), empty())

    def test_committed_configuration_takes_precedence_over_the_file(self):
        self.configure(SERVICE, exclusive=True)
        revision = load(self.path)
        patch_source(self, committed, "local_configs", lambda path, file: [revision])
        self.configure(MOUNT, SERVICE, exclusive=True)
        self.guard()
        assert_that(self.guarded(), empty())

    def test_guard_goes_with_the_permission_even_if_the_choice_is_lost(self):
        self.guard()
        paths.SYSTEM_FILE.with_name(guard_files.CHOICE).unlink()
        self.configure("other.mount")
        self.allow()
        assert_that(self.guarded(), empty())

    def test_mount_that_is_not_allowed_is_a_failure(self):
        assert_that(self.allow("--guard-mounts", status=1), contains_string("not allowed"))
        assert_that(self.guarded(), empty())

    def test_mount_that_the_boot_needs_through_a_different_unit_is_not_guarded(self):
        self.systemd.set(MOUNT, RequiredBy=f"local-fs.target {SERVICE}")
        self.guard()
        self.systemd.set(SERVICE, BoundBy="other.mount")
        self.systemd.set("other.mount", RequiredBy=f"local-fs.target {SERVICE}")
        assert_that(self.allow(status=1), contains_string(f"because of {SERVICE}"))
        assert_that(self.guarded(), empty())

    def test_mount_whose_helpers_could_not_be_named_is_not_guarded(self):
        self.guard()
        name = f"{'x' * 234}.mount"
        self.systemd.install(name)
        self.configure(name, exclusive=True)
        assert_that(self.allow(status=1), contains_string(f"{name} is not guarded"))

    def test_mount_that_cannot_have_a_drop_in_is_ordered_by_the_target(self):
        name = f"{'x' * 249}.mount"
        self.systemd.set(name, Id=name, LoadState="loaded", ActiveState="inactive")
        self.allow(name)
        target = (self.root / SYSTEMD / "flip-units.target").read_text()
        assert_that(target.splitlines(), has_item(f"After={name}"))

    def test_helpers_cannot_be_allowed_as_units(self):
        for name in ("flip-unmount@.service", "flip-unmount@var.service", GATE):
            self.systemd.install(name)
            assert_that(self.allow(name, status=1), contains_string("flip's own unit"))


class FileTests(GuardCase):
    def drop_in(self):
        return (self.root / SYSTEMD / f"{MOUNT}.d" / DROP_IN).read_text().splitlines()

    def test_rule_has_exactly_the_helpers_of_the_guarded_mount(self):
        self.guard()
        table = (self.root / POLKIT_RULE).read_text().partition("var units = ")[2].partition(";")[0]
        expected = {GATE: ["start", "stop"], EVICTOR: ["start"]}
        assert_that(
            json.loads(table), equal_to(expected | {MOUNT: [*CONTROL], SERVICE: [*CONTROL]})
        )

    def test_start_needs_the_gate_while_this_hook_is_installed(self):
        self.guard()
        assertions = [line for line in self.drop_in() if line.startswith(("Assert", "Condition"))]
        gate = "AssertPathExists=|/run/flip-mount/%N"
        assert_that(assertions, equal_to([gate, f"AssertPathExists=|!{guarded_mounts.__file__}"]))

    def test_gate_starts_before_the_mount_and_ends_with_it(self):
        self.guard()
        ordering = ("After=flip-mount@%N.service", "Before=flip-unmount@%N.service")
        assert_that(self.drop_in(), has_items(*ordering))
        gate = (self.root / SYSTEMD / "flip-mount@.service").read_text().splitlines()
        assert_that(gate, has_items("PartOf=%i.mount", "StopPropagatedFrom=%i.mount"))

    def test_gate_has_no_runtime_directory_even_with_an_older_template(self):
        """The systemd of Debian 13 cannot start a unit that has a backslash in that setting."""
        self.guard()
        (drop_in,) = (self.root / SYSTEMD / "flip-mount@.service.d").iterdir()
        commands = ("ExecStart=mkdir -p", "ExecStopPost=rm -df")
        expected = [f"{command} /run/flip-mount/%i" for command in commands]
        assert_that(drop_in.read_text().splitlines(), has_items("RuntimeDirectory=", *expected))

    def test_guard_of_the_package_follows_its_current_runtime(self):
        self.patch(guard_files, "__file__", "/usr/lib/flip-ha/runtimes/abc/flip/guard_files.py")
        self.guard()
        hook = "/usr/lib/flip-ha/runtimes/library/flip/hooks/guarded_mounts.py"
        assert_that(self.drop_in(), has_item(f"AssertPathExists=|!{hook}"))

    def test_mount_that_starts_after_flip_is_guarded_without_a_cycle(self):
        self.systemd.set(MOUNT, After="flip.service")
        self.guard()
        permissions.rewrite(self.root)
        assert_that(self.guarded(), equal_to([MOUNT]))
        assert_that(self.drop_in(), is_not(has_item("Before=flip-units.target")))

    def test_fstab_cannot_make_the_boot_require_the_mount(self):
        self.guard()
        for target in ("local-fs", "remote-fs"):
            mask = self.root / SYSTEMD / f"{target}.target.requires" / MOUNT
            assert_that(mask.read_bytes(), equal_to(b""))
            assert not mask.is_symlink()  # which `systemctl disable` would delete

    def test_gate_opens_for_an_active_mount_only_and_closes_with_the_guard(self):
        for state, opens in (("inactive", False), ("active", True)):
            self.systemd.set(MOUNT, ActiveState=state)
            self.guard()
            assert_that(f"start {GATE}" in self.systemd.jobs(), equal_to(opens))
            self.allow("--no-guard-mounts")
            assert_that(f"stop {GATE}" in self.systemd.jobs(), equal_to(opens))

    def test_upgrade_keeps_the_guard_and_follows_a_moved_installation(self):
        self.guard()
        assert_that(permissions.rewrite(self.root), equal_to(False))
        self.patch(guarded_mounts, "__file__", "/opt/new/guarded_mounts.py")
        assert_that(guard_files.intact(self.root), empty())
        assert_that(permissions.rewrite(self.root), equal_to(True))
        assert_that(guard_files.intact(self.root), equal_to({MOUNT}))

    def test_removal_names_the_guards_that_end_with_the_package(self):
        def remove():
            environ = os.environ | {"DPKG_ROOT": str(self.root)}
            command = ["sh", DECONFIGURE]
            return subprocess.check_output(command, env=environ, stderr=subprocess.STDOUT).decode()

        name = r"srv-a\x2db\x5cn.mount"
        self.systemd.install(name)
        self.configure(name, exclusive=True)
        assert_that(remove(), empty())
        self.allow()  # as by an installation with pip
        assert_that(remove(), empty())
        self.patch(guard_files, "__file__", "/usr/lib/flip-ha/runtimes/abc/flip/guard_files.py")
        self.allow()
        assert_that(remove(), contains_string(f"The guard of {name} ENDS"))
        self.allow("--no-guard-mounts")
        assert_that(remove(), empty())

    def test_purge_and_opting_out_leave_only_the_administrators_mask(self):
        def purge():
            environ = os.environ | {"DPKG_ROOT": str(self.root)}
            subprocess.run(["sh", POSTRM, "purge"], env=environ, check=True)

        own = self.root / SYSTEMD / "local-fs.target.requires/other.mount"
        own.parent.mkdir(parents=True)
        own.touch()
        for remove in (lambda: self.allow("--no-guard-mounts"), purge):
            self.guard()
            remove()
            assert_that([*self.root.rglob("*.requires/*")], equal_to([own]))
        assert_that([*filter(Path.is_file, self.paths())], equal_to([own]))

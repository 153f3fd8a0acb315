"""The update of the files that an earlier version's `flip allow` has written."""

import io
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.base.unit_names import ORDERING_TARGET
from flip.hooks import guarded_mounts
from flip.units import permissions
from flip.units.permissions import POLKIT_RULE
from flip.units.upgrade import BOOTED, upgrade
from tests.unit.units.case import CURRENT, install_earlier_files
from tests.unit.units.fake import FakeSystemd


class UpgradeTests(SynchronousTestCase):
    def setUp(self):
        self.patch(sys, "stdout", io.StringIO())
        self.systemd = FakeSystemd(self)
        self.root = Path(self.mktemp())
        (self.root / BOOTED).mkdir(parents=True)
        install_earlier_files(self.root)

    def files(self):
        paths = filter(Path.is_file, self.root.rglob("*"))
        return {path.relative_to(self.root): path.read_text() for path in paths}

    def test_same_permissions_take_effect_in_the_new_form_once(self):
        for jobs in (["daemon-reload", f"start {ORDERING_TARGET}"], []):
            assert_that(upgrade(self.root), none())
            assert_that(self.files(), equal_to(CURRENT))
            assert_that(self.systemd.jobs(), equal_to(jobs))

    def test_units_that_flip_may_stop_may_also_be_killed(self):
        upgrade(self.root)
        units = permissions.read(self.root).units
        assert_that(units["job@.service"], equal_to(("kill", "stop")))
        assert_that(units["job@.timer"], equal_to(("kill", "ref", "reset-failed", "start", "stop")))

    def test_mount_that_an_earlier_gate_has_admitted_gets_its_record(self):
        self.patch(guarded_mounts, "RECORDS", str(self.root / "records"))
        guarded = permissions.Permissions({"proc.mount": ("stop",)}, guarded={"proc.mount"})
        permissions.install(self.root, permissions.files(guarded, "flip", frozenset()))
        assert_that(upgrade(self.root), none())
        record = Path(guarded_mounts.record_of("proc.mount"))
        assert_that(record.read_text(), contains_string(" /proc "))

    def test_image_is_updated_without_systemd(self):
        (self.root / BOOTED).rmdir()
        assert_that(upgrade(self.root), none())
        assert_that(self.files(), equal_to(CURRENT))
        assert_that(self.systemd.jobs(), empty())

    def test_host_without_permissions_gets_none(self):
        permissions.install(self.root, {})
        assert_that(upgrade(self.root), none())
        assert_that(self.files(), empty())

    def test_damaged_rule_is_reported_and_kept(self):
        for part in ("var user", "var units", '"stop"]'):
            (self.root / POLKIT_RULE).write_text(CURRENT[POLKIT_RULE].replace(part, ""))
            before = self.files()
            assert_that(upgrade(self.root), contains_string("run as root: flip allow"))
            assert_that(self.files(), equal_to(before))

    def test_silent_systemd_is_reported_after_the_rule_is_updated(self):
        self.systemd.break_down()
        assert_that(upgrade(self.root), contains_string("systemctl daemon-reload"))
        assert_that(self.files(), equal_to(CURRENT))

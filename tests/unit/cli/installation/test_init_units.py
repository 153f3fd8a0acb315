"""The mounts that `flip init` lists, and the lease and fence that it gives a disk."""

import os

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_key, is_not

from flip.config.loading import read_document
from flip.guard import device
from flip.guard.drivers import ITCO, SOFTDOG
from flip.guard.fence import Inspection
from flip.hooks import units
from tests.support.lazy_imports import patch_source
from tests.unit.cli.init_case import PAIR, THREE, InitCommandCase
from tests.unit.units.fake import FakeSystemd

DISK, INNER = "srv.mount", "srv-a.mount"
FENCED = {"exclusive": True, "fence": "watchdog"}


class UnitsInitCase(InitCommandCase):
    def setUp(self):
        super().setUp()
        self.systemd = FakeSystemd(self)
        patch_source(self, units, "BOOTED", os.curdir)
        patch_source(
            self, device, "device_path", lambda configured, environ: "/nonexistent/watchdog"
        )
        self.unload_driver = self.load_driver(SOFTDOG)
        self.systemd.install("app.service", "other.service")
        self.install_mount(DISK)

    def load_driver(self, driver, active=False):
        return patch_source(
            self, device, "inspect", lambda path: Inspection(active, 30, identity=driver)
        )

    def install_mount(self, name, **properties):
        self.systemd.install(name, FragmentPath=f"/run/{name}", **properties)

    def system(self, *names, nodes=THREE):
        """Return the system that the command writes on a fresh host."""
        self.move_to("192.0.2.1")
        options = " ".join(f"--unit {name}" for name in names)
        assert_that(self.init(f"{nodes} {options}"), equal_to(0), self.err.getvalue())
        return read_document(self.file).value["cluster"]["system"]["service"]

    def listed(self, *names):
        return self.system(*names)["units"]


class FenceTests(UnitsInitCase):
    def test_disk_gets_a_lease_and_a_fence(self):
        without_vip = THREE.replace(" --vip 192.0.2.10", "")
        for nodes in (THREE, without_vip):
            assert_that(self.system(DISK, "app.service", nodes=nodes), has_entries(FENCED))
            assert_that(self.err.getvalue(), contains_string("fenced by the watchdog device"))

    def test_file_is_the_same_as_with_the_option(self):
        self.load_driver(ITCO)
        assert_that(
            self.system(DISK), equal_to(self.system(DISK, nodes=f"{THREE} --fence watchdog"))
        )

    def test_automount_and_mount_that_is_not_installed_count_as_disks(self):
        for name in ("srv.automount", "missing.mount"):
            assert_that(self.system(name), has_entries(FENCED))

    def test_mount_counts_as_a_disk_without_systemd(self):
        patch_source(self, units, "BOOTED", "/nonexistent")
        self.systemd.break_down()
        assert_that(self.system(DISK), has_entries(FENCED))

    def test_other_mounts_need_no_fence_and_no_third_host(self):
        for properties in ({"Type": "nfs4"}, {"Type": "none", "Options": "ro,bind"}):
            self.install_mount(DISK, **properties)
            for nodes in (PAIR, THREE):
                assert_that(self.system(DISK, nodes=nodes), is_not(has_key("fence")))

    def test_single_node_needs_no_fence(self):
        self.unload_driver()
        assert_that(self.system(DISK, nodes="--node web1=192.0.2.1"), is_not(has_key("fence")))

    def test_pair_with_a_disk_is_refused(self):
        self.systemd.set("app.service", Requires=DISK)
        for name in (DISK, "app.service"):
            self.assert_refused(f"{PAIR} --unit {name}", "add a third host")

    def test_other_unsafe_setups_are_refused(self):
        self.systemd.set("app.service", WantedBy="multi-user.target", UnitFileState="enabled")
        self.assert_refused(f"{THREE} --unit app.service", "systemctl disable app.service")
        self.systemd.set("other.service", Type="oneshot", RemainAfterExit="yes")
        self.assert_refused(f"{THREE} --unit other.service", "write the file by hand")

    def test_host_without_a_watchdog_device_is_refused(self):
        self.unload_driver()
        self.assert_refused(f"{THREE} --unit {DISK}", "does not exist; load a watchdog driver")

    def test_host_whose_device_a_different_program_has_is_refused(self):
        self.load_driver(SOFTDOG, active=True)
        self.assert_refused(f"{THREE} --unit {DISK}", "RuntimeWatchdogSec")

    def test_device_can_follow_a_fence_from_an_option_or_an_invitation(self):
        self.unload_driver()
        assert_that(self.system(DISK, nodes=f"{THREE} --fence watchdog"), has_entries(FENCED))
        assert_that(self.err.getvalue(), contains_string("softdog"))
        self.move_to("192.0.2.2")
        assert_that(self.init(self.out.getvalue().removeprefix("flip init ")), equal_to(0))
        assert_that(self.err.getvalue(), contains_string("softdog"))


class ListingTests(UnitsInitCase):
    def test_mount_comes_before_the_first_unit_that_starts_it_and_is_fenced(self):
        self.systemd.set("app.service", Requires=DISK)
        self.systemd.install("late.service", Requires=DISK)
        system = self.system("other.service", "app.service", "late.service")
        expected = ["other.service", DISK, "app.service", "late.service"]
        assert_that(system, has_entries(FENCED | {"units": expected}))
        assert_that(self.err.getvalue(), contains_string(", ".join(expected)))

    def test_mount_is_found_through_triggers_and_instances(self):
        self.systemd.install("app.socket", Triggers="app.service")
        self.systemd.set("app.service", Wants=DISK)
        self.systemd.set(DISK, WantedBy="app.service")
        self.systemd.install("w@192.0.2.10.service", Requires=DISK)
        assert_that(self.listed("app.socket"), equal_to([DISK, "app.socket"]))
        self.systemd.set(DISK, WantedBy="")
        assert_that(self.listed("w@.service"), equal_to([DISK, "w@.service"]))

    def test_outer_mount_comes_before_the_inner_one(self):
        self.install_mount(INNER, Requires=DISK, After=DISK)
        self.systemd.set("app.service", Requires=INNER)
        for names in (["app.service"], [DISK, "app.service"], [INNER, "app.service"]):
            assert_that(self.listed(*names), equal_to([DISK, INNER, "app.service"]))

    def test_mount_comes_after_the_unit_that_provides_its_device(self):
        self.systemd.install("alias.service", Id="drbd.service", Wants=DISK)
        self.systemd.set(DISK, After="drbd.service")
        expected = ["alias.service", DISK, "app.service"]
        assert_that(self.listed("alias.service", "app.service"), equal_to(expected))

    def test_mounts_of_the_boot_and_virtual_ones_are_left_out(self):
        self.systemd.set("app.service", Requires=DISK)
        for properties in ({"RequiredBy": "sysinit.target"}, {"Type": "tmpfs"}):
            self.install_mount(DISK, **properties)
            system = self.system("app.service")
            assert_that(system["units"], equal_to(["app.service"]))
            assert_that(system, is_not(has_key("fence")))

    def test_cycle_of_mounts_is_refused(self):
        self.install_mount(INNER, After=DISK)
        self.install_mount(DISK, After=INNER)
        self.systemd.set("app.service", Requires=f"{DISK} {INNER}")
        self.assert_refused(f"{THREE} --unit app.service", "cycle")

    def test_malformed_name_is_refused_before_systemd_sees_it(self):
        self.assert_refused(f"{THREE} --unit '*'", "units")
        assert_that(self.systemd.queries, empty())

    def test_nothing_is_written_while_systemd_does_not_answer(self):
        self.systemd.break_down()
        self.assert_refused(f"{THREE} --unit app.service", "Failed to connect", status=1)

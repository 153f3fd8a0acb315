"""The unsafe set-ups that only systemd shows."""

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to

from flip.units.systemd import Systemd
from flip.units.unsafe_rules import unsafe_units
from tests.unit.units.case import UnitsCase

TRUE = "{ path=/bin/true ; argv[]=/bin/true ; ignore_errors=no }"
VERIFY = {"tcp": "127.0.0.1:80"}


class UnsafeUnitTests(UnitsCase):
    def expect(self, unit, *phrases, **settings):
        found = unsafe_units(Systemd(), self.configure(unit, **settings))
        messages = [setup.message for setup in found]
        assert_that(messages, contains_exactly(*map(contains_string, phrases)))

    def test_start_at_boot_is_found_through_links_and_generators(self):
        install, boot = self.systemd.install, "multi-user.target"
        install("a.service", "w@x.service", WantedBy=boot, UnitFileState="enabled")
        install("w@.service")
        self.expect("a.service", "systemctl disable a.service")
        self.expect("a.service", type="replicate")
        self.expect("w@.service", "systemctl disable w@x.service")
        install("srv.mount", RequiredBy="local-fs.target", SourcePath="/etc/fstab")
        install("local-fs.target", WantedBy=boot)
        self.expect("srv.mount", "add noauto")
        install("postgresql@15-main.service", WantedBy="postgresql.service")
        install("postgresql.service", WantedBy=boot)
        self.expect("postgresql@15-main.service", "/etc/postgresql/15/main/start.conf")
        install("postgresql.service", WantedBy="postgresql@15-main.service")  # disabled; a cycle
        self.expect("postgresql@15-main.service")

    def test_start_at_boot_is_found_behind_a_trigger_or_a_target(self):
        install, boot = self.systemd.install, "multi-user.target"
        install("a.socket", Triggers="a.service")
        install("a.target", BindsTo="a.service", ConsistsOf="a.service")
        install("a.service", TriggeredBy="a.socket", BoundBy="a.target")
        self.expect("a.socket")
        self.expect("a.target")
        self.systemd.set("a.service", WantedBy=boot, UnitFileState="enabled")
        self.expect("a.socket", "systemctl disable a.service")
        self.expect("a.target", "a.service starts at boot")

    def test_remedy_for_a_start_at_boot_names_what_to_disable(self):
        install, boot = self.systemd.install, "multi-user.target"
        install("old.service", WantedBy=boot, SourcePath="/etc/init.d/old")
        self.expect("old.service", "systemctl disable old.service")
        install("a.socket", WantedBy=boot, UnitFileState="enabled")
        install("a.service", TriggeredBy="a.socket")
        self.expect("a.service", "systemctl disable a.socket")
        install("alias.service", Id="real.service", WantedBy=boot, UnitFileState="enabled")
        self.expect("alias.service", "list real.service instead of this alias, and run: systemctl")

    def test_unit_that_stays_active_after_a_crash_needs_verify(self):
        self.systemd.install("a.service", Type="oneshot", RemainAfterExit="yes", ExecStart=TRUE)
        self.expect("a.service", "only a wrapper")
        self.expect("a.service", verify=VERIFY)
        self.systemd.set("a.service", ExecStart="{ path=/usr/sbin/nft ; }")
        self.expect("a.service")
        self.systemd.set("a.service", Type="forking")
        self.expect("a.service", "stays active when its process crashes")
        self.expect("a.service", verify=VERIFY)
        self.systemd.install("a.target")
        self.expect("a.target", "only a wrapper")
        self.systemd.set("a.target", BindsTo="a.service")
        self.expect("a.target")

    def kinds(self, *units, **settings):
        return [setup.kind for setup in unsafe_units(Systemd(), self.configure(*units, **settings))]

    def test_socket_that_its_service_starts_must_be_listed(self):
        self.systemd.install("a.service", Requires="a.socket", TriggeredBy="a.socket")
        self.systemd.install("a.socket", Triggers="a.service")
        assert_that(self.kinds("a.service"), equal_to(["unlisted-trigger"]))
        self.expect("a.service", "starts a.socket")
        self.expect("a.service", type="replicate")
        assert_that(self.kinds("a.socket", "a.service"), empty())
        self.systemd.set("a.service", ConsistsOf="a.socket")  # it stops with the service
        self.expect("a.service")

    def test_socket_that_cannot_outlast_its_service_need_not_be_listed(self):
        self.systemd.install("a.service", Wants="a.socket", TriggeredBy="a.socket")
        self.expect("a.service")
        for properties in ({"LoadState": "masked"}, {"StopWhenUnneeded": "yes"}):
            self.systemd.install("a.socket", **{"LoadState": "loaded"} | properties)
            self.expect("a.service")

    def test_service_that_restarts_behind_a_socket_must_be_listed(self):
        self.systemd.install("a.socket", Triggers="a.service")
        self.systemd.install("a.service", Restart="always")
        assert_that(self.kinds("a.socket"), equal_to(["wrapper-without-verify"]))
        self.expect("a.socket", "starts a.service")
        self.expect("a.socket", verify=VERIFY)
        assert_that(self.kinds("a.socket", "a.service"), empty())
        self.systemd.set("a.service", Restart="no")
        self.expect("a.socket")

    def test_disk_needs_a_lease_and_a_fence(self):
        self.systemd.install("srv.automount", Triggers="srv.mount")
        for what in ("/dev/sdb1", "UUID=1234", "/srv/disk.img"):
            self.systemd.install("srv.mount", What=what, Type="ext4")
            self.expect("srv.mount", 'add "exclusive": true, "fence": "watchdog"')
        self.expect("srv.automount", "two hosts can mount srv.mount")
        self.expect("srv.mount", 'add "fence": "watchdog"', exclusive=True)
        self.expect("srv.mount", exclusive=True, fence="watchdog")
        self.expect("srv.mount", type="replicate")

    def test_other_mounts_need_no_fence(self):
        for properties in (
            {"What": "server:/export", "Type": "nfs4"},
            {"What": "//server/share"},
            {"What": "/dev/sdb1", "Type": "gfs2"},
            {"What": "/mnt", "Options": "noauto,bind"},
        ):
            self.systemd.install("srv.mount", **properties)
            self.expect("srv.mount")

    def test_active_bind_mount_is_not_taken_for_the_disk_of_its_source(self):
        file = self.systemd.directory / "srv.mount"
        file.write_text("[Mount]\nWhat=/mnt\nOptions=bind\n")
        self.systemd.install("srv.mount", What="/dev/sda1", Options="rw", FragmentPath=file)
        self.expect("srv.mount")

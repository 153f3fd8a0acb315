"""A mount that a system starts or needs, but does not list."""

import re

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.units.hazards import hazards
from flip.units.systemd import Systemd
from flip.units.unsafe_rules import unsafe_units
from tests.unit.units.case import UnitsCase

MOUNT = "srv.mount"


class UnlistedMountTests(UnitsCase):
    def setUp(self):
        super().setUp()
        self.systemd.install("a.service", Requires=f"{MOUNT} sysinit.target")
        self.install_mount()

    def install_mount(self, **properties):
        self.systemd.install(MOUNT, FragmentPath=f"/run/{MOUNT}", RequiredBy="a.service")
        self.systemd.set(MOUNT, **properties)

    def warned(self, *units, **settings):
        """Return the mounts that the warnings and the unsafe set-ups name."""
        systems = self.configure(*units, **settings)
        warnings = " ".join(text for _, text in hazards(Systemd(), systems))
        unsafe = unsafe_units(Systemd(), systems)
        unlisted = [setup.subject for setup in unsafe if setup.kind == "unlisted-mount"]
        return unlisted + re.findall(r"\S+\.mount", warnings)

    def test_check_names_the_mount_and_the_remedy_and_stops_nothing(self):
        self.configure("a.service")
        assert_that(self.flip("check", "--json", "-c", str(self.path)), equal_to(2))
        assert_that(self.out.getvalue(), contains_string(f"a.service starts {MOUNT}"))
        assert_that(self.out.getvalue(), contains_string("first in"))
        assert_that(self.systemd.jobs(), empty())

    def test_mount_is_found_through_other_units_and_cycles(self):
        self.systemd.set("a.service", Wants="a.service b.service")
        for kind in ("Wants", "Requires", "BindsTo", "Upholds", "Triggers"):
            self.systemd.install("b.service", **{kind: "a.service"})
            assert_that(self.warned("b.service"), equal_to([MOUNT]), kind)

    def test_mount_of_an_instance_is_found(self):
        self.systemd.install("w@.service", "w@x.service")
        self.systemd.install("w@y.service", Requires=MOUNT)
        assert_that(self.warned("w@.service", data="xy"), equal_to([MOUNT]))

    def test_enabled_service_does_not_make_its_mount_local(self):
        self.systemd.set("a.service", WantedBy="multi-user.target")
        assert_that(self.warned("a.service"), equal_to([MOUNT]))

    def test_automount_does_not_make_a_mount_local(self):
        self.systemd.install("srv.automount", WantedBy="sysinit.target")
        self.install_mount(TriggeredBy="srv.automount")
        assert_that(self.warned("a.service"), equal_to([MOUNT]))

    def test_mount_that_a_release_stops_raises_nothing(self):
        assert_that(self.warned(MOUNT, "a.service"), empty())
        self.systemd.set("a.service", ConsistsOf=MOUNT)
        self.systemd.install("a.timer", Triggers="a.service")
        assert_that(self.warned("a.service"), empty())
        assert_that(self.warned("a.timer"), empty())

    def test_ordinary_mounts_raise_nothing(self):
        self.systemd.install("local-fs.target", WantedBy="sysinit.target")
        for properties in (
            {"RequiredBy": "a.service local-fs.target"},
            {"FragmentPath": ""},
            {"LoadState": "masked"},
            {"Type": "tmpfs"},
            {"Type": "nfs4"},
        ):
            self.install_mount(**properties)
            assert_that(self.warned("a.service"), empty(), str(properties))

    def test_mount_that_is_needed_but_never_started_is_found(self):
        self.systemd.set("a.service", Requires="", Requisite=MOUNT)
        for kind in ("ext4", "nfs4"):
            self.install_mount(RequiredBy="", Type=kind)
            assert_that(self.warned("a.service"), equal_to([MOUNT]))
        assert_that(self.warned(MOUNT, "a.service"), empty())
        self.install_mount(WantedBy="sysinit.target")
        assert_that(self.warned("a.service"), empty())

    def test_replicas_raise_nothing(self):
        assert_that(self.warned("a.service", type="replicate"), empty())

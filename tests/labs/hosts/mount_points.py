"""Guarded mounts whose paths systemd must escape in the names of units."""

import shlex

from hamcrest import assert_that, contains_string, empty

from flip.hooks.guarded_mounts import gate_of
from tests.labs.hosts.cluster import ENABLE
from tests.labs.hosts.guarded_case import WithPackage
from tests.labs.hosts.machines import NEXT_RELEASE
from tests.labs.hosts.single_host import SingleHostCase

PATHS = (
    "/srv/pg-data",
    "/srv/my $files; 'a' \"b\"",
    "/.hidden/v1.2.mount",
    "/srv/données/数据",
    "/srv/100%n:a@b*",
    "/srv/back\\x2dslash",
    f"/srv/{'x' * 229}",
)
TMPFS = "What=tmpfs\nType=tmpfs"


class MountPointTests(WithPackage, SingleHostCase):
    def assert_released(self, mounts):
        """Assert that a release ends a user of each mount, and closes the gates."""
        for path in mounts:
            self.host.write("/root/user", f"cd {shlex.quote(path)}; sleep 3000 &")
            self.host.run("systemd-run --quiet -p Type=forking sh -e /root/user")
        self.disable()
        assert_that(self.host.attempt("pgrep -x sleep").stdout, empty())
        for path, mount in mounts.items():
            assert not self.succeeds("mountpoint", path)
            refusal = self.host.attempt(shlex.join(["systemctl", "start", mount]))
            assert_that(refusal.stdout, contains_string("Assertion"))

    def test_any_mount_point_is_guarded_also_after_a_downgrade_and_an_upgrade(self):
        mounts = {path: self.define_mount(path, TMPFS) for path in PATHS}
        self.serve(*mounts.values())
        self.assert_released(mounts)
        for change in (self.downgrade, self.upgrade):
            self.enable()
            change(self.host)
            self.host.run("flip allow")
            self.wait_until_served()
            self.assert_released(mounts)

    def test_gate_that_one_version_has_opened_is_closed_by_the_other(self):
        mount = self.define_mount("/srv/db", TMPFS)
        self.downgrade(self.host)
        self.serve(mount)
        self.host.run("systemctl stop flip")
        for change in (self.upgrade, self.downgrade):
            self.host.run(f"systemctl start {gate_of(mount)} {mount}")
            change(self.host)
            self.host.run(f"systemctl restart {mount}; systemctl stop {mount}")
            assert not self.succeeds("systemctl", "start", mount)

    def test_guard_that_returns_does_not_find_the_former_gate_open(self):
        mount = self.define_mount("/srv/pg-data", TMPFS)
        self.serve(mount)
        self.host.run("flip allow --no-guard-mounts")
        self.disable()
        self.host.run("flip allow --guard-mounts")
        assert not self.succeeds("systemctl", "start", mount)

    def test_mount_whose_name_is_too_long_for_a_guard_is_served_without_one(self):
        path = f"/srv/{'数据' * 10}"
        self.host.run(f"echo 'tmpfs {path} tmpfs noauto 0 0' >> /etc/fstab")
        mount = self.host.run(f"systemd-escape --path --suffix=mount {path}")
        self.configure(mount)
        refusal = self.host.attempt("flip allow; flip allow --guard-mounts")
        assert_that(refusal.stdout, contains_string("its name is too long"))
        self.host.run(ENABLE)
        self.wait_until_served()
        assert self.succeeds("mountpoint", path)
        self.disable()
        assert not self.succeeds("mountpoint", path)


class NextReleaseTests(MountPointTests):
    release = NEXT_RELEASE

"""A disk that outlasts its unmount, on a volume that cannot be given up while it is held."""

from hamcrest import assert_that, contains_string

from tests.labs.hosts.guarded_case import WithPackage, add_loop_disk
from tests.labs.hosts.machines import NEXT_RELEASE
from tests.labs.hosts.single_host import SingleHostCase

# As with DRBD, LVM or LUKS, the stop fails while the disk is mounted anywhere.
VOLUME = """\
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=touch /run/volume
ExecStop=python3 -c "import os; os.open('/mnt/disk', os.O_EXCL); os.unlink('/run/volume')"
"""
START = "systemd-run --collect --unit=holder -p Type=exec"
BIND = "mount --mkdir --bind /srv/data /var/www"
HOLDERS = {
    "a bind mount": f"{BIND}; {START} -p WorkingDirectory=/var/www sleep 3000",
    "a sandbox": f"{START} -p ProtectSystem=strict -p ReadWritePaths=/srv/data/dumps sleep 3000",
    "a lazy unmount": "systemd-run -p Type=forking sh -c 'cd /srv/data; sleep 3000 &';"
    " umount --lazy /srv/data",
}


class HeldDiskTests(WithPackage, SingleHostCase):
    def setUp(self):
        super().setUp()
        mount = self.define_mount("/srv/data", add_loop_disk(self))
        self.units = self.define("volume.service", VOLUME), mount

    def assert_volume_is_given_up(self, situation):
        self.disable()
        assert not self.succeeds("test", "-e", "/run/volume"), situation

    def test_disk_is_freed_before_its_volume_stops(self):
        self.serve(*self.units)
        self.host.run("mkdir /srv/data/dumps")
        for situation, script in HOLDERS.items():
            self.host.run(script)
            self.assert_volume_is_given_up(situation)
            self.enable()

    def test_earlier_mount_is_left_alone(self):
        self.host.run("mount --mkdir /mnt/disk /srv/earlier")
        self.serve(self.units[1])
        self.disable()
        assert self.succeeds("mountpoint", "/srv/earlier")

    def test_bind_mount_from_before_an_upgrade_is_unmounted(self):
        self.downgrade(self.host)
        self.serve(*self.units)
        self.host.run(BIND)
        self.upgrade(self.host)
        self.wait_until_served()
        self.assert_volume_is_given_up("after an upgrade")
        assert_that(self.host.run("journalctl -u flip"), contains_string("unmounting /var/www"))


class NextReleaseTests(HeldDiskTests):
    release = NEXT_RELEASE

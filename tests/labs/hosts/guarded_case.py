"""The guide's fenced PostgreSQL on a real file system, with flip from the package or from pip."""

import os
import shutil
import stat

from hamcrest import assert_that, contains_string, is_not

from flip.hooks.guarded_mounts import gate_of
from tests.labs.hosts import packages, pip_install
from tests.labs.hosts.database import MOUNT
from tests.labs.hosts.machines import NEXT_RELEASE, RELEASE, build_tree, derive_tree, output
from tests.labs.hosts.services import ServiceCase
from tests.real.end_to_end.releases import LAST_RELEASE

GATE = gate_of(MOUNT)
DISK_SIZE = 400 * 2**20  # bytes
UNITS = "/etc/systemd/system"
BACKUP = """\
[Service]
Type=oneshot
WorkingDirectory=/srv/db
ExecStart=tar -cf /var/tmp/db.tar main/PG_VERSION
[Install]
WantedBy=multi-user.target
"""
PACKAGES = ("openssh-server", "python3-venv")
# Debian 13 keeps the guide's PostgreSQL, as after an upgrade. Without lists, apt offers no other.
WITH_GUIDES_POSTGRESQL = f"""
sed s/{NEXT_RELEASE}/{RELEASE}/ /etc/apt/sources.list > /etc/apt/sources.list.d/{RELEASE}.list
apt-get -qq update
apt-get -qq install --no-install-recommends postgresql/{RELEASE} {" ".join(PACKAGES)}
apt-get distclean
"""
# As cron starts a job, which then outlives a stop of cron.
STUBBORN_JOB = (
    "systemd-run -p KillMode=process sh -c"
    """ '(trap "" TERM HUP; cd /srv/db; exec sleep 3000) & exec sleep 3001'"""
)


def add_loop_disk(case, name="disk"):
    """Give the hosts of a test one disk with ext4, and return the settings of its mount."""
    image = case.network.directory / f"{name}.img"
    with image.open("wb") as file:
        file.truncate(DISK_SIZE)
    output("mkfs.ext4", "-q", image)
    device = output("losetup", "--find", "--show", image)
    case.addCleanup(output, "losetup", "--detach", device)  # it waits for the last unmount
    os.mknod(case.network.shared / name, stat.S_IFBLK | 0o600, os.stat(device).st_rdev)
    return f"What=/mnt/{name}\nType=ext4"


class GuardedCase(ServiceCase):
    """The hosts mount ext4 from one loop device. Subclasses say how flip is installed."""

    release = RELEASE

    def setUp(self):
        if self.release == RELEASE:
            tree = build_tree(["postgresql", *PACKAGES])
        else:
            tree = derive_tree(["postgresql-15", *PACKAGES], WITH_GUIDES_POSTGRESQL, self.release)
        self.set_up_database(trees=[tree] * 3)
        for host in self.hosts:
            host.write(f"{UNITS}/backup.service", BACKUP)

    def add_disk(self):
        return add_loop_disk(self)

    def is_active(self, host, unit):
        return host.attempt(f"systemctl is-active '{unit}'").returncode == 0

    def assert_refused(self, host, unit=MOUNT):
        """Assert that a unit fails to start, because systemd does not mount the disk."""
        result = host.attempt(f"systemctl start {unit}")
        assert_that(result.returncode, is_not(0))
        assert_that(result.stdout, contains_string("Assertion" if unit == MOUNT else "dependency"))


class WithPackage:
    """Changes the installation of a host that has the package."""

    def downgrade(self, host):
        shutil.copy(packages.earlier(LAST_RELEASE), self.network.shared / "earlier.deb")
        host.run("apt-get install -y --allow-downgrades /mnt/earlier.deb")  # it needs python3

    def upgrade(self, host):
        host.run("dpkg --install /mnt/flip-ha.deb")

    def remove(self, host):
        host.run("dpkg --remove flip-ha")


class WithPip:
    """Installs flip with pip, and changes that installation."""

    def prepare_hosts(self, script):
        pip_install.install(self.hosts)
        self.everywhere(script.replace("./flip-ha_*.deb", ""))

    def downgrade(self, host):
        wheel = packages.earlier_wheel(LAST_RELEASE)
        shutil.copy(wheel, self.network.shared)
        self._replace(host, f"/mnt/{wheel.name}")

    def upgrade(self, host):
        self._replace(host, "/mnt/checkout/wheels/flip-*.whl")

    def remove(self, host):
        host.run("systemctl stop flip; /opt/flip/bin/pip uninstall --yes flip")

    def _replace(self, host, wheel):
        host.run(f"/opt/flip/bin/pip install --no-index --no-deps {wheel}")
        host.run(f"{pip_install.SETUP}; flip restart")

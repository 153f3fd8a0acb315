"""From the last release to this version and back, with the commands of the manual."""

import shutil

from hamcrest import assert_that, contains_string, empty, is_not

from flip.base.version import NEXT
from tests import manual
from tests.config import pins
from tests.end_to_end.releases import LAST_RELEASE, VERSIONS
from tests.hosts import packages, pip_install
from tests.hosts.cluster import VIPS
from tests.hosts.guarded_case import STUBBORN_JOB, GuardedCase
from tests.hosts.installations import PIP_PACKAGES
from tests.hosts.procedures import ProcedureCase
from tests.waiting import wait_until

LAST = VERSIONS[LAST_RELEASE]


class FromPackage:
    """Hosts with the package. Each procedure is a line that installs, and one that checks."""

    def install_last_release(self):
        shutil.copy(packages.earlier(LAST_RELEASE), self.network.shared)
        self.everywhere("cd; cp /mnt/flip-ha_* .; cp /mnt/flip-ha.deb flip-ha_VERSION_amd64.deb")
        self.everywhere(f"cd; dpkg --install flip-ha_{LAST}_*.deb")

    def upgrade_procedure(self):
        return manual.UPGRADE.commands()

    def downgrade_procedure(self):
        return manual.DOWNGRADE.commands()


class FromPip:
    """Hosts with a virtual environment."""

    def install_last_release(self):
        pip_install.build_wheels(self.hosts)
        shutil.copy(packages.earlier_wheel(LAST_RELEASE), self.network.shared / "checkout/wheels")
        for host in self.hosts:
            host.environment.update(PIP_NO_INDEX="1", PIP_FIND_LINKS="/mnt/checkout/wheels")
        self.everywhere("cd; cp /mnt/checkout/wheels/flip-*.whl .")
        self.everywhere(f"cd; /opt/flip/bin/pip install ./flip-{LAST}-*.whl; {pip_install.SETUP}")

    def upgrade_procedure(self):
        return self._procedure(f"{NEXT}*")

    def downgrade_procedure(self):
        return self._procedure(LAST)

    def _procedure(self, version):
        return [line.replace("VERSION", version) for line in manual.PIP_UPGRADE.commands()]


class RoundTrip:
    """The steps of docs/operations/upgrading.md."""

    type = ProcedureCase.type

    def install(self, host, procedure, version):
        install, health = procedure
        text = self.type(host, install)
        assert_that(text, contains_string(f"{host} was restarted, and runs flip {version}"))
        self.confirm(host, health)

    def confirm(self, host, health):
        self.type(host, health)

    def upgrade(self):
        for host in self.hosts:
            self.install(host, self.upgrade_procedure(), NEXT)

    def downgrade(self):
        for host in reversed(self.hosts):
            self.install(host, self.downgrade_procedure(), LAST)

    def assert_no_traceback(self):
        for journal in self.everywhere("flip reload; flip events; journalctl -u 'flip*'"):
            assert_that(journal, is_not(contains_string("Traceback")))


class AddressScenarios(RoundTrip):
    """Three hosts with one ordinary VIP each."""

    def test_clients_notice_neither_the_upgrade_nor_a_change_nor_the_downgrade(self):
        def round_trip():
            self.upgrade()
            first.run("flip data add ip 192.0.2.13 --yes")
            self.downgrade()

        assert_that(pins.added_since(LAST), empty(), "a downgrade must remove the new settings")
        self.boot(3, PIP_PACKAGES)
        first = self.hosts[0]
        self.install_last_release()
        self.initialize()
        self.start()
        wait_until(lambda: all({*VIPS} & {*host.addresses()} for host in self.hosts), "a VIP each")
        self.assert_undisturbed(round_trip)

        first.cut_power()
        self.wait_for_failover(first, [*VIPS, "192.0.2.13"])
        self.revive(first)
        self.wait_until_healthy()
        self.assert_no_traceback()


class GuardedMountScenarios(RoundTrip):
    """The guide's PostgreSQL, whose mount the last release has guarded."""

    def prepare_hosts(self, script):
        self.install_last_release()
        self.everywhere(script.replace("./flip-ha_*.deb", ""))

    def confirm(self, host, health):
        """The restart of an owner hands the database over, which takes a moment."""
        self.wait_until_healthy()
        self.assert_guarded()

    def assert_guarded(self):
        for standby in {*self.hosts} - {self.owner()}:
            self.assert_refused(standby)

    def move_busy_mount(self, version):
        """The unit that ends the processes in a mount was written by the last release."""
        self.owner().run(STUBBORN_JOB)
        self.move(f"flip move of a busy mount on {version}")
        self.assert_guarded()

    def test_mount_stays_guarded_through_the_upgrade_and_the_downgrade(self):
        self.assert_guarded()
        with self.disturbance("upgrade"):
            self.upgrade()
        self.move_busy_mount(NEXT)
        with self.disturbance("downgrade"):
            self.downgrade()
        self.move_busy_mount(LAST)
        self.power_off()
        self.assert_no_traceback()


class PackageAddressTests(AddressScenarios, FromPackage, ProcedureCase):
    pass


class PipAddressTests(AddressScenarios, FromPip, ProcedureCase):
    pass


class PackageMountTests(GuardedMountScenarios, FromPackage, GuardedCase):
    pass


class PipMountTests(GuardedMountScenarios, FromPip, GuardedCase):
    def test_old_daemons_move_the_database_after_their_files_are_replaced(self):
        self.everywhere(f"cd; /opt/flip/bin/pip install ./flip-{NEXT}*.whl")
        with self.disturbance("drain, with replaced files") as owner:
            owner.run("flip drain --wait")
            self.wait_for_move(owner)
            owner.run("flip undrain")
        self.assert_guarded()
        self.kill_flip()  # the old watchdog stops the database, and this version starts
        self.power_off()
        self.assert_no_traceback()

"""From the last release to this version and back, with the commands of the manual."""

import shutil

from hamcrest import assert_that, contains_string, equal_to, has_length, is_not

from flip.base.version import NEXT
from tests.labs.hosts import packages
from tests.labs.hosts.cloud_case import CloudCase
from tests.labs.hosts.cluster import VIPS, report
from tests.labs.hosts.guarded_case import STUBBORN_JOB, GuardedCase
from tests.labs.hosts.machines import NEXT_RELEASE, RELEASE, build_tree
from tests.labs.hosts.procedures import ProcedureCase
from tests.labs.hosts.quick_start import QuickStartCase
from tests.labs.hosts.relay import TRUST, MailRelay, SecureRelay
from tests.labs.hosts.traffic import Pings
from tests.real.end_to_end.releases import LAST_RELEASE, VERSIONS
from tests.support import manual
from tests.support.waiting import wait_until

MINUTES = 17  # for all tests of this module

LAST = VERSIONS[LAST_RELEASE]


class RoundTrip:
    """The steps of docs/operations/upgrading.md: a line that installs, and one that checks."""

    run_and_confirm = QuickStartCase.type

    def install_last_release(self):
        shutil.copy(packages.earlier(LAST_RELEASE), self.network.shared)
        self.everywhere("cd; cp /mnt/flip-ha_* .; cp /mnt/flip-ha.deb flip-ha_VERSION_amd64.deb")
        self.everywhere(f"cd; dpkg --install flip-ha_{LAST}_*.deb")

    def switch(self, host, procedure, version):
        install, health = procedure.commands()
        text = self.run_and_confirm(host, install)
        assert_that(text, contains_string(f" was restarted, and runs flip {version}"))
        self.confirm(host, health)

    def confirm(self, host, health):
        self.run_and_confirm(host, health)

    def upgrade(self):
        for host in self.hosts:
            self.switch(host, manual.UPGRADE, NEXT)

    def downgrade(self):
        for host in reversed(self.hosts):
            self.switch(host, manual.DOWNGRADE, LAST)

    def assert_no_traceback(self):
        for journal in self.everywhere("flip reload; flip events; journalctl -u 'flip*'"):
            assert_that(journal, is_not(contains_string("Traceback")))


class AddressTests(RoundTrip, ProcedureCase):
    """Three hosts with one ordinary VIP each, which mail over TLS with a private authority."""

    release = RELEASE

    def test_clients_notice_neither_the_upgrade_nor_the_downgrade_and_mail_keeps_working(self):
        def round_trip():
            for change in (self.upgrade, self.downgrade):
                change()
                earlier = len(relay.mails())
                self.everywhere("flip test-notify")
                wait_until(lambda n=earlier: len(relay.mails()) == n + 3, "each host has mailed")
            assert_that(relay.mails(), has_length(6))  # no alert

        self.boot(3, trees=[build_tree((), self.release)] * 3)
        first = self.hosts[0]
        self.install_last_release()
        relay = SecureRelay(self.network)
        self.everywhere(TRUST)
        self.initialize(relay.options())
        self.start()
        wait_until(lambda: all({*VIPS} & {*host.addresses()} for host in self.hosts), "a VIP each")
        self.assert_undisturbed(round_trip)

        first.cut_power()
        self.wait_for_failover(first)
        self.revive(first)
        self.wait_until_healthy()
        self.assert_no_traceback()


class AddressOnNextReleaseTests(AddressTests):
    release = NEXT_RELEASE


class MountTests(RoundTrip, GuardedCase):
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


class MountOnNextReleaseTests(MountTests):
    release = NEXT_RELEASE


class CloudTests(RoundTrip, CloudCase):
    """A floating IP, which the last release routes with Debian's SDK."""

    downloads = (*CloudCase.downloads, "python3-hcloud")

    def fail_over(self, owner, successor):
        owner.run("systemctl stop nginx")
        self.wait_until_served_by(successor)
        owner.run("systemctl start nginx")
        self.wait_until_served_by(owner)
        self.wait_until_healthy()

    def test_vip_stays_routed_and_fails_over_after_the_upgrade_and_the_downgrade(self):
        self.boot(3)
        first, second, _ = self.hosts
        MailRelay(self.network)
        self.everywhere("apt-get install -y nginx python3-hcloud")
        self.install_last_release()
        self.name_pages()
        self.follow(self.section)
        self.create_cluster(*self.init_and_start())
        self.wait_until_served_by(first)
        self.wait_until_healthy()
        for change in (self.upgrade, self.downgrade):
            pings = Pings(self.client, [self.vip])
            change()
            pings.stop()
            report(f"{change.__name__}: {pings}")
            assert_that(pings.lost, equal_to(0))
            self.fail_over(first, second)
        self.assert_no_traceback()


class CloudOnNextReleaseTests(CloudTests):
    release = NEXT_RELEASE

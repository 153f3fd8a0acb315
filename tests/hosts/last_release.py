"""From the package of 0.3.0 to this version and back, with the commands of the manual."""

import json
import shutil

from hamcrest import assert_that, contains_string, empty, equal_to, has_key, is_not

from flip.base.version import NEXT
from flip.config.parsing.document import parse
from tests import manual
from tests.config import pins
from tests.hosts import packages
from tests.hosts.cluster import VIPS
from tests.hosts.guarded_case import GuardedCase
from tests.hosts.procedures import KEY, ProcedureCase
from tests.hosts.relay import ALERT, MailRelay
from tests.waiting import wait_until

LAST, LAST_COMMIT = "0.3.0", "e2217122"
LAST_PACKAGE = f"/mnt/flip-ha_{LAST}_*.deb"
GUARD_FILES = "grep -rl -e flip-mount -e flip-unmount /etc/systemd /etc/polkit-1 || true"


class RoundTrip:
    """The steps of docs/operations/upgrading.md."""

    type = ProcedureCase.type

    def offer_packages(self):
        shutil.copy(packages.earlier(LAST_COMMIT), self.network.shared)
        self.everywhere(f"cd; cp {LAST_PACKAGE} .; cp /mnt/flip-ha.deb flip-ha_VERSION_amd64.deb")

    def install(self, host, procedure, version):
        install, health = procedure.commands()
        text = self.type(host, install)
        assert_that(text, contains_string(f"{host} was restarted, and runs flip {version}"))
        self.confirm(host, health)

    def confirm(self, host, health):
        self.type(host, health)

    def committed(self):
        """Return the cluster-wide settings."""
        file, _ = parse(self.hosts[0].run("flip config 2>/dev/null").encode())
        del file["key_file"]
        return file

    def commit(self, file):
        """Run ``flip edit`` with an editor that writes this configuration."""
        self.hosts[0].write("/root/edited.json", json.dumps(file))
        self.type(self.hosts[0], "EDITOR='cp /root/edited.json' flip edit")

    def assert_alert_is_refused(self, old):
        file = self.committed() | {"alert": ALERT, "key_file": KEY}
        self.hosts[0].write("/root/new.json", json.dumps(file))
        for options in ("--yes", "--yes --force"):
            result = self.hosts[0].attempt(f"flip apply {options} /root/new.json")
            assert_that(result.stdout, contains_string(f"on {old} does not support"))
            assert_that(result.returncode, equal_to(1))
        assert_that(self.committed(), is_not(has_key("alert")))

    def upgrade(self):
        for host in self.hosts:
            if host is self.hosts[-1]:
                self.assert_alert_is_refused(host)
            self.install(host, manual.UPGRADE, NEXT)

    def turn_alerts_on(self):
        self.commit(self.committed() | {"alert": ALERT})
        self.everywhere("flip config --save; flip test-notify")
        wait_until(lambda: len(self.relay.mails()) >= len(self.hosts), "each host's test mail")

    def downgrade(self):
        file = self.committed()
        del file["alert"]
        self.commit(file)
        self.everywhere("flip config --save")
        for host in reversed(self.hosts):
            self.install(host, manual.DOWNGRADE_TO_LAST, LAST)
            if host is self.hosts[-1]:
                self.assert_alert_is_refused(host)

    def assert_no_traceback(self):
        for journal in self.everywhere("flip reload; flip events; journalctl -u flip"):
            assert_that(journal, is_not(contains_string("Traceback")))


class AddressTests(RoundTrip, ProcedureCase):
    def test_clients_notice_neither_the_upgrade_nor_alerts_nor_the_downgrade(self):
        def round_trip():
            self.upgrade()
            self.turn_alerts_on()
            too_early = self.hosts[-1].attempt(f"dpkg --install {LAST_PACKAGE}")
            assert_that(too_early.stdout, contains_string("keeps running, also after a reboot"))
            self.downgrade()

        assert_that(pins.added_since(LAST), equal_to({"alert"}))
        self.boot(3)
        self.relay = MailRelay(self.network)
        self.offer_packages()
        self.everywhere(f"dpkg --install {LAST_PACKAGE}")
        self.initialize()
        self.start()
        wait_until(lambda: all({*VIPS} & {*host.addresses()} for host in self.hosts), "a VIP each")
        self.assert_undisturbed(round_trip)

        first = self.hosts[0]
        first.cut_power()
        self.wait_for_failover(first)
        self.revive(first)
        self.wait_until_healthy()
        self.assert_no_traceback()


class GuardedMountTests(RoundTrip, GuardedCase):
    """The guide's PostgreSQL, which 0.3.0 has set up."""

    def prepare_hosts(self, script):
        self.offer_packages()
        self.everywhere(script.replace("./flip-ha_*.deb", LAST_PACKAGE))

    def confirm(self, host, health):
        """The restart of an owner hands the database over, which takes a moment."""
        self.wait_until_healthy()

    def upgrade_and_guard(self):
        self.relay = MailRelay(self.network)
        with self.disturbance("upgrade, guard and alerts"):
            self.upgrade()
            self.everywhere("flip allow --guard-mounts")
            self.turn_alerts_on()
        self.assert_refused(self.standby())
        self.move("flip move with the guard")

    def assert_database_works(self):
        self.move(f"flip move on {LAST}")
        self.reboot()
        self.power_off()
        self.assert_no_traceback()

    def test_downgrade_after_the_guard_is_removed(self):
        self.upgrade_and_guard()
        with self.disturbance("downgrade"):
            self.everywhere("flip allow --no-guard-mounts")
            self.downgrade()
        assert_that("".join(self.everywhere(GUARD_FILES)), empty())
        self.assert_database_works()

    def test_downgrade_with_the_guard_in_place(self):
        self.upgrade_and_guard()
        with self.disturbance("downgrade"):
            self.downgrade()
        self.assert_database_works()

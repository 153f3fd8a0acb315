"""From the last release to this version and back, with the commands of the manual."""

import json
import shutil

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.base.version import NEXT
from tests import manual
from tests.end_to_end.releases import LAST_RELEASE, VERSIONS
from tests.hosts import packages, pip_install
from tests.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.hosts.guarded_case import STUBBORN_JOB, UNITS, GuardedCase
from tests.hosts.installations import PIP_PACKAGES
from tests.hosts.procedures import ProcedureCase
from tests.hosts.relay import ALERT, TRUST, SecureRelay
from tests.hosts.units import AS_FLIP
from tests.waiting import wait_until

LAST = VERSIONS[LAST_RELEASE]
NEW_ALERT = ALERT | {
    "smtp_user": "flip@example.org",
    "smtp_password_file": "smtp.password",
    "send": "file:ntfy.url",
}
INSTALL_SECRETS = """
install -m 640 -g flip /mnt/password /etc/flip/smtp.password
install -m 640 -g flip /mnt/ntfy.url /etc/flip/ntfy.url
"""
HANDWRITTEN_UNITS = {
    "srv-db.mount": "[Mount]\nWhat=tmpfs\nWhere=/srv/db\nType=tmpfs\n",
    "db.service": "[Service]\nWorkingDirectory=/srv/db\nExecStart=sleep infinity\n",
}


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

    def apply(self, host, settings, options=""):
        host.write("/etc/flip/changed.json", json.dumps(settings))
        return host.attempt(f"flip apply /etc/flip/changed.json --yes {options}")

    def test_clients_notice_neither_the_upgrade_nor_new_settings_nor_the_downgrade(self):
        def round_trip():
            *early, last = self.hosts
            for host in early:
                self.install(host, self.upgrade_procedure(), NEXT)
            refusal = self.apply(first, with_new_settings(), "--force")
            assert_that(refusal.returncode, equal_to(1), refusal.stdout)
            assert_that(refusal.stdout, contains_string(last.name))
            report(refusal.stdout)

            self.install(last, self.upgrade_procedure(), NEXT)
            first.run("flip data add ip 192.0.2.13 --yes")
            former = committed()
            change = self.apply(first, with_new_settings())
            assert_that(change.returncode, equal_to(0), change.stdout)
            self.everywhere(f"{manual.SAVE}; flip test-notify")
            wait_until(lambda: len(relay.mails()) == len(self.hosts), "each host has sent mail")

            premature = self.type(first, f"{self.downgrade_procedure()[0]}\ntest $? != 0")
            assert_that(premature, contains_string("smtp_user"))
            self.install(first, self.upgrade_procedure(), NEXT)
            assert_that(self.apply(first, former, "--force").returncode, equal_to(0))
            self.everywhere(manual.SAVE)
            self.downgrade()

        def committed():
            return json.loads(first.run("flip config 2> /dev/null"))

        def with_new_settings():
            settings = committed()
            settings["cluster"]["system"]["ip"]["accept_unsafe"] = ["check-of-one-server"]
            return settings | {"alert": NEW_ALERT}

        self.boot(3, (*PIP_PACKAGES, "ca-certificates"))
        first = self.hosts[0]
        self.install_last_release()
        self.initialize()
        relay = SecureRelay(self.network)
        self.everywhere(f"{INSTALL_SECRETS}{TRUST}")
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

    def is_fenced_by_init(self):
        return False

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


class UnguardedMountScenarios(RoundTrip):
    """A file written by hand, whose mount the last release has allowed, but not guarded."""

    def set_up_last_release(self):
        self.boot(3, PIP_PACKAGES)
        self.install_last_release()
        system = {"type": "failover", "exclusive": True, "provider": "address", "data": VIPS[:1]}
        configuration = {
            "key": self.hosts[0].run("flip keygen"),
            "servers": {host.name: {"ip": host.address, "systems": ["db"]} for host in self.hosts},
            "cluster": {"system": {"db": system | {"units": [*HANDWRITTEN_UNITS]}}},
        }
        for host in self.hosts:
            host.write("/root/flip.json", json.dumps(configuration))
            for name, text in HANDWRITTEN_UNITS.items():
                host.write(f"{UNITS}/{name}", text)
        self.everywhere("install -m 640 -g flip /root/flip.json /etc/flip; systemctl daemon-reload")
        self.everywhere(f"flip allow; {ENABLE}")
        self.wait_until_healthy()

    def is_guarded(self, standby):
        """Return whether systemd refuses to start the mount."""
        result = standby.attempt("systemctl start srv-db.mount; systemctl stop srv-db.mount")
        assert result.returncode == 0 or "Assertion" in result.stdout, result.stdout
        return result.returncode != 0

    def move_to(self, host):
        self.wait_until_healthy()
        host.run(f"flip move db {host}")
        self.wait_until_healthy()

    def test_upgrade_guards_every_host_that_has_not_opted_out(self):
        self.set_up_last_release()
        (owner,) = self.holders(VIPS[0])
        standby, opted_out = (host for host in self.hosts if host is not owner)
        opted_out.run("flip allow --no-guard-mounts")
        assert not self.is_guarded(standby)
        kill = f"{AS_FLIP} kill --signal=CONT db.service"
        assert_that(owner.attempt(kill).returncode, is_not(0))

        for host in (standby, opted_out):
            self.install(host, self.upgrade_procedure(), NEXT)
        assert_that([*map(self.is_guarded, (standby, opted_out))], equal_to([True, False]))
        self.install(owner, self.upgrade_procedure(), NEXT)
        self.move_to(owner)
        owner.run(kill)
        owner.run(STUBBORN_JOB)
        self.move_to(standby)
        assert self.is_guarded(owner)
        for events in self.everywhere("flip events --json"):
            assert_that(events, is_not(contains_string("mount-unguarded")))
        self.assert_no_traceback()

    def confirm(self, host, health):
        self.wait_until_healthy()


class PackageUnguardedTests(UnguardedMountScenarios, FromPackage, ClusterCase):
    def test_apt_keeps_its_shell_guards_a_stopped_node_and_says_when_the_guard_ends(self):
        self.set_up_last_release()
        (owner,) = self.holders(VIPS[0])
        stopped = next(host for host in self.hosts if host is not owner)
        stopped.run("systemctl stop flip; systemctl start srv-db.mount")
        text = stopped.run(f"cd /srv/db; {INSTALL}; true")
        assert_that(text, contains_string("This shell or command uses /srv/db"))
        assert not self.is_guarded(stopped)
        stopped.run("dpkg --install /mnt/flip-ha.deb")
        assert self.is_guarded(stopped)
        stopped.run("systemctl start flip")
        self.wait_until_healthy()

        text = owner.run(f"cd /srv/db; {INSTALL} || echo survived")  # the handover fails
        assert_that(text, contains_string("survived"))
        assert_that(owner.run("dpkg --configure flip-ha"), contains_string("+ guard srv-db.mount"))
        self.move_to(stopped)
        assert self.is_guarded(owner)

        text = owner.run("apt-get remove -y flip-ha")
        assert_that(text, contains_string("The guard of srv-db.mount ENDS"))
        assert not self.is_guarded(owner)


class PipUnguardedTests(UnguardedMountScenarios, FromPip, ClusterCase):
    pass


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

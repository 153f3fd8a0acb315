"""Shutdowns of a whole cluster whose fenced PostgreSQL needs longer than its lease to stop."""

import time
from contextlib import contextmanager

from hamcrest import assert_that, contains_string, empty, equal_to, less_than

from tests.labs.hosts.cluster import report
from tests.labs.hosts.database import RECOVERY, VIP, DatabaseCase
from tests.labs.hosts.machines import COMMAND_LIMIT
from tests.support import manual
from tests.support.quiet import quiet_hosts

STOP = 15  # seconds
LONG_STOP = 40  # seconds; over twice the TimeoutStopSec of flip.service
PROMPT = 10  # seconds for a shutdown that waits for nothing; less than a lease
SLOW_STOP = """\
ExecStop=
ExecStop=sleep {}
ExecStop=pg_ctlcluster --skip-systemctl-redirect -m fast %i stop
"""
# Until this unit has stopped, flip gets no signal, but systemd already refuses to start units.
DELAY_SIGNAL = "systemd-run -p After=flip.service -p 'ExecStop=sleep 30' sleep infinity"
FAILURES = "journalctl --quiet --boot=-1 --priority=warning _PID=1 UNIT=flip.service"


class ShutdownTests(DatabaseCase):
    def setUp(self):
        self.poweroff, self.disable, _, self.enable = manual.SHUT_DOWN.commands()
        self.set_up_database()
        self.override(self.hosts, SLOW_STOP.format(STOP))

    def test_service_stops_cleanly_and_returns_in_any_order(self):
        with self.shutdown("all at once"):
            self.power_off(*self.hosts)
        with self.shutdown("the standbys, then the owner") as (owner, standbys):
            for host in (*standbys, owner):
                self.power_off(host)
        with self.shutdown("the owner, then the others") as (owner, standbys):
            self.power_off(owner)
            self.wait_for_move(owner)
            self.rows.wait_for_row()
            self.power_off(*standbys)

    def test_voters_outlast_their_stop_timeout(self):
        self.override(self.hosts, SLOW_STOP.format(LONG_STOP))
        with self.shutdown(f"all at once, with a stop of {LONG_STOP} s"):
            self.power_off(*self.hosts)

    def test_next_owner_is_already_powering_off(self):
        with self.shutdown("all at once, with slow standbys") as (_, standbys):
            for host in standbys:
                host.run(DELAY_SIGNAL)
            self.power_off(*self.hosts)

    def test_disabled_service_stays_stopped_until_it_is_enabled(self):
        with self.disturbance("disable, power off, boot, enable") as owner:
            starts = self.count_logged("starting PostgreSQL")
            with quiet_hosts(self.hosts):
                self.standby().run(self.disable)
                assert_that((self.observer.active, self.holders(VIP)), equal_to(([], [])))
            assert_that(self.power_off(*self.hosts), less_than(PROMPT))
            self.power_on()
            self.wait_until_healthy()
            time.sleep(STOP)  # longer than a lease; nothing may happen
            assert_that(owner.run("flip health"), contains_string("disabled"))
            assert_that(self.count_logged("starting PostgreSQL"), equal_to(starts))
            with quiet_hosts(self.hosts):
                owner.run(self.enable)
                assert_that(self.rows.lost(), empty())  # the database answers at once
        self.assert_stopped_cleanly()

    def test_reboot_of_one_standby_is_not_delayed(self):
        with self.disturbance("reboot of a standby") as owner, quiet_hosts(self.hosts):
            postmaster = self.postmaster(owner)
            standby = self.standby()
            assert_that(self.power_off(standby), less_than(PROMPT))
            self.revive(standby)
        assert_that(self.postmaster(owner), equal_to(postmaster))

    @contextmanager
    def shutdown(self, name):
        """Yield the owner and the standbys to power off; then boot them, and type no command."""
        with self.disturbance(name) as owner:
            yield owner, [host for host in self.hosts if host is not owner]
            self.power_on()
        self.assert_stopped_cleanly()

    def power_off(self, *hosts):
        """Shut down hosts at once, and return the seconds until all are off."""
        began = time.monotonic()
        for command in [host.start(self.poweroff) for host in hosts]:
            command.communicate(timeout=COMMAND_LIMIT)
        for host in hosts:
            host.nspawn.wait(COMMAND_LIMIT)
        took = time.monotonic() - began
        report(f"{list(hosts)} off after {took:.1f} s")
        for host in hosts:
            assert not self.watchdogs[host].armed, f"{host} has left its watchdog device armed"
            host.cut_power()
        return took

    def power_on(self):
        for host in self.hosts:
            host.power_on()
        for host in self.hosts:
            host.wait_until_booted()

    def assert_stopped_cleanly(self):
        """Assert that PostgreSQL has never had to recover, and that systemd has not killed flip."""
        assert_that(self.count_logged(RECOVERY), equal_to(0))
        assert_that(self.everywhere(FAILURES), equal_to([""] * 3))


class UnguardedShutdownTests(ShutdownTests):
    guarded = False

"""Alerts, the handover, flap damping and guarded mounts at once, judged by clients and mails."""

import shutil
import time

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_item,
    has_length,
    is_not,
    less_than_or_equal_to,
    starts_with,
)

from tests.labs.hosts.cluster import report
from tests.labs.hosts.database import RECOVERY
from tests.labs.hosts.guarded_case import STUBBORN_JOB, GuardedCase
from tests.labs.hosts.machines import COMMAND_LIMIT, Host
from tests.labs.hosts.proxy import VIP
from tests.labs.hosts.proxy_draining import DrainingGuideCase, Load
from tests.labs.hosts.reboots import failures_of
from tests.labs.hosts.relay import ALERT, MailRelay
from tests.labs.hosts.traffic import Removals
from tests.support import manual
from tests.support.waiting import wait_until

CRASHES = 6
DOWN, UP = 5, 7  # seconds of each crash, and between two
MOST_MAILS = 6  # the beginning and end of the first crash, of its relapses, and of `flapping`
LAST_TURN = 30  # seconds after which every node would have reported an incident
RECURRING = 900  # seconds; the end of a recurring problem is reported after 10 minutes


class Inbox:
    """The subjects that have arrived since the last look."""

    def __init__(self, relay):
        self._relay = relay
        self._read = len(relay.subjects())

    def unread(self):
        return self._relay.subjects()[self._read :]

    def read(self):
        subjects = self.unread()
        self._read += len(subjects)
        report(f"mails: {subjects}")
        return subjects

    def read_until_ok(self, limit=COMMAND_LIMIT):
        def has_ended():
            return "".join(self.unread()[-1:]).startswith("flip OK")

        wait_until(has_ended, lambda: f"an OK after {self.unread()}", limit, interval=1)
        return self.read()

    def assert_stays_empty(self):
        time.sleep(LAST_TURN)  # nothing may happen
        assert_that(self.read(), empty())


class ProxyTests(DrainingGuideCase):
    proxy = "haproxy"
    proxy_file = "/etc/haproxy/haproxy.cfg"
    http2 = "alpn http/1.1"

    def test_reboots_before_and_after_a_crash_loop(self):
        inbox = Inbox(self.relay)
        self.reboot_each_host()
        inbox.assert_stays_empty()

        self.crash_repeatedly()
        assert_that(self.lb1.attempt("flip status").stdout, contains_string("[flapping]"))
        self.reboot_each_host()
        subjects = inbox.read_until_ok(RECURRING)
        assert_that(subjects, has_item(starts_with(f"flip WARNING: {VIP} served by lb2")))
        assert_that(subjects, has_length(less_than_or_equal_to(MOST_MAILS)))
        assert_that(subjects, is_not(has_item(contains_string("CRITICAL"))))
        self.wait_until_healthy()

    def reboot_each_host(self):
        load = Load(self.network)
        for host in self.hosts:
            host.shut_down("reboot")
            self.revive(host)
            self.wait_until_served_by(self.lb1)
        assert_that(failures_of(load.stop()), empty())

    def crash_repeatedly(self):
        """Crash lb1's proxy; from the second time on, the VIP must stay away."""

        def crash():
            self.lb1.run(f"systemctl stop {self.proxy}")
            self.wait_until_served_by(self.lb2)
            time.sleep(DOWN)
            self.lb1.run(f"systemctl start {self.proxy}")

        crash()
        self.wait_until_served_by(self.lb1)
        crash()
        removals = Removals(self.network, [self.lb2])
        for _ in range(CRASHES - 2):
            time.sleep(UP)
            crash()
        assert_that(removals.stop(), empty())


class DatabaseTests(GuardedCase):
    def setUp(self):
        super().setUp()
        self.inbox = Inbox(MailRelay(self.network))
        self.apply(self.configuration() | {"alert": ALERT})

    def test_shutdowns_of_all_hosts(self):
        poweroff, disable, _, enable = manual.SHUT_DOWN.commands()
        with self.disturbance("disable, power off, boot, enable") as owner:
            owner.run(STUBBORN_JOB)
            owner.run(disable)
            self.power_cycle(poweroff)
            self.wait_until_healthy()
            for host in self.hosts:
                self.assert_refused(host, "backup.service")
            owner.run(enable)
        self.inbox.assert_stays_empty()

        with self.disturbance("power off and boot") as owner:
            owner.run(STUBBORN_JOB)
            self.power_cycle(poweroff)
        assert_that(self.inbox.read_until_ok(), has_item(starts_with("flip CRITICAL")))
        assert_that(self.count_logged(RECOVERY), equal_to(0))

    def test_owner_dies_and_is_replaced(self):
        with self.disturbance("power-off") as owner:
            self.cut_power(owner)
            successor = self.wait_for_move(owner)
            wait_until(lambda: f"{owner} is down" in "".join(self.inbox.unread()), "a mail says so")
            new = self.replace(owner, successor)
        self.inbox.read_until_ok()
        self.assert_refused(self.standby() if self.owner() is new else new)
        for target in (successor, new, successor):
            self.move(target=target)
        self.assert_refused(new)
        self.inbox.assert_stays_empty()
        new.run("flip test-notify")
        wait_until(self.inbox.unread, "the new host's mail")

    def power_cycle(self, poweroff):
        for command in [host.start(poweroff) for host in self.hosts]:
            command.communicate(timeout=COMMAND_LIMIT)
        for host in self.hosts:
            host.nspawn.wait(COMMAND_LIMIT)
            assert not self.watchdogs[host].armed, f"{host} has left its watchdog device armed"
            host.cut_power()
        for host in self.hosts:
            host.power_on()
        for host in self.hosts:
            host.wait_until_booted()

    def replace(self, dead, inviter):
        """Boot an empty host with the address of a dead one, and add it as the manual says."""
        self.hosts.remove(dead)  # or the observer would find the new host under its name
        self.watchdogs.pop(dead).close()
        for directory in (dead.disk, self.network.shared / dead.name):
            shutil.rmtree(directory)
        new = Host(self.network, dead.number)
        new.tree = dead.tree  # it has the packages, which a host cannot download
        new.power_on()
        new.wait_until_booted()
        new.run(self.preparation.replace("./flip-ha_*.deb", "/mnt/flip-ha.deb"))
        # Only now is it observed, because the package starts a database of its own.
        self.hosts.insert(dead.number - 1, new)
        self.watchdogs[new] = self.add_watchdog(new)
        line = inviter.run(f"flip invite {new} --local-settings 2> /dev/null")
        new.run(f"echo {line} | flip join; systemctl enable --now flip; flip config --save")
        if "restart" in new.run("flip allow"):
            new.run("systemctl restart flip")
        return new

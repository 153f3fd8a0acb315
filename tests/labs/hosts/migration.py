"""Debian's keepalived and HAProxy, migrated as docs/guides/migration.md says, and then failed."""

import re
from subprocess import PIPE

from hamcrest import assert_that, contains_string, equal_to, is_not

from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.labs.hosts.traffic import Pings
from tests.support import manual
from tests.support.waiting import wait_until

VIP = VIPS[0]
FILE = "/etc/flip/flip.json"
KEEPALIVED = f"""\
vrrp_script haproxy {{
    script "killall -0 haproxy"
    interval 2
    weight 2
}}
vrrp_instance web {{
    interface eth0
    virtual_router_id 51
    priority PRIORITY
    virtual_ipaddress {{
        {VIP}
    }}
    track_script {{
        haproxy
    }}
    notify /etc/keepalived/notify.sh
}}
"""
NOTIFY = """\
#!/bin/sh
GUARD
echo "$3 $(id -un)" >> /var/log/failover.log
[ "$3" != MASTER ] || systemctl start haproxy
"""
START_AND_STOP = """\
#!/bin/sh
GUARD
case $3 in
    MASTER) systemctl start haproxy ;;
    *) systemctl stop haproxy ;;
esac
"""
HAPROXY = """\
defaults
    mode http
    timeout client 10s
frontend web
    bind :80
    http-request return content-type text/plain string NAME
"""


class MigrationTests(ClusterCase):
    """A pair whose master has priority 101, and whose backup has 100."""

    def setUp(self):
        self.boot(2, ["keepalived", "haproxy", "psmisc"])
        (guard,) = manual.blocks(manual.MIGRATION, "Protect your services")
        for host in self.hosts:
            conf = KEEPALIVED.replace("PRIORITY", str(102 - host.number))
            host.write("/etc/keepalived/keepalived.conf", conf)
            host.write("/etc/keepalived/notify.sh", NOTIFY.replace("GUARD", guard.strip()))
            host.write("/etc/haproxy/haproxy.cfg", HAPROXY.replace("NAME", host.name))
        self.master, self.backup = self.hosts
        self.master.write("/root/lb2.conf", conf)
        self.everywhere(
            f"chmod 744 /etc/keepalived/notify.sh; systemctl restart haproxy keepalived; {INSTALL}"
        )
        self.wait_until_served_by(self.master)

    def wait_until_served_by(self, host):
        def answer():
            get = ("curl", "--silent", "--noproxy", "*", "--max-time", "1", f"http://{VIP}/")
            return self.network.spawn(*get, stdout=PIPE).communicate()[0]

        wait_until(lambda: self.holders(VIP) == [host] and answer() == host.name, f"{host} serves")

    def import_file(self, options=""):
        line = re.sub(r"lb(\d)=", r"web\1=", manual.IMPORT.commands()[0])
        printed = self.master.run(f"cd; {line} {options}")
        self.backup.run(re.search(r"^\s*(flip init .*)$", printed, re.M)[1])
        return printed

    def cut_over(self, procedure, options=""):
        """Return each host's exit status and output."""
        started = [host.start(f"{procedure.commands()[0]} {options}") for host in self.hosts]
        texts = [process.communicate(timeout=300)[0] for process in started]
        return [process.returncode for process in started], "".join(texts)

    def succeed(self, procedure, options=""):
        statuses, text = self.cut_over(procedure, options)
        assert_that(statuses, equal_to([0, 0]), text)
        return text

    def test_clients_are_served_after_haproxy_stops_and_after_the_owner_loses_power(self):
        self.import_file("--script-users")
        pings = Pings(self.network, [VIP])
        self.succeed(manual.CUT_OVER)
        pings.stop()
        report(f"cutover: {pings}")
        assert_that(pings.lost, equal_to(0))
        self.wait_until_healthy()
        assert_that(self.succeed(manual.CUT_OVER), contains_string("already"))

        self.master.run("systemctl stop haproxy")
        self.wait_until_served_by(self.backup)
        report("HAProxy stopped: served by the backup;")
        assert_that(self.master.attempt("systemctl is-active haproxy").returncode, is_not(0))

        self.backup.cut_power()
        self.wait_until_served_by(self.master)  # only its notify script can have started HAProxy
        report("owner powered off: served by the master")
        assert_that(self.master.run("tail -1 /var/log/failover.log"), equal_to("MASTER root"))

    def test_unit_that_binds_its_vip_keeps_running_in_the_cutover_and_then_fails_over(self):
        (guard,) = manual.blocks(manual.MIGRATION, "Protect your services")
        for host in self.hosts:
            host.write("/etc/keepalived/notify.sh", START_AND_STOP.replace("GUARD", guard.strip()))
            host.run(f"sed -i 's/bind :80/bind {VIP}:80/' /etc/haproxy/haproxy.cfg")
            host.run("systemctl disable haproxy")
        self.backup.run("systemctl stop haproxy")
        self.master.run("systemctl restart haproxy")
        self.import_file("--units")
        show = "systemctl show --property=MainPID haproxy"
        before = self.master.run(show)
        self.succeed(manual.CUT_OVER)
        self.wait_until_healthy()
        assert_that(self.master.run(show), equal_to(before))

        self.master.cut_power()
        self.wait_until_served_by(self.backup)

    def test_cutover_that_would_take_root_from_the_notify_script_stops_nothing(self):
        self.everywhere("chmod 755 /etc/keepalived/notify.sh")
        assert_that(self.import_file(), contains_string("--script-users"))
        before = self.everywhere("systemctl show --property=MainPID keepalived")
        statuses, text = self.cut_over(manual.CUT_OVER)
        assert_that((statuses, "--unprivileged-scripts" in text), equal_to(([1, 1], True)), text)

        for fault, repair in (
            ("chmod 744 /etc/keepalived/notify.sh", "chmod 755 /etc/keepalived/notify.sh"),
            (f"chgrp root {FILE}", f"chgrp flip {FILE}"),
        ):
            self.backup.run(fault)
            statuses, text = self.cut_over(manual.CUT_OVER, "--unprivileged-scripts")
            assert_that((statuses, fault.split()[-1] in text), equal_to(([1, 1], True)), text)
            self.backup.run(repair)
        after = self.everywhere("systemctl show --property=MainPID keepalived")
        assert_that(after, equal_to(before))
        self.succeed(manual.CUT_OVER, "--unprivileged-scripts --check")


class CheckTests(ClusterCase):
    """`flip check` beside a running node."""

    def test_warnings_follow_the_user_and_the_sandbox_of_the_unit(self):
        self.boot(1)
        (host,) = self.hosts
        host.run(f"{INSTALL}; flip init --node web1={host.address} --vip {VIP}; {ENABLE}")
        self.wait_until_healthy()
        daemon = host.unit("MainPID")
        assert_that(host.run("flip check"), is_not(contains_string("flip.service")))

        check = '"check": {"run": ["touch", "/srv/app/probe"], "timeout": 5000, "interval": 5000},'
        host.run(f"install -d -o flip /srv/app; sed -i 's|\"provider\"|{check} &|' {FILE}")
        assert_that(host.run("flip check"), contains_string("Read-only file system"))
        drop_in = "/etc/systemd/system/flip.service.d/override.conf"
        host.write(drop_in, "[Service]\nReadWritePaths=/srv/app\nExecStopPost=+touch /srv/ran\n")
        assert_that(host.run("flip check"), contains_string("systemctl daemon-reload"))
        host.run("systemctl daemon-reload")
        assert_that(host.run("flip check"), is_not(contains_string("flip.service")))
        assert_that(host.run("stat -c %U /srv/app/probe; ls /srv"), equal_to("flip\napp"))

        host.run("chmod 600 /etc/flip/flip.key; chown root /etc/flip/flip.key")
        assert_that(host.run("flip check"), contains_string("(user flip): "))
        assert_that(host.unit("MainPID"), equal_to(daemon))
        assert_that(host.run("flip status"), contains_string(VIP))
        left = "systemctl list-units --all 'flip-clone*'; ls /run/systemd/system"
        assert_that(host.run(left), is_not(contains_string("flip-clone")))

        host.run(f"systemctl disable --now flip; systemctl enable flip@{host}")
        assert_that(host.run("flip check"), contains_string("in flip@web1.service (user flip): "))

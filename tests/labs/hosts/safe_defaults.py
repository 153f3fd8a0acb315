"""What `flip init` and a plain file do with disks and units, if no option asks for safety."""

import json
import re

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries

from tests.labs.hosts.cluster import ENABLE, INSTALL
from tests.labs.hosts.database import MOUNT, VIP, DatabaseCase, Observer, is_mounted
from tests.labs.hosts.guarded_case import UNITS, add_loop_disk
from tests.labs.hosts.machines import GATEWAY
from tests.support.waiting import wait_until

IDLE = "[Service]\nExecStart=sleep infinity\n"
SERVICES = {
    "plain.service": f"{IDLE}[Install]\nWantedBy=multi-user.target\n",
    "db.service": f"{IDLE}WorkingDirectory=/srv/db\n"
    "ExecStop=sh -c 'test ! -e /run/slow || sleep 45'\n",
    "wrap.service": "[Unit]\nWants=plain.service\n"
    "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=true\n",
}


class DefaultTests(DatabaseCase):
    def setUp(self):
        self.boot(3)
        self.everywhere(INSTALL)
        self.first = self.hosts[0]
        mount = f"[Mount]\nWhere=/srv/db\n{add_loop_disk(self)}\n"
        for host in self.hosts:
            for name, text in {MOUNT: mount, **SERVICES}.items():
                host.write(f"{UNITS}/{name}", text)
        self.everywhere("systemctl daemon-reload")

    def init_command(self, options, count=3):
        nodes = " ".join(f"--node {host}={host.address}" for host in self.hosts[:count])
        return f"flip init {nodes} --vip {VIP} {options}"

    def assert_init_refuses(self, options, remedy, count=3):
        result = self.first.attempt(self.init_command(options, count))
        assert_that(result.returncode, equal_to(2), result.stdout)
        assert_that(" ".join(result.stdout.split()), contains_string(remedy))
        assert_that(self.first.run("ls -A /etc/flip"), empty())

    def start_by_hand(self, **system):
        configuration = {
            "key": self.first.run("flip keygen"),
            "servers": {host.name: {"ip": host.address, "systems": ["db"]} for host in self.hosts},
            "cluster": {"system": {"db": {"type": "failover", "data": ["db"], **system}}},
        }
        for host in self.hosts:
            host.write("/root/flip.json", json.dumps(configuration))
        self.everywhere(f"install -m 640 -g flip /root/flip.json /etc/flip; flip allow; {ENABLE}")
        self.wait_until_healthy()

    def running(self, unit):
        query = f"systemctl is-active {unit}"
        return [host for host in self.hosts if host.attempt(query).returncode == 0]

    def test_init_refuses_what_it_cannot_make_safe(self):
        self.assert_init_refuses("--unit db.service", "softdog")
        self.assert_init_refuses(f"--unit db.service --witness {GATEWAY}", "third", count=2)
        self.assert_init_refuses("--unit wrap.service", "wrap.service is only a wrapper")
        self.first.run("systemctl enable plain.service")
        self.assert_init_refuses("--unit plain.service", "systemctl disable plain.service")

    def test_init_lists_and_fences_a_disk_so_that_no_two_hosts_mount_it(self):
        self.watchdogs = {host: self.add_watchdog(host) for host in self.hosts}
        observer = Observer(self)
        printed = self.first.run(self.init_command("--unit db.service"))
        (line,) = re.findall(r"^\s*(flip init .*)$", printed, re.M)
        for host in self.hosts[1:]:
            host.run(line)
        self.everywhere(ENABLE)
        self.wait_until_healthy()
        system = self.configuration()["cluster"]["system"]["service"]
        assert_that(system, has_entries(units=[MOUNT, "db.service"], fence="watchdog"))

        owner = self.hosts[1]
        owner.run(f"flip move service {owner}")
        assert_that([*filter(is_mounted, self.hosts)], equal_to([owner]))
        owner.run("touch /run/slow")
        with self.partition(owner):
            self.wait_for_failover(owner, [VIP])
        assert_that((self.resets(), observer.overlaps), equal_to((1, [])))

    def test_owner_without_quorum_stops_its_unit(self):
        self.start_by_hand(units=["plain.service"])
        (owner,) = self.running("plain.service")
        with self.partition(owner):
            wait_until(
                lambda: (hosts := self.running("plain.service")) and owner not in hosts,
                "only a successor runs the unit",
                interval=0.5,
            )

    def test_plain_flip_allow_guards_a_mount(self):
        units = [MOUNT, "db.service"]
        self.start_by_hand(units=units, exclusive=True, accept_unsafe=["unfenced-disk"])
        (owner,) = self.running(MOUNT)
        standby = next(host for host in self.hosts if host is not owner)
        standby.attempt("systemd-run --wait -p Type=oneshot -p WorkingDirectory=/srv/db true")
        assert_that(self.running(MOUNT), equal_to([owner]))

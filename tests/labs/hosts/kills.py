"""Without a fence, services that stop too slowly are killed before their lease ends (E18)."""

import json
from concurrent.futures import ThreadPoolExecutor

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.units.permissions import POLKIT_RULE
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase
from tests.labs.hosts.machines import NEXT_RELEASE, RELEASE, build_base
from tests.support.waiting import wait_until

VIP = VIPS[0]
STOP = 30  # seconds; longer than the lease of 23 s
# All hosts share /mnt, so the lock shows whether a different one still runs the service.
PROGRAM = """\
exec 9> /mnt/$1.lock
flock --nonblock 9 || echo "$1 runs twice" >> /mnt/events
trap 'sleep $(cat /mnt/stop-time); echo "$1 has stopped" >> /mnt/events; exit' TERM
sleep infinity &
wait
"""
SERVICE = """\
[Service]
ExecStart=sh /usr/local/program %N
Restart=always
KillMode=mixed
TimeoutStopSec=infinity
"""
UNITS = {
    "db.service": SERVICE,
    "app.target": "[Unit]\nBindsTo=part.service\n",
    "part.service": f"[Unit]\nPartOf=app.target\n{SERVICE}",
}
SIGNAL = "systemctl kill --kill-whom=main flip --signal"


class KillTests(ClusterCase):
    release = RELEASE

    def setUp(self):
        self.boot(3, trees=[build_base(self.release)] * 3)
        self.everywhere(INSTALL)
        self.events = self.network.shared / "events"
        self.events.touch()
        self.set_stop_time(3600)
        system = {"type": "failover", "exclusive": True, "provider": "address", "data": [VIP]}
        system |= {"units": ["db.service", "app.target"], "failback": "manual"}
        configuration = {
            "key": self.hosts[0].run("flip keygen"),
            "servers": {host.name: {"ip": host.address, "systems": ["db"]} for host in self.hosts},
            "cluster": {"system": {"db": system}},
        }
        for host in self.hosts:
            host.write("/root/flip.json", json.dumps(configuration))
            host.write("/usr/local/program", PROGRAM)
            for name, text in UNITS.items():
                host.write(f"/etc/systemd/system/{name}", text)
        self.everywhere("install -m 640 -g flip /root/flip.json /etc/flip; systemctl daemon-reload")
        self.everywhere(f"flip allow; {ENABLE}")

    def set_stop_time(self, seconds):
        (self.network.shared / "stop-time").write_text(str(seconds))

    def owner(self):
        wait_until(lambda: len(self.holders(VIP)) == 1, "the VIP has one owner", interval=0.5)
        return self.holders(VIP)[0]

    def expect_kill(self, fault, repair):
        owner = self.owner()
        owner.run(fault)
        self.wait_for_failover(owner, [VIP])
        assert_that(self.events.read_text(), equal_to(""))
        results = owner.run("systemctl show --value --property=Result db part")
        assert_that(results.split(), equal_to(["signal", "signal"]))
        owner.run(repair)

    def expect_warning_without_the_verb(self):
        host = self.hosts[0]
        assert_that(host.run("flip check 2>&1"), is_not(contains_string("may not kill")))
        host.run(f"""sed -i 's/"kill", //' /{POLKIT_RULE}""")
        warning = "may not kill db.service, part.service"
        wait_until(lambda: warning in host.run("flip check 2>&1"), "polkit has read the rule")
        host.run("flip allow")

    def test_lost_lease_kills_but_a_shutdown_of_all_hosts_does_not(self):
        self.expect_kill("ip link set eth0 down", "ip link set eth0 up")
        self.expect_warning_without_the_verb()
        self.expect_kill(f"{SIGNAL} STOP", "systemctl kill --signal CONT flip")
        self.expect_kill(f"{SIGNAL} KILL; systemctl stop flip", "systemctl start flip")
        self.wait_until_healthy()
        self.set_stop_time(STOP)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: host.shut_down("poweroff"), self.hosts))
        stops = sorted(self.events.read_text().splitlines())
        assert_that(stops, equal_to(["db has stopped", "part has stopped"]))


class NextReleaseKillTests(KillTests):
    release = NEXT_RELEASE

"""Permissions, ordering and checks of `units`, on one host with a real systemd and polkit."""

import json
import shlex

from hamcrest import assert_that, contains_string, empty, equal_to, is_not

from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase
from tests.support.waiting import wait_until

MOUNT = r"srv-my\x2ddb.mount"
IDLE = "[Service]\nExecStart=sleep infinity\n"
FILES = {
    MOUNT: "[Mount]\nWhat=/srv/source\nWhere=/srv/my-db\nOptions=bind\n",
    # Nothing but flip orders it after the mount. It records what is left when it stops.
    "db.service": IDLE + "ExecStop=sh -c 'sleep 1; (ip -br a; ls /srv/my-db) > /mnt/at-stop'\n",
    "w@.service": IDLE,
    "job.timer": "[Timer]\nOnActiveSec=0\nAccuracySec=1us\n",
    "job.service": IDLE,
    "all.target": "[Unit]\nBindsTo=part.service\n",
    "part.service": f"[Unit]\nPartOf=all.target\n{IDLE}ExecStop=sleep 1\n",
    "other.service": IDLE + "[Install]\nWantedBy=multi-user.target\n",
}
UNITS = [MOUNT, "db.service", "w@.service", "job.timer", "all.target"]
RUNNING = [MOUNT, "db.service", f"w@{VIPS[0]}.service", "job.service", "part.service"]
AS_FLIP = "setpriv --reuid=flip --regid=flip --clear-groups systemctl --no-ask-password"
# Comes first in the service's PATH, and records for which hook, if any, each command runs.
LOGGING_SYSTEMCTL = """\
#!/bin/sh
[ "$(id -u)" = 0 ] || echo "${FLIP_EVENT:-survey}" >> /run/flip/calls
exec /usr/bin/systemctl "$@"
"""


class UnitTests(ClusterCase):
    def setUp(self):
        self.boot(1)
        (self.host,) = self.hosts
        for name, text in FILES.items():
            self.host.write(shlex.quote(f"/etc/systemd/system/{name}"), text)
        self.host.run(f"{INSTALL}; mkdir /srv/source; touch /srv/source/table")
        options = shlex.join(f"--unit={unit}" for unit in UNITS)
        self.host.run(f"flip init --node web1={self.host.address} --vip {VIPS[0]} {options}")

    def active(self):
        states = self.host.attempt(f"systemctl is-active {shlex.join(RUNNING)}").stdout.split()
        return [name for name, state in zip(RUNNING, states, strict=True) if state != "inactive"]

    def alarms(self):
        status = json.loads(self.host.attempt("flip status --json").stdout)
        return [alarm["code"] for alarm in status["active_alarms"]]

    def serve(self):
        self.host.run(ENABLE)
        wait_until(lambda: self.active() == RUNNING and self.holders(VIPS[0]), "all is up")

    def test_stop_and_reboot_release_in_order(self):
        record = self.network.shared / "at-stop"
        self.serve()
        self.host.run("systemctl stop flip")
        assert_that(self.active(), empty())
        record.unlink()
        self.serve()
        self.host.shut_down("reboot")
        assert_that(record.read_text(), contains_string("table"))
        assert_that(record.read_text(), is_not(contains_string(VIPS[0])))

    def test_units_are_watched_without_a_hook_and_repaired_also_after_a_restart_of_dbus(self):
        def latest_calls():
            return self.host.attempt("tail -n 3 /run/flip/calls").stdout.split()

        def main_pid():
            return self.host.run(f"systemctl show --value -p MainPID w@{VIPS[0]}.service")

        self.host.write("/usr/local/bin/systemctl", LOGGING_SYSTEMCTL)
        self.host.run("chmod +x /usr/local/bin/systemctl")
        self.serve()
        for disturbance in ("true", "systemctl restart dbus"):
            self.host.run(f"{disturbance}; rm /run/flip/calls")
            wait_until(lambda: latest_calls() == ["survey"] * 3, "no hook has run for 20 s")
            crashed = main_pid()
            self.host.run(f"kill -9 {crashed}")
            wait_until(lambda old=crashed: main_pid() not in ("0", old), "it has restarted")
            self.wait_until_healthy()

    def test_sandbox_sees_a_mount_come_and_go_even_if_it_was_made_before(self):
        def mounted():
            return "/srv/my-db" in self.host.run(f"cat /proc/{self.host.unit('MainPID')}/mountinfo")

        self.serve()
        assert_that(mounted(), equal_to(True))
        first = self.host.unit("MainPID")
        self.host.run(f"kill -9 {first}")
        wait_until(lambda: self.host.unit("MainPID") not in ("0", first), "flip has restarted")
        self.wait_until_healthy()
        assert_that(mounted(), equal_to(True))
        self.host.run("flip data remove --yes service 192.0.2.10")
        wait_until(lambda: not self.active(), "the units have stopped")
        assert_that(self.host.attempt("grep -ls /srv/my-db /proc/[0-9]*/mountinfo").stdout, empty())

    def test_service_controls_exactly_the_allowed_units_until_a_purge(self):
        for command, allowed in {
            "start db.service": True,
            "stop job.service": True,
            "start job.service": False,
            "start other.service": False,
            "kill --signal=CONT db.service": True,
            "kill --signal=CONT other.service": False,
            "mask db.service": False,
        }.items():
            result = self.host.attempt(f"{AS_FLIP} {command}")
            assert_that(result.returncode == 0, equal_to(allowed), f"{command}: {result.stdout}")
        self.host.run("flip allow --watchdog; dpkg --purge flip-ha")
        assert_that(self.host.run("find /etc -name '*flip*' -o -name '*.mount.d'"), empty())

    def test_missing_permission_and_strays_are_found_and_a_change_cannot_widen(self):
        self.host.run(f"rm /etc/polkit-1/rules.d/49-flip-allow.rules; {ENABLE}")
        wait_until(lambda: "unit-unusable" in self.alarms(), "the alarm is raised")
        assert_that(self.host.run("flip check"), contains_string("flip may not control"))
        self.host.run("systemctl start db.service")
        wait_until(lambda: "unit-stray" in self.alarms(), "the stray is found")
        self.host.run("flip allow")
        self.wait_until_healthy()
        self.host.run("""sed 's/"db.service"/&, "other.service"/' -i /etc/flip/flip.json""")
        refused = self.host.attempt("flip apply --yes /etc/flip/flip.json").stdout
        assert_that(refused, contains_string("may not control other.service"))
        self.host.run("flip allow other.service; systemctl enable other.service")
        refused = self.host.attempt("flip apply --yes /etc/flip/flip.json").stdout
        assert_that(refused, contains_string("other.service starts at boot"))
        self.host.run("systemctl disable other.service; flip apply --yes /etc/flip/flip.json")
        self.wait_until_healthy()

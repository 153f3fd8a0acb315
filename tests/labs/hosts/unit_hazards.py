"""Warnings about units, and the side effects of `flip allow`, on one host with a real systemd."""

import json
import re
import shutil

from hamcrest import assert_that, contains_string, empty, equal_to, is_not

from tests.labs.hosts import packages
from tests.labs.hosts.cluster import ENABLE, EXAMPLES, INSTALL, VIPS, ClusterCase
from tests.labs.hosts.machines import NEXT_RELEASE, RELEASE, build_base
from tests.support.waiting import wait_until

AS_FLIP = "setpriv --reuid=flip --regid=flip --clear-groups"
IDLE = "[Service]\nExecStart=sleep infinity\n"
JOB = {
    "job.timer": "[Timer]\nOnActiveSec=0\nAccuracySec=1us\n[Install]\nWantedBy=timers.target\n",
    "job.service": "[Service]\nType=oneshot\nExecStart=sleep infinity\n"
    "ExecStopPost=sh -c 'ip -brief address > /mnt/at-stop'\n",
}
FSTAB = """\
/mnt /srv/data none bind,noauto 0 0
/mnt /srv/backup none bind,noauto,x-systemd.automount 0 0
/mnt /srv/x none bind,noauto 0 0
/opt /srv/local none bind 0 0
/opt /srv/optional none bind,nofail 0 0
"""


class HostCase(ClusterCase):
    RELEASE = RELEASE

    def setUp(self):
        self.boot(1, trees=[build_base(self.RELEASE)])
        (self.host,) = self.hosts

    def install_units(self, files):
        for name, text in files.items():
            self.host.write(f"/etc/systemd/system/{name}", text)
        self.host.run("systemctl daemon-reload")

    def init(self, options=""):
        self.host.run(f"flip init --node web1={self.host.address} --vip {VIPS[0]} {options}")

    def state(self, unit):
        return self.host.attempt(f"systemctl is-active {unit}").stdout.strip()

    def wait_for(self, unit, state):
        wait_until(lambda: self.state(unit) == state, f"{unit} is {state}", interval=0.2)


class WarningTests(HostCase):
    def apply(self, *units):
        """Give these units to a system, and return the output of `flip check` and of the review."""
        configuration = json.loads(self.host.run("flip config 2> /dev/null"))
        systems = configuration["cluster"]["system"]
        systems["files"] = {"type": "failover", "data": ["x"], "units": units}
        configuration["servers"]["web1"]["systems"] = list(systems)
        self.host.write("/etc/flip/changed.json", json.dumps(configuration))
        self.host.run(f"flip allow {' '.join(units)}")
        checked = self.host.attempt("flip check -c /etc/flip/changed.json").stdout
        return checked, self.host.run("flip apply --yes --force /etc/flip/changed.json")

    def test_unlisted_mounts_and_persistent_timers_are_named_until_the_remedy(self):
        needs = "[Unit]\nRequiresMountsFor="
        timer = "[Timer]\nOnCalendar=yearly\nPersistent="
        self.host.write("/etc/fstab", FSTAB)
        self.install_units(
            {
                "files.service": f"{needs}/srv/data /srv/local /srv/optional /mnt\n{IDLE}"
                "PrivateTmp=yes\nStateDirectory=files\n",
                "worker@.service": f"{needs}/srv/%i\n{IDLE}",
                "backup.service": f"{needs}/srv/backup\n{IDLE}",
                "backup.timer": f"{timer}true\n",
            }
        )
        self.host.run(INSTALL)
        self.init()
        self.host.run(ENABLE)
        for output in self.apply("files.service", "worker@.service", "backup.timer"):
            mounts = set(re.findall(r"([\w-]+)\.mount", output))
            assert_that(mounts, equal_to({"srv-data", "srv-backup", "srv-x"}), output)
            assert_that(output, contains_string("backup.timer has Persistent=true"))
        self.wait_for("backup.timer", "active")

        self.install_units({"backup.timer": f"{timer}false\n", "backup.service": IDLE})
        for output in self.apply("srv-data.mount", "files.service", "backup.timer"):
            assert_that(re.findall("Persistent|former owner", output), empty(), output)
        self.wait_for("worker@x.service", "inactive")
        self.wait_for("backup.timer", "active")
        self.host.run("systemctl stop flip")
        assert_that(self.state("srv-data.mount"), equal_to("inactive"))
        assert_that(self.state("srv-x.mount"), equal_to("active"))

    def test_unlisted_halves_of_a_pair_are_named_until_the_remedy(self):
        self.host.write("/etc/fstab", FSTAB)
        needs = "[Unit]\nRequires=app.socket\nRequisite=srv-data.mount\n"
        self.install_units(
            {
                "app.socket": "[Socket]\nListenStream=8001\n",
                "app.service": f"{needs}{IDLE}Restart=always\n",
            }
        )
        self.host.run(INSTALL)
        self.init()
        self.host.run(ENABLE)
        for units, unlisted in (
            (["app.socket"], {"app.service", "srv-data.mount"}),
            (["srv-data.mount", "app.service"], {"app.socket"}),
            (["srv-data.mount", "app.socket", "app.service"], set()),
        ):
            for output in self.apply(*units):
                named = re.findall(r"(\S+),\s+which\s+is\s+not\s+in", output)
                assert_that(set(named), equal_to(unlisted), output)


class TriggerTests(HostCase):
    def test_job_that_systemd_cannot_load_is_reported_before_its_timer_fails(self):
        timer = "[Timer]\nOnCalendar=yearly\n"
        self.install_units({"job.timer": timer, "job.service": IDLE, "other.timer": timer})
        self.host.run(INSTALL)
        self.init("--unit job.timer")
        self.host.run(ENABLE)
        self.wait_until_healthy()

        change = 'flip config 2> /dev/null | sed \'s/"job.timer"/&, "other.timer"/\''
        refusal = self.host.attempt(f"flip allow other.timer; {change} | flip apply --yes -")
        assert_that(refusal.returncode, equal_to(1), refusal.stdout)
        assert_that(refusal.stdout, contains_string("other.service is not installed"))

        self.install_units({"job.service": "[Service]\nExecStart=sh -c 'true\n"})
        wait_until(
            lambda: "job.service is invalid" in self.host.attempt("flip health").stdout,
            "the node names the job",
        )
        assert_that(self.host.attempt("flip check").returncode, equal_to(2))
        assert_that(self.holders(VIPS[0]), equal_to([self.host]))
        self.install_units({"job.service": IDLE})
        self.wait_until_healthy()

    def test_only_the_units_that_a_trigger_really_starts_are_needed(self):
        self.install_units(
            {
                "job@.timer": "[Timer]\nOnCalendar=yearly\n",
                f"job@{VIPS[0]}.service": IDLE,
                "echo.socket": "[Socket]\nListenStream=8001\nAccept=yes\n",
                "echo@.service": IDLE,
                "app.service": f"{IDLE}Sockets=absent.socket\n",
            }
        )
        self.host.run(INSTALL)
        self.init("--unit job@.timer --unit echo.socket --unit app.service")
        self.host.run(f"flip check; {ENABLE}")
        self.wait_until_healthy()
        self.host.run("rm /etc/systemd/system/echo@.service; systemctl daemon-reload")
        refusal = self.host.attempt("flip check").stdout
        assert_that(refusal, contains_string("echo@.service is not installed"))


class OrderingTests(HostCase):
    def test_start_waits_for_no_job_and_a_shutdown_still_waits_for_flip(self):
        # The delay gives systemd time to stop the job too early.
        slow_stop = {"flip.service.d/slow.conf": "[Service]\nExecStop=sleep 2\n"}
        self.install_units({**JOB, **slow_stop, "old.service": IDLE})
        self.host.run(f"{INSTALL}; systemctl start job.timer")
        self.wait_for("job.service", "activating")
        self.init("--unit job.timer")
        self.wait_for("flip-units.target", "active")
        self.host.run(f"flip allow old.service; {ENABLE} --no-block")
        self.wait_for("flip.service", "active")
        wait_until(lambda: self.holders(VIPS[0]), "the host has the VIP")
        self.host.run("systemctl enable job.timer")  # unsafe, so a new node would refuse it
        self.shut_down_in_order()

        self.host.power_on()  # the enabled timer now starts its job before flip
        wait_until(self.host.init, "systemd runs")
        self.wait_for("flip.service", "active")
        self.shut_down_in_order()

    def shut_down_in_order(self):
        wait_until(lambda: self.holders(VIPS[0]), "the host has the VIP")
        self.wait_for("job.service", "activating")
        record = self.network.shared / "at-stop"
        record.unlink(missing_ok=True)
        self.host.shut_down("poweroff")
        assert_that(record.read_text(), is_not(contains_string(VIPS[0])))


class NextReleaseOrderingTests(OrderingTests):
    RELEASE = NEXT_RELEASE


class TransientUnitTests(HostCase):
    """Since version 257, systemd gives polkit the name of a transient unit."""

    RELEASE = NEXT_RELEASE

    def may_create(self, unit):
        command = f"{AS_FLIP} systemd-run --no-ask-password --wait --unit={unit} true"
        result = self.host.attempt(command)
        if result.returncode:
            assert re.search("denied|authentication", result.stdout), result.stdout
        return result.returncode == 0

    def uninstall(self, *units):
        self.host.run(f"cd /etc/systemd/system; rm {' '.join(units)}; systemctl daemon-reload")

    def test_uninstalled_units_can_be_stopped_but_not_created(self):
        files = {**JOB, "old.service": IDLE, "w@.service": IDLE, "worker@.service": IDLE}
        self.install_units({**files, "transient.service": IDLE})
        self.host.run(f"{INSTALL}; cp {EXAMPLES}/polkit/50-flip.rules /etc/polkit-1/rules.d/")
        self.host.run("flip allow old.service w@.service job.timer transient.service")
        systemctl = f"{AS_FLIP} systemctl --no-ask-password"
        self.host.run(f"{systemctl} start old w@x worker@x job.timer transient")
        self.wait_for("job.service", "activating")
        self.uninstall(*files)
        for unit in ("old", "w@x", "worker@x", "job"):
            self.host.run(f"{systemctl} stop {unit}; systemctl reset-failed")
            assert_that(self.state(unit), equal_to("inactive"), unit)
            assert_that(self.may_create(unit), equal_to(False), unit)

    def test_upgrade_repairs_the_files_of_an_earlier_release(self):
        shutil.copy(packages.earlier("f0a11edb"), self.network.shared / "earlier.deb")
        self.install_units({**JOB, "old.service": IDLE})
        self.host.run("apt-get install -y /mnt/earlier.deb; systemctl start --no-block job")
        self.host.run(f"cp {EXAMPLES}/polkit/50-flip.rules /etc/polkit-1/rules.d/")
        self.init()
        self.host.run("flip allow job.timer old.service; systemctl start --no-block flip")
        self.uninstall("old.service")
        assert_that(self.may_create("old"), equal_to(True))
        assert_that(self.state("flip.service"), equal_to("inactive"))

        output = self.host.run("dpkg --install /mnt/flip-ha.deb")
        assert_that(output, contains_string(f"Copy {EXAMPLES}/polkit/50-flip.rules"))
        self.wait_for("flip.service", "active")
        assert_that(self.state("job.service"), equal_to("activating"))
        wait_until(lambda: not self.may_create("old"), "polkit applies the new rule")
        self.host.run(f"{AS_FLIP} systemctl --no-ask-password start job.timer")
        self.host.run("dpkg --purge flip-ha")
        assert_that(self.host.run("find /etc/systemd -name '*flip*'"), empty())

"""A cluster of the last release with every unsafe set-up is upgraded, and then operated as usual.

Each kind has a system and a VIP of its own. The outages are compared with those of the same steps
on the last release.
"""

import json
import re
import time
from contextlib import contextmanager

from hamcrest import assert_that, empty, equal_to, starts_with

from flip.base.version import NEXT
from flip.config.unsafe import UnsafeKind
from tests.labs.hosts.ansible import KEY, PlaybookCase
from tests.labs.hosts.cluster import ENABLE, INSTALL, report
from tests.labs.hosts.guarded_case import UNITS, add_loop_disk
from tests.labs.hosts.last_release import LAST, RoundTrip
from tests.labs.hosts.machines import GATEWAY, output
from tests.labs.hosts.procedures import FILE, SSH, WIPE, ProcedureCase
from tests.labs.hosts.traffic import Pings
from tests.real.end_to_end.releases import LAST_RELEASE
from tests.support import manual
from tests.support.checkout import ROOT
from tests.support.waiting import wait_until
from tests.tooling.package import built_package

KINDS = (
    UnsafeKind.ROLE_WITHOUT_STANDBY,
    UnsafeKind.UNFENCED_DISK,
    UnsafeKind.UNLISTED_MOUNT,
    UnsafeKind.STARTS_AT_BOOT,
    UnsafeKind.WRAPPER_WITHOUT_VERIFY,
)
PRIMARY = "/etc/primary"  # exists on the host of the primary
IDLE = "[Service]\nExecStart=sleep infinity\n"
UNIT_FILES = {
    "files.service": f"[Unit]\nRequiresMountsFor=/srv/files\n{IDLE}",
    "enabled.service": f"{IDLE}[Install]\nWantedBy=multi-user.target\n",
    "wrapper.service": "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n",
}
SYSTEMS = {
    "role-without-standby": {"check": {"role": True, "run": ["test", "-e", PRIMARY]}},
    "unfenced-disk": {"units": ["srv-db.mount"]},
    "unlisted-mount": {"units": ["files.service"]},
    "starts-at-boot": {"units": ["enabled.service"]},
    "wrapper-without-verify": {"units": ["wrapper.service"]},
}
VIP_OF = {kind: f"192.0.2.{number}" for number, kind in enumerate(SYSTEMS, 20)}
VIP_OF_UNIT = {unit: VIP_OF[kind] for kind in SYSTEMS for unit in SYSTEMS[kind].get("units", ())}
INSTALL_LAST = f"apt-get install -y --allow-downgrades /root/flip-ha_{LAST}_*.deb"
NOISE = 2.0  # seconds by which two runs of a step differ on a busy machine


class UnsafeCase(RoundTrip, ProcedureCase, PlaybookCase):
    """The cluster and the steps. `outages` has the seconds of each step, by kind."""

    count = 2
    lasting_alarm = None  # the code that the cluster always has, also on the last release
    settings = {}  # noqa: RUF012
    disk_settings = {}  # noqa: RUF012

    def setUp(self):
        self.boot(self.count, ["openssh-server", "python3-apt"])
        self.first, self.second = self.hosts[:2]
        self.members, self.runs, self.outages = {}, 0, {}
        self.describe_cluster()
        self.first.run(f"ssh-keygen -q -t ed25519 -N '' -f /mnt/id; touch {PRIMARY}")
        self.install_last_release()
        self.installation = INSTALL_LAST
        mounts = {
            f"srv-{name}.mount": f"[Mount]\nWhere=/srv/{name}\n{add_loop_disk(self, name)}\n"
            for name in ("db", "files")
        }
        for host in self.hosts:
            for name, text in (UNIT_FILES | mounts).items():
                host.write(f"{UNITS}/{name}", text)
            host.write(FILE, json.dumps(self.config))
        self.everywhere(
            f"{SSH}systemctl enable enabled.service; chgrp flip {FILE}; chmod 640 {FILE}"
        )
        self.everywhere(f"echo {KEY} | flip key --save --stdin; flip allow; {ENABLE}")
        self.wait_for_alarm(self.first, "start-refused")
        self.first.run("flip force-start")
        self.wait_until_healthy()

    def describe_cluster(self):
        self.plain_vips = ["192.0.2.30"]
        systems = {kind: {"data": [VIP_OF[kind]], **system} for kind, system in SYSTEMS.items()}
        systems["unfenced-disk"] |= self.disk_settings
        systems["ip"] = {"data": self.plain_vips}
        common = {"type": "failover", "provider": "address"}
        self.config = {
            "key_file": "flip.key",
            "servers": {one.name: {"ip": one.address, "systems": [*systems]} for one in self.hosts},
            "cluster": {"system": {name: common | system for name, system in systems.items()}},
            **self.settings,
        }

    def raised(self, host):
        """Return the code and subject of each alarm."""
        result = host.attempt("flip status --json")
        if not result.stdout.startswith("{"):
            return {("no answer", result.stdout)}
        status = json.loads(result.stdout)
        alarms = (*status["troubles"], *status["active_alarms"])
        return {
            (one["code"], one["subject"] or "")
            for one in alarms
            if one["code"] != self.lasting_alarm
        }

    def wait_for_alarm(self, host, code):
        wait_until(
            lambda: code in dict(self.raised(host)),
            lambda: f"{host} raises {code}:\n{host.attempt('flip status').stdout}",
            interval=0.5,
        )

    def wait_until_healthy(self):
        """Wait until the only alarms are one for each kind."""
        expected = sorted(("unsafe-setup", kind) for kind in KINDS)
        for host in self.hosts:
            wait_until(
                lambda host=host: (
                    sorted((code, subject.split("/")[0]) for code, subject in self.raised(host))
                    == expected
                ),
                lambda host=host: f"{host} is healthy:\n{host.attempt('flip status').stdout}",
                interval=0.5,
            )
        self.wait_until_served()

    def wait_until_served(self, without=None):
        """Wait until each VIP has one owner, on which its unit is active."""
        self.wait_for_failover(without, VIP_OF.values())
        for unit, vip in VIP_OF_UNIT.items():
            wait_until(
                lambda unit=unit, vip=vip: any(
                    self.is_active(one, unit) for one in self.holders(vip)
                ),
                f"{unit} is active beside its VIP",
                interval=0.2,
            )

    def is_active(self, host, unit):
        return host.attempt(f"systemctl is-active {unit}").returncode == 0

    @contextmanager
    def measured(self, step):
        """Record the longest outage of each VIP, without the time in `operator_at_work`."""
        pings = {kind: Pings(self.network, [vip]) for kind, vip in VIP_OF.items()}
        self.excluded = 0.0
        yield
        self.wait_until_healthy()
        for one in pings.values():
            one.stop()
        self.outages[step] = {kind: one.outage - self.excluded for kind, one in pings.items()}
        figures = ", ".join(f"{kind} {value:.2f}" for kind, value in self.outages[step].items())
        report(f"{LAST if self.installation == INSTALL_LAST else NEXT}, {step}: {figures}")

    @contextmanager
    def operator_at_work(self, task):
        """Leave a task out of the outages, because nothing is meant to be served during it."""
        began = time.monotonic()
        yield
        seconds = time.monotonic() - began
        self.excluded += seconds
        report(f"not counted: {seconds:.2f} s to {task}")

    def reboot_each_host(self):
        for host in self.hosts:
            with self.measured(f"reboot {host}"):
                host.shut_down("reboot")
                self.revive(host)

    def add_plain_vip(self):
        self.plain_vips.append(f"192.0.2.{30 + len(self.plain_vips)}")
        return self.plain_vips[-1]

    def change(self):
        with self.measured("change"):
            vip = self.add_plain_vip()
            self.type(self.second, f"flip data add ip {vip}")
            self.wait_for_failover(None, [vip])

    def lose_first_host(self):
        self.first.cut_power()

    def replace_first_host(self):
        with self.measured("replace a host"):
            self.lose_first_host()
            self.second.run(f"touch {PRIMARY}")
            self.wait_until_served(without=self.first)
            self.lose(self.first)
            self.first.run(f"rm {PRIMARY}; {WIPE}; {self.installation}")
            for line in manual.REPLACE_HOST.commands()[:3]:
                self.type(self.second, line.replace("web2", self.first.name))
            self.first.run("flip allow")

    def restore(self):
        backup, *prepare, start = manual.RESTORE.commands()
        self.type(self.first, backup)
        settings = json.loads(self.first.run("cat /root/flip-backup.json")) | self.settings
        self.first.run("cp /etc/flip/flip.key /mnt")
        with self.measured("restore"):
            self.everywhere("systemctl stop flip")
            with self.operator_at_work("prepare the hosts"):
                self.everywhere(
                    f"rm -rf /etc/flip/* /var/lib/flip/* {PRIMARY}; cp /mnt/*.key /root"
                )
                self.first.run(f"{WIPE}; {self.installation}; touch {PRIMARY}")
                for host in self.hosts:
                    host.write("/root/flip-backup.json", json.dumps(settings))
                    for line in prepare:
                        self.type(host, line)
            self.everywhere(start)
            self.force_start()

    def force_start(self):
        """Run the command that the refusal prints, on one host."""
        with self.operator_at_work("read the refusal, and run its command"):
            (command,) = re.findall(r"flip force-\w+", self.alarms(self.first))
            assert_that([vip for vip in VIP_OF.values() if self.holders(vip)], empty())
            self.first.run(command)

    def operate(self):
        """Take all steps that follow an upgrade, and return the outages so far."""
        self.reboot_each_host()
        self.change()
        self.replace_first_host()
        self.restore()
        outages, self.outages = self.outages, {}
        return outages

    def assert_no_longer(self, outages, baseline):
        longer = [
            f"{step}, {kind}: {seconds:.2f} s instead of {baseline[step][kind]:.2f} s"
            for step, kinds in outages.items()
            for kind, seconds in kinds.items()
            if seconds > baseline[step][kind] + NOISE
        ]
        assert_that(longer, empty())


class Scenarios:
    def measure_last_release(self):
        with self.measured("upgrade"):
            for host in self.hosts:
                host.run("flip restart")  # as the package does
                self.wait_until_healthy()
        return self.operate()

    def test_upgrade_by_hand(self):
        baseline = self.measure_last_release()
        install, health = manual.UPGRADE.commands()
        *others, last = self.hosts
        with self.measured("upgrade"):
            for host in others:
                self.type(host, install)
                self.wait_until_healthy()
                assert_that(host.attempt(health).returncode, equal_to(1))  # `unsafe-setup`
            self.type(last, install)
            self.installation = INSTALL
        assert_that(self.alarms(last), starts_with("FLIP WARNING"))
        self.assert_no_longer(self.operate(), baseline)

    def test_upgrade_by_the_role_of_the_last_release(self):
        baseline = self.measure_last_release()
        self.set_up_role()
        with self.measured("upgrade"):
            self.play("upgrade")
            self.installation = INSTALL
        with self.measured("more runs of the role"):
            assert_that(self.play_without_effect("second run"), equal_to(0))
            vip = self.add_plain_vip()
            self.play("new VIP")
            self.wait_for_failover(None, [vip])
        baseline["more runs of the role"] = baseline["change"]
        self.assert_no_longer(self.operate(), baseline)

    def set_up_role(self):
        archive = self.network.directory / "role.tar"
        output("git", "archive", "--output", archive, LAST_RELEASE, "etc/ansible", cwd=ROOT)
        output("tar", "-xf", archive, cwd=archive.parent)
        self.examples = archive.parent / "etc/ansible"
        for host in self.hosts:
            self.connect(host)
        self.variables = {
            "flip_config": self.config,
            "flip_key": KEY,
            "flip_package": str(built_package()),
        }


class ThreeHostTests(Scenarios, UnsafeCase):
    count = 3
    disk_settings = {"exclusive": True}  # noqa: RUF012


class WitnessPairTests(Scenarios, UnsafeCase):
    settings = {"witness": {"ping": [GATEWAY]}}  # noqa: RUF012

    def test_last_node_stops_without_its_witness_until_its_peer_is_confirmed_down(self):
        self.everywhere(INSTALL)
        self.installation = INSTALL
        self.wait_until_healthy()
        self.second.shut_down("poweroff")
        self.wait_until_served(without=self.second)
        with self.silent_witness():
            wait_until(lambda: not any(map(self.holders, VIP_OF.values())), "the VIPs are released")
            wait_until(
                lambda: not any(self.is_active(self.first, unit) for unit in VIP_OF_UNIT),
                "the units have stopped",
            )
            assert self.network.reaches(self.plain_vips[0])
            self.type(self.first, f"flip confirm-down {self.second}", self.second.name)
            self.wait_until_served()
            assert_that([vip for vip in VIP_OF.values() if not self.network.reaches(vip)], empty())


class PlainPairTests(Scenarios, UnsafeCase):
    """Without a tiebreaker, only an operator can fail over."""

    lasting_alarm = "quorum-at-risk"

    def lose_first_host(self):
        super().lose_first_host()
        self.wait_for_alarm(self.second, "no-quorum")
        self.second.run(f"flip confirm-down --force {self.first}")

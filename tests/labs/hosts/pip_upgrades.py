"""From the last release in a virtual environment to this version, host by host."""

import json
import shutil
import sys
from contextlib import contextmanager

from hamcrest import assert_that, contains_string, empty, equal_to, is_not, less_than

from flip.base.version import NEXT
from tests.labs.hosts import packages, pip_install
from tests.labs.hosts.cluster import ENABLE, VIPS, WORKER, ClusterCase, report
from tests.labs.hosts.installations import PIP_PACKAGES
from tests.labs.hosts.machines import COMMAND_LIMIT, output
from tests.labs.hosts.procedures import HANDOVER, ProcedureCase
from tests.labs.hosts.traffic import Pings
from tests.real.end_to_end.releases import LAST_RELEASE, VERSIONS
from tests.support import manual
from tools.package.layout import PYTHON

MINUTES = 10  # for all tests of this module

LAST = VERSIONS[LAST_RELEASE]
EXCLUSIVE, ORDINARY, HOOKED = VIPS
MOUNT = "srv-db.mount"
UNITS = {
    MOUNT: "[Mount]\nWhat=tmpfs\nWhere=/srv/db\nType=tmpfs\n",
    "db.service": f"{WORKER}WorkingDirectory=/srv/db\n",
}
SYSTEMS = {
    "db": {"exclusive": True, "provider": "address", "data": [EXCLUSIVE], "units": [*UNITS]},
    "ip": {"provider": "address", "data": [ORDINARY]},
    "old": {"alive": "ip_up", "down": "ip_down", "config": {"interface": "eth0"}, "data": [HOOKED]},
}
# As a backup job would, which does not know whether its host is the owner.
KEEP_MOUNTING = f"""
until rm /run/enough 2> /dev/null; do
    if systemctl start {MOUNT} 2>&1; then echo MOUNTED; fi
    sleep 0.2
done
"""


class PipUpgradeCase(ClusterCase):
    """Three hosts with a guarded mount, an exclusive unit, and VIPs of a provider and of hooks."""

    type = ProcedureCase.type
    python = "python3"  # of the last release

    def setUp(self):
        self.boot(3, PIP_PACKAGES)
        if self.python == PYTHON:
            pip_install.add_python(self.hosts)
        self.install_last_release()
        systems = {name: {"type": "failover", **system} for name, system in SYSTEMS.items()}
        servers = {host.name: {"ip": host.address, "systems": [*systems]} for host in self.hosts}
        key = self.hosts[0].run("flip keygen")
        configuration = {"key": key, "servers": servers, "cluster": {"system": systems}}
        (self.network.shared / "worker.log").touch()
        for host in self.hosts:
            host.write("/root/flip.json", json.dumps(configuration))
            for name, text in UNITS.items():
                host.write(f"/etc/systemd/system/{name}", text)
        self.everywhere("install -m 640 -g flip /root/flip.json /etc/flip; systemctl daemon-reload")
        self.everywhere(f"flip allow; {ENABLE}")
        self.wait_until_healthy()

    def install_last_release(self):
        """Build the environment on the first host, and copy it to the others."""
        first, *others = self.hosts
        for host in self.hosts:
            host.environment.update(
                PATH=pip_install.PATH, PIP_NO_INDEX="1", PIP_FIND_LINKS="/mnt/index"
            )
        wheel, index = packages.earlier_wheel(LAST_RELEASE), self.network.shared / "index"
        pip_install.download_libraries(first, wheel, index, self.python)
        first.run(f"{self.python} -m venv /opt/flip; /opt/flip/bin/pip install flip=={LAST}")
        first.run("cp -a /opt/flip /mnt/environment")
        for host in others:
            host.run("cp -a /mnt/environment /opt/flip")
        self.everywhere(pip_install.SETUP)

    def add_wheel(self):
        """Put the wheel of this checkout into /mnt, and its libraries into the index."""
        shared = self.network.shared
        pip_install.copy_checkout(shared / "checkout")
        output(sys.executable, "-m", "pip", "wheel", "--no-deps", "-w", shared, shared / "checkout")
        shutil.rmtree(shared / "checkout")
        (wheel,) = shared.glob("flip-*.whl")
        pip_install.download_libraries(self.hosts[0], wheel, shared / "index")
        return wheel.name

    @contextmanager
    def mount_refused(self, host):
        """Try to start the mount all the time, and assert that the guard refuses that."""
        log = self.network.shared / "attempts.log"
        attempts = host.start(f"exec > /mnt/{log.name}\n{KEEP_MOUNTING}")
        self.addCleanup(attempts.kill)
        yield
        host.run("touch /run/enough")
        attempts.communicate(timeout=COMMAND_LIMIT)
        assert_that(log.read_text(), is_not(contains_string("MOUNTED")))
        assert_that(log.read_text(), contains_string("Assertion failed"))

    def switch(self, host, commands, version):
        """Type the commands from the drain to the health check, on the owner of everything."""
        drain, *steps, undrain, health = commands
        self.take_over(host)
        pings = Pings(
            self.network, [ORDINARY]
        )  # the outage of the others is that of their programs
        self.type(host, drain)
        self.wait_for_failover(host)
        with self.mount_refused(host):
            for step in steps:
                self.type(host, step)
        self.type(host, undrain)
        self.wait_until_healthy()
        self.type(host, health)
        pings.stop()
        report(f"{host} to {version}: {pings}")
        assert_that(pings.outage, less_than(HANDOVER))
        assert_that(json.loads(host.run("flip status --json"))["version"], contains_string(version))

    def take_over(self, host):
        for system in SYSTEMS:
            host.run(f"flip move {system} {host}")
        self.wait_until_healthy()
        assert_that(
            (self.placement(), self.workers()), equal_to(({v: [host] for v in VIPS}, [host]))
        )

    def assert_works_without_the_old_environment(self):
        first, second, _ = self.hosts
        self.everywhere("test ! -e /opt/flip/lib/python3.11; systemctl is-enabled flip")
        self.take_over(first)
        first.run("systemd-run --property=WorkingDirectory=/srv sh -c 'cd db; exec sleep 3000'")
        self.take_over(second)  # the busy mount needs the unit that ends its users
        for standby in {*self.hosts} - {second}:
            refusal = standby.attempt(f"systemctl start {MOUNT}")
            assert_that(refusal.stdout, contains_string("Assertion failed"))
        for journal in self.everywhere("journalctl -u flip"):
            assert_that(journal, is_not(contains_string(" is down")))  # every move was planned
        second.shut_down("poweroff")
        self.wait_for_failover(second)
        second.power_on()
        second.wait_until_booted()
        self.wait_until_healthy()
        assert_that([hosts for _, hosts in self.worker_history() if len(hosts) > 1], empty())
        for journal in self.everywhere("flip events --json; journalctl -u 'flip*'"):
            assert_that(journal, is_not(contains_string("Traceback")))
            assert_that(journal, is_not(contains_string("mount-unguarded")))


class ToPackageTests(PipUpgradeCase):
    def test_mount_stays_guarded_and_the_unit_runs_once(self):
        *commands, delete = manual.PIP_TO_PACKAGE.commands()
        self.everywhere("ln -s /mnt/flip-ha.deb /root/flip-ha_VERSION_amd64.deb")
        assert_that(self.hosts[0].attempt(delete).stdout, contains_string("50-flip-allow.conf"))
        for host in self.hosts:
            self.switch(host, commands, NEXT)
            self.type(host, delete)
        self.assert_works_without_the_old_environment()


class ToNewEnvironmentTests(PipUpgradeCase):
    def test_mount_stays_guarded_and_the_unit_runs_once_also_on_the_way_back(self):
        create, install, *commands, replace = manual.PIP_TO_NEW_PYTHON.commands()
        first = self.hosts[0]
        pip_install.add_python(self.hosts)
        install = install.replace("./flip-VERSION-py3-none-any.whl", f"/mnt/{self.add_wheel()}")
        refusal = first.attempt(install.replace("flip-3.15", "flip"))
        assert_that(refusal.stdout, contains_string("requires a different Python"))
        assert_that(first.attempt(replace).stdout, contains_string("50-flip-allow.conf"))

        self.everywhere(f"{create}\n{install}")
        self.switch(first, commands, NEXT)
        self.switch(first, [line.replace("flip-3.15", "flip") for line in commands], LAST)
        for host in self.hosts:
            self.switch(host, commands, NEXT)
        self.everywhere(replace)
        assert_that({*self.everywhere(pip_install.SETUP)}, equal_to({"flip is set up."}))
        self.assert_works_without_the_old_environment()


class InPlaceTests(PipUpgradeCase):
    """An environment that already has the Python of this version."""

    python = PYTHON

    def test_owner_keeps_its_process_and_its_guard_in_both_directions(self):
        install, health = manual.PIP_UPGRADE.commands()
        first, second, _ = self.hosts
        first.run(f"cp /mnt/{self.add_wheel()} /mnt/index/flip-{LAST}-*.whl /root")
        self.take_over(first)
        pid = first.unit("MainPID")
        for version in (NEXT, LAST):
            printed = self.type(first, install.replace("VERSION", f"{version}*"))
            assert_that(printed, contains_string(f"was restarted, and runs flip {version}"))
            self.wait_until_healthy()
            self.type(first, health)
            assert_that((first.unit("MainPID"), self.holders(ORDINARY)), equal_to((pid, [first])))
            self.take_over(second)
            refusal = first.attempt(f"systemctl start {MOUNT}")
            assert_that(refusal.stdout, contains_string("Assertion failed"))
            self.take_over(first)
        assert_that([hosts for _, hosts in self.worker_history() if len(hosts) > 1], empty())

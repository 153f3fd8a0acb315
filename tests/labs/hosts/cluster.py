"""The base class of the scenarios: hosts on which flip is installed as the manual describes."""

import json
import re
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.labs.hosts.machines import Network
from tests.labs.hosts.traffic import Connections, Pings, Removals
from tests.support.waiting import wait_until
from tests.tooling.package import built_package

VIPS = ["192.0.2.10", "192.0.2.11", "192.0.2.12"]
EXAMPLES = "/usr/share/doc/flip-ha/examples"
INSTALL = "apt-get install -y /mnt/flip-ha.deb"
ENABLE = "systemctl enable --now flip"
WORKER = """\
[Service]
ExecStartPre=sh -c 'echo $$(date +%%s.%%N) %H start >> /mnt/worker.log'
ExecStart=sleep infinity
ExecStop=sh -c 'test ! -e /run/slow || sleep 40'
ExecStopPost=sh -c 'echo $$(date +%%s.%%N) %H stop >> /mnt/worker.log'
"""


def report(text):
    """Print a measurement below the name of the test."""
    print(f"\n      {text}", end=" ", file=sys.__stdout__, flush=True)


class ClusterCase(SynchronousTestCase):
    """A test with its own network and hosts."""

    def boot(self, count, packages=(), trees=(), stem="web"):
        """Boot fresh hosts, which find the package in /mnt."""
        self.network = Network(self, packages, stem)
        shutil.copy(built_package(), self.network.shared / "flip-ha.deb")
        self.hosts = self.network.boot(count, trees)
        self.addCleanup(self.save_journals)

    def save_journals(self):
        """Keep the journals in trial's temporary directory."""
        for host in self.hosts:
            if host.nspawn is not None:
                with open(f"{self.id()}.{host}.log", "w") as file:
                    file.write(host.attempt("journalctl -o short-precise").stdout)

    def everywhere(self, script):
        """Run a command on all hosts at once."""
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda host: host.run(script), self.hosts))

    def set_up_cluster(self, count=3):
        """Set up a cluster with three commands per host, and return the commands."""
        self.boot(count)
        self.everywhere(INSTALL)
        commands = self.initialize()
        self.everywhere(ENABLE)
        self.wait_until_healthy()
        return [INSTALL, *commands, ENABLE]

    def initialize(self, *options):
        """Run ``flip init`` on all hosts, and return the commands of the first and the others."""
        first, *others = self.hosts
        nodes = [f"--node {host}={host.address}" for host in self.hosts]
        init = " ".join(["flip init", *nodes, *(f"--vip {vip}" for vip in VIPS), *options])
        (line,) = re.findall(r"^\s*(flip init .*)$", first.run(init), re.M)
        for host in others:
            host.run(line)
        return init, line

    def set_up_worker(self, down=None, *, verified=False, **settings):
        """Set up a cluster with one VIP, and one unit that the systemd_unit hook runs."""
        self.boot(3)
        self.everywhere(INSTALL)
        hook = f"{EXAMPLES}/hooks/systemd_unit"
        address = {"provider": "address", "config": {"interface": "eth0"}, "data": VIPS[:1]}
        worker = {"alive": hook, "down": down or hook, "data": ["job"]}
        if verified:
            worker |= {"verify": hook, "check_interval": 2000}
        if "hook_timeout" in settings:  # it would lengthen the lease of the address
            worker["hook_timeout"] = settings.pop("hook_timeout")
        systems = {"ip": address, "worker": worker}
        configuration = {
            "key": self.hosts[0].run("flip keygen"),
            "servers": {
                host.name: {"ip": host.address, "systems": list(systems)} for host in self.hosts
            },
            "cluster": {
                "system": {
                    name: {"type": "failover", **system, **settings}
                    for name, system in systems.items()
                }
            },
        }
        (self.network.shared / "worker.log").touch()
        for host in self.hosts:
            host.write("/etc/flip/flip.json", json.dumps(configuration))
            host.write("/etc/systemd/system/worker@.service", WORKER)
        self.everywhere(f"cp {EXAMPLES}/polkit/50-flip.rules /etc/polkit-1/rules.d/; {ENABLE}")
        self.wait_until_healthy()

    def wait_until_healthy(self):
        """Wait until `flip health` reports no problem on any host."""
        for host in self.hosts:
            try:
                wait_until(
                    lambda host=host: host.attempt("flip health").returncode == 0,
                    "health",
                    interval=0.5,  # each poll starts an interpreter
                )
            except AssertionError:
                self.fail(f"{host} is not healthy:\n{host.attempt('flip status').stdout}")

    def assert_undisturbed(self, action):
        """Assert that no address moves, no connection breaks and no ping is lost."""
        before = self.placement(), [host.unit("MainPID") for host in self.hosts]
        connections = Connections(self.network, self.hosts, VIPS, 100)
        removals = Removals(self.network, self.hosts)
        pings = Pings(self.network, VIPS)
        action()
        pings.stop()
        broken, removed = connections.stop(), removals.stop()
        report(f"{len(removed)} moves, {broken} of 100 connections broken, {pings}")
        assert_that((removed, broken, pings.lost), equal_to(([], 0, 0)))
        after = self.placement(), [host.unit("MainPID") for host in self.hosts]
        assert_that(after, equal_to(before))

    def holders(self, vip):
        """Return the hosts that have an address."""
        return [host for host in self.hosts if vip in host.addresses()]

    def placement(self):
        """Return the hosts of each VIP."""
        return {vip: self.holders(vip) for vip in VIPS}

    def wait_for_failover(self, host, vips=VIPS):
        """Wait until each VIP is on exactly one host, other than this one."""
        wait_until(
            lambda: all(len(found) == 1 and host not in found for found in map(self.holders, vips)),
            f"the VIPs have left {host}",
        )

    def worker_history(self):
        """Return the time, and the names of the hosts that run the worker, after each change."""
        running, history = set(), []
        for line in (self.network.shared / "worker.log").read_text().splitlines():
            moment, name, event = line.split()
            running = running | {name} if event == "start" else running - {name}
            history.append((float(moment), running))
        return history

    def workers(self):
        """Return the hosts that run the worker."""
        history = self.worker_history()
        return [host for host in self.hosts if history and host.name in history[-1][1]]

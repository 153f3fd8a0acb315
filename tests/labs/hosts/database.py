"""Hosts that run the recipe of docs/guides/services.md, with a client and an outside observer."""

import json
import re
import sys
import threading
import time
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path

from hamcrest import assert_that, empty, equal_to

from tests.labs.hosts import writer
from tests.labs.hosts.cluster import ClusterCase, report
from tests.labs.hosts.machines import GATEWAY, output
from tests.labs.hosts.traffic import Recording
from tests.labs.watchdog import stand_in
from tests.support import manual
from tests.support.waiting import wait_until

VIP = "192.0.2.20"
MOUNT, POSTGRESQL = "srv-db.mount", "postgresql@15-main.service"
LOG = "/var/log/postgresql/postgresql-15-main.log"
RECOVERY = "automatic recovery in progress"  # in that log
GUIDE = "guides/services.md"
DISK = "What=/dev/disk/by-label/db"  # in the guide
BIND_MOUNT = "What=/mnt/disk\nType=none\nOptions=bind"
TRUST = f"sed -i '1i host all all {GATEWAY}/32 trust' /etc/postgresql/15/main/pg_hba.conf"
DEVICES = "/dev/stand-in"  # below /dev, so that the sandbox hides it until flip may use it
PARTITION = """table inet partition {
    chain input { type filter hook input priority 0; ip saddr { %s } drop; }
    chain output { type filter hook output priority 0; ip daddr { %s } drop; }
}
"""
ROW = re.compile(r"^(\d+) ([\d.]+)\n", re.M)
SAMPLING = 0.02  # seconds between two looks at the hosts


def guide(heading):
    """Return the code blocks of the guide's section whose heading contains some words."""
    return manual.blocks(GUIDE, heading)


def settings(block):
    """Parse a code block of the guide that has members of a JSON object."""
    return json.loads(f"{{{block}}}")


def is_mounted(host):
    """Return whether a host has mounted the disk, according to this machine's kernel."""
    with suppress(OSError):
        return " /srv/db " in Path(f"/proc/{host.init()}/mountinfo").read_text()
    return False


def runs_postgresql(host):
    """Return whether a host has a process of PostgreSQL, according to this machine's kernel."""
    with suppress(OSError):
        events = host.cgroup / "payload/system.slice/system-postgresql.slice/cgroup.events"
        return "populated 1" in events.read_text()
    return False


class Observer:
    """Watches where the mount and PostgreSQL are, without the help of flip or of the hosts.

    :ivar overlaps: the time and the hosts of each sample that found them on several hosts.
    :ivar active: the hosts with either of them in the last sample.
    """

    def __init__(self, case):
        self.overlaps, self.active = [], []
        self._hosts = case.hosts
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._watch)
        self._thread.start()
        case.addCleanup(self._thread.join)
        case.addCleanup(self._ended.set)

    @property
    def watching(self):
        """False if an error has ended the observation."""
        return self._thread.is_alive()

    def _active(self):
        return [host for host in self._hosts if is_mounted(host) or runs_postgresql(host)]

    def _watch(self):
        while not self._ended.wait(SAMPLING):
            active = self._active()
            # Hosts are read one by one, so a move can look like two owners once, but not twice.
            if len(active) > 1 and len(self._active()) > 1:
                self.overlaps.append((time.time(), active))
            self.active = active


class Rows:
    """A client that writes a numbered row through the VIP every 50 ms."""

    def __init__(self, network):
        self._network = network
        self.query("CREATE TABLE numbers (number integer PRIMARY KEY)")
        self._recording = Recording(network, sys.executable, "-I", writer.__file__, VIP)

    def query(self, statement):
        """Return the words that psql prints for a statement."""
        command = ["psql", "-XAtqw", "-h", VIP, "-U", "postgres", "-c", statement]
        recording = Recording(self._network, *command)
        assert recording.process.wait(60) == 0, recording.path.read_text()
        return recording.path.read_text().split()

    def acknowledged(self):
        """Return the time at which each row was acknowledged, by its number."""
        return {row: float(at) for row, at in ROW.findall(self._recording.path.read_text())}

    def wait_for_row(self):
        """Wait until the server acknowledges one more row, and return its time."""
        size = self._recording.path.stat().st_size
        wait_until(lambda: self._recording.path.stat().st_size > size, "a row is written")
        return max(self.acknowledged().values())

    def outage(self, since):
        """Return the longest time between two rows from `since` on, in seconds."""
        times = [at for at in self.acknowledged().values() if at >= since]
        return max(later - earlier for earlier, later in pairwise(times))

    def lost(self):
        """Return the acknowledged rows that the database lacks."""
        acknowledged = self.acknowledged().keys()
        return acknowledged - set(self.query("SELECT number FROM numbers"))


class DatabaseCase(ClusterCase):
    """A test with three hosts that are set up by the commands of the guide."""

    guarded = True  # whether the hosts keep the guard that `flip init` gives their mounts

    def set_up_database(self, *, fenced=True, trees=()):
        """Follow the recipe, and start the client. Any `trees` must have PostgreSQL."""
        self.boot(3, [] if trees else ["postgresql"], trees)
        (script,) = guide("Prepare each host")
        self.preparation = script.replace(DISK, self.add_disk()) + TRUST
        self.prepare_hosts(self.preparation)
        self.watchdogs = {host: self.add_watchdog(host) for host in self.hosts if fenced}
        self.observer = Observer(self)
        first, *others = self.hosts
        first.run(*guide("Copy the database"))
        init, start, _ = (block.replace(" db", " web") for block in guide("Create the cluster"))
        if fenced and not self.is_fenced_by_init():
            init = f"{init.rstrip()} --fence watchdog"
        printed = first.run(init)
        (line,) = re.findall(r"^\s*(flip init .*)$", printed, re.M)
        for host in others:
            host.run(line)
        if not self.guarded:
            self.everywhere("flip allow --no-guard-mounts")
        self.everywhere(start)
        self.wait_until_healthy()
        configuration = self.configuration()
        configuration["cluster"]["system"]["service"].update(settings(*guide("frozen database")))
        self.apply(configuration)
        self.wait_until_healthy()
        self.rows = Rows(self.network)

    def is_fenced_by_init(self):
        """`flip init` fences only a real disk by itself."""
        return BIND_MOUNT not in self.preparation

    def add_disk(self):
        """Let the hosts share a directory instead of a disk, and return the mount's settings."""
        (self.network.shared / "disk").mkdir()
        return BIND_MOUNT

    def prepare_hosts(self, script):
        """Run the guide's commands that install flip and define the units."""
        self.everywhere(f"cd /mnt\n{script.replace('_*.deb', '.deb')}")

    def add_watchdog(self, host):
        """Give a host a stand-in for the watchdog device, which halts it when it expires."""
        device = stand_in.StandIn(self.network.shared / host.name, host.halt)
        self.addCleanup(device.close)
        environment = stand_in.environment(DEVICES)
        host.environment |= environment
        lines = (f"Environment={name}={value}" for name, value in environment.items())
        settings = ["[Service]", f"ReadWritePaths=/mnt/{host}", *lines]
        host.write("/etc/tmpfiles.d/stand-in.conf", f"L {DEVICES} - - - - /mnt/{host}\n")
        host.write("/etc/systemd/system/flip.service.d/stand-in.conf", "\n".join(settings))
        host.run("systemd-tmpfiles --create stand-in.conf; systemctl daemon-reload")
        return device

    def override(self, hosts, settings):
        """Replace the test's drop-in of PostgreSQL's unit."""
        for host in hosts:
            host.write(f"/etc/systemd/system/{POSTGRESQL}.d/test.conf", f"[Service]\n{settings}\n")
            host.run("systemctl daemon-reload")

    def postmaster(self, host):
        """Return the process ID of PostgreSQL on a host."""
        return host.run(f"systemctl show --value --property=MainPID {POSTGRESQL}")

    def start_time(self, host):
        """Return the seconds that the last start of the mount and PostgreSQL took on a host."""
        show = "systemctl show --value --property={}TimestampMonotonic {}"
        began = host.run(show.format("InactiveExit", MOUNT))
        return (int(host.run(show.format("ActiveEnter", POSTGRESQL))) - int(began)) / 1e6

    @contextmanager
    def partition(self, host):
        """Drop a host's traffic with its peers. It still reaches the client and the disk."""
        peers = ", ".join(peer.address for peer in self.hosts if peer is not host)
        nft = ["ip", "netns", "exec", host.namespace, "nft"]
        output(*nft, "-f", "-", input=PARTITION % (peers, peers))
        yield
        output(*nft, "delete table inet partition")

    def owner(self):
        """Return the host that has the mount, PostgreSQL and the VIP."""
        found = []

        def complete():
            found[:] = filter(runs_postgresql, filter(is_mounted, self.holders(VIP)))
            return len(found) == 1

        wait_until(complete, "one host has the mount, PostgreSQL and the VIP")
        return found[0]

    def standby(self):
        """Return a host other than the owner."""
        owner = self.owner()
        return next(host for host in self.hosts if host is not owner)

    def configuration(self):
        """Return the committed configuration."""
        return json.loads(self.hosts[0].run("flip config 2> /dev/null"))

    def apply(self, configuration):
        """Commit a configuration."""
        self.hosts[0].write("/root/changed.json", json.dumps(configuration))
        self.hosts[0].run("flip apply --yes /root/changed.json")

    def count_logged(self, text):
        """Return how often PostgreSQL has logged a text, on all hosts together."""
        return "".join(self.everywhere(f"cat {LOG}")).count(text)

    def wait_for_move(self, host):
        """Wait until a different host has everything."""
        self.wait_for_failover(host, [VIP])
        return self.owner()

    def cut_power(self, host):
        """Switch off a host and its watchdog device."""
        host.halt()
        if host in self.watchdogs:
            self.watchdogs[host].power_off()
        host.cut_power()

    def resets(self):
        """Return how often a watchdog device has expired."""
        return sum(len(device.resets) for device in self.watchdogs.values())

    def revive(self, host):
        """Boot a host that is off or halted."""
        host.cut_power()
        host.power_on()
        host.wait_until_booted()

    @contextmanager
    def disturbance(self, name, *, resets=0):
        """Yield the owner; then report the outage, and assert that the data was safe.

        :param resets: how many hosts the watchdog device must reset meanwhile.
        """
        began, earlier = self.rows.wait_for_row(), self.resets()
        yield self.owner()
        self.wait_until_healthy()
        self.rows.wait_for_row()
        self.outage, lost = self.rows.outage(began), self.rows.lost()
        total = len(self.rows.acknowledged())
        report(f"{name}: no writes for {self.outage:.1f} s; {len(lost)} of {total} rows lost")
        assert self.observer.watching
        assert_that(self.observer.active, equal_to([self.owner()]))
        assert_that(self.resets() - earlier, equal_to(resets))
        assert_that(self.observer.overlaps, empty())
        assert_that(lost, empty())

"""flip from its Debian package, with the configuration that ``flip init --unit`` writes."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

from benchmarks.pacemaker.contender import POLL, Contender
from benchmarks.pacemaker.lab import UNIT, VIP
from tests.labs.hosts.cluster import ENABLE, INSTALL
from tests.labs.hosts.machines import Host, build_base
from tests.support.waiting import wait_until
from tests.tooling.package import built_package

SYSTEM = "service"  # the name that `flip init` chooses


class FlipCluster(Contender):
    """Three nodes with one exclusive system."""

    units = ("flip",)
    packages = ("flip-ha",)

    @staticmethod
    def tree() -> Path:
        return Path(build_base())

    def set_up(self) -> None:
        shutil.copy(built_package(), self.lab.network.shared / "flip-ha.deb")
        self.lab.everywhere(lambda host: host.run(INSTALL))
        first, *others = self.lab.hosts
        nodes = " ".join(f"--node {host.name}={host.address}" for host in self.lab.hosts)
        printed = first.run(f"flip init {nodes} --vip {VIP} --unit {UNIT}")
        (invitation,) = re.findall(r"^\s*(flip init .*)$", printed, re.M)
        for host in others:
            host.run(invitation)
        self.lab.everywhere(lambda host: host.run(ENABLE))

    def problem(self) -> str | None:
        for host in self.lab.hosts:
            health = host.attempt("flip health")
            if health.returncode != 0:
                return f"{host.name}: {health.stdout.strip()}"
        return None

    def move(self, owner: Host, target: Host) -> None:
        owner.run(f"flip move {SYSTEM} {target.name}")

    def drain(self, owner: Host) -> None:
        owner.run("flip drain --wait")

    def restart(self, owner: Host) -> None:
        owner.run("flip restart")

    def restart_in_maintenance(self, owner: Host) -> None:
        """Restart as usual, because no mode keeps an exclusive service on a restarting node."""
        self.restart(owner)

    def readmit(self, host: Host) -> None:
        owner = self.lab.owner()
        owner.run(f"flip move {SYSTEM} {owner.name}")
        wait_until(lambda: host.attempt("flip undrain").returncode == 0, "undrain", interval=POLL)

    def lease(self) -> float:
        configuration = json.loads(self.lab.hosts[0].run("flip config 2> /dev/null"))
        return float(configuration["cluster"]["system"][SYSTEM]["lease"]) / 1000

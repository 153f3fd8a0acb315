"""keepalived with an instance per VIP, and flip with the import of the same files."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.alerts.receivers import alert_setting
from benchmarks.failover.network import INTERFACE, Network
from benchmarks.failover.partial.programs import CLI, ImportedFlip
from benchmarks.failover.vrrp import PRIORITIES, Keepalived

OWNER, STANDBY = 0, 1  # nodes
FIRST_SYSTEM = "VI_1"
INSTANCE = """vrrp_instance VI_{router} {{
    interface {interface}
    virtual_router_id {router}
    priority {priority}
    advert_int 1
    virtual_ipaddress {{
        {vips}
    }}
}}
"""


class Instances(Keepalived):
    """One instance per VIP; the first node is the master of all."""

    _added: tuple[str, ...] = ()

    def configuration(self, node: int) -> str:
        instances = [[address] for address in self.addresses]
        instances[0] += self._added
        return "".join(
            INSTANCE.format(
                router=router, interface=INTERFACE, priority=PRIORITIES[node], vips="\n".join(vips)
            )
            for router, vips in enumerate(instances, 1)
        )

    def add_vip(self, address: str) -> None:
        """Add a VIP to the first instance, and reload all nodes."""
        self._added += (address,)
        self.configure()
        for node in range(len(self.network.nodes)):
            os.kill(self.pid(node), signal.SIGHUP)


class Systems(ImportedFlip):
    """One ordinary system per VIP."""

    source = Instances

    def add_vip(self, address: str) -> None:
        """Add a VIP to the first system."""
        self.run("data", "add", "--yes", FIRST_SYSTEM, address)

    def run(self, *words: str) -> None:
        """Run a command of flip on the owner.

        :raises subprocess.CalledProcessError: it failed.
        """
        socket = self.directory / f"{self.name(OWNER)}.sock"
        self.host(OWNER).run(
            sys.executable, "-c", CLI, *words, f"--socket={socket}", cwd=self._root
        )


class AlertingSystems(Systems):
    """With mail and a webhook on the client, where nothing listens: no trial awaits a report."""

    def configuration(self) -> dict[str, Any]:
        return {**super().configuration(), "alert": alert_setting(self.network.client)}


class ReleasedSystems(Systems):
    """Runs the earlier release."""

    def __init__(self, network: Network, addresses: Sequence[str], directory: Path) -> None:
        super().__init__(network, addresses, directory, baseline=True)


class OneSystem(Systems):
    """All VIPs in the first system."""

    def configuration(self) -> dict[str, Any]:
        configuration = super().configuration()
        first = configuration["cluster"]["system"][FIRST_SYSTEM]
        configuration["cluster"]["system"] = {FIRST_SYSTEM: {**first, "data": self.data()}}
        for server in configuration["servers"].values():
            server["systems"] = [FIRST_SYSTEM]
        return configuration


class ExclusiveSystems(Systems):
    """One exclusive system per VIP, with the default lease."""

    def configuration(self) -> dict[str, Any]:
        configuration = super().configuration()
        for system in configuration["cluster"]["system"].values():
            system["exclusive"] = True
        return configuration

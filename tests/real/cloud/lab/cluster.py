"""Real nodes in a `CloudNetwork`, with flip's default timing except for the cloud's `interval`."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from flip.base.process_stat import read_stat
from flip.cli.demo.scenario import IDS, SYSTEM
from flip.cloud.worker.credentials import FILE
from flip.control.client import request
from flip.monitoring.assessment.status_types import read
from tests.real.cloud.lab.gateway import Kind
from tests.real.cloud.lab.network import ApiClass, CloudNetwork
from tests.real.cloud.lab.program import PROGRAM
from tests.real.network.addresses import AddressLan
from tests.unit.cli.statuses import worst_severity

FIRST, SECOND, THIRD = IDS  # in the order in which they become the owner
POLL = 0.1  # seconds


class CloudCluster(AddressLan):
    """A context manager. The credentials are in cloud.env.

    :param ids: the nodes. A pair has the router as its witness.
    :param cloud: additions to the setting.
    :param system: further settings of the system.
    :ivar environments: additions to the environment of each node.
    """

    def __init__(
        self,
        api_class: ApiClass,
        vips: Sequence[str],
        ids: Sequence[str] = IDS,
        cloud: Mapping[str, Any] | None = None,
        system: Mapping[str, Any] | None = None,
    ) -> None:
        self.network = network = CloudNetwork(api_class, vips)
        super().__init__(vips, system={"type": "failover", **(system or {})})
        self.lan = network.lan
        self.client = network.client
        self.hosts = dict(zip(ids, network.hosts, strict=False))
        self.vip = vips[0]
        self.environments: dict[str, dict[str, str]] = {id: {} for id in ids}
        self.configuration["servers"] = {
            id: {"ip": host.address, "port": 2200, "priority": rank, "systems": [SYSTEM]}
            for rank, (id, host) in enumerate(self.hosts.items())
        }
        del self.configuration["quorum"]
        if len(ids) < len(IDS):
            self.configuration["witness"] = {"ping": [network.router.address]}
        driver = {"api": network.api.cloud}
        if network.api.cloud == "program":
            driver = {"run": self.hook("cloud", PROGRAM)}
        self.system["cloud"] = driver | dict(cloud or {})

    def prepare(self) -> None:
        self.network.open()
        self.network.serve(self.hosts)
        lines = (f"{name}={value}\n" for name, value in self.network.environment().items())
        (self.root / FILE).touch(0o600)
        (self.root / FILE).write_text("".join(lines))

    def start(self, *ids: str, path: Path | None = None, **options: Any) -> None:
        """Start nodes. The environment, too, has the lab's endpoints and credentials."""
        path = path or self.write()
        is_program = self.network.api.cloud == "program"
        inherited = {} if is_program else self.network.environment()
        for id in ids or self.hosts:
            super().start(id, path=path, environ=inherited | self.environments[id], **options)

    def served(self, id: str) -> set[str]:
        """Return the VIPs that a host has, except those that linger."""
        status = self.status(id)
        return self.addresses(id).intersection(status["systems"][SYSTEM]["held"] if status else ())

    def await_start(self) -> None:
        self.await_healthy()

    def close(self) -> None:
        super().close()
        self.network.close()

    def command(self, id: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a command of flip for a node."""
        return self.flip(*words, "--socket", str(self.workspace.control(id)))

    def crash(self, id: str) -> None:
        """Let a host fail."""
        self.network.power(self.hosts[id], is_on=False)
        self.kill(id)
        self._remove_vips(id)

    def _remove_vips(self, id: str) -> None:
        for vip in self.data:
            self.hosts[id].run("ip", "address", "flush", "to", vip)

    def recover(self) -> None:
        """End all faults and drains, and wait until the first node serves in a healthy cluster."""
        self.network.gateway.faults.clear()
        self.network.gateway.deliver()
        self.network.cut(None)
        for id in self.hosts:
            if not self.nodes[id].running:
                self.revive(id)
        self.await_ready(*self.hosts)
        for id in self.hosts:
            request(self.workspace.control(id), "undrain")
            request(self.workspace.control(id), "retry")  # which also ends flap damping
        self.await_healthy()

    def revive(self, id: str) -> None:
        """Start a host that has crashed."""
        self.network.power(self.hosts[id], is_on=True)
        self.start(id)

    def worker_of(self, id: str) -> int | None:
        """Return the process ID of a node's worker."""
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                is_child = read_stat(process).parent == self.nodes[id].pid
                if is_child and b"flip.cloud.worker" in (process / "cmdline").read_bytes():
                    return int(process.name)
        return None

    def health(self, id: str) -> tuple[str, list[str]]:
        """Return the word that `flip health` begins with, and the codes of the problems."""
        status = self.status(id)
        if status is None:
            return "UNKNOWN", []
        problems = read(status)["troubles"]
        return worst_severity(status).name, [problem["code"] for problem in problems]

    def count_calls(self, id: str, kind: Kind) -> int:
        wanted = self.hosts[id].address, kind
        return sum((call.sender, call.kind) == wanted for call in self.network.gateway.calls)

    def await_calls(self, id: str, kind: Kind, count: int) -> None:
        """Wait until a node has begun so many further calls."""
        goal = self.count_calls(id, kind) + count
        self.wait(lambda: self.count_calls(id, kind) >= goal, 10, f"{id} calls: {kind}")

    def await_alarm(self, id: str, code: str) -> None:
        """Wait until a node raises an alarm itself."""
        self.wait(lambda: code in (self.alarms(id) or ()), 10, f"{id} raises {code}", POLL)

    def await_health(self, id: str, word: str, *codes: str) -> None:
        """Wait until a node's health has a severity, and at least these problems."""

        def is_shown() -> bool:
            found_word, found_codes = self.health(id)
            return found_word == word and set(codes) <= set(found_codes)

        self.wait(is_shown, 10, lambda: f"{id} is {word} {codes}, not {self.health(id)}", POLL)

    def await_owner(self, *ids: str) -> None:
        """Wait until one of these holds the first VIP, has found it routed, and answers."""

        def serves(id: str) -> bool:
            status = self.status(id)
            if status is None or self.vip not in status["systems"][SYSTEM]["held"]:
                return False
            is_confirmed = id not in status["data"][SYSTEM].get("unrouted", ())
            return is_confirmed and self.network.server_of(self.vip) == id

        self.wait(lambda: any(map(serves, ids)), 15, f"one of {ids} serves {self.vip}", POLL)

    def await_healthy(self) -> None:
        """Wait until only the first node has the VIPs, and every node reports OK."""
        self.await_settled({FIRST: self.data})
        self.await_owner(FIRST)
        for id in self.hosts.keys() - {FIRST}:  # a lingering VIP could hide the next outage
            self._remove_vips(id)
        for id in self.hosts:
            self.await_health(id, "OK")

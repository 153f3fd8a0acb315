"""A LAN on which keepalived or flip runs, for comparing the two side by side."""

from __future__ import annotations

import os
import signal
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

from tests.real.network.namespaces import Lan
from tests.support.launcher import Process


class Site(ExitStack):
    """Hosts that run one of the two programs, and a further host that answers pings."""

    def __init__(self, ids: str, directory: Path, *, alone: bool = True) -> None:
        super().__init__()
        lan = self._lan = self.enter_context(Lan(len(ids) + 1, alone=alone))
        *hosts, self.witness = lan.hosts
        self.hosts, self.directory = dict(zip(ids, hosts, strict=True)), directory
        self.commands: dict[str, list[str]] = {}
        self._running: dict[str, Process] = {}
        self._at_start: dict[str, list[list[str]]] = {}
        for id in ids:
            self.add_link(id, "svc")

    def add_link(self, id: str, name: str) -> None:
        self.ip(id, f"link add {name} up type veth peer name {name}-end", f"link set {name}-end up")

    def set_carrier(self, id: str, name: str, up: bool) -> None:
        """Bring the far end of a host's link up or down."""
        host = self.hosts[id]
        place = (host.namespace, "link", "set", f"{name}-end")
        if name == host.interface:
            place = (self._lan.switch, "link", "set", host.port)
        subprocess.run(["ip", "-n", *place, "up" if up else "down"], check=True)

    def ip(self, id: str, *commands: str) -> str:
        args = ["ip", "-n", self.hosts[id].namespace, "-o", "-batch", "-"]
        text = "\n".join(commands)
        return subprocess.run(args, input=text, text=True, capture_output=True, check=True).stdout

    def act(self, verb: str, id: str) -> None:
        if verb in ("fail", "recover"):
            self.ip(id, f"link set svc {'down' if verb == 'fail' else 'up'}")
        elif verb == "crash":
            self._crash(id)
        else:
            host = self.hosts[id]
            log = self.directory / f"{host.namespace}.log"
            self._at_start[id] = self.addresses(id)
            self._running[id] = Process(host.command(*self.commands[id]), log, group=True)
            self.callback(self._running[id].close)

    def _crash(self, id: str) -> None:
        """Kill a node, and leave its host as a reboot would."""
        process = self._running.pop(id)
        os.killpg(process.pid, signal.SIGKILL)
        process.close()
        for path in self.directory.glob(f"{id}.*pid"):
            path.unlink()
        for interface, address in self.addresses(id):
            if [interface, address] not in self._at_start[id] and not address.startswith("fe80:"):
                with suppress(subprocess.CalledProcessError):  # its lease may have ended
                    self.ip(id, f"address del {address} dev {interface}")
        for line in self.ip(id, "link show type macvlan").splitlines():
            self.ip(id, f"link del {line.split()[1].partition('@')[0]}")

    def addresses(self, id: str) -> list[list[str]]:
        return [line.split()[1:4:2] for line in self.ip(id, "address show").splitlines()]

"""Three hosts with systemd that have the service's unit, and a record of where it has run."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

from benchmarks.failover.datagrams import PORT
from benchmarks.pacemaker import echo
from tests.labs.hosts.machines import Host, Network

HOSTS = 3
VIP = "192.0.2.20"
UNIT = "app.service"
UNIT_FILE = f"[Service]\nExecStart=/usr/bin/python3 -IS /mnt/echo.py {VIP} {PORT} /mnt\n"


class Lab:
    """Running hosts on an isolated bridge.

    :param cleanups: removes the hosts and the bridge when it closes.
    :param tree: the file tree from which the hosts boot.
    """

    def __init__(self, cleanups: ExitStack, tree: Path) -> None:
        self.network = Network(SimpleNamespace(addCleanup=cleanups.callback))
        self._log: Path = self.network.shared / echo.LOG
        self._log.touch()
        shutil.copy(echo.__file__, self.network.shared / "echo.py")
        self.hosts: list[Host] = self.network.boot(HOSTS, [tree] * HOSTS)
        for host in self.hosts:
            host.write(f"/etc/systemd/system/{UNIT}", UNIT_FILE)
            host.run("systemctl daemon-reload")

    def everywhere[Result](self, action: Callable[[Host], Result]) -> list[Result]:
        """Apply a function to all hosts at once."""
        with ThreadPoolExecutor() as pool:
            return list(pool.map(action, self.hosts))

    def save_journals(self, directory: Path) -> None:
        """Write the journal of each running host to a file."""
        directory.mkdir(parents=True, exist_ok=True)
        for host in self.hosts:
            if host.nspawn is not None:
                journal = host.attempt("journalctl --merge --output=short-precise").stdout
                (directory / f"{host.name}.log").write_text(journal)

    def starts(self) -> list[str]:
        """Return the name of the host for each start of the service so far."""
        return [line.split()[0] for line in self._log.read_text().splitlines()]

    def overlaps(self) -> int:
        """Return how often the service started while it was running elsewhere."""
        return self._log.read_text().split().count("overlap")

    def owner(self) -> Host:
        """Return the host on which the service last started."""
        name = self.starts()[-1]
        return next(host for host in self.hosts if host.name == name)

    def standbys(self) -> list[Host]:
        """Return the other hosts."""
        owner = self.owner()
        return [host for host in self.hosts if host is not owner]

    def is_served(self) -> bool:
        """Return whether the service has started, and only its host has the VIP."""
        holders = [host for host in self.hosts if VIP in host.addresses()]
        return bool(self.starts()) and holders == [self.owner()]

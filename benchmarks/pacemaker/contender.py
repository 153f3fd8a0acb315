"""The operations that the benchmark needs from a contender: a cluster manager on a lab's hosts."""

from __future__ import annotations

from abc import ABC, abstractmethod
from pathlib import Path

from benchmarks.pacemaker.lab import Lab
from tests.labs.hosts.machines import Host
from tests.support.waiting import wait_until

POLL = 0.5  # seconds


class Contender(ABC):
    """A cluster manager that runs the service and its VIP.

    :cvar units: the units of its daemons.
    :cvar packages: the packages whose versions the report names.
    """

    units: tuple[str, ...]
    packages: tuple[str, ...]

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    @staticmethod
    @abstractmethod
    def tree() -> Path:
        """Return the file tree from which its hosts boot."""

    @abstractmethod
    def set_up(self) -> None:
        """Configure and start the cluster."""

    @abstractmethod
    def problem(self) -> str | None:
        """Return why the cluster is not ready for a trial, or None."""

    @abstractmethod
    def move(self, owner: Host, target: Host) -> None:
        """Move the service to a host."""

    @abstractmethod
    def drain(self, owner: Host) -> None:
        """Make a host give up the service."""

    @abstractmethod
    def restart(self, owner: Host) -> None:
        """Restart the daemon on a host."""

    @abstractmethod
    def restart_in_maintenance(self, owner: Host) -> None:
        """Restart the daemons on a host in the way that disturbs the service least."""

    @abstractmethod
    def readmit(self, host: Host) -> None:
        """Make the former owner a full member after any trial, without moving the service."""

    def lease(self) -> float | None:
        """Return the seconds of the owner's lease, if it has one."""
        return None

    def versions(self) -> str:
        """Return the names and versions of the installed packages."""
        query = "dpkg-query --show --showformat='${Package} ${Version}\\n'"
        listing = self.lab.hosts[0].run(f"{query} {' '.join(self.packages)}")
        return ", ".join(listing.splitlines())

    def settle(self) -> None:
        """Wait until the cluster is ready for a trial.

        :raises AssertionError: it does not become ready.
        """
        wait_until(lambda: self.problem() is None, lambda: str(self.problem()), interval=POLL)
        wait_until(self.lab.is_served, "only the service's host has the VIP", interval=POLL)

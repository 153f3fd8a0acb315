"""The base class of the compared programs: configuration, start and stop."""

from __future__ import annotations

import shutil
import signal
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path

from benchmarks.failover.network import Network
from tests.real.network.namespaces import Host

STOP_LIMIT = 15.0  # seconds that a clean stop may take
APT = {
    "ip": "iproute2",
    "bridge": "iproute2",
    "nft": "nftables",
    "keepalived": "keepalived",
    "serf": "serf",
    "arping": "iputils-arping",
    "flock": "util-linux",
    "tcpdump": "tcpdump",
    "fsfreeze": "util-linux",
    "mkfs.ext4": "e2fsprogs",
    "haproxy": "haproxy",
    "nginx": "nginx",
    "aiosmtpd": "python3-aiosmtpd",
    "curl": "curl",
    "openssl": "openssl",
}


def missing(tools: Sequence[str]) -> str | None:
    """Return the command that installs the missing tools, or None if none is missing."""
    lacking = sorted({APT[tool] for tool in tools if shutil.which(tool) is None})
    return f"apt install {' '.join(lacking)}" if lacking else None


class Program(ABC):
    """One program with one set of settings, on all nodes of a lab.

    :param directory: the location of its files and logs.
    :ivar needs: the required tools.
    :ivar one_owner: whether the first node owns all addresses, instead of an even share.
    :ivar outputs: by node, a named pipe that receives the daemon's output instead of its log.
    """

    needs: tuple[str, ...] = ()
    one_owner = False

    def __init__(self, network: Network, addresses: Sequence[str], directory: Path) -> None:
        self.network = network
        self.addresses = addresses
        self.directory = directory
        self.outputs: dict[int, Path] = {}
        self._running: dict[int, subprocess.Popen[bytes]] = {}

    @abstractmethod
    def configure(self) -> None:
        """Write the files that all nodes need."""

    @abstractmethod
    def command(self, node: int) -> Sequence[str]:
        """Return the command that runs a node's daemon in the foreground."""

    def start(self, node: int) -> None:
        """Start the daemon of a node, counted from 0."""
        with self.outputs.get(node, self.log(node)).open("ab") as log:
            self._running[node] = self.host(node).popen(
                *self.command(node), stdout=log, stderr=subprocess.STDOUT
            )

    def stop(self, node: int) -> None:
        """Stop a daemon as an operator would, and wait until it exits.

        :raises subprocess.TimeoutExpired: it did not exit in time.
        """
        self._running[node].send_signal(signal.SIGTERM)
        self.ended(node)

    def ended(self, node: int) -> None:
        """Wait for a daemon that was stopped or killed to exit."""
        self._running.pop(node).wait(STOP_LIMIT)

    def log(self, node: int) -> Path:
        """Return the path of a daemon's log."""
        return self.directory / f"{self.name(node)}.log"

    def pid(self, node: int) -> int:
        """Return the PID of a daemon."""
        return self._running[node].pid

    def failed(self) -> str | None:
        """Describe a daemon that exited unexpectedly, with its last log line; None if all run."""
        for node, process in self._running.items():
            if process.poll() is not None:
                log = self.log(node).read_text(errors="replace")
                last_line = (log.strip().splitlines() or ["nothing"])[-1]
                return f"{self.name(node)} exited with {process.returncode}: {last_line}"
        return None

    def owner_order(self, address: int) -> list[int]:
        """Return the nodes in order of preference for the address with this index."""
        nodes = len(self.network.nodes)
        return (
            [*range(nodes)] if self.one_owner else owner_order(len(self.addresses), nodes, address)
        )

    def host(self, node: int) -> Host:
        """Return the namespace of a node."""
        return self.network.nodes[node]

    def name(self, node: int) -> str:
        """Return the name of a node."""
        return f"node{node + 1}"


def owner_order(count: int, nodes: int, address: int) -> list[int]:
    """Return the nodes in order of preference for an address, so that shares are even."""
    first = address * nodes // count if count >= nodes else address
    return [(first + step) % nodes for step in range(nodes)]

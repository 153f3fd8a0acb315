"""The compared programs, and how an operator moves their VIPs."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from benchmarks.failover.contenders import LEASE
from benchmarks.failover.draining.results import DRAINING, InvalidTrial
from benchmarks.failover.draining.schedule import Move, drain_time
from benchmarks.failover.flip_program import ROOT, Flip, provider_system
from benchmarks.failover.network import Network
from benchmarks.failover.programs import Program
from benchmarks.failover.vrrp import PRIORITIES, Keepalived
from tests.support.launcher import BIN


class Movable(Program):
    """A program that keeps all VIPs on one node, at first on node 0."""

    one_owner = True

    @abstractmethod
    def is_ready(self) -> bool:
        """Return whether every node could take over."""

    @abstractmethod
    def move(self, move: Move) -> None:
        """Request a move.

        :raises InvalidTrial: the program refused.
        """


class MovableFlip(Movable, Flip):
    """flip, moved with its commands."""

    def is_ready(self) -> bool:
        try:
            self._run(0, "health")
        except InvalidTrial:
            return False
        return True

    def move(self, move: Move) -> None:
        if move.command == "drain":
            self._run(move.source, "drain")
        elif move.command == "undrain":
            self._run(move.target, "undrain")
        else:
            self._run(move.source, "move", "ip", self.name(move.target))

    def _run(self, node: int, *words: str) -> None:
        control = self.directory / f"{self.name(node)}.sock"
        flip = ("env", f"PYTHONPATH={ROOT}", str(BIN / "flip"))
        done = self.host(node).run(*flip, *words, "--socket", str(control), check=False)
        if done.returncode:
            output = (done.stdout + done.stderr).strip()
            raise InvalidTrial(f"flip {words[0]} exited with {done.returncode}: {output}")


class MovableKeepalived(Movable, Keepalived):
    """keepalived, moved by changing priorities through tracked files.

    The new master preempts, and so has the VIPs before the old one removes them. A stop or a fault
    state would leave a gap. The interval only decides how soon a move begins.
    """

    version = 3
    interval = "0.5"
    TARGET_PRIORITY = 250
    SOURCE_PRIORITY = 200  # above the third node's, which would otherwise preempt too

    def configure(self) -> None:
        super().configure()
        self._set_priorities({})

    def configuration(self, node: int) -> str:
        instance = super().configuration(node).removesuffix("}\n")
        return (
            f"track_file preferred {{\n    file {self._tracked(node)}\n}}\n"
            f"{instance}    track_file {{\n        preferred weight 1\n    }}\n}}\n"
        )

    def command(self, node: int) -> Sequence[str]:
        # A log line for each gratuitous ARP would delay the others.
        return [word for word in super().command(node) if word != "--log-detail"]

    def is_ready(self) -> bool:
        backups = range(1, len(self.network.nodes))
        return all("Entering BACKUP STATE" in self.log(node).read_text() for node in backups)

    def move(self, move: Move) -> None:
        self._set_priorities({move.source: self.SOURCE_PRIORITY, move.target: self.TARGET_PRIORITY})

    def _set_priorities(self, raised: dict[int, int]) -> None:
        for node in range(len(self.network.nodes)):
            gain = raised[node] - PRIORITIES[node] if node in raised else 0
            self._tracked(node).write_text(f"{gain}\n")

    def _tracked(self, node: int) -> Path:
        return self.directory / f"{self.name(node)}.priority"


def _draining_flip(network: Network, vips: list[str], directory: Path) -> Movable:
    system = provider_system(kernel_lease=LEASE, connection_draining=drain_time(len(vips)) * 1000)
    return MovableFlip(network, vips, directory, system=system)


CONTENDERS: dict[str, Callable[[Network, list[str], Path], Movable]] = {
    DRAINING: _draining_flip,
    "flip": partial(MovableFlip, system=provider_system(kernel_lease=LEASE)),
    "keepalived": MovableKeepalived,
}

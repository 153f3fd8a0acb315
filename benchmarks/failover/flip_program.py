"""flip as a lab program, and the settings that are compared."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from benchmarks.failover.network import INTERFACE, Network
from benchmarks.failover.programs import Program
from tests.support.launcher import BIN, node_command
from tools.package.layout import HOME

ROOT = Path(__file__).parents[2]
PORT = 2200
KEY = "the lab's key, which is not a secret"


DEFAULT_TIMERS = (1000, 1500)  # gossip_interval and ping_timeout, milliseconds
FAST = (100, 200)
FASTEST = (20, 40)
BASELINE = "FLIP_BASELINE"  # the environment variable that names the tree of an earlier release
# Names a directory with the unpacked packages "flip" and "baseline", to run instead of trees.
PACKAGES = "FLIP_PACKAGES"
# A setting of the provider keeps it from acting for these hooks.
HOOKS = {
    "alive": "ip_up",
    "down": "ip_down",
    "config": {"interface": INTERFACE, "kernel_lease": False},
}


def provider_system(**settings: Any) -> dict[str, Any]:
    """Return a system that uses the built-in address provider.

    :param settings: entries of its `config`.
    """
    return {"provider": "address", "config": {"interface": INTERFACE, **settings}}


def packaged_twistd(root: Path) -> list[Path]:
    """Return the command that runs the twistd of a package that is unpacked in a directory."""
    return [root / HOME / "bin/python3", root / HOME / "bin/twistd"]


def wrapped(command: Sequence[str], module: str, output: Path) -> list[str]:
    """Return a node's command, with twistd replaced by a module that instruments it."""
    at = command.index("-n")
    wrapper = [sys.executable, "-m", f"benchmarks.failover.{module}", str(output)]
    return [*command[: at - 1], *wrapper, *command[at:]]


class Flip(Program):
    """flip with one configuration.

    :param times: gossip_interval and ping_timeout, in milliseconds.
    :param system: the system of addresses, without its `data`.
    :param baseline: run the earlier release instead of this checkout.
    """

    def __init__(
        self,
        network: Network,
        addresses: Sequence[str],
        directory: Path,
        *,
        times: tuple[int, int] = DEFAULT_TIMERS,
        system: Mapping[str, Any] = HOOKS,
        baseline: bool = False,
    ) -> None:
        super().__init__(network, addresses, directory)
        self._baseline = baseline
        self._root = os.environ.get(BASELINE) if baseline else ROOT
        self._times = times
        self._system = system

    def configure(self) -> None:
        self.file.write_text(json.dumps(self.configuration(), indent=2))

    def configuration(self) -> dict[str, Any]:
        """Return the configuration that all nodes share."""
        servers = {
            self.name(number): {"ip": host.address, "port": PORT, "systems": ["ip"]}
            for number, host in enumerate(self.network.nodes)
        }
        base = str(self.directory / "{id}")
        interval, timeout = self._times
        kind = "failover" if self.one_owner else "shard"
        return {
            "id": self.name(0),
            "key": KEY,
            "gossip_interval": interval,
            "ping_timeout": timeout,
            "state_dir": base,
            "control": f"{base}.sock",
            "servers": servers,
            "cluster": {"system": {"ip": {"type": kind, **self._system, "data": self.data()}}},
        }

    def data(self) -> Sequence[Any]:
        """Return the data points."""
        return list(self.addresses)

    def command(self, node: int) -> Sequence[str]:
        if packages := os.environ.get(PACKAGES):
            twistd = packaged_twistd(Path(packages, "baseline" if self._baseline else "flip"))
            command = node_command(self.file, self.name(node), runner=twistd)
            return ["env", "--unset=PYTHONPATH", "FLIP_RUNTIME_DIR=", *command]
        # Run this checkout's flip, regardless of the environment.
        return [
            "env", f"PYTHONPATH={self._root}", "PYTHONDONTWRITEBYTECODE=1", "FLIP_RUNTIME_DIR=",
            f"PATH={BIN}{os.pathsep}{os.environ['PATH']}",
            *node_command(self.file, self.name(node)),
        ]  # fmt: skip

    @property
    def file(self) -> Path:
        """The path of the configuration file."""
        return self.directory / "flip.json"

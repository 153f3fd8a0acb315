"""Real nodes with `connection_draining`, a TCP service on each, and clients of that service."""

from __future__ import annotations

import itertools
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from flip.control.client import request
from tests.real.network import tcp_echo
from tests.real.network.addresses import AddressLan
from tests.real.network.lans import NEW, OLD, VIPS

TCP_ECHO = (sys.executable, "-P", str(Path(tcp_echo.__file__).resolve()))
ESTABLISHED = ("busy", "idle")

_numbers = itertools.count()


class Outcome(NamedTuple):
    """A line that `tcp_echo` has printed."""

    at: float
    kind: str
    vip: str
    host: str


class DrainingLan(AddressLan):
    """A failover system with an IPv4 and an IPv6 VIP, which `OLD` owns at first."""

    def __init__(self, config: dict[str, Any], **settings: Any) -> None:
        super().__init__(VIPS, config, {"type": "failover"}, **settings)

    def prepare(self) -> None:
        self.client.pin_neighbours()
        for id in (OLD, NEW):
            self.hosts[id].popen(*TCP_ECHO, "answer", id, stdin=subprocess.PIPE)

    def await_start(self) -> None:
        self.await_settled({OLD: set(VIPS)})
        self.wait(lambda: not (self.traces(OLD) or self.traces(NEW)), 10, "nothing drains")

    def tell(self, id: str, command: str) -> None:
        request(self.workspace.control(id), command)

    def copies(self, id: str) -> set[str]:
        return self.addresses(id, "lo")

    def tables(self, id: str) -> list[str]:
        """Return the tables that can forward; their rules cannot outlive them."""
        return self.hosts[id].run("nft", "list", "tables", "netdev").stdout.splitlines()

    def traces(self, id: str) -> list[str]:
        """Return what draining has added to a host."""
        return [*self.copies(id), *self.tables(id)]


class Clients:
    """One connection of each kind to each VIP, established with `owner`."""

    def __init__(self, lan: DrainingLan, owner: str) -> None:
        self._lan = lan
        self._log = lan.root / f"clients-{next(_numbers)}"
        with self._log.open("w") as log:
            lan.client.popen(*TCP_ECHO, "ask", *VIPS, stdin=subprocess.PIPE, stdout=log)
        self.await_outcome(tcp_echo.KINDS, owner, since=0)
        self._connected = time.monotonic()

    def outcomes(self, kinds: Sequence[str], since: float) -> list[Outcome]:
        lines = map(str.split, self._log.read_text().split("\n")[:-1])
        found = (Outcome(float(at), *words) for at, *words in lines)
        return [outcome for outcome in found if outcome.kind in kinds and outcome.at >= since]

    def breaks(self) -> list[Outcome]:
        """Return the failures of established connections."""
        outcomes = self.outcomes(ESTABLISHED, self._connected)
        return [outcome for outcome in outcomes if outcome.host == tcp_echo.FAILED]

    def await_outcome(self, kinds: Sequence[str], host: str, since: float | None = None) -> None:
        """Wait for an outcome of each kind at each VIP, after `since` or else from now on."""
        since = time.monotonic() if since is None else since
        expected = {(kind, vip, host) for kind in kinds for vip in VIPS}

        def missing() -> set[tuple[str, str, str]]:
            return expected - {outcome[1:] for outcome in self.outcomes(kinds, since)}

        self._lan.wait(lambda: not missing(), 3, lambda: f"the clients see {missing()}")

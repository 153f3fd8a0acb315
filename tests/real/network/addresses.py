"""Nodes with the address provider on a LAN of namespaces, observed through kernel events."""

from __future__ import annotations

import re
import subprocess
import time
from collections.abc import Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

from flip.cli.demo.scenario import IDS
from tests.real.network.cluster import NamespaceCluster

FOUR, SIX = ("10.77.0.101", "10.77.0.102"), ("fd77::101", "fd77::102")
DATA = (*FOUR, *SIX)
_EVENT = re.compile(r"^\[(\S+)\] (Deleted )?\d+: (\S+)\s+inet6? ([0-9a-f.:]+)/\d+ ")


class Event(NamedTuple):
    """A kernel event: an address was added or renewed, or was removed."""

    time: float  # of the wall clock
    host: str
    ip: str
    present: bool


class Span(NamedTuple):
    """A period in which a host had an address."""

    host: str
    begin: float
    end: float


class AddressLan(NamespaceCluster):
    """Three nodes with the address provider, each in its own namespace; a context manager.

    :param data: the data points.
    :param config: the system's `config`.
    :param system: further settings of the system.
    """

    def __init__(
        self,
        data: Sequence[Any] = DATA,
        config: Mapping[str, Any] | None = None,
        system: Mapping[str, Any] | None = None,
        **settings: Any,
    ) -> None:
        super().__init__(**settings)
        del self.system["alive"], self.system["down"]
        self.system.update(
            {"provider": "address", "data": list(data), **(system or {})},
            config={"interface": "eth0", **(config or {})},
        )
        self.data = frozenset(data)
        self._monitors: dict[str, tuple[subprocess.Popen[Any], Path]] = {}
        self._marks = 0

    def boot(self) -> None:
        for id, host in self.hosts.items():
            path = self.root / f"{id}.events"
            args = ("ip", "-ts", "-o", "monitor", "address")
            with path.open("w") as output:
                self._monitors[id] = host.popen(*args, stdout=output), path
        self.prepare()
        self.start()
        self.await_start()

    def prepare(self) -> None:
        """Configure the hosts before the nodes start."""

    def addresses(self, id: str, interface: str | None = None) -> set[str]:
        """Return the VIPs that a host has."""
        found = {address.split("/")[0] for address in self.hosts[id].addresses(interface)}
        return found & self.data

    def served(self, id: str) -> set[str]:
        return self.addresses(id)

    def await_start(self) -> None:
        """Wait until the test can begin."""
        self.await_settled()

    def await_on(self, id: str, ips: set[str], limit: float = 20) -> float:
        """Wait until a host has exactly these VIPs; return the seconds that took."""
        return self.wait(
            lambda: self.addresses(id) == ips,
            limit,
            lambda: f"{id} has {sorted(ips)}, but { ({id: self.addresses(id) for id in IDS}) }",
        )

    def events(self) -> list[Event]:
        """Return the kernel events so far, in order of time."""
        found = []
        for id, (_, path) in self._monitors.items():
            for line in path.read_text().splitlines():
                match = _EVENT.match(line)
                if match and match[4] in self.data:
                    at = datetime.fromisoformat(match[1]).timestamp()
                    found.append(Event(at, id, match[4], not match[2]))
        return sorted(found)

    def sync_monitors(self) -> int:
        """Wait until all earlier kernel events are recorded; return their number."""
        self._marks += 1
        mark = f"192.0.2.{self._marks}/32"
        for host in self.hosts.values():
            host.run("ip", "addr", "add", mark, "dev", "lo")
        paths = [path for _, path in self._monitors.values()]
        self.wait(
            lambda: all(mark in path.read_text() for path in paths), 10, "the monitors are in sync"
        )
        return len(self.events())

    def spans(self, ip: str) -> list[Span]:
        """Return the periods in which hosts had an address; a current one ends now."""
        open_since: dict[str, float] = {}
        spans = []
        for event in self.events():
            if event.ip != ip:
                continue
            if event.present:
                open_since.setdefault(event.host, event.time)
            elif event.host in open_since:
                spans.append(Span(event.host, open_since.pop(event.host), event.time))
        spans += [Span(host, begin, time.time()) for host, begin in open_since.items()]
        return sorted(spans, key=lambda span: span.begin)

    def overlaps(self, since: float = 0.0) -> dict[str, float]:
        """Return, by address, the seconds for which more than one host had it."""
        found = {}
        for ip in self.data:
            spans = [span for span in self.spans(ip) if span.end > since]
            overlap = sum(
                max(0.0, min(one.end, other.end) - max(one.begin, other.begin, since))
                for at, one in enumerate(spans)
                for other in spans[at + 1 :]
                if one.host != other.host
            )
            if overlap > 0:
                found[ip] = round(overlap, 4)
        return found

    def gap(self, ip: str, since: float) -> float:
        """Return the longest time in seconds after `since` in which no host had an address."""
        spans = [span for span in self.spans(ip) if span.end > since]
        end, longest = since, 0.0
        for span in spans:
            longest, end = max(longest, span.begin - end), max(end, span.end)
        return longest

    def event_texts(self, id: str, kind: str) -> list[str]:
        """Return the texts of the events of one kind in a node's status."""
        status = self.status(id) or {"events": []}
        return [event["text"] for event in status["events"] if event["kind"] == kind]

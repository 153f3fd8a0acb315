"""Traces of kernel events and packets while an address moves."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from benchmarks.failover.flip_program import DEFAULT_TIMERS, Flip, provider_system
from benchmarks.failover.lab import Lab
from benchmarks.failover.network import INTERFACE, Network
from tests.real.network.namespaces import Host

NET6 = "fd78::/64"
LEASE = 3000  # milliseconds
_ASSIGNED = re.compile(r"inet6? (\S+)/")
WATCHED = re.compile(r"10\.78\.|fd78::")
_STAMP = re.compile(r"^\[?(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d\.\d{6})\]?\s*")


class BothFamilies(Flip):
    """flip with an IPv6 address grouped with each IPv4 address, so that they move together."""

    def __init__(self, network: Network, addresses: Sequence[str], directory: Path) -> None:
        system = provider_system(kernel_lease=LEASE)
        super().__init__(network, addresses, directory, times=DEFAULT_TIMERS, system=system)

    def data(self) -> list[str | list[str]]:
        return [[one, ipv6_for(one)] for one in self.addresses]


def ipv6_for(address: str) -> str:
    """Return the IPv6 address that is grouped with an IPv4 address."""
    return f"fd78::{int(address.rpartition('.')[2]):x}"


class Monitors:
    """Monitoring commands on the lab's hosts, whose output is merged by time."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._processes: list[tuple[str, subprocess.Popen[str]]] = []
        self._marks: list[tuple[str, str, str]] = []

    def start(self, where: str, host: Host, *words: str) -> None:
        """Start a command that prints one timestamped line per event."""
        process = host.popen(*words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self._lab.add_instrument(process)
        self._processes.append((where, process))

    def mark(self, words: str) -> None:
        """Add a note with the current time."""
        stamp = datetime.now(UTC).replace(tzinfo=None).isoformat(timespec="microseconds")
        self._marks.append((stamp, "---", words))

    def lines(self) -> list[str]:
        """Stop the commands, and return their lines about the VIPs, merged with the notes."""
        found = list(self._marks)
        for where, process in self._processes:
            process.send_signal(signal.SIGINT)
            output, _ = process.communicate(timeout=10)
            found += [(stamp, where, words) for stamp, words in stamped(output.splitlines())]
        return list(page(sorted(found)))


def page(found: Iterable[tuple[str, str, str]]) -> Iterator[str]:
    """Yield the lines to print, omitting renewals of addresses that a node already has."""
    there: dict[tuple[str, str], bool] = {}
    for stamp, where, words in found:
        if address := _ASSIGNED.search(words):
            present = not words.startswith("Deleted")
            if there.get((where, address[1])) == present:
                continue
            there[where, address[1]] = present
        yield f"{stamp[11:23]}  {where:<7} {words}"


def stamped(lines: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield the time and text of each ``ip -ts`` or ``tcpdump`` line about a VIP."""
    for line in lines:
        match = _STAMP.match(line)
        if match and WATCHED.search(line):
            yield match[1].replace(" ", "T"), " ".join(line[match.end() :].split())


@contextmanager
def monitored_lab(addresses: int) -> Iterator[tuple[Lab, Monitors]]:
    """Provide a stable lab with monitors on every host."""
    with (
        tempfile.TemporaryDirectory(prefix="flip-lab-") as directory,
        Lab(BothFamilies, Path(directory), addresses) as lab,
    ):
        lab.network.client.run("ip", "-6", "route", "add", NET6, "dev", INTERFACE)
        lab.start()
        monitors = Monitors(lab)
        for node, host in enumerate(lab.network.nodes):
            words = ["ip", "-ts", "-o", "monitor", "address"]
            monitors.start(lab.program.name(node), host, *words)
        words = ["tcpdump", "-l", "-n", "-e", "-tttt", "-i", INTERFACE, "arp or icmp6"]
        monitors.start("client", lab.network.client, *words)
        time.sleep(1.5)
        yield lab, monitors


def excerpts() -> None:
    """Print one failover, and one lease that expires after SIGKILL."""
    with monitored_lab(2) as (lab, monitors):
        (target,) = lab.owners()[lab.addresses[0]]
        monitors.mark(f"{lab.program.name(target)} crashes: no power")
        lab.crash(target)
        lab.await_stable(7, 15)
        print("A takeover, by `ip monitor address` on each node and tcpdump on the client")
        print("(renewals left out)\n")
        print("\n".join(monitors.lines()), end="\n\n")
    with monitored_lab(2) as (lab, monitors):
        (target,) = lab.owners()[lab.addresses[0]]
        host = lab.network.nodes[target]
        listing = host.run("ip", "addr", "show", "dev", INTERFACE, "dynamic").stdout
        monitors.mark(f"SIGKILL to the daemon of {lab.program.name(target)}, which stays on")
        lab.kill(target)
        lab.await_stable(7, 15)
        print(f"A lease of {LEASE} ms: the addresses of {lab.program.name(target)} before\n")
        print(listing)
        print("and when its daemon is killed\n")
        print("\n".join(monitors.lines()), flush=True)
    sys.stdout.flush()

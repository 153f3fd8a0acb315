"""The effect of configuration changes on the clients of a running cluster.

Five servers in network namespaces hold 50 addresses, and a client probes each address every 5 ms.
A series of changes is made with `flip apply`, and in a separate cluster with `flip reload` on one
server after another. The columns for each change are:

- stay: the longest outage of an address whose owner and settings did not change. The row "none"
  has no change, and shows the noise of this host;
- move, max: the median and the longest outage of all other addresses;
- moves, fewest: the number of acquisitions, and the minimum that gives even shares;
- hooks: the number of `alive` and `down` runs on all servers (here by the address provider).

For comparison, one address is added to and removed from keepalived. Requires root; the last line
of the output is JSON. Run it with `nice -n -18` to reduce interference from other processes.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.failover.changes import (
    LIMIT,
    MIN_OBSERVATION,
    ChangeResult,
    ChangeSequence,
    NotApplied,
)
from benchmarks.failover.contenders import PROGRAMS
from benchmarks.failover.flip_program import KEY, Flip
from benchmarks.failover.lab import Lab
from benchmarks.failover.prober import PERIOD
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.trial import MEMORY
from flip.control.client import request
from tests.real.network.namespaces import unavailable
from tests.support.waiting import wait_until

SERVERS, ADDRESSES = 5, 50
EXTRA_ADDRESS = "10.78.9.9"  # added and removed, but never probed
NEW_KEY = "the lab's second key, which is not a secret"
CHOICES = ("flip-fast", "flip", "flip-fast-exclusive", "flip-exclusive", "keepalived")
WAYS = ("apply", "reload")
GOAL = 0.020  # median seconds of outage for an address that moves; none for the others
IDLE = 10.0  # seconds
_HOOKS = re.compile(r"(?:alive|down) (?:\S+ done in|done for (\d+) data points)")


class Cluster:
    """flip nodes and their shared configuration.

    :param way: the command that applies a change: "apply" or "reload".
    :param pause: seconds between the reloads of two servers.
    :ivar document: the contents of the configuration file.
    """

    def __init__(self, lab: Lab, way: str, pause: float) -> None:
        assert isinstance(lab.program, Flip)
        self._lab = lab
        self._program, self._way, self._pause = lab.program, way, pause
        self.document: dict[str, Any] = lab.program.configuration()
        self._nodes = list(range(SERVERS))
        self._revision = 0
        self._sixth = self.document["servers"].popitem()
        if self.system.get("exclusive"):
            self.system["voters"] = [*self.document["servers"]]
        self._write()

    @property
    def system(self) -> dict[str, Any]:
        """The system of the addresses."""
        found: dict[str, Any] = self.document["cluster"]["system"]["ip"]
        return found

    def hooks(self) -> int:
        """Return the number of hook runs so far, from the logs."""
        texts = [path.read_text() for path in self._program.directory.glob("*.log")]
        return sum(int(match[1] or 1) for text in texts for match in _HOOKS.finditer(text))

    def activate(self) -> None:
        """Apply the document to all nodes.

        :raises RequestRefused: a node rejects it.
        """
        if self._way == "apply":
            answer = request(self._control(0), "apply", file=self.document, timeout=LIMIT)
            self._revision = answer["revision"]
        else:
            self.document["config_version"] = self.document.get("config_version", 0) + 1
            self._write()
            for node in self._nodes:
                request(self._control(node), "reload", timeout=LIMIT)
                time.sleep(self._pause)
        self.await_ready()

    def await_ready(self) -> None:
        """Wait until all nodes run the same configuration and hold their resources.

        :raises NotApplied: that does not happen in time.
        """
        deadline = time.monotonic() + LIMIT
        while True:
            found = [request(self._control(node), "status") for node in self._nodes]
            waiting = [one["id"] for one in found if not _is_ready(one, self._revision)]
            if not waiting:
                return
            if time.monotonic() > deadline:
                raise NotApplied(f"not ready: {', '.join(waiting)}")
            time.sleep(0.2)

    def add(self) -> None:
        """Add the sixth server to the configuration, and apply it."""
        name, server = self._sixth
        self.document["servers"][name] = server
        self.activate()

    def remove(self) -> None:
        """Remove the sixth server from the configuration, and apply it."""
        del self.document["servers"][self._sixth[0]]
        self._nodes = self._nodes[:SERVERS]
        self.activate()

    def start(self) -> None:
        """Start the sixth server."""
        self._write()
        self._program.start(SERVERS)
        self._nodes.append(SERVERS)
        wait_until(self._control(SERVERS).exists, "the node starts", LIMIT)
        self.await_ready()

    def stop(self) -> None:
        """Stop the sixth server."""
        self._nodes = self._nodes[:SERVERS]
        self._program.stop(SERVERS)

    def crash(self, node: int) -> None:
        """Crash a server, and wait until its addresses have failed over."""
        self._lab.crash(node)
        self._nodes.remove(node)
        if not self._lab.await_stable(MIN_OBSERVATION, LIMIT):
            raise NotApplied(f"after a crash: {self._lab.describe()}")
        self.await_ready()

    def restart_empty(self, node: int) -> None:
        """Restart a server with an empty state directory."""
        name = self._program.name(node)
        shutil.rmtree(self._program.directory / name)
        (self._program.directory / f"{name}.sock").unlink(missing_ok=True)
        self._write()
        self._lab.boot(node)
        self._nodes.append(node)
        wait_until(self._control(node).exists, "the node starts", LIMIT)
        self.await_ready()

    def replace(self, node: int) -> None:
        """Replace a crashed server with the sixth one."""
        del self.document["servers"][self._program.name(node)]
        shutil.rmtree(self._program.directory / self._sixth[0])
        self.add()
        self.start()

    def _control(self, node: int) -> Path:
        return self._program.directory / f"{self._program.name(node)}.sock"

    def _write(self) -> None:
        self._program.file.write_text(json.dumps(self.document, indent=2))


def _is_ready(status: Mapping[str, Any], revision: int) -> bool:
    members, systems = status["members"].values(), status["systems"].values()
    return (
        status["settled"]
        and status["config"]["revision"] >= revision
        and all(one["wanted"] == one["held"] for one in systems)
        and all(one["config"] == "same" for one in members if one["reachable"])
    )


def flip(lab: Lab, title: str, way: str, pause: float) -> list[ChangeResult]:
    """Measure every change on a flip cluster."""
    cluster = Cluster(lab, way, pause)
    lab.start(SERVERS)
    cluster.await_ready()
    sequence, document, data = (
        ChangeSequence(lab, title, cluster.hooks),
        cluster.document,
        lab.addresses,
    )
    five, six, half = range(SERVERS), range(SERVERS + 1), len(lab.addresses) // 2
    with sequence.observe("none", five):
        time.sleep(IDLE)
    for change, listed in (
        ("add an address", [*data, EXTRA_ADDRESS]),
        ("remove an address", data),
        ("add an address in the middle of the list", [*data[:half], EXTRA_ADDRESS, *data[half:]]),
        ("remove an address in the middle of the list", data),
    ):
        with sequence.observe(change, five):
            cluster.system["data"] = listed
            cluster.activate()
    with sequence.observe("change the label of one address", five, data[:1]):
        one = {"id": data[0], "config": {"label": "first"}}
        cluster.system["data"] = [one, *data[1:]]
        cluster.activate()
    with sequence.observe("change the announcements of all", five):
        cluster.system["config"]["announce"] = {"count": 2}
        cluster.activate()
    if "kernel_lease" in cluster.system["config"]:
        with sequence.observe("change the kernel_lease of all", five):
            cluster.system["config"]["kernel_lease"] += 1000
            cluster.activate()
    with sequence.observe("change the timers", five):
        for setting in ("gossip_interval", "ping_timeout"):
            document[setting] = document[setting] * 3 // 2
        cluster.activate()
    steps = (NEW_KEY,) if way == "apply" else ([KEY, NEW_KEY], [NEW_KEY, KEY], NEW_KEY)
    with sequence.observe("change the key", five):
        for keys in steps:
            document["key"] = keys
            cluster.activate()
    with sequence.observe("add a server: in the file", five):
        cluster.add()
    with sequence.observe("add a server: started", six):
        cluster.start()
    leave = [("stopped", cluster.stop), ("not in the file", cluster.remove)]
    for step, action in reversed(leave) if way == "apply" else leave:
        with sequence.observe(f"remove a server: {step}", five):
            action()
    if way == "apply":
        last = SERVERS - 1
        cluster.crash(last)
        with sequence.observe("a dead server: returns with an empty disk", five):
            cluster.restart_empty(last)
        cluster.crash(last)
        with sequence.observe("a dead server: replaced by a new one", {*six} - {last}):
            cluster.replace(last)
    return sequence.finish()


def keepalived(lab: Lab, title: str, pause: float) -> list[ChangeResult]:
    """Measure adding and removing an address with keepalived."""
    lab.start()
    sequence, five = ChangeSequence(lab, title), range(SERVERS)
    files = [lab.program.directory / f"{lab.program.name(node)}.conf" for node in five]
    texts = [path.read_text() for path in files]
    block = "virtual_ipaddress {\n"
    more = [text.replace(block, f"{block}        {EXTRA_ADDRESS}/32\n", 1) for text in texts]
    with sequence.observe("none", five):
        time.sleep(IDLE)
    for change, wanted in (("add an address", more), ("remove an address", texts)):
        with sequence.observe(change, five):
            for node in five:
                files[node].write_text(wanted[node])
                os.kill(lab.program.pid(node), signal.SIGHUP)
                time.sleep(pause)
    return sequence.finish()


def measure(name: str, way: str, pause: float) -> list[ChangeResult]:
    """Measure every change for one program, in its own lab.

    :param way: the command that applies a change to flip: "apply" or "reload".
    """
    entry, nodes = PROGRAMS[name], SERVERS + bool(way)
    memory = MEMORY if os.access(MEMORY, os.W_OK) else None
    with (
        tempfile.TemporaryDirectory(prefix="flip-lab-", dir=memory) as directory,
        Lab(entry.make, Path(directory), ADDRESSES, nodes) as lab,
    ):
        if way:
            return flip(lab, f"{entry.title}, flip {way}", way, pause)
        return keepalived(lab, entry.title, pause)


def show(found: Sequence[ChangeResult]) -> bool:
    """Print the table of all rounds, and return whether flip met its goals."""
    rows: dict[tuple[str, str], list[ChangeResult]] = {}
    for one in found:
        rows.setdefault((one.program, one.change), []).append(one)
    shown, noise, good = "", 0.0, True
    for (program, change), rounds in rows.items():
        stay = max(one.stay for one in rounds)
        moved = [silent for one in rounds for silent in one.moved] or [0.0]
        if program != shown:
            shown, noise = program, stay
            print(f"\n{program:<44} {'stay':>5} {'move':>5} {'max':>5}", end="")
            print(f" {'moves':>6} {'fewest':>6} {'hooks':>6}")
        hooks = [one.hooks for one in rounds if one.hooks is not None]
        print(f"{change:<44} {stay * 1e3:>5.0f} {median(moved) * 1e3:>5.0f}", end="")
        print(f" {max(moved) * 1e3:>5.0f} {median(one.moves for one in rounds):>6g}", end="")
        print(f" {rounds[0].fewest:>6} {f'{median(hooks):g}' if hooks else '-':>6}")
        missed = stay > noise + PERIOD or median(moved) > GOAL
        good = good and not (missed and program.startswith("flip"))
    return good


def main() -> int:
    """Print the table and the JSON; return 1 if flip misses a goal."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--programs",
        nargs="+",
        choices=CHOICES,
        default=["flip-fast", "keepalived"],
        metavar="PROGRAM",
        help=f"{', '.join(CHOICES)} (flip-fast keepalived)",
    )
    parser.add_argument("--rounds", type=int, default=1, help="clusters per program (1)")
    parser.add_argument("--pause", type=float, default=0.0, help="seconds between servers (0)")
    args = parser.parse_args()
    install_signal_handlers()
    needed = [tool for name in args.programs for tool in PROGRAMS[name].needs]
    if lacking := missing(["ip", "bridge", "nft", *needed]) or unavailable():
        print(f"not measured: {lacking}")
        return 0
    found = [
        one
        for name in args.programs
        for way in (WAYS if name.startswith("flip") else ("",))
        for _ in range(args.rounds)
        for one in measure(name, way, args.pause)
    ]
    print("the longest silence after a configuration change, milliseconds")
    good = show(found)
    print(f"\ngoals: stay as with none, move {GOAL * 1e3:.0f}; load {os.getloadavg()[0]:.1f}")
    print(json.dumps([asdict(one) for one in found]))
    return int(not good)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)

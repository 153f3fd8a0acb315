"""A cluster with an exclusive system, whose hooks record the owner of each data point."""

from __future__ import annotations

import itertools
import json
import os
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from flip.cli.demo.scenario import SYSTEM
from tests.real.end_to_end.cluster import LOOPBACK, QUICK_GOSSIP, Cluster
from tests.real.end_to_end.processes import command_lines
from tests.support.waiting import wait_until

# Milliseconds. An isolated node releases this long before its lease ends, so the hook must not take
# longer on a busy machine.
HOOK_TIMEOUT = 3000
DATA = ("a", "b", "c")
# All processes of a host share this clock, and each line is a single write.
CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
HOOK = """\
#!{python} -IS
import os, sys, time
event, node, datum = os.environ["FLIP_EVENT"], os.environ["FLIP_NODE"], sys.argv[1]
log = os.open({log!r}, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
def note(phase):
    line = f"{{time.clock_gettime_ns({clock})}} {{node}} {{event}} {{datum}} {{phase}}\\n"
    os.write(log, line.encode())
note("begin")
try:
    time.sleep(float(open({delays!r} + f"-{{event}}-{{node}}").read()))
except FileNotFoundError:
    pass
note("end")
"""


def now() -> int:
    """Return the time of the hooks' clock, in nanoseconds."""
    return time.clock_gettime_ns(CLOCK)


class Record(NamedTuple):
    """A hook's record that it began or succeeded; `at` is in nanoseconds."""

    at: int
    node: str
    event: str
    datum: str
    phase: str


class Span(NamedTuple):
    """A period of ownership, from the start of `alive` to the end of `down`."""

    began: float
    ended: float
    node: str
    datum: str


def spans(lines: Sequence[Record]) -> list[Span]:
    """Return the periods of ownership in nanoseconds; they may be too long, never too short."""
    found: list[Span] = []
    began: dict[tuple[str, str], int] = {}
    for line in sorted(lines):
        held = line.node, line.datum
        if (line.event, line.phase) == ("alive", "begin"):
            began.setdefault(held, line.at)
        elif (line.event, line.phase) == ("down", "end") and held in began:
            found.append(Span(began.pop(held), line.at, *held))
    found += [Span(at, float("inf"), *held) for held, at in began.items()]
    return sorted(found)


def holders(lines: Sequence[Record]) -> dict[str, set[str]]:
    """Return the owners of each data point after the last of these records."""
    held: dict[str, set[str]] = {datum: set() for datum in DATA}
    for span in spans(lines):
        if span.ended == float("inf"):
            held[span.datum].add(span.node)
    return held


def overlaps(found: Sequence[Span]) -> list[str]:
    """Describe every pair of nodes that held the same data point at the same time."""
    return [
        f"{one.datum}: {one.node} until {one.ended / 1e9:.3f},"
        f" {two.node} from {two.began / 1e9:.3f}"
        for one, two in itertools.combinations(found, 2)
        if one.datum == two.datum
        and one.node != two.node
        and max(one.began, two.began) < min(one.ended, two.ended)
    ]


class ExclusiveCluster(Cluster):
    """Three nodes that all serve the data points a, b and c of an exclusive system."""

    def __init__(self, host: str = LOOPBACK, **settings: Any) -> None:
        super().__init__(host, **QUICK_GOSSIP | settings)
        self.log = self.root / "lines"
        for server in self.servers.values():
            server["systems"] = [SYSTEM]
        hook = self.root / "hooks" / "recorded"
        hook.write_text(
            HOOK.format(
                python=sys.executable,
                log=str(self.log),
                clock=int(CLOCK),
                delays=str(self.root / "delay"),
            )
        )
        hook.chmod(0o700)
        self.system.update(
            alive=str(hook),
            down=str(hook),
            exclusive=True,
            hook_timeout=HOOK_TIMEOUT,
            alive_attempts=100,  # a busy machine must not cause a failover
            data=list(DATA),
            config={},
        )

    @property
    def lease(self) -> float:
        """The lease in seconds."""
        return 2 * (float(self.configuration["ping_timeout"]) + HOOK_TIMEOUT) / 1000

    def lines(self) -> list[Record]:
        """Return the hooks' records so far."""
        with suppress(FileNotFoundError):
            words = (line.split() for line in self.log.read_text().splitlines())
            return [Record(int(at), *rest) for at, *rest in words]
        return []

    def spans(self) -> list[Span]:
        return spans(self.lines())

    def holders(self) -> dict[str, set[str]]:
        """Return the current owners of each data point, according to the hooks."""
        return holders(self.lines())

    def served(self, id: str) -> set[str]:
        return {datum for datum, ids in self.holders().items() if id in ids}

    def serving(self) -> set[str]:
        """Return the owners if each data point has one whose `alive` has ended; otherwise none."""
        lines = self.lines()  # once, because a hook may end between two readings
        latest = {(line.node, line.datum): (line.event, line.phase) for line in sorted(lines)}
        owners = set()
        for datum, ids in holders(lines).items():
            if [latest[id, datum] for id in ids] != [("alive", "end")]:
                return set()
            owners |= ids
        return owners

    def await_served(self, limit: float = 20, *, without: str | None = None) -> None:
        """Wait until every data point is held by one node, and none by `without`."""
        self.wait(
            lambda: (owners := self.serving()) and without not in owners,
            limit,
            lambda: f"one owner each, but {self.holders()}",
        )

    def await_default_placement(self) -> None:
        """Wait until the cluster has settled with one data point on each node."""
        self.await_settled({"flip1": {"a"}, "flip": {"b"}, "flip2": {"c"}})

    def held_by(self, id: str) -> str:
        """Return the data point that a node holds."""
        (datum,) = self.served(id)
        return datum

    def records_since(self, since: int, node: str, event: str, phase: str) -> list[Record]:
        """Return the matching records of a node's hooks after `since`."""
        return [
            line
            for line in sorted(self.lines())
            if line.at > since and (line.node, line.event, line.phase) == (node, event, phase)
        ]

    def seconds_until(
        self, since: int, *, node: str | None, event: str, datum: str, phase: str
    ) -> float:
        """Return the seconds from `since` to the first matching record.

        :param node: None matches any node except the owner at `since`.
        :raises AssertionError: there is no such record.
        """
        holders = {s.node for s in self.spans() if s.datum == datum and s.began <= since < s.ended}
        for line in sorted(self.lines()):
            right = line.node not in holders if node is None else line.node == node
            if line.at > since and right and line[2:] == (event, datum, phase):
                return (line.at - since) / 1e9
        raise AssertionError(f"no {event} {datum} {phase} of {node} since {since}: {self.lines()}")

    def delay(self, event: str, id: str, seconds: float) -> None:
        """Delay a node's hooks for one event from now on; 0 removes the delay."""
        path = self.root / f"delay-{event}-{id}"
        if seconds:
            path.write_text(str(seconds))
        else:
            path.unlink()

    def guards(self, id: str | None = None) -> list[int]:
        """Return the PIDs of the running guards, of one node or of all."""
        return [
            pid
            for pid, words in command_lines()
            if len(words) in (5, 6)
            and words[2].endswith("/guard")
            and words[4].startswith(f"{self.root}/")
            and id in (None, words[3])
        ]

    def guard(self, id: str) -> int:
        """Return the PID of a node's guard."""
        (pid,) = self.guards(id)
        return pid

    def close(self) -> None:
        for node in self.nodes.values():
            node.close()
        # The guards now release, and need their hooks until then. A hanging hook delays them.
        with suppress(AssertionError):
            wait_until(lambda: not self.guards(), "the guards exit", 3)
        for pid in self.guards():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        super().close()


def format_measurements(**values: float | int | str) -> str:
    """Format measurements as one line of JSON; times are in seconds."""
    rounded = {name: round(v, 3) if isinstance(v, float) else v for name, v in values.items()}
    return json.dumps(rounded)

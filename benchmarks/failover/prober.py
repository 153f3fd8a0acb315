"""Runs in the client's namespace: probes every address continuously and records silences.

An evenly spaced sample of the addresses is probed at every tick, and the others in rotation. The
arguments are the sample size, the length of the rotation, and the seconds between ticks. A probe
counts as answered if the answer arrives within `TIMEOUT`.

Standard input has one address per line, all of one IP version, then an empty line; closing it ends
the measurement. Every `REPORT` seconds, standard output gets the number of silent addresses. The
last line is JSON: the start and end of each silence by address (CLOCK_MONOTONIC; null if it never
ended), and the gaps of more than two periods between ticks.
"""

from __future__ import annotations

import itertools
import json
import re
import select
import sys
import time
from collections.abc import Sequence
from ipaddress import ip_address

from benchmarks.failover.datagrams import Answers, Probes, family_of, udp
from benchmarks.failover.realtime import enter_realtime

PERIOD = 0.005  # seconds
TIMEOUT = 0.1  # seconds
REPORT = 0.25  # seconds
LENGTH = 300.0  # seconds of results that fit into the buffers

Silence = tuple[float, float | None]
_SILENT = re.compile(b"\0+")


class Schedule:
    """The addresses to probe at each tick.

    :param sample: the number of addresses that are probed at every tick.
    :param slower: the number of ticks between probes of the others.
    :ivar order: all addresses, ordered so that those of one tick are adjacent.
    """

    def __init__(self, addresses: Sequence[str], sample: int, slower: int) -> None:
        self._slower = slower
        step = max(1, -(-len(addresses) // sample))
        often = list(addresses[::step])
        seldom = [address for n, address in enumerate(addresses) if n % step]
        turns = [seldom[turn::slower] for turn in range(slower)]
        self.order = often + [address for turn in turns for address in turn]
        self._often = len(often)
        ends = list(itertools.accumulate(map(len, turns), initial=len(often)))
        self._turns = list(itertools.pairwise(ends))

    def slices(self, tick: int) -> list[tuple[int, int]]:
        """Return the ranges [begin, end) of `order` to probe at a tick."""
        return [(0, self._often), self._turns[tick % self._slower]]

    def ticks(self, row: int) -> tuple[int, int]:
        """Return the first tick at which a row of `order` is probed, and its period in ticks."""
        if row < self._often:
            return 0, 1
        turn = next(n for n, (begin, end) in enumerate(self._turns) if begin <= row < end)
        return turn, self._slower


def silences(
    answers: bytes | bytearray, times: Sequence[float], first: int, step: int
) -> list[Silence]:
    """Return the silences of one address.

    :param answers: one byte per tick; 0 if there was no answer.
    :param times: the time of each tick; answers beyond the last one are ignored.
    :param first: the tick of its first probe.
    :param step: the number of ticks between its probes.
    """
    asked = bytes(answers)[first : len(times) : step]
    found: list[Silence] = []
    for match in _SILENT.finditer(asked):
        begin, end = first + match.start() * step, first + match.end() * step
        found.append((times[begin], times[end] if end < len(times) else None))
    return found


class Record:
    """The answering node for each address and tick, as one byte.

    :param ticks: the capacity.
    :param period: the seconds between ticks.
    """

    def __init__(self, schedule: Schedule, ticks: int, period: float = PERIOD) -> None:
        self._schedule = schedule
        self._row = {ip_address(address).packed: n for n, address in enumerate(schedule.order)}
        self._answers = [bytearray(ticks) for _ in schedule.order]
        self._heard = [0] * len(schedule.order)
        self._late = round(TIMEOUT / period)

    def add(self, address: bytes, asked: int, node: int, now: int) -> None:
        """Record a node's answer to the probe of tick `asked`, received at tick `now`."""
        if now - asked <= self._late:
            row = self._row[address]
            self._answers[row][asked] = node
            self._heard[row] = max(asked, self._heard[row])

    def silent(self, since: int) -> int:
        """Return the number of addresses that have answered no probe since a tick."""
        return sum(heard < since for heard in self._heard)

    def silences(self, times: Sequence[float]) -> dict[str, list[Silence]]:
        """Return the silences of each address, within the ticks that have these times."""
        return {
            address: silences(self._answers[row], times, *self._schedule.ticks(row))
            for row, address in enumerate(self._schedule.order)
        }


def main() -> None:
    """Measure until standard input ends."""
    sample, slower = (int(word) for word in sys.argv[1:3])
    period = float(sys.argv[3])
    addresses = [line.strip() for line in iter(sys.stdin.readline, "\n")]
    schedule = Schedule(addresses, sample, slower)
    ticks = round(LENGTH / period)
    record = Record(schedule, ticks, period)
    client = udp(family=family_of(addresses[0]))
    probes, answers = Probes(client, schedule.order), Answers(client)
    enter_realtime()
    times: list[float] = []
    begun = report = time.monotonic()
    while len(times) < ticks:
        now = len(times)
        wait = max(0.0, begun + now * period - time.monotonic())
        ready, _, _ = select.select([sys.stdin], [], [], wait)
        for address, asked, node in answers.receive():
            record.add(address, asked, node, now)
        if ready:
            break
        times.append(time.monotonic())
        for begin, end in schedule.slices(now):
            probes.send(now, begin, end)
        if times[-1] >= report + REPORT:
            report = times[-1]
            print(record.silent(now - max(round(REPORT / period), 2 * slower)), flush=True)
    final = [at for at in times if at <= times[-1] - TIMEOUT]  # later ones may still be answered
    late = [(a, b) for a, b in itertools.pairwise(times) if b - a > 2 * period]
    print(json.dumps({"silences": record.silences(final), "late": late}), flush=True)


if __name__ == "__main__":
    main()

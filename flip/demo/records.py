"""Analysis of the records that the demo's hooks write: handovers and overlapping owners."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple


class HookRun(NamedTuple):
    """One run of a hook, with the times that it recorded in wall-clock nanoseconds."""

    node: str
    event: str
    datum: str
    began: int
    ended: int


class Handoff(NamedTuple):
    """A handover of a data point between two nodes; `gap` is the seconds without an owner."""

    datum: str
    source: str
    target: str
    gap: float


def parse(node: str, record: str) -> list[HookRun]:
    """Parse a node's record, which has one run per line: event, data point, start, end.

    :raises ValueError: a line is malformed.
    """
    runs = []
    for line in record.splitlines():
        event, datum, began, ended = line.split()
        runs.append(HookRun(node, event, datum, int(began), int(ended)))
    return runs


def handoffs(runs: Iterable[HookRun], since: int) -> list[Handoff]:
    """Return the handovers (an owner's `down`, then another node's `alive`) in time order.

    :param since: include only handovers completed after this time, in nanoseconds.
    """
    found = []
    holders: dict[str, str] = {}
    released: dict[str, HookRun] = {}
    for run in sorted(runs, key=lambda run: run.ended):
        if run.event == "alive":
            before = released.pop(run.datum, None)
            if before is not None and before.node != run.node and run.ended > since:
                gap = (run.ended - before.ended) / 1e9
                found.append(Handoff(run.datum, before.node, run.node, gap))
            holders[run.datum] = run.node
        elif holders.get(run.datum) == run.node:
            # Only the owner's `down` counts; other nodes run it too, as cleanup.
            released[run.datum] = run
    return found


def overlaps(runs: Sequence[HookRun], deaths: Mapping[str, Sequence[int]]) -> list[str]:
    """Return a description of each case in which two nodes held a data point at once.

    The check is conservative: a node counts as the owner from the start of its `alive` hook to the
    end of its `down` hook.

    :param deaths: the times at which each node was killed, in nanoseconds. A killed node stops
        counting as the owner of what it leaves behind.
    """
    found = []
    holders: dict[str, dict[str, int]] = {}
    steps: list[tuple[int, str, str, str]] = [
        (run.began, "alive", run.node, run.datum)
        if run.event == "alive"
        else (run.ended, "down", run.node, run.datum)
        for run in runs
    ]
    steps += [(at, "death", node, "") for node, times in deaths.items() for at in times]
    # At equal times, process releases before acquisitions.
    for at, event, node, datum in sorted(steps, key=lambda step: (step[0], step[1] == "alive")):
        if event == "death":
            for held in holders.values():
                held.pop(node, None)
        elif event == "down":
            holders.get(datum, {}).pop(node, None)
        else:
            held = holders.setdefault(datum, {})
            others = [f"{other} for {(at - since) / 1e6:.1f} ms" for other, since in held.items()]
            if node not in held and others:
                found.append(f"{node} acquired {datum}, already held by {' and '.join(others)}")
            held.setdefault(node, at)
    return found

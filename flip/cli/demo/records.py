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
    handovers = []
    holders: dict[str, str] = {}
    released: dict[str, HookRun] = {}
    for run in sorted(runs, key=lambda run: run.ended):
        if run.event == "alive":
            release = released.pop(run.datum, None)
            if release is not None and release.node != run.node and run.ended > since:
                gap = (run.ended - release.ended) / 1e9
                handovers.append(Handoff(run.datum, release.node, run.node, gap))
            holders[run.datum] = run.node
        elif holders.get(run.datum) == run.node:
            # Only the owner's `down` counts; other nodes run it too, as cleanup.
            released[run.datum] = run
    return handovers


def overlaps(runs: Sequence[HookRun], deaths: Mapping[str, Sequence[int]]) -> list[str]:
    """Return a description of each case in which two nodes held a data point at once.

    The check is conservative: a node counts as the owner from the start of its `alive` hook to the
    end of its `down` hook.

    :param deaths: the times at which each node was killed, in nanoseconds. A killed node stops
        counting as the owner of what it leaves behind.
    """
    descriptions = []
    holders: dict[str, dict[str, int]] = {}  # by data point, the time since which each node has it
    for step in _ownership_steps(runs, deaths):
        if step.event == "death":
            for held in holders.values():
                held.pop(step.node, None)
        elif step.event == "down":
            holders.get(step.datum, {}).pop(step.node, None)
        else:
            held = holders.setdefault(step.datum, {})
            if held and step.node not in held:
                others = " and ".join(
                    f"{node} for {(step.at - since) / 1e6:.1f} ms" for node, since in held.items()
                )
                descriptions.append(f"{step.node} acquired {step.datum}, already held by {others}")
            held.setdefault(step.node, step.at)
    return descriptions


class _Step(NamedTuple):
    """A change of ownership at a time in nanoseconds: "alive", "down", or a node's "death"."""

    at: int
    event: str
    node: str
    datum: str = ""


def _ownership_steps(runs: Sequence[HookRun], deaths: Mapping[str, Sequence[int]]) -> list[_Step]:
    """Return the changes of ownership in time order; at equal times, releases come first."""
    steps = []
    for run in runs:
        if run.event == "alive":
            steps.append(_Step(run.began, "alive", run.node, run.datum))
        else:
            steps.append(_Step(run.ended, "down", run.node, run.datum))
    steps += [_Step(at, "death", node) for node, times in deaths.items() for at in times]
    return sorted(steps, key=lambda step: (step.at, step.event == "alive"))

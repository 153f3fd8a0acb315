"""A sequence of changes to a running lab, and the effect of each on a client."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from benchmarks.failover.lab import Lab
from benchmarks.failover.measures import Silence, gap

MIN_OBSERVATION = 3.0  # minimum seconds for which each change is observed
LIMIT = 60.0  # seconds after which a change counts as failed


class NotApplied(Exception):
    """A change did not become active on all nodes in time."""


@dataclass
class ChangeResult:
    """The measurements of one change; times are in seconds.

    :ivar stay: the longest outage of an address that the change does not affect.
    :ivar moved: the outage of each address whose owner or settings changed.
    :ivar moves: the number of acquisitions.
    :ivar fewest: the minimum number of acquisitions needed.
    :ivar hooks: the number of hook runs; None if the program has no hooks.
    :ivar blurred: the longest time without any probe.
    """

    program: str
    change: str
    stay: float = 0.0
    moved: list[float] = field(default_factory=list)
    moves: int = 0
    fewest: int = 0
    hooks: int | None = None
    blurred: float = 0.0


Owners = Mapping[str, set[int]]


@dataclass
class ChangeWindow:
    """The period of a change, and the owners of each address before and after it.

    :ivar changed: the addresses whose settings changed.
    """

    found: ChangeResult
    begin: float
    end: float
    before: Owners
    after: Owners
    changed: Collection[str]


class ChangeSequence:
    """The successive changes in one lab.

    :param hooks: returns the number of hook runs so far.
    """

    def __init__(self, lab: Lab, program: str, hooks: Callable[[], int] | None = None) -> None:
        self._lab = lab
        self._program = program
        self._hooks = hooks
        self._watches: list[ChangeWindow] = []

    @contextmanager
    def observe(
        self, change: str, nodes: Collection[int], changed: Collection[str] = ()
    ) -> Iterator[None]:
        """Measure a change until the lab is stable again.

        :param nodes: the nodes that should have a share afterwards.
        :param changed: the addresses whose settings change.
        """
        begin, before = time.monotonic(), self._lab.owners()
        hooks = self._hooks() if self._hooks else 0
        yield
        if not self._lab.await_stable(MIN_OBSERVATION, LIMIT):
            raise NotApplied(f"{change}: {self._lab.describe()}")
        end, after = time.monotonic(), self._lab.owners()
        found = ChangeResult(self._program, change, fewest=fewest(before, nodes) + len(changed))
        if self._hooks:
            found.hooks = self._hooks() - hooks
        self._watches.append(ChangeWindow(found, begin, end, before, after, changed))

    def finish(self) -> list[ChangeResult]:
        """Stop the client's probes, and return the result of each change."""
        silences = self._lab.finish()
        return [self._evaluate(watch, silences) for watch in self._watches]

    def _evaluate(
        self, watch: ChangeWindow, silences: Mapping[str, Sequence[Silence]]
    ) -> ChangeResult:
        found, begin, end = watch.found, watch.begin, watch.end
        for address, owners in watch.before.items():
            silent = gap(silences[address], begin, end)
            if owners == watch.after[address] and address not in watch.changed:
                found.stay = max(found.stay, silent)
            else:
                found.moved.append(silent)
        found.moves = sum(
            event.present and event.address in watch.before and begin <= event.at <= end
            for event in self._lab.events
        )
        found.blurred = self._lab.blurred(begin, end)
        return found


def fewest(owners: Owners, nodes: Collection[int]) -> int:
    """Return the minimum number of moves that gives these nodes even shares."""
    counts = Counter(node for having in owners.values() for node in having)
    share, larger = divmod(len(owners), len(nodes))
    fullest = sorted((counts[node] for node in nodes), reverse=True)
    return len(owners) - sum(
        min(count, share + (rank < larger)) for rank, count in enumerate(fullest)
    )

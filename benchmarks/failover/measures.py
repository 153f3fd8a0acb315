"""Pure functions that compute a trial's results from node events and client probes."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import median
from typing import NamedTuple

Silence = tuple[float, float | None]


class Event(NamedTuple):
    """An address was added to a node (`present`) or removed from it; `at` is in seconds."""

    at: float
    node: int
    address: str
    present: bool


@dataclass
class Holders:
    """The nodes that have each address.

    :ivar dead: nodes that are powered off; the addresses in their kernels do not count.
    """

    dead: set[int] = field(default_factory=set)
    _nodes: dict[str, set[int]] = field(default_factory=dict)

    def see(self, event: Event) -> None:
        """Apply an event."""
        nodes = self._nodes.setdefault(event.address, set())
        (nodes.add if event.present else nodes.discard)(event.node)

    def of(self, address: str) -> set[int]:
        """Return the nodes that serve an address."""
        return self._nodes.get(address, set()) - self.dead

    def has(self, node: int, address: str) -> bool:
        """Return whether a node, live or dead, has an address."""
        return node in self._nodes.get(address, set())


class Owned(NamedTuple):
    """Seconds with two owners and with none, and the final number of owners."""

    two: float
    none: float
    owners: int


def owned(events: Iterable[Event], holders: Collection[int], begin: float, end: float) -> Owned:
    """Return how long one address had two owners, and how long none.

    :param events: those of this address on live nodes, in order.
    :param holders: the live nodes that have it at `begin`.
    """
    nodes, two, none, since = set(holders), 0.0, 0.0, begin
    for event in [*events, Event(end, -1, "", False)]:
        if len(nodes) > 1:
            two += event.at - since
        elif not nodes:
            none += event.at - since
        since = event.at
        (nodes.add if event.present else nodes.discard)(event.node)
    return Owned(two, none, len(nodes))


def gap(silences: Iterable[Silence], begin: float, end: float) -> float:
    """Return the longest silence in seconds, clipped to [begin, end]."""
    return max(
        (
            (end if heard is None else min(heard, end)) - max(fell, begin)
            for fell, heard in silences
            if fell < end and (heard is None or heard > begin)
        ),
        default=0.0,
    )


@dataclass
class Spread:
    """The median and the worst value of one measure over several addresses."""

    median: float
    worst: float

    @classmethod
    def of(cls, values: Sequence[float]) -> Spread:
        """Return the spread of some values; zeros if there are none."""
        return cls(median(values), max(values)) if values else cls(0.0, 0.0)


@dataclass
class Costs:
    """A program's resource usage, and the quality of the measurement.

    :ivar idle: percent of a core per node, before the fault.
    :ivar owner: the same for the node that the fault will hit.
    :ivar busy: the same during the fault, on the other nodes.
    :ivar rss: MB per node.
    :ivar packets: packets sent per node and second, before the fault.
    :ivar octets: the same in bytes.
    :ivar blurred: the longest time without a probe because the prober got no CPU, or 0.
    :ivar load: the host's load average at the end.
    """

    idle: float = 0.0
    busy: float = 0.0
    rss: float = 0.0
    packets: float = 0.0
    octets: float = 0.0
    blurred: float = 0.0
    load: float = 0.0
    owner: float = 0.0


@dataclass
class Outcome:
    """The results of one trial; times are in seconds.

    :ivar gap: the longest silence of each affected address.
    :ivar gap_after: the same after the fault ended.
    :ivar others: the longest silence of any other address, over the whole trial.
    :ivar two: the time for which each address had two owners.
    :ivar none: the time for which each had none.
    :ivar two_at_end: the number of addresses with two owners at the end.
    :ivar dark_at_end: the number of addresses that were unavailable at the end.
    :ivar moves: the number of acquisitions.
    :ivar needless: the moves that the fault did not require.
    :ivar measured: the duration of the measurement.
    :ivar costs: the resource usage.
    :ivar span: the time from the first move to the last.
    """

    gap: Spread
    gap_after: Spread
    others: float
    two: Spread
    none: Spread
    two_at_end: int
    dark_at_end: int
    moves: int
    needless: int
    measured: float
    costs: Costs = field(default_factory=Costs)
    span: float = 0.0


@dataclass(frozen=True)
class Window:
    """The measured period.

    :ivar begin: the start of the fault.
    :ivar over: its end; equal to `begin` for a permanent fault.
    :ivar end: the end of the measurement.
    """

    begin: float
    over: float
    end: float


def measure(
    window: Window,
    events: Sequence[Event],
    silences: Mapping[str, Sequence[Silence]],
    owners: Mapping[str, Collection[int]],
    concerned: Collection[str],
    demanded: int,
) -> Outcome:
    """Return the outcome of a trial, without its costs.

    :param events: those within the window, on live nodes.
    :param owners: the owners of all addresses when the window began.
    :param concerned: the addresses whose owner the fault hits.
    :param demanded: the number of moves that the fault requires.
    """
    of: dict[str, list[Event]] = {address: [] for address in owners}
    for event in sorted(events):
        of[event.address].append(event)
    times = {
        address: owned(of[address], owners[address], window.begin, window.end) for address in owners
    }
    during = {address: gap(silences[address], window.begin, window.end) for address in owners}
    arrivals = [event.at for event in events if event.present]
    moves = len(arrivals)
    return Outcome(
        gap=Spread.of([during[address] for address in concerned]),
        gap_after=Spread.of(
            [gap(silences[address], window.over, window.end) for address in concerned]
        ),
        others=max((during[address] for address in owners if address not in concerned), default=0),
        two=Spread.of([times[address].two for address in concerned]),
        none=Spread.of([times[address].none for address in concerned]),
        two_at_end=sum(one.owners > 1 for one in times.values()),
        dark_at_end=sum(heard is None for address in owners for _, heard in silences[address][-1:]),
        moves=moves,
        needless=max(0, moves - demanded),
        measured=window.end - window.begin,
        span=max(arrivals, default=0.0) - min(arrivals, default=0.0),
    )


def within(
    events: Iterable[Event],
    window: Window,
    died: Mapping[int, float],
    owners: Mapping[str, Collection[int]],
) -> list[Event]:
    """Return the events in the window, plus a removal for each address of a crashed node.

    :param died: the crash times within the window; later events of those nodes are ignored.
    :param owners: the owners of all addresses when the window began.
    """
    counted = [
        event
        for event in events
        if window.begin <= event.at <= window.end and event.at < died.get(event.node, event.at + 1)
    ]
    return counted + [
        Event(at, node, address, False)
        for node, at in died.items()
        for address, nodes in owners.items()
        if node in nodes
    ]


def host_stall(outcome: Outcome) -> float:
    """Return the seconds for which the host itself visibly stalled during a trial.

    Either the prober got no CPU despite its priority, or the network stalled: addresses were silent
    although they were unaffected by the fault and did not move.
    """
    return max(outcome.costs.blurred, 0.0 if outcome.needless else outcome.others)

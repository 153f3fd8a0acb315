"""Hypothesis strategies for faults."""

from __future__ import annotations

from hypothesis import strategies as st

from flip.simulation.faults import Fault, Span
from flip.simulation.faults.changes import Apply, DisableSystem, MoveTo
from flip.simulation.faults.clocks import ClockStep, Drift, HangDisk, Slow, SlowDisk
from flip.simulation.faults.cloud import FailApi, ReadOnlyApi, Reassign, SlowApi, SlowAssign
from flip.simulation.faults.deliveries import FailAlert, HangAlert
from flip.simulation.faults.detector import BlindDetector
from flip.simulation.faults.hooks import (
    FailCheck,
    FailHook,
    FlapCheck,
    HangCheck,
    HangHook,
    OverloadCheck,
    SlowHook,
)
from flip.simulation.faults.links import Conflict, LinkDown, Overrun, Unplug, Vanish
from flip.simulation.faults.network import (
    BlockTCP,
    Cut,
    CutOneWay,
    Duplicate,
    Latency,
    Loss,
    Reorder,
)
from flip.simulation.faults.operators import ConfirmDown, Drain, NoWitness, Pause
from flip.simulation.faults.processes import (
    Freeze,
    FreezeGuard,
    KillGuard,
    Leave,
    PowerOff,
    Reboot,
    Restart,
    RestartEmpty,
    Sigkill,
)

# Valid server IDs: no "/" or ",", and no surrounding whitespace.
IDS = st.text(
    st.characters(blacklist_characters="/,", blacklist_categories=["Cs", "Cc"]),
    min_size=1,
    max_size=64,
).filter(lambda id: id == id.strip())
DATA = st.text(st.characters(blacklist_characters="\0", blacklist_categories=["Cs"]), max_size=50)
VIPS = st.sampled_from(["192.0.2.1", "192.0.2.1/24", "2001:db8::1/64", "web"])
TIMES = st.floats(0, 1e6)
PERCENTS = st.floats(0, 100)
NODES = st.lists(IDS, min_size=1, max_size=4, unique=True).map(tuple)


@st.composite
def spans(draw: st.DrawFn) -> Span:
    """Draw a start time and, optionally, a later end time."""
    begin, other = draw(TIMES), draw(st.none() | TIMES)
    if other is None or other == begin:
        return Span(begin)
    return Span(min(begin, other), max(begin, other))


@st.composite
def groups(draw: st.DrawFn, most: int = 4) -> tuple[tuple[str, ...], ...]:
    """Draw disjoint groups of nodes."""
    ids = draw(st.lists(IDS, min_size=1, max_size=8, unique=True))
    count = draw(st.integers(1, min(most, len(ids))))
    return tuple(tuple(ids[number::count]) for number in range(count))


@st.composite
def latencies(draw: st.DrawFn) -> Latency:
    """Draw a latency fault whose minimum does not exceed its maximum."""
    one, two = sorted((draw(PERCENTS), draw(PERCENTS)))
    return Latency(draw(spans()), one, two)


def faults() -> st.SearchStrategy[Fault]:
    """Return a strategy for faults of every kind."""
    of_nodes = [
        st.builds(cls, spans(), NODES)
        for cls in (Sigkill, Reboot, Leave, Freeze, FreezeGuard, BlindDetector, NoWitness, Overrun)
    ]
    once = [
        st.builds(cls, TIMES.map(Span), NODES)
        for cls in (Restart, RestartEmpty, KillGuard, ConfirmDown)
    ]
    of_hooks = [
        st.builds(cls, spans(), NODES, st.sampled_from(["alive", "down"]), st.none() | DATA)
        for cls in (FailHook, HangHook, SlowHook)
    ]
    of_parts = [
        st.builds(cls, spans(), NODES, st.none() | DATA)
        for cls in (FailCheck, HangCheck, OverloadCheck, FlapCheck, Drain, Pause, LinkDown, Unplug)
    ]
    return st.one_of(
        *of_nodes,
        *once,
        *of_hooks,
        *of_parts,
        st.builds(Vanish, TIMES.map(Span), NODES, st.none() | DATA),
        st.builds(Conflict, spans(), DATA),
        st.builds(FailApi, spans(), NODES, PERCENTS),
        st.builds(SlowApi, spans(), NODES, PERCENTS),
        st.builds(ReadOnlyApi, spans(), NODES),
        st.builds(SlowAssign, spans(), PERCENTS),
        st.builds(Reassign, TIMES.map(Span), VIPS, st.sampled_from([(), ("flip",)])),
        st.builds(Apply, TIMES.map(Span), DATA.filter(bool)),
        st.builds(MoveTo, TIMES.map(Span), DATA.filter(bool), NODES.map(min)),
        st.builds(DisableSystem, spans(), DATA.filter(bool)),
        st.builds(FailAlert, spans(), NODES),
        st.builds(HangAlert, spans(), NODES),
        st.builds(PowerOff, spans(), NODES),
        st.builds(Cut, spans(), groups()),
        st.builds(CutOneWay, spans(), groups(2)),
        st.builds(Loss, spans(), PERCENTS),
        st.builds(Duplicate, spans(), PERCENTS),
        st.builds(Reorder, spans(), PERCENTS),
        st.builds(Slow, spans(), NODES, PERCENTS),
        st.builds(HangDisk, spans(), NODES),
        st.builds(SlowDisk, spans(), NODES, PERCENTS),
        st.builds(Drift, spans(), NODES, st.floats(-50, 50)),
        st.builds(ClockStep, spans(), NODES, st.floats(-1e6, 1e6)),
        latencies(),
        st.builds(BlockTCP, spans()),
    )

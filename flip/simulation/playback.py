"""Playback of a fault schedule on a simulated cluster, with a recording of the run."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from random import Random
from types import FrameType
from typing import NamedTuple, Protocol

from twisted.python.failure import Failure

from flip.cluster.journal.journal import Journal
from flip.simulation.distributions import Distribution
from flip.simulation.faults import Fault, schedule_faults
from flip.simulation.invariants.safety import check_safety
from flip.simulation.placement import counterpart
from flip.simulation.report.answers import Answers, Traffic
from flip.simulation.report.failures import detect
from flip.simulation.report.ownerships import Ownerships
from flip.simulation.report.recording import Recording
from flip.simulation.schedules import Schedule
from flip.simulation.schedules.injection import (
    checked_run,
    collecting_failures,
    inject,
    start_stopped_nodes,
)
from flip.simulation.world import Violation, World

LARGE = 50  # nodes; above this, a cold start and the invariant checks take too long
RECOVERY = 60  # seconds for which `replay` runs on after the faults have ended


Watch = Callable[[World], object]


def _no_observers(world: World) -> None:
    """Attach no observers."""


class RecordedRun(NamedTuple):
    """The recording of a run and the results derived from it."""

    recording: Recording
    answers: Answers


class Play(Protocol):
    """A function that plays a schedule.

    :param watch: called with the world before the run starts, to attach observers.
    """

    def __call__(self, schedule: Schedule, *, watch: Watch = ...) -> RecordedRun: ...


def record_run(
    schedule: Schedule,
    *,
    watch: Watch = _no_observers,
    hook_time: Distribution | None = None,
    uplink: str | None = None,
    invariants: Watch = check_safety,
) -> RecordedRun:
    """Start all nodes, inject the faults, and record the run until `schedule.duration`.

    Nodes start at random times within the first gossip interval, so that their rounds are not in
    lockstep. A safety violation ends the run and is included in the results, as is an unexpected
    error in a node. A cluster of more than `LARGE` nodes gets a warm start instead, and its safety
    invariants are not checked.

    :param watch: called with the world before the run starts, to attach observers.
    :param hook_time: the duration of hooks; defaults to that of flip's bundled hooks.
    :param uplink: the interface on every machine that also carries gossip.
    :param invariants: called with the world to attach the invariants.
    :raises ConfigError: the schedule's configuration is invalid.
    """
    world = schedule.world()
    if len(world.machines) <= LARGE:
        invariants(world)
    recording = Recording(world)
    violation = None
    failures: list[Failure] = []
    watch(world)
    try:
        for machine in world.machines.values():
            machine.hooks.duration = hook_time or machine.hooks.duration
            machine.uplink = counterpart(world.base, machine.id, uplink)
        with interruptible(world), collecting_failures(failures):
            _start(world, schedule.parsed)
            schedule_faults(world, schedule.parsed)
            world.script = schedule.faults
            world.run(schedule.duration)
        if failures:
            violation = f"a node failed: {failures[0].getTraceback()}"
    except Violation as error:
        violation = str(error)
    finally:
        world.close()
    return _recorded_run(recording, schedule, violation, uplink)


def replay(schedule: Schedule, *, watch: Watch = _no_observers) -> RecordedRun:
    """Play and record a schedule. Until the faults end, it is the run of the test that saved it.

    After `schedule.duration`, all faults are cleared, and the stopped nodes start within a second.
    The run ends `RECOVERY` seconds later, or at a safety violation.
    """
    world = schedule.world()
    check_safety(world)
    recording = Recording(world)
    watch(world)
    violation = None
    try:
        with interruptible(world), checked_run(world):
            inject(world, schedule)
            for _ in range(RECOVERY):
                world.run(1.0)
                start_stopped_nodes(world)
    except Violation as error:
        violation = str(error)
    return _recorded_run(recording, schedule, violation)


def _recorded_run(
    recording: Recording, schedule: Schedule, violation: str | None, uplink: str | None = None
) -> RecordedRun:
    recording.finish()
    return RecordedRun(recording, answer(recording, schedule.seed, violation, uplink))


def answer(
    recording: Recording, seed: int, violation: str | None = None, uplink: str | None = None
) -> Answers:
    """Compute the results of a recorded run.

    :param violation: the report of the safety violation that ended the run, if any.
    :param uplink: the interface that carried gossip as well as addresses.
    """
    detection = detect(recording)
    seconds = recording.end
    return Answers(
        seed=seed,
        duration=seconds,
        failures=detection.failures,
        data=list(Ownerships(recording)),
        traffic={
            id: Traffic(recording.sent[id] / seconds, recording.sent_bytes[id] / seconds)
            for id in recording.process_states
        },
        false_downs=detection.false_downs,
        false_suspicions=detection.false_suspicions,
        violation=violation,
        gossip_interface=uplink,
    )


@contextmanager
def interruptible(world: World) -> Iterator[None]:
    """Make SIGINT raise `KeyboardInterrupt` immediately, or at the latest after the current step.

    Twisted turns any exception in a callback, including this one, into a failed `Deferred`, so the
    run would otherwise continue. This has no effect outside the main thread or if a different
    SIGINT handler is installed.
    """
    if (
        threading.current_thread() is not threading.main_thread()
        or signal.getsignal(signal.SIGINT) is not signal.default_int_handler
    ):
        yield
        return

    def interrupt(number: int, frame: FrameType | None) -> None:
        world.broken = KeyboardInterrupt()
        raise world.broken

    def report_unraisable(unraisable: sys.UnraisableHookArgs) -> None:
        if not isinstance(unraisable.exc_value, KeyboardInterrupt):  # the world re-raises it
            hook(unraisable)

    hook = sys.unraisablehook
    sys.unraisablehook = report_unraisable
    signal.signal(signal.SIGINT, interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        sys.unraisablehook = hook


def _start(world: World, faults: Sequence[Fault]) -> None:
    """Start every node in time for the first fault that names it.

    Each node gets a complete, empty journal, as after a clean shutdown. Without a journal, a node
    claims every data point until it has run `down` for it, which is a different scenario and is
    slow with many data points.
    """
    for machine in world.machines.values():
        journal = Journal(machine.disk.mount(), now=machine.wall)
        journal.open()
        journal.forget("", "")  # any write marks the journal as complete
        journal.close()
    if len(world.machines) > LARGE:
        world.warm_start()
        return
    rng = Random(f"{world.seed} starts")
    interval = world.base.gossip_interval
    early = {id for fault in faults if fault.span.begin <= interval for id in fault.named}
    for id, machine in world.machines.items():
        after = rng.uniform(0, interval)  # always drawn, so a fault shifts no other node's start
        world.schedule(0.0 if id in early else after, machine.start)

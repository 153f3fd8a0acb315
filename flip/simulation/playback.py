"""Playback of a fault schedule on a simulated cluster, with a recording of the run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from random import Random
from typing import NamedTuple, Protocol

from twisted.python.failure import Failure

from flip.journal.journal import Journal
from flip.simulation.distributions import Distribution
from flip.simulation.faults import Fault, schedule_faults
from flip.simulation.interruption import interruptible
from flip.simulation.invariants import Invariants
from flip.simulation.placement import counterpart
from flip.simulation.report.answering import answer
from flip.simulation.report.answers import Answers
from flip.simulation.report.recording import Recording
from flip.simulation.schedules import Schedule, play
from flip.simulation.schedules.play import overheard
from flip.simulation.world import Violation, World

LARGE = 50  # nodes; above this, a cold start and the invariant checks take too long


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


def rehearse(
    schedule: Schedule,
    *,
    watch: Watch = _no_observers,
    hook_time: Distribution | None = None,
    uplink: str | None = None,
) -> RecordedRun:
    """Start all nodes, inject the faults, and record the run until `schedule.duration`.

    Nodes start at random times within the first gossip interval, so that their rounds are not in
    lockstep. A safety violation ends the run and is included in the results, as is an unexpected
    error in a node. A cluster of more than `LARGE` nodes gets a warm start instead, and its safety
    invariants are not checked.

    :param watch: called with the world before the run starts, to attach observers.
    :param hook_time: the duration of hooks; defaults to that of flip's bundled hooks.
    :param uplink: the interface on every machine that also carries gossip.
    :raises ConfigError: the schedule's configuration is invalid.
    """
    world = schedule.world()
    if len(world.machines) <= LARGE:
        Invariants(world)
    recording, violation = Recording(world), None
    failures: list[Failure] = []
    watch(world)
    try:
        for machine in world.machines.values():
            machine.hook_time = hook_time or machine.hook_time
            machine.uplink = counterpart(world.base, machine.id, uplink)
        with interruptible(world), overheard(failures):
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
    """Play and record a schedule with exactly the same steps as the search for violations.

    After `schedule.duration`, all faults are cleared and the cluster must recover in time.
    """
    recordings: list[Recording] = []
    violation = None
    with ExitStack() as stack:

        def begin(world: World) -> None:
            recordings.append(Recording(world))
            watch(world)
            stack.enter_context(interruptible(world))

        try:
            play(schedule, begin)
        except Violation as error:
            violation = str(error)
    return _recorded_run(recordings[0], schedule, violation)


def _recorded_run(
    recording: Recording, schedule: Schedule, violation: str | None, uplink: str | None = None
) -> RecordedRun:
    recording.finish()
    return RecordedRun(recording, answer(recording, schedule.seed, violation, uplink))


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
        world.start_acquainted()
        return
    rng, interval = Random(f"{world.seed} starts"), world.base.gossip_interval
    early = {id for fault in faults if fault.span.begin <= interval for id in fault.named}
    for id, machine in world.machines.items():
        after = rng.uniform(0, interval)  # always drawn, so a fault shifts no other node's start
        world.schedule(0.0 if id in early else after, machine.start)

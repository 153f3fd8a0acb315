"""One schedule of faults, played on a cluster and recorded."""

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
from flip.simulation.report.answering import answer
from flip.simulation.report.answers import Answers
from flip.simulation.report.recording import Recording
from flip.simulation.schedules import Schedule, play
from flip.simulation.schedules.play import overheard
from flip.simulation.world import Violation, World

LARGE = 50  # nodes; the start of more, and the checks, would take very long


Watch = Callable[[World], object]


def _nobody(world: World) -> None:
    """Watches nothing."""


class RecordedRun(NamedTuple):
    """What was recorded of a run, and the answers that follow from it."""

    recording: Recording
    answers: Answers


class Play(Protocol):
    """Plays a schedule.

    :param watch: gets the world before anything happens, to observe it.
    """

    def __call__(self, schedule: Schedule, *, watch: Watch = ...) -> RecordedRun: ...


def rehearse(
    schedule: Schedule,
    *,
    watch: Watch = _nobody,
    hook_time: Distribution | None = None,
    uplink: str | None = None,
) -> RecordedRun:
    """Start all nodes, let the faults befall them, and watch until `schedule.duration`.

    Nodes start within the first gossip interval, each at a time of its own, as their
    rounds would otherwise go on in step; those of a cluster of more than `LARGE` nodes
    all begin at once and know one another. A broken safety rule ends the run, and is
    among the answers, as is an error that a node did not expect; the rules of a large
    cluster are not checked.

    :param watch: gets the world before anything happens, to observe it.
    :param hook_time: how long hooks take, if not as long as flip's own.
    :param uplink: the interface of every machine that the gossip goes over, too.
    :raises ConfigError: the schedule's configuration cannot be used.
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
            machine.uplink = uplink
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
    return _told(recording, schedule, violation, uplink)


def replay(schedule: Schedule, *, watch: Watch = _nobody) -> RecordedRun:
    """Play a schedule as the search for broken rules does, step by step the same, and record it.

    After `schedule.duration` everything is mended, and has to be well again in time.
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
    return _told(recordings[0], schedule, violation)


def _told(
    recording: Recording, schedule: Schedule, violation: str | None, uplink: str | None = None
) -> RecordedRun:
    recording.finish()
    return RecordedRun(recording, answer(recording, schedule.seed, violation, uplink))


def _start(world: World, faults: Sequence[Fault]) -> None:
    """Let every node start in time for the first fault that names it.

    They were here before, and left: who finds no journal claims everything until it has
    run `down` for it, which is another story, and takes long to tell with much data.
    """
    for machine in world.machines.values():
        journal = Journal(machine.disk.mount(), now=machine.wall)
        journal.open()
        journal.forget("", "")  # whatever it is: from now on the journal is known to be whole
        journal.close()
    if len(world.machines) > LARGE:
        world.start_acquainted()
        return
    rng, interval = Random(f"{world.seed} starts"), world.base.gossip_interval
    early = {id for fault in faults if fault.span.begin <= interval for id in fault.named}
    for id, machine in world.machines.items():
        after = rng.uniform(0, interval)  # drawn for every node, so that faults change no other
        world.schedule(0.0 if id in early else after, machine.start)

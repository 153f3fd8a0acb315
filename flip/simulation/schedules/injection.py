"""The steps that every playback of a schedule file takes, so that all inject the same faults."""

from __future__ import annotations

import traceback
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from twisted.logger import ILogObserver, LogEvent, globalLogPublisher
from twisted.python.failure import Failure
from zope.interface import provider

from flip.errors import BadFault
from flip.simulation.faults import Fault, schedule_faults
from flip.simulation.faults.facts import ALL_FAULTS
from flip.simulation.schedules.schedule import Schedule
from flip.simulation.world import Violation, World


def inject(world: World, schedule: Schedule) -> None:
    """Start all nodes at once, run until the schedule ends, and clear the faults that remain.

    :raises BadFault: the schedule contains a fault that cannot be parsed.
    """
    world.state_hooks_flaky_until = schedule.duration
    world.script = schedule.faults
    schedule_faults(world, schedule.parsed)
    world.start()
    world.run(schedule.duration)
    clear_faults(world, schedule.parsed)


def start_stopped_nodes(world: World) -> None:
    """Start every stopped node; a process may have handled its stop signal only just now."""
    for machine in world.machines.values():
        if machine.node is None:
            machine.start()


@contextmanager
def checked_run(world: World) -> Iterator[None]:
    """Treat an unexpected error in a node as a violation, and close the world at the end.

    :raises Violation: a node has raised or logged such an error.
    """
    failures: list[Failure] = []
    with collecting_failures(failures):
        try:
            yield
            if failures:
                raise world.violation(f"a node failed: {failures[0].getTraceback()}", "Error")
        except Violation, BadFault:
            raise
        except Exception as error:  # raised by a node's timer or datagram callback
            raise world.violation(f"a node failed: {traceback.format_exc()}", "Error") from error
        finally:
            world.close()


@contextmanager
def collecting_failures(failures: list[Failure]) -> Iterator[None]:
    """Collect the exceptions that nodes log and survive; each one is a bug."""

    @provider(ILogObserver)
    def observe(event: LogEvent) -> None:
        failure = event.get("log_failure")
        if failure is not None:
            failures.append(failure)

    globalLogPublisher.addObserver(observe)
    try:
        yield
    finally:
        globalLogPublisher.removeObserver(observe)


def clear_faults(world: World, faults: Iterable[Fault]) -> None:
    """Clear the faults that have no end time; a shutdown in progress may still complete."""
    world.fault("all faults", began=False, facts=ALL_FAULTS)
    for fault in faults:
        can_end = "[-TIME]" in fault.form  # otherwise it is a single event
        if fault.span.end is None and can_end:
            fault.lift(world, ())

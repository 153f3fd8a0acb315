"""Causes events in a lab, and evaluates what its client has seen."""

from __future__ import annotations

import math
import random
import time
from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from benchmarks.dead_service.client import ALERT, ANSWER, FAILURE, RESET
from benchmarks.dead_service.contenders import Contender
from benchmarks.dead_service.events import KILL, OUTAGES, Event
from benchmarks.dead_service.lab import RECENT, Lab, Observation
from benchmarks.pacemaker.costs import cpu_seconds
from flip.reconciler.checks.dead_ports import ABSENCE

SETTLING = 3.0  # seconds for which a check passes before each event, plus up to one at random
REACTION = 6.0  # seconds after an event's beginning within which any contender has moved the VIP
TWO_INTERVALS = 1.9  # seconds; nearly the least outage in which three probes can fail
FIRST_ALERT = 20.0  # seconds after which an event's first alert has arrived
LAST_ALERT = 40.0  # further seconds, after which its resolution has too
IDLE_WINDOW = 60.0  # seconds


class Harm(NamedTuple):
    """The sums for a series of equal events.

    :ivar moves: the events after which the other host has answered.
    :ivar early_moves: those of them that came too soon for three failed probes.
    :ivar resets: how often the held connection has ended, at most once per host and event.
    """

    moves: int
    early_moves: int
    resets: int
    alerts: int
    failures: int


class Idle(NamedTuple):
    """The CPU time of flip's unit and of its whole host, in percent of a core."""

    flip: float
    host: float


def cause(lab: Lab, contender: Contender, event: Event) -> float:
    """Cause an event at a random moment, and undo it; return when it began."""
    time.sleep(SETTLING + random.random())
    script = event.script
    if event.is_final and event is not OUTAGES["SIGSTOP"]:
        script = f"{contender.on_exit}\n{script}"
    hosts = lab.hosts if event.is_everywhere else [lab.home]
    began = time.monotonic()
    for process in [host.start(script) for host in hosts]:
        printed, _ = process.communicate()
        assert process.returncode == 0, printed
    time.sleep(max(0.0, began + REACTION - time.monotonic()))
    if event.is_final:
        for host in hosts:
            host.run(f"{KILL}; systemctl restart {event.service}")
    contender.recover()
    time.sleep(RECENT)  # for the next request on the held connection
    return began


def outage(observations: Sequence[Observation], began: float, home: str) -> float:
    """Return the longest gap between answers until the VIP has moved; infinity if it stays."""
    answers = [each for each in observations if each.kind == ANSWER]
    moved = next((each.at for each in answers if each.server != home), math.inf)
    if moved > began + REACTION:
        return math.inf
    times = [each.at for each in answers if each.at <= moved + RECENT]
    return max(later - earlier for earlier, later in pairwise(times))


def measure_outage(lab: Lab, contender: Contender, event: Event) -> float:
    """Return the `outage` of one event."""
    began = cause(lab, contender, event)
    return outage(lab.observations(began - RECENT), began, lab.home.name)


def measure_harm(lab: Lab, contender: Contender, event: Event, runs: int) -> Harm:
    """Cause a series of events, and wait for their alerts."""
    lab.prepare(event)
    contender.recover()
    time.sleep(ABSENCE + SETTLING)  # or flip would still know a unit that had the port before
    began = time.monotonic()
    outages = []
    resets = 0
    for _ in range(runs):
        caused = cause(lab, contender, event)
        seen = lab.observations(caused - RECENT)
        outages.append(outage(seen, caused, lab.home.name))
        resets += len({each.server for each in seen if each.kind == RESET})
    _wait_for_alerts(lab, began)
    counts = Counter(each.kind for each in lab.observations(began))
    return Harm(
        moves=sum(map(math.isfinite, outages)),
        early_moves=sum(seconds < TWO_INTERVALS for seconds in outages),
        resets=resets,
        alerts=counts[ALERT],
        failures=counts[FAILURE],
    )


def _wait_for_alerts(lab: Lab, since: float) -> None:
    time.sleep(FIRST_ALERT)
    if any(each.kind == ALERT for each in lab.observations(since)):
        time.sleep(LAST_ALERT)


def measure_idle(lab: Lab) -> Idle:
    """Return the idle cost on the home host. The client must not run yet."""
    host = lab.home.cgroup / "payload"
    groups = (host / "system.slice" / "flip.service", host)
    time.sleep(FIRST_ALERT)  # the start is not idle time
    before = [cpu_seconds(group) for group in groups]
    time.sleep(IDLE_WINDOW)
    used = [cpu_seconds(group) - seconds for group, seconds in zip(groups, before, strict=True)]
    return Idle(*(100 * seconds / IDLE_WINDOW for seconds in used))

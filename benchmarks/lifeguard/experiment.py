"""One trial: some members of an idle cluster stop at once, and the others react.

The paper has two forms. In the threshold form the members stop once, for a duration. In the
interval form they stop and resume repeatedly for two minutes.
"""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from typing import Any

from benchmarks.lifeguard.clusters import Belief, Cluster, FlipCluster, SwimCluster, Verdict
from benchmarks.lifeguard.settings import LIFEGUARD, PAPER, SWIM

MEMBERS = 128
IDLE = 15.0  # idle seconds before the first stop
LENGTH = 120.0  # seconds for which members stop and resume, or stay stopped
TAIL = 30.0  # seconds for false verdicts to be corrected

# Detectors by name: memberlist's by their settings, flip's by its configuration.
SWIMS = {"swim": SWIM, "lifeguard": LIFEGUARD, "paper": PAPER}
FLIPS: dict[str, dict[str, int]] = {
    "flip": {"gossip_interval": 1000, "ping_per_interval": 3, "ping_timeout": 1500},
    "flip-1": {"gossip_interval": 1000, "ping_per_interval": 1, "ping_timeout": 1500},
}
DETECTORS = (*SWIMS, *FLIPS)


@dataclass(frozen=True)
class Trial:
    """The parameters of a trial; the seed determines which members stop, and all randomness.

    :ivar stopped: the number of members that stop at once.
    :ivar duration: seconds per stop; None if the stop is permanent.
    :ivar interval: seconds between two stops; None if there is only one.
    """

    detector: str
    stopped: int
    duration: float | None
    interval: float | None
    seed: int
    blocked: bool = True
    members: int = MEMBERS


@dataclass
class Outcome:
    """The results of a trial.

    :ivar false_positives: the number of times that a healthy member was declared down.
    :ivar at_healthy: those of them whose observer was healthy.
    :ivar suspicions: the same for suspicions, as is `suspicions_at_healthy`.
    :ivar first: for each detected member, seconds until the first healthy member detected it.
    :ivar full: for each stopped member, seconds until all healthy members detected it.
    :ivar datagrams: datagrams per member and second, from the first stop on.
    :ivar octets: the same in bytes.
    :ivar took: the run time of the simulation, in seconds.
    """

    false_positives: int = 0
    at_healthy: int = 0
    suspicions: int = 0
    suspicions_at_healthy: int = 0
    first: list[float] = field(default_factory=list)
    full: list[float] = field(default_factory=list)
    datagrams_at_rest: float = 0.0
    octets_at_rest: float = 0.0
    datagrams: float = 0.0
    octets: float = 0.0
    took: float = 0.0

    def as_dict(self) -> dict[str, Any]:
        """Return the fields for the results file."""
        return asdict(self)


def perform(trial: Trial) -> Outcome:
    """Run one trial from a cold start."""
    began = time.perf_counter()
    rng = random.Random(f"{trial.stopped} {trial.duration} {trial.interval} {trial.seed}")
    cluster = build(trial)
    try:
        cluster.start()
        cluster.run(rng.uniform(0, 1))
        start, sent = cluster.now, cluster.traffic()
        cluster.run(IDLE)
        outcome = Outcome()
        rest = cluster.traffic()
        share = trial.members * (cluster.now - start)
        outcome.datagrams_at_rest = (rest.datagrams - sent.datagrams) / share
        outcome.octets_at_rest = (rest.octets - sent.octets) / share
        stopped = rng.sample(sorted(cluster.ids), trial.stopped)
        began_at, known = cluster.now, len(cluster.verdicts)
        _disturb(cluster, stopped, trial)
        total = cluster.traffic()
        share = trial.members * (cluster.now - began_at)
        outcome.datagrams = (total.datagrams - rest.datagrams) / share
        outcome.octets = (total.octets - rest.octets) / share
        verdicts = cluster.verdicts[known:]
        _count(outcome, verdicts, set(stopped))
        if trial.interval is None:
            _measure(outcome, verdicts, set(stopped), began_at, trial.members)
    finally:
        cluster.close()
    outcome.took = time.perf_counter() - began
    return outcome


def build(trial: Trial) -> Cluster:
    """Return the cluster of a trial, not yet started."""
    if trial.detector in SWIMS:
        return SwimCluster(trial.members, SWIMS[trial.detector], trial.seed, blocked=trial.blocked)
    return FlipCluster(trial.members, FLIPS[trial.detector], trial.seed)


def _disturb(cluster: Cluster, stopped: Iterable[str], trial: Trial) -> None:
    """Stop members, once or repeatedly, and let the cluster recover."""
    end = cluster.now + LENGTH
    if trial.duration is None:
        for id in stopped:
            cluster.stop(id)
        cluster.run(LENGTH)
        return
    while True:
        for id in stopped:
            cluster.stop(id)
        cluster.run(trial.duration)
        for id in stopped:
            cluster.resume(id)
        if trial.interval is None or cluster.now + trial.interval >= end:
            break
        cluster.run(trial.interval)
    cluster.run(TAIL)


def _count(outcome: Outcome, verdicts: Iterable[Verdict], stopped: set[str]) -> None:
    """Count false verdicts about healthy members, once per change in an observer's view."""
    seen: Counter[tuple[Belief, bool]] = Counter()
    for verdict in verdicts:
        if verdict.subject not in stopped:
            seen[verdict.belief, verdict.observer not in stopped] += 1
    outcome.at_healthy = seen[Belief.DOWN, True]
    outcome.false_positives = seen[Belief.DOWN, True] + seen[Belief.DOWN, False]
    outcome.suspicions_at_healthy = seen[Belief.SUSPECT, True]
    outcome.suspicions = seen[Belief.SUSPECT, True] + seen[Belief.SUSPECT, False]


def _measure(
    outcome: Outcome, verdicts: Iterable[Verdict], stopped: set[str], since: float, members: int
) -> None:
    """Record when the healthy members detected each stopped member."""
    known: dict[str, dict[str, float]] = {}
    for verdict in verdicts:
        if (
            verdict.subject in stopped
            and verdict.observer not in stopped
            and verdict.belief is Belief.DOWN
        ):
            known.setdefault(verdict.subject, {}).setdefault(verdict.observer, verdict.at - since)
    for times in known.values():
        outcome.first.append(min(times.values()))
        if len(times) == members - len(stopped):
            outcome.full.append(max(times.values()))

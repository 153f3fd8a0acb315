"""One round, from its seed to its result. Each has a new cluster, so that it can be repeated."""

from __future__ import annotations

import time
import traceback
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from tests.labs.chaos import bounds, commands, faults
from tests.labs.chaos.clusters import Cluster, Kind
from tests.labs.chaos.expectations import is_served
from tests.labs.chaos.installation import Versions
from tests.labs.chaos.lab import STEADY, Lab, open_lab
from tests.labs.chaos.observers import NoVerdict
from tests.labs.chaos.promises import Breach, judge
from tests.labs.chaos.stories import PROGRAMMES, Story
from tests.labs.chaos.timeline import Timeline, Verb, between

MIXED_SHARE = 0.25  # of the rounds have nodes of the previous release
DRAINING_SHARE = 0.5  # of the rounds have `connection_draining`


@dataclass
class Result:
    """What a round has shown.

    :ivar old: the hosts that ran the previous release.
    :ivar began: the time from which the saved timeline counts.
    :ivar settled: the time at which the story began.
    :ivar commands: the name and exit status of each command that has ended.
    :ivar problem: why the round is incomplete, if it is.
    """

    seed: int
    cluster: Cluster
    story: Story
    directory: Path
    old: list[str] = field(default_factory=list)
    began: float = 0.0
    settled: float = 0.0
    timeline: Timeline = ()
    steps: list[tuple[str, str]] = field(default_factory=list)
    commands: list[tuple[str, int]] = field(default_factory=list)
    breaches: list[Breach] = field(default_factory=list)
    excused: list[Breach] = field(default_factory=list)
    problem: str = ""

    @property
    def has_passed(self) -> bool:
        return not self.breaches and not self.problem


def play(seed: int, versions: Versions, parent: Path, focus: str = "") -> Result:
    """Play and judge a round, in a new directory below `parent`.

    :param focus: a key of `PROGRAMMES`.
    """
    random = Random(seed)
    programme = PROGRAMMES[focus]
    cluster, story = programme[seed % len(programme)]
    result = Result(seed, cluster, story, parent / str(seed))
    result.directory.mkdir()
    code = dict.fromkeys(cluster.hosts, versions.new)
    old = _choose_old_hosts(cluster, random)
    if versions.old is not None:
        result.old = old
        code |= dict.fromkeys(old, versions.old)
    is_chosen = Random(f"draining {seed}").random() < DRAINING_SHARE
    if focus == "draining" or is_chosen:
        result.cluster = cluster = cluster.with_draining()
    try:
        with open_lab(cluster, result.directory, code, random) as lab:
            try:
                _boot(lab)
                result.settled = lab.observers.state().end
                story(lab)
                _conclude(lab)
            finally:
                _collect(lab, result)
    except Exception as error:  # noqa: BLE001 - reported as a round without a verdict
        result.problem = str(error) if isinstance(error, NoVerdict) else repr(error)
        (result.directory / "traceback").write_text(traceback.format_exc())
    found = judge(result.timeline, cluster.resources)
    result.breaches = [breach for breach in found if not breach.excuse]
    result.excused = [breach for breach in found if breach.excuse]
    return result


def _choose_old_hosts(cluster: Cluster, random: Random) -> list[str]:
    if random.random() >= MIXED_SHARE:
        return []
    return sorted(random.sample(cluster.servers, random.randrange(1, len(cluster.servers))))


def _boot(lab: Lab) -> None:
    cluster = lab.cluster
    lab.observers.begin(cluster.servers, Verb.BOOTING)
    for host in cluster.servers:
        lab.observers.begin(host, Verb.DOWN)
    lab.observers.begin(cluster.servers, Verb.SERVERS)
    if cluster.voters:
        lab.observers.begin(cluster.voters, Verb.VOTERS)
    if cluster.kind is Kind.ROLE:
        faults.promote(lab, "a")
        faults.demote(lab, "b")
    lab.start(*cluster.servers)
    lab.await_outcome(2 * STEADY)
    _await_end_of_draining(lab)
    _require_service(lab, "before the first fault")
    lab.observers.end(Verb.BOOTING)


def _conclude(lab: Lab) -> None:
    """Observe the cluster with its faults, and then without them."""
    lab.await_outcome()
    faults.repair(lab)
    commands.await_all(lab)
    lab.await_outcome(2 * STEADY)
    _await_end_of_draining(lab)
    _require_service(lab, "after the repair")
    lab.observers.finish()


def _await_end_of_draining(lab: Lab) -> None:
    """Wait until all copies and tables are gone, or are clearly overdue."""
    began = time.monotonic()

    def is_decided() -> bool:
        state = lab.observers.state()
        waited = state.end - began - state.stalled(began, state.end)
        is_draining = state.hosts(Verb.DRAINS) or state.hosts(Verb.FORWARDS)
        return not is_draining or waited > bounds.COPY_EXPIRY + STEADY

    lab.wait(is_decided, "the end of draining")


def _require_service(lab: Lab, when: str) -> None:
    """Keep a round from passing merely because nothing was owed, or nothing was observed."""
    now = lab.observers.state().end
    recent = between(lab.observers.timeline(), now - STEADY, now)
    for resource in lab.cluster.resources:
        if not any(is_served(state, resource) for state in recent):
            raise NoVerdict(f"{resource.name} was not served {when}")


def _collect(lab: Lab, result: Result) -> None:
    result.began = lab.observers.began
    result.timeline = lab.observers.timeline()
    result.steps = lab.steps
    for name, process in lab.commands.items():
        if not process.running:
            result.commands.append((name.partition("-")[2], process.wait(0)))

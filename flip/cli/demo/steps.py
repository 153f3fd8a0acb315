"""The demo's steps: each acts on the cluster, verifies the result, and reports it.

A `Row` is the state that the cluster must reach in a step; `scenario.py` defines them. The times of
hook runs are wall-clock nanoseconds, and all others are seconds.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.base.plurals import quantity
from flip.cli.demo import scenario
from flip.cli.demo.cluster import Cluster
from flip.cli.demo.records import HookRun, handoffs, overlaps
from flip.cli.demo.scenario import IDS, Observation, Row, words
from flip.errors import DemoFailed

ROW_LIMIT = 30.0  # seconds for the cluster to reach an expected state
CALM = 3.0  # seconds to keep checking for moves after all nodes are ready
QUIET = 1.0  # seconds without a hook run after which no more are expected
POLL = 0.1  # seconds between observations

NANOSECOND = 1e-9


@dataclass(frozen=True)
class DemoEvent:
    """An action or observation of a node, `after` seconds into a step."""

    after: float
    node: str
    text: str


class DemoReporter(Protocol):
    """A receiver of the demo's progress reports."""

    def step(self, title: str, text: str) -> None:
        """Announce a step with its action and expected result."""

    def waiting(self, text: str, seconds: float) -> None:
        """Report that the step has been waiting for `seconds`; called repeatedly."""

    def moments(self, moments: list[DemoEvent]) -> None:
        """Report the events that occurred during the step."""

    def row(self, row: Row, seen: Observation) -> None:
        """Report that the cluster has reached the expected state."""

    def remark(self, text: str) -> None:
        """Report an additional observation."""


@dataclass
class Result:
    """The demo's measurements for ``--json``, with times in seconds."""

    rows: list[dict[str, Any]] = field(default_factory=list)
    handoffs: list[dict[str, Any]] = field(default_factory=list)
    stops: dict[str, float] = field(default_factory=dict)
    datagrams_dropped: int = 0

    def note(self, row: Row, seen: Observation, seconds: float | None) -> None:
        """Record a verified state, and the `seconds` needed to reach it if measured."""
        self.rows.append(
            {
                "row": row.name,
                "seconds": None if seconds is None else round(seconds, 3),
                "expected": _plain(row.holds),
                "reported": _plain({id: seen.held(id) for id in row.holds}),
                "files": _plain(seen.files),
            }
        )


def _plain(holds: Mapping[str, frozenset[str] | None]) -> dict[str, list[str] | None]:
    return {id: None if data is None else sorted(data) for id, data in holds.items()}


class ScenarioRunner:
    """A driver that takes the cluster through all steps of the scenario."""

    def __init__(self, clock: IReactorTime, cluster: Cluster, reporter: DemoReporter) -> None:
        self.result = Result()
        self._clock = clock
        self._cluster = cluster
        self._reporter = reporter

    async def all(self) -> None:
        """Run all steps in order.

        :raises DemoFailed: the cluster did not behave as expected.
        """
        await self.start()
        await self.kill()
        await self.restart()
        await self.partition()
        await self.stop()
        self._check_holders()

    async def start(self) -> None:
        """Start all nodes and wait for the initial placement."""
        self._reporter.step(
            "Start three nodes",
            "A node acquires no resources until it has quorum and knows what its peers hold. It"
            " then runs the alive hook for its own resources, and the down hook for the rest.",
        )
        await self._cluster.start(IDS)
        began = min(self._cluster.began(id) for id in IDS)
        await self._reach(
            scenario.ALL_ACTIVE,
            began,
            " from process start to the end of the last hook",
        )

    async def kill(self) -> None:
        """Kill flip1 and wait for the failover."""
        self._reporter.step(
            "kill -9 flip1",
            "flip1 cannot notify its peers, so they must detect the failure. A peer votes against"
            f" it after {scenario.PING_TIMEOUT:g} s without a response (ping_timeout). Two votes"
            " are a quorum, and its address fails over to flip.",
        )
        self._cluster.kill("flip1")
        killed = self._cluster.deaths["flip1"][-1]
        seen = await self._reach(
            scenario.FLIP1_KILLED,
            killed,
            " from kill -9 to the end of flip's alive hook: one ping_timeout, plus up to one"
            f" gossip_interval ({scenario.GOSSIP_INTERVAL:g} s)",
            events=True,
        )
        left = words(seen.files["flip1"])
        self._reporter.remark(
            f"A killed process runs no hooks, so flip1's address ({left}) is left behind, as after"
            " a crash. flip1 finds it in its state database when it restarts."
        )

    async def restart(self) -> None:
        """Restart flip1 and wait for the failback."""
        self._reporter.step(
            "Restart flip1",
            "The address fails back: flip releases it (down hook), and only then does flip1"
            " acquire it (alive hook).",
        )
        await self._cluster.start(["flip1"])
        began = self._cluster.began("flip1")
        await self._reach(
            scenario.FLIP1_BACK, began, " from process start to the end of the last hook"
        )
        self._report_handovers(began)

    async def partition(self) -> None:
        """Partition all nodes, then heal the partition; verify that nothing moves."""
        self._reporter.step(
            "Partition the network",
            f"All packets between the nodes are dropped for {scenario.PARTITION_TIME:g} s, which"
            f" exceeds the longest timeout ({scenario.LONGEST_TIMEOUT:g} s). Each node reaches only"
            " 1 of 3 and the quorum is 2, so no node may take over.",
        )
        runs_before = await self._quiet()
        dropped_before = self._dropped()
        self._cluster.partition()
        seen = await self._verify_unmoved(
            scenario.PARTITIONED, scenario.PARTITION_TIME, "during the partition"
        )
        self._expect(scenario.PARTITIONED, seen)
        runs = self._cluster.workspace.runs()
        if len(runs) != runs_before:
            raise DemoFailed(
                f"A hook ran during the partition: {_describe_runs(runs[runs_before:])}."
            )
        self._show(scenario.PARTITIONED, seen, seconds=None)
        self.result.datagrams_dropped = self._dropped() - dropped_before
        lost = quantity(self.result.datagrams_dropped, "datagram was", "datagrams were")
        self._reporter.remark(f"Nothing moved, no hook ran; {lost} dropped.")
        await self._heal(runs_before)

    async def _heal(self, runs_before: int) -> None:
        """Heal the partition, at whose start `runs_before` hooks had run."""
        self._reporter.step(
            "Heal the partition",
            "Every node suspects its peers, but does not act until it has synchronized with all"
            " of them. Again, nothing may move.",
        )
        healed = self._clock.seconds()
        self._cluster.heal()
        await self._await_ready()
        seconds = self._clock.seconds() - healed
        seen = await self._verify_unmoved(scenario.FLIP1_BACK, CALM, "after the partition healed")
        self._expect(scenario.FLIP1_BACK, seen)
        new_runs = self._cluster.workspace.runs()[runs_before:]
        # An owner may repeat `alive` for what it holds. Any other hook run is a move.
        moved = [
            run
            for run in new_runs
            if run.event != "alive" or run.datum not in (scenario.FLIP1_BACK.holds[run.node] or ())
        ]
        if moved:
            raise DemoFailed(
                f"A resource moved after the partition healed: {_describe_runs(moved)}."
            )
        self._show(scenario.FLIP1_BACK, seen, seconds, name="after the cut")
        remark = f"All nodes regained quorum after {seconds:.1f} s, and nothing moved."
        if new_runs:
            remark += (
                f" Each owner re-announced its address ({_describe_runs(new_runs)}), in case its"
                " neighbours learned a different owner during the partition."
            )
        self._reporter.remark(remark)

    async def stop(self) -> None:
        """Stop the nodes gracefully, and verify that each releases its resources."""
        self._reporter.step(
            "Stop each node with SIGTERM",
            "A stopping node releases its resources and notifies its peers. If another node can"
            " acquire them, they move immediately, without waiting for a timeout.",
        )
        for id in ("flip1", "flip", "flip2"):
            last_hook_end = self._cluster.workspace.runs()[-1].ended
            took = await self._cluster.stop(id)
            self.result.stops[id] = round(took, 3)
            self._reporter.remark(f"{id} left within {took:.1f} s.")
            left = self._cluster.workspace.files(id)
            if left:
                raise DemoFailed(f"{id} stopped, but did not release {words(left)}.")
            self._report_handovers(last_hook_end)
            if id == "flip1":  # the only stop after which a server remains to take over
                files = self._cluster.workspace.files("flip")
                if files != frozenset(scenario.DATA):
                    raise DemoFailed(f"flip1 left, but flip holds {words(files)}.")

    async def _reach(
        self, row: Row, began: int, interval: str, *, events: bool = False
    ) -> Observation:
        """Wait until the nodes and their hooks' files match `row`.

        :param began: the start of the step, in nanoseconds.
        :param interval: a phrase that describes the measured interval.
        :param events: also report the nodes' failure detection events.
        :raises DemoFailed: the state was not reached within `ROW_LIMIT`.
        """
        waiting_since = self._clock.seconds()
        while True:
            seen = await self._cluster.observe()
            runs = [run for run in self._cluster.workspace.runs() if run.began >= began]
            last_acquisition = max(
                (run.ended for run in runs if run.event == "alive"), default=None
            )
            # A restarted node's old files can match before its alive hook has run.
            if last_acquisition is not None and not row.differences(seen):
                break
            waited = self._clock.seconds() - waiting_since
            if waited > ROW_LIMIT:
                self._expect(row, seen)
                raise DemoFailed(f"State {row.label!r} was reached, but no alive hook ran.")
            self._reporter.waiting(row.label, waited)
            await deferLater(self._clock, POLL)
        moments = [
            DemoEvent((run.ended - began) * NANOSECOND, run.node, self._describe_run(run))
            for run in runs
        ]
        if events:
            moments += _votes(seen, began)
        self._reporter.moments(sorted(moments, key=lambda moment: moment.after))
        seconds = (last_acquisition - began) * NANOSECOND
        self._show(row, seen, seconds)
        self._reporter.remark(f"Took {seconds:.2f} s{interval}.")
        return seen

    def _describe_run(self, run: HookRun) -> str:
        """Describe a hook run; a `down` without an `alive` since the node started is cleanup."""
        started = self._cluster.began(run.node)
        held = any(
            earlier.event == "alive" and (earlier.node, earlier.datum) == (run.node, run.datum)
            for earlier in self._cluster.workspace.runs()
            if started <= earlier.began < run.began
        )
        is_cleanup = run.event == "down" and not held
        return f"{run.event} {run.datum}: done" + (" (startup cleanup)" if is_cleanup else "")

    async def _verify_unmoved(self, row: Row, seconds: float, phase: str) -> Observation:
        """Verify for `seconds` that every node holds exactly what `row` expects.

        :raises DemoFailed: a resource moved.
        """
        began = self._clock.seconds()
        while True:
            seen = await self._cluster.observe()
            moved = row.moved(seen)
            if moved:
                raise DemoFailed(f"A resource moved {phase}:\n" + "\n".join(moved))
            passed = self._clock.seconds() - began
            if passed >= seconds:
                return seen
            self._reporter.waiting("verifying that nothing moves", passed)
            await deferLater(self._clock, POLL)

    async def _quiet(self) -> int:
        """Wait until all hooks have run, including late cleanup; return the number of runs.

        :raises DemoFailed: hooks are still running after `ROW_LIMIT`.
        """
        began = last_run_at = self._clock.seconds()
        count = len(self._cluster.workspace.runs())
        while self._clock.seconds() - last_run_at < QUIET:
            await deferLater(self._clock, POLL)
            ran = len(self._cluster.workspace.runs())
            if ran != count:
                count = ran
                last_run_at = self._clock.seconds()
            if last_run_at - began > ROW_LIMIT:
                raise DemoFailed("Hooks keep running although no resource needs to move.")
        return count

    async def _await_ready(self) -> None:
        """Wait until all nodes are ready, verifying that no resource moves in the meantime."""
        began = self._clock.seconds()
        while True:
            # With no duration, this checks one observation.
            seen = await self._verify_unmoved(scenario.FLIP1_BACK, 0, "while the nodes reconnected")
            if not scenario.FLIP1_BACK.differences(seen):
                return
            if self._clock.seconds() - began > ROW_LIMIT:
                self._expect(scenario.FLIP1_BACK, seen)  # raises, with the differences
            await deferLater(self._clock, POLL)

    def _expect(self, row: Row, seen: Observation) -> None:
        """Raise `DemoFailed` unless the observation matches the row."""
        differences = row.differences(seen)
        if differences:
            raise DemoFailed(f"State {row.label!r} was not reached:\n" + "\n".join(differences))

    def _show(self, row: Row, seen: Observation, seconds: float | None, name: str = "") -> None:
        """Record and report a verified state, under `name` if one is given."""
        shown = Row(name or row.name, row.holds, row.connected)
        self.result.note(shown, seen, seconds)
        self._reporter.row(shown, seen)

    def _report_handovers(self, since: int) -> None:
        """Report the handovers after `since`, having verified that none had an overlap."""
        self._check_holders()
        for handoff in handoffs(self._cluster.workspace.runs(), since):
            self.result.handoffs.append(handoff._asdict())
            self._reporter.remark(
                f"{handoff.datum} moved from {handoff.source} to {handoff.target}:"
                f" {handoff.gap * 1000:.0f} ms without an owner, and no overlap."
            )

    def _dropped(self) -> int:
        return sum(link.dropped for link in self._cluster.links.values())

    def _check_holders(self) -> None:
        """Raise `DemoFailed` if a data point ever had two owners at once."""
        descriptions = overlaps(self._cluster.workspace.runs(), self._cluster.deaths)
        if descriptions:
            raise DemoFailed("Two nodes held the same data point:\n" + "\n".join(descriptions))


def _votes(seen: Observation, since: int) -> list[DemoEvent]:
    """Return the nodes' failure detection events, keeping the first of identical ones."""
    began = since * NANOSECOND
    moments = sorted(
        (event["time"] - began, id, event["text"])
        for id, status in seen.statuses.items()
        if status is not None
        for event in status["events"]
        if event["kind"] in ("probably-down", "down") and event["time"] > began
    )
    first: dict[str, DemoEvent] = {}
    for after, id, text in moments:
        first.setdefault(text, DemoEvent(after, id, text))
    return list(first.values())


def _describe_runs(runs: list[HookRun]) -> str:
    return ", ".join(f"{run.node}: {run.event} {run.datum}" for run in runs)

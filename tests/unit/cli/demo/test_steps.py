"""Tests for `flip.cli.demo.steps`: a cluster that deviates from the scenario is detected."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, instance_of
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo import scenario
from flip.cli.demo.records import HookRun
from flip.cli.demo.scenario import IDS, Observation, Row
from flip.cli.demo.steps import QUIET, ROW_LIMIT, DemoEvent, ScenarioRunner
from flip.errors import DemoFailed
from tests.support.matchers import has_item, not_
from tests.unit.cli.demo.records import perfect

SECOND = 1_000_000_000  # nanoseconds


class Listener:
    """Records what the runner reports."""

    def __init__(self) -> None:
        self.titles: list[str] = []
        self.remarks: list[str] = []
        self.rows: list[str] = []
        self.events: list[DemoEvent] = []

    def step(self, title: str, text: str) -> None:
        self.titles.append(title)

    def waiting(self, text: str, seconds: float) -> None:
        pass

    def moments(self, moments: list[DemoEvent]) -> None:
        self.events += moments

    def row(self, row: Row, seen: Observation) -> None:
        self.rows.append(row.name)

    def remark(self, text: str) -> None:
        self.remarks.append(text)


class Link:
    """A relay that only counts dropped datagrams."""

    def __init__(self) -> None:
        self.dropped = 0


class ScriptedCluster:
    """A cluster that follows the scenario, unless a test overrides a step in `act`.

    It also serves as its own workspace: `runs` and `files` return what the hooks left.
    """

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.workspace = self
        self.links = {"all": Link()}
        self.deaths: dict[str, list[int]] = {id: [] for id in IDS}
        self.holds: dict[str, set[str]] = {id: set() for id in IDS}
        self.past: list[HookRun] = []
        self.row = scenario.ALL_ACTIVE
        self.act: dict[str, Callable[[], object]] = {}
        self.starts = 0
        self.births: dict[str, int] = {}
        self.events: list[dict[str, Any]] = []

    def now(self) -> int:
        return int(self.clock.seconds() * SECOND) + len(self.past)

    def hook(self, node: str, event: str, datum: str) -> None:
        at = self.now()
        self.past.append(HookRun(node, event, datum, at, at + 1))
        (self.holds[node].add if event == "alive" else self.holds[node].discard)(datum)

    def runs(self) -> list[HookRun]:
        return list(self.past)

    def files(self, id: str) -> frozenset[str]:
        return frozenset(self.holds[id])

    def began(self, id: str) -> int:
        return self.births[id]

    def do(self, name: str, default: Callable[[], None]) -> None:
        self.act.get(name, default)()

    async def start(self, ids: Iterable[str]) -> None:
        self.starts += 1
        self.births.update(dict.fromkeys(ids, self.now()))
        self.do("start" if self.starts == 1 else "restart", getattr(self, f"start_{self.starts}"))

    def start_1(self) -> None:
        self.hook("flip", "alive", "192.168.0.1")
        self.hook("flip1", "alive", "192.168.0.2")
        self.row = scenario.ALL_ACTIVE

    def start_2(self) -> None:
        self.hook("flip", "down", "192.168.0.2")
        self.hook("flip1", "alive", "192.168.0.2")
        self.row = scenario.FLIP1_BACK

    def kill(self, id: str) -> None:
        self.deaths[id].append(self.now())
        self.clock.advance(1)
        self.do("kill", self.takeover)

    def takeover(self) -> None:
        self.hook("flip", "alive", "192.168.0.2")
        self.row = scenario.FLIP1_KILLED

    def partition(self) -> None:
        self.row = scenario.PARTITIONED
        self.do("cut", lambda: None)

    def heal(self) -> None:
        self.links["all"].dropped += 7
        self.row = scenario.FLIP1_BACK
        self.do("heal", lambda: None)

    async def stop(self, id: str) -> float:
        self.do(f"stop {id}", lambda: self.leave(id))
        return 0.5

    def leave(self, id: str) -> None:
        for datum in list(self.holds[id]):
            self.hook(id, "down", datum)
            if id == "flip1":
                self.hook("flip", "alive", datum)

    async def observe(self) -> Observation:
        statuses: dict[str, Any] = dict(perfect(self.row).statuses)
        for status in statuses.values():
            if status is not None:
                status["events"] = self.events
        return Observation(statuses, {id: self.files(id) for id in IDS})


class ScenarioRunnerTests(SynchronousTestCase):
    """Runs of the whole scenario."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1000)
        self.cluster = ScriptedCluster(self.clock)
        self.listener = Listener()
        cluster: Any = self.cluster
        self.runner = ScenarioRunner(self.clock, cluster, self.listener)

    def run_scenario(self) -> Deferred[None]:
        done = Deferred.fromCoroutine(self.runner.all())
        for _ in range(int(10 * (2 * ROW_LIMIT + scenario.PARTITION_TIME))):
            self.clock.advance(0.1)
        return done

    def assert_fails(self, *words: str) -> None:
        """Assert that the run fails with an error that contains these strings."""
        error = self.failureResultOf(self.run_scenario(), DemoFailed).value
        for word in words:
            assert_that(str(error), contains_string(word))

    def test_correct_cluster_passes_and_every_row_is_reported(self) -> None:
        self.successResultOf(self.run_scenario())
        rows = ["all active", "flip1 killed", "flip1 back", "nobody can talk", "after the cut"]
        assert_that(self.listener.rows, equal_to(rows))
        assert_that(len(self.listener.titles), equal_to(6))
        result = self.runner.result
        assert_that([row["row"] for row in result.rows], equal_to(rows))
        assert_that(result.rows[1]["seconds"], equal_to(1.0))
        killed = {"flip": ["192.168.0.1", "192.168.0.2"], "flip1": None, "flip2": []}
        assert_that(result.rows[1]["reported"], equal_to(killed))
        ways = [(handoff["source"], handoff["target"]) for handoff in result.handoffs]
        assert_that(ways, equal_to([("flip", "flip1"), ("flip1", "flip")]))
        assert_that(result.stops, equal_to({"flip1": 0.5, "flip": 0.5, "flip2": 0.5}))
        assert_that(result.datagrams_dropped, equal_to(0))  # the fake counts drops only on heal

    def test_new_node_events_are_reported_once_and_old_ones_never(self) -> None:

        def kill() -> None:
            now = self.clock.seconds()
            self.cluster.events = [
                {"time": now - 500, "kind": "down", "text": "long ago"},
                {"time": now - 0.5, "kind": "down", "text": "flip1 is down"},
                {"time": now - 0.5, "kind": "settled", "text": "settled"},
            ]
            self.cluster.takeover()

        self.cluster.act["kill"] = kill
        self.successResultOf(self.run_scenario())
        texts = [moment.text for moment in self.listener.events]
        assert_that(texts.count("flip1 is down"), equal_to(1))
        assert_that(texts[2:4], equal_to(["flip1 is down", "alive 192.168.0.2: done"]))
        assert_that(texts, not_(has_item("long ago")))

    def test_startup_cleanup_hooks_are_labelled(self) -> None:
        """Without the label they would look like moves."""

        def restart() -> None:
            self.cluster.hook("flip1", "down", "192.168.0.1")
            self.cluster.start_2()

        self.cluster.act["restart"] = restart
        self.successResultOf(self.run_scenario())
        texts = [moment.text for moment in self.listener.events[-3:]]
        assert_that(texts[0], equal_to("down 192.168.0.1: done (startup cleanup)"))
        assert_that(texts[1], equal_to("down 192.168.0.2: done"))

    def test_runner_waits_for_a_row_that_takes_time(self) -> None:
        self.cluster.act["kill"] = lambda: self.clock.callLater(5, self.cluster.takeover)
        self.successResultOf(self.run_scenario())
        assert_that(self.runner.result.rows[1]["seconds"], equal_to(6.0))

    def test_wrong_status_fails_with_the_expected_and_actual_resources(self) -> None:

        def wrong() -> None:
            self.cluster.start_1()
            self.cluster.row = scenario.FLIP1_KILLED

        self.cluster.act["start"] = wrong
        self.assert_fails(
            "'all active' was not reached",
            "flip must hold 192.168.0.1; it reports 192.168.0.1, 192",
        )

    def test_hook_files_that_contradict_the_status_fail_the_row(self) -> None:

        def wrong() -> None:
            self.cluster.takeover()
            self.cluster.holds["flip"].discard("192.168.0.2")

        self.cluster.act["kill"] = wrong
        self.assert_fails("'flip1 killed' was not reached", "its hooks have files for 192.168.0.1")

    def test_overlap_fails_even_if_the_final_row_is_correct(self) -> None:

        def wrong() -> None:
            self.cluster.hook("flip1", "alive", "192.168.0.2")
            self.cluster.hook("flip", "down", "192.168.0.2")
            self.cluster.row = scenario.FLIP1_BACK

        self.cluster.act["restart"] = wrong
        self.assert_fails("flip1 acquired 192.168.0.2, already held by flip")

    def test_move_during_the_partition_fails(self) -> None:
        self.cluster.act["cut"] = lambda: self.cluster.hook("flip", "alive", "192.168.0.2")
        self.assert_fails(
            "A resource moved during the partition", "files for 192.168.0.1, 192.168.0.2"
        )

    def test_late_cleanup_hook_is_awaited_before_the_partition(self) -> None:

        def clean() -> None:
            self.cluster.start_2()
            late = (0.5 * QUIET, self.cluster.hook, "flip1", "down", "192.168.0.1")
            self.clock.callLater(*late)

        self.cluster.act["restart"] = clean
        self.successResultOf(self.run_scenario())

    def test_hooks_that_keep_running_fail(self) -> None:

        def again() -> None:
            self.cluster.hook("flip1", "alive", "192.168.0.2")
            self.clock.callLater(0.5 * QUIET, again)

        def restart() -> None:
            self.cluster.start_2()
            again()

        self.cluster.act["restart"] = restart
        self.assert_fails("Hooks keep running")

    def test_any_hook_during_the_partition_fails(self) -> None:
        self.cluster.act["cut"] = lambda: self.cluster.hook("flip", "alive", "192.168.0.1")
        self.assert_fails("A hook ran during the partition: flip: alive 192.168.0.1")

    def test_partition_without_loss_of_quorum_fails(self) -> None:

        def connected() -> None:
            self.cluster.row = scenario.FLIP1_BACK

        self.cluster.act["cut"] = connected
        self.assert_fails("must not have quorum")

    def test_owner_may_reannounce_after_the_partition_heals(self) -> None:
        self.cluster.act["heal"] = lambda: self.cluster.hook("flip", "alive", "192.168.0.1")
        self.successResultOf(self.run_scenario())
        assert_that(self.listener.remarks, has_item(contains_string("flip: alive 192.168.0.1")))

    def test_move_after_the_partition_fails_even_if_it_is_undone(self) -> None:

        def wrong() -> None:
            self.cluster.hook("flip1", "down", "192.168.0.2")
            self.cluster.hook("flip1", "alive", "192.168.0.2")

        self.cluster.act["heal"] = wrong
        self.assert_fails("A resource moved after the partition healed: flip1: down 192.168.0.2")

    def test_nodes_that_never_regain_quorum_fail(self) -> None:
        self.cluster.act["heal"] = lambda: setattr(self.cluster, "row", scenario.PARTITIONED)
        self.assert_fails("must have quorum")

    def test_node_that_stops_without_releasing_fails(self) -> None:
        self.cluster.act["stop flip"] = lambda: None
        self.assert_fails("flip stopped, but did not release 192.168.0.1, 192.168.0.2")

    def test_leaving_node_whose_resources_are_not_taken_over_fails(self) -> None:
        self.cluster.act["stop flip1"] = lambda: self.cluster.hook("flip1", "down", "192.168.0.2")
        self.assert_fails("flip1 left, but flip holds 192.168.0.1")

    def test_cancelled_run_leaves_no_timer(self) -> None:
        self.cluster.row = scenario.FLIP1_KILLED
        self.cluster.act["start"] = lambda: None
        done = Deferred.fromCoroutine(self.runner.all())
        done.cancel()
        assert_that(self.failureResultOf(done).value, instance_of(Exception))
        assert_that(self.clock.getDelayedCalls(), empty())

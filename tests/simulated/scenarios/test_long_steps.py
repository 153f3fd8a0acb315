"""With many systems, reports, passes and events are divided among turns of the event loop."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

from hamcrest import assert_that, empty, equal_to, greater_than, less_than, less_than_or_equal_to
from twisted.internet.defer import Deferred
from twisted.internet.testing import StringTransport

from flip.base import steps
from flip.base.steps import at_once
from flip.control import commands as control_commands
from flip.control.server import ControlFactory
from flip.control.web import metrics
from flip.monitoring.progress.drain_progress import drain_progress
from flip.monitoring.reports.ownership import where
from flip.monitoring.reports.status import status, status_steps
from flip.reconciler import visits
from flip.reconciler.reconciler import Reconciler, waits_for_lull
from flip.simulation.world import World
from tests.simulated.scenarios.case import ADDRESSES, SETTLING, ClusterTestCase, larger
from tests.support.marks import first_tier
from tests.support.steps import TURN, one_step_per_turn

SYSTEMS = [f"s{number}" for number in range(12)]
MARKS = [first_tier]


class SmallStepsCase(ClusterTestCase):
    """n0 serves all systems. The limits are so low that these count as many."""

    def start(self, **settings):
        self.patch(steps, "PORTION", 2)
        self.patch(visits, "BUSY_SYSTEMS", 2)
        self.patch(visits, "IDLE_SYSTEMS", 3)
        self.patch(visits, "LONGEST_WAITING", 1)
        one_step_per_turn(self)
        description = larger(3, 0)
        common = {**ADDRESSES, "type": "failover", **settings}
        description["cluster"]["system"] = {
            name: {**common, "data": [f"10.1.{name[1:]}.1"]} for name in SYSTEMS
        }
        for server in description["servers"].values():
            server["systems"] = SYSTEMS
        self.world = World(description, seed=1)
        self.addCleanup(self.world.close)
        self.world.start()
        self.await_owner("n0")
        self.world.run(3)

    def parts(self, id="n0"):
        return self.world[id].running_node.parts

    def await_owner(self, id):
        self.world.run_until(lambda: all(map(self.world[id].held, SYSTEMS)), SETTLING)


class ReportTests(SmallStepsCase):
    def test_reports_pause_after_each_portion(self):
        self.start()
        parts = self.parts()
        collector = metrics.Metrics(SimpleNamespace(parts=parts))
        portions = len(SYSTEMS) // 2
        # A status has the service, three losses, three members and the local systems.
        assert_that(len(list(status_steps(parts))), equal_to(8 * portions))
        assert_that(len(list(where(parts, "n0"))), equal_to(portions))
        assert_that(len(list(drain_progress(parts, None, 0))), equal_to(portions))
        assert_that(list(where(parts, "s0")), empty())
        largest = max(len(family.samples) for family in collector._families(status(parts)))
        assert_that(largest, less_than(1.2 * metrics.STEP))

    def test_verdict_and_members_are_those_of_the_first_step(self):
        self.start()
        report = status_steps(self.parts())
        next(report)
        self.parts().reconciler.failback.drain()
        self.await_owner("n1")
        document = at_once(report)
        assert_that(document["troubles"], empty())
        for name in SYSTEMS:
            held = [
                bool(member["systems"][name]["held"]) for member in document["members"].values()
            ]
            assert_that(held, equal_to([True, False, False]))

    def test_report_begins_again_after_a_change_of_configuration(self):
        self.start()
        parts = self.parts()
        report = status_steps(parts)
        next(report)
        parts._applied.current = replace(parts.config, quorum=3)
        assert_that(at_once(report)["quorum"], equal_to(3))

    def test_client_that_leaves_ends_its_report(self):
        self.start()
        taken = []
        self.patch(control_commands, "status_steps", lambda parts: ten_steps(taken))
        node = SimpleNamespace(parts=self.parts())
        factory = ControlFactory(control_commands.commands(node, Deferred), node.parts.clock)
        connection = factory.buildProtocol(None)
        connection.makeConnection(StringTransport())
        connection.dataReceived(b'{"command": "status"}\n')
        self.world.run(2.5 * TURN)
        connection.connectionLost()
        self.world.run(100 * TURN)
        assert_that(taken, equal_to([0, 1]))


def ten_steps(taken):
    for number in range(10):
        taken.append(number)
        yield


class PassTests(SmallStepsCase):
    def test_drain_moves_everything_in_small_passes_and_reports_each_system(self):
        self.start()
        sizes = []
        update = Reconciler._update_placements

        def counted(reconciler, systems):
            sizes.append(len(systems))
            update(reconciler, systems)

        self.patch(Reconciler, "_update_placements", counted)
        journal = self.parts().journal
        before = journal.events(1)[0].id
        self.parts().reconciler.failback.drain()
        assert_that(len(journal.events_after(before, 100)), equal_to(2))
        self.await_owner("n1")
        self.world.run(3)
        assert_that(max(sizes), less_than_or_equal_to(3))
        events = journal.events_after(before, 100)
        for name in SYSTEMS:
            kinds = [event.kind for event in events if event.about.system == name]
            assert_that(kinds, equal_to(["drained", "taken"]), name)

    def test_only_many_systems_without_leases_wait_for_a_lull(self):
        self.start()
        config = self.parts().config
        assert self.parts().reconciler._scheduler._must_wait()
        exclusive = replace(config.systems["s5"], exclusive=True)
        assert not waits_for_lull(replace(config, systems={**config.systems, "s5": exclusive}))
        self.patch(visits, "BUSY_SYSTEMS", len(SYSTEMS))
        assert not waits_for_lull(config)

    def test_busy_systems_do_not_keep_the_others_waiting(self):
        self.start()
        reconciler = self.parts().reconciler
        chooser = reconciler._visits
        for name in SYSTEMS[:6]:
            reconciler.systems[name].mark_all()
        visited = Counter()
        for _ in SYSTEMS:
            reconciler._scheduler.requests += 1
            visited.update(chooser.next_pass().keys())
        assert_that(min(visited[name] for name in SYSTEMS), greater_than(0))

    def test_returning_node_defers_its_failback_in_all_systems_at_once(self):
        self.start(failback="manual")
        self.world["n0"].reboot()
        self.await_owner("n1")
        self.world["n0"].start()
        partly_eligible = []
        self.parts("n1").membership.roster.subscribe(partial(note_if_partial, partly_eligible))
        self.world.run(15)
        assert_that(partly_eligible, empty())
        assert all(map(self.world["n1"].held, SYSTEMS))


def note_if_partial(records, change):
    if change.record is not None and 0 < len(change.record.ineligible) < len(SYSTEMS):
        records.append(change.record)

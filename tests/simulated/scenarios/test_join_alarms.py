"""Nodes apply an admission at different times, which is no failure of TCP."""

from hamcrest import assert_that, empty, equal_to, has_item
from twisted.internet.task import deferLater
from twisted.logger import capturedLogs, formatEvent

from flip.cluster.membership.anti_entropy import RECHECK
from flip.cluster.membership.sync import TIME_LIMIT
from flip.monitoring.reports.status import status
from flip.simulation.faults import read, schedule_faults
from tests.simulated.scenarios.case import SETTLING, larger
from tests.unit.node.reconfiguration.case import ReconfigurationCase

MEMBERS = ("n0", "n1", "n2")


class JoinAlarmTests(ReconfigurationCase):
    def setUp(self):
        super().setUp()
        self.file = larger(4, 4)
        self.world = self.cluster(self.file)
        self.world.agree(larger(3, 4), *MEMBERS)
        self.world.start(*MEMBERS)
        self.world.run(SETTLING)
        self.apply(self.file)
        self.world.agree(self.file, "n3")

    def failures_during(self, seconds):
        """Return each node that reports `sync-failed` at any time, with the peer that it names."""
        found = set()
        for _ in range(int(seconds * 2)):
            self.world.run(0.5)
            for id in self.world.machines:
                for problem in status(self.node(id).parts)["troubles"]:
                    if problem["code"] == "sync-failed":
                        found.add((id, problem["text"].partition(":")[0]))
        return found

    def delay_revisions(self, id):
        parts = self.node(id).parts
        follow = parts.consensus._host.follow

        async def follow_late(revision):
            await deferLater(parts.clock, 5)
            await follow(revision)

        self.patch(parts.consensus._host, "follow", follow_late)

    def test_restart_of_the_newcomer_does_not_report_a_late_member(self):
        self.delay_revisions("n2")
        self.world.start("n3")
        membership = self.node("n3").parts.membership
        self.world.run_until(lambda: "n2" in membership.sync.errors, 5)
        self.world.run(5)
        schedule_faults(self.world, [read(f"upgrade n3@{self.world.now + 0.01:.3f}")])
        self.world.run_until(lambda: self.world["n3"].node is None, 5)
        self.world.run_until(lambda: self.world["n3"].node is not None, 10)
        assert_that(self.node("n3").parts.membership.sync.reported_error("n2"), equal_to(None))

    def test_member_that_applies_the_admission_late_is_not_reported(self):
        self.delay_revisions("n2")
        with capturedLogs() as events:
            self.world.start("n3")
            assert_that(self.failures_during(2 * RECHECK), empty())
        assert_that([line for line in map(formatEvent, events) if "over TCP" in line], empty())
        assert_that(self.world["n3"].held(), equal_to({"d3"}))

    def test_peer_that_was_only_ever_reached_through_a_relay_is_reported(self):
        self.world.cut(["n3"], ["n2"])
        self.world.start("n3")
        assert_that(self.failures_during(2 * TIME_LIMIT), has_item(("n3", "n2")))

    def test_peer_that_keeps_closing_the_connection_is_reported(self):
        sync = self.node("n2").parts.membership.sync
        answer = sync._answer

        def close_on_newcomer(received, protocol):
            sender, _ = received
            return protocol.abort() if sender == "n3" else answer(received, protocol)

        self.patch(sync, "_answer", close_on_newcomer)
        self.world.start("n3")
        assert_that(self.failures_during(2 * RECHECK), has_item(("n3", "n2")))

"""Address conflicts that a stalled node finds just before it releases the VIP."""

from itertools import product

from hamcrest import assert_that, empty

from flip.simulation.faults import read, schedule_faults
from tests.simulated.scenarios.peer_probe_case import VIP, PeerProbeCase, described


class ResumedOwnerTests(PeerProbeCase):
    def conflict_reports(self, seed, slowness, failback):
        """Stall n0 until n1 has taken over, and return what n0 then says about other hosts."""
        description = described([VIP])
        description["cluster"]["system"]["ip"] |= {"exclusive": True, "failback": failback}
        world = self.begin(description, seed)
        world.run(10)
        now = world.now
        freeze = f"freeze n0@{now + 1:.3f}-{now + 13:.3f}"
        slow = f"slow n0:{slowness}ms@{now + 12:.3f}-{now + 14:.3f}"
        schedule_faults(world, [read(freeze), read(slow)])
        world.run(18)
        events = world["n0"].running_node.journal.events_after(0, 1000)
        texts = [event.text for event in events if f"answers for {VIP}" in event.text]
        return [text for text in texts if "no other host" not in text]

    def test_new_owner_is_no_conflict(self):
        """On a slow node, the reply to an overdue probe can arrive before the overdue release."""
        cases = product((1, 2), (1, 5), ("auto", "manual"))
        reports = {case: self.conflict_reports(*case) for case in cases}
        assert_that([(case, texts) for case, texts in reports.items() if texts], empty())

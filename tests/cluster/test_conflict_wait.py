"""Planned handovers with ``"on_conflict": "wait"``, in the simulator."""

from hamcrest import assert_that, empty, less_than

from flip.addresses.conflicts import WAIT_INTERVAL
from flip.simulation.faults import read, schedule_faults
from tests.cluster.test_peer_probes import VIP, PeerProbeCase, described


class HandoverTests(PeerProbeCase):
    def check_handover(self, source, target):
        world = self.world
        world.run_until(lambda: not world[source].held(), 30)
        assert_that(world.run_until(world[target].held, 5), less_than(WAIT_INTERVAL / 2))
        world.run(1)
        events = world[target].running_node.journal.events_after(0, 1000)
        assert_that([one.text for one in events if one.kind == "address-conflict"], empty())

    def test_previous_owner_is_no_conflict(self):
        for fault in ("drain", "leave"):
            world = self.begin(described([VIP], on_conflict="wait"))
            world.run(10)
            schedule_faults(world, [read(f"{fault} n0@{world.now + 1:.3f}-{world.now + 15:.3f}")])
            self.check_handover("n0", "n1")
            self.check_handover("n1", "n0")

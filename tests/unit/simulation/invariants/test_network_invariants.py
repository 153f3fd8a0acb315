"""Each invariant of two networks notices a planted fault."""

from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_items, has_property

from flip.addresses.networks.gossip_network import GossipNetwork
from flip.addresses.networks.link_evidence import NeighbourEvidence, Sighting
from flip.addresses.networks.link_test import LinkTest
from flip.addresses.networks.link_watch import LinkWatch
from flip.cluster.membership.second_path import SecondPath
from flip.errors import BadFault
from flip.simulation.schedules import Schedule
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import TWO_NETWORKS, generate
from tests.simulated.mutations.rule import false, nothing
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import ClusterTestCase
from tests.simulated.scenarios.two_networks_case import GATEWAY, LINK, described
from tests.support.marks import first_tier, slow
from tests.support.samples import sampled

MARKS = [slow]


@first_tier  # the invariants notice planted faults
class NetworkInvariantTests(ClusterTestCase):
    def expect(self, invariant, text, *faults, **settings):
        schedule = Schedule(described(**settings), 1, 25, faults, lans={LINK: True})
        violation = self.assertRaises(Violation, play, schedule)
        self.flushLoggedErrors(Violation)  # a node may have caught it first
        first_line = str(violation).splitlines()[0]
        assert_that(violation, has_property("invariant", invariant), first_line)
        assert_that(first_line, contains_string(text))

    def test_cut_that_is_ignored(self):
        self.patch(NeighbourEvidence, "proof", None)
        self.expect("CutsJudged", "still eligible", "dead-port n0/eth0@1")

    def test_node_that_blames_itself_for_a_dead_gateway(self):
        self.patch(NeighbourEvidence, "proof", Sighting("n1", GATEWAY, 0, True))
        self.expect("CutsJudged", "but its eth0 works", "dead-port gateway/eth0@1")

    def test_exclusion_that_outlasts_the_cut(self):
        reached = LinkTest._reached
        self.patch(LinkTest, "_reached", lambda test: test.cut or reached(test))
        self.expect("CutsJudged", "still excluded", "dead-port n0/eth0@1-5")

    def test_link_that_is_awaited_for_ever(self):
        self.patch(LinkTest, "is_awaited", True)
        self.patch(LinkWatch, "_poll", nothing)
        self.expect("CutsJudged", "still awaits")

    def test_stranding_that_is_ignored(self):
        self.patch(GossipNetwork, "_judge_this_node", nothing)
        self.expect("StrandingJudged", "still eligible", "dead-port n0/hb0@1")

    def test_node_that_blames_itself_for_the_port_of_a_peer(self):
        self.patch(
            GossipNetwork, "_judge_this_node", lambda network, *_: network._set_exclusion("x")
        )
        self.expect("StrandingJudged", "but its hb0 works", "dead-port n0/hb0@1")

    def test_exclusion_that_outlasts_the_stranding(self):
        change = GossipNetwork._set_exclusion
        self.patch(GossipNetwork, "_set_exclusion", lambda self, text: text and change(self, text))
        self.expect("StrandingJudged", "still stranded", "dead-port n0/hb0@1-6")

    def test_cluster_that_does_not_use_its_second_path(self):
        self.patch(SecondPath, "needs_copy", false)
        self.expect(
            "DeadLanHarmless", "releases", "dead-port n0,n1,n2/hb0@3", on_isolation="release"
        )


class NetworkScheduleTests(ClusterTestCase):
    @sampled(range(12), range(2))
    def test_random_schedules_keep_the_invariants(self, numbers):
        for number in numbers:
            play(generate(TWO_NETWORKS + number))

    def test_schedules_have_every_fault_of_two_networks(self):
        schedules = map(generate, range(TWO_NETWORKS, TWO_NETWORKS + 50))
        kinds = {fault.kind for schedule in schedules for fault in schedule.parsed}
        assert_that(kinds, has_items("dead-port", "cluster-link", "no-second-path", "apply"))

    def test_saved_schedule_keeps_its_lans(self):
        schedule = generate(TWO_NETWORKS)
        path = Path(self.mktemp())
        schedule.save(path)
        assert_that(Schedule.load(path), equal_to(schedule))

    def test_fault_needs_the_lan_that_it_names(self):
        for lans, fault in (
            ({}, "dead-port n0/eth0@1"),
            ({}, "cluster-link n0@1"),
            ({LINK: True}, "dead-port n0/eth7@1"),
            ({LINK: False}, "dead-port gateway/eth0@1"),
        ):
            self.assertRaises(BadFault, play, Schedule(described(), 1, 2, (fault,), lans=lans))

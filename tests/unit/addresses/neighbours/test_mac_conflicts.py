"""The alarm about a second host that uses a virtual MAC, over a fake kernel."""

from dataclasses import replace

import msgspec
from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, has_length
from twisted.logger import capturedLogs

from flip.addresses.neighbours.mac_conflicts import MacConflictsMemory
from flip.base.alarms import AlarmCode
from flip.cluster.wire.claims import Phase
from flip.errors import AddressError
from flip.process.memories import resume
from tests.unit.addresses.case import addresses
from tests.unit.addresses.service_case import ONE, TWO, AddressesCase
from tests.unit.kernel.fake import ETH0

MAC = "02:00:00:00:01:33"
SENDER = "02:00:00:00:00:07"


class MacConflictTests(AddressesCase):
    def setUp(self):
        super().setUp()
        config = {"interface": "eth0", "virtual_mac": MAC}
        system = addresses((ONE, TWO), type="failover", config=config)
        self.build(replace(system, remove_on_start=False))

    def hear(self, seconds, sender=SENDER):
        self.kernel.foreign_refreshes = lambda macvlans: dict.fromkeys(macvlans, sender)
        self.settle(seconds)
        del self.kernel.foreign_refreshes

    def reports(self):
        return [text for code, text in self.alarms if code is AlarmCode.VIRTUAL_MAC_CONFLICT]

    def test_one_alarm_lasts_through_the_other_clusters_restart_and_move(self):
        self.hear(11)
        self.settle(10)
        self.hear(20, sender=None)
        assert_that(self.reports(), contains_exactly(contains_string(SENDER)))
        self.settle(16)
        assert_that(self.reports()[1:], equal_to([None]))

    def test_brief_overlaps_do_not_add_up(self):
        for _ in range(2):
            self.hear(6)
            self.settle(16)
        assert_that(self.reports(), empty())

    def test_count_starts_again_after_a_release(self):
        self.hear(6)
        self.others.publish("flip1", incarnation=9)
        for link in (ETH0._replace(up=False), ETH0):
            self.kernel.link("eth0", link)
            self.settle(3)
        assert_that(self.kernel.ips(), equal_to([ONE, TWO]))
        self.hear(6)
        assert_that(self.reports(), empty())

    def test_peer_that_claims_a_vip_is_no_second_cluster(self):
        self.others.publish("flip1", {"ip": {ONE: Phase.HELD}})
        self.hear(12)
        assert_that(self.reports(), empty())

    def test_host_with_the_same_vip_is_no_peer_while_all_peers_are_alive(self):
        self.kernel.neighbours = {ONE: MAC}
        self.hear(11)
        assert_that(self.reports(), has_length(1))

    def test_host_with_the_same_vip_may_be_a_peer_that_is_cut_off(self):
        roster = self.membership.roster
        roster.accuse("flip1", roster["flip1"].record.incarnation, [roster.me, "flip2"])
        self.kernel.neighbours = {ONE: MAC}
        self.hear(20)
        assert_that(self.reports(), empty())

    def test_alarm_of_the_previous_run_stays_until_its_host_is_silent(self):
        conflicts = self.addresses.remembering()["virtual MAC conflicts"]
        memory = MacConflictsMemory(((MAC, "text"),))
        resume({"part": conflicts}, {"part": msgspec.json.encode(memory)}, graceful=False)
        assert_that(conflicts.memory(), equal_to(memory))
        self.settle(16)
        assert_that(self.reports(), equal_to(["text", None]))

    def test_unusable_socket_is_logged_once_and_refreshes_go_on(self):
        def refuse(macvlans):
            raise AddressError("no socket")

        self.kernel.foreign_refreshes = refuse
        with capturedLogs() as logged:
            self.settle(3)
        assert_that([event for event in logged if "error" in event], has_length(1))
        assert_that(self.kernel.refreshed, has_length(3))

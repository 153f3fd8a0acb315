"""A peer that runs a build before 0.5.0 is reported, and blocks changes, on simulated nodes."""

from hamcrest import assert_that, contains_string, equal_to, has_key, not_, string_contains_in_order
from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership import service
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import FEATURES, READS_ADDITIONS, SUPPORTED, Update
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_data, with_servers

REFUSED = string_contains_in_order("n2", "before 0.5.0", "to 0.5.0 first")
FEATURES_OF_0_5_0 = 8191


class FeatureTests(SynchronousTestCase):
    def test_every_bit_of_the_last_release_is_still_sent(self):
        assert_that(FEATURES & FEATURES_OF_0_5_0, equal_to(FEATURES_OF_0_5_0))

    def test_only_this_version_has_the_bit_of_the_gate(self):
        assert_that(READS_ADDITIONS & FEATURES & ~FEATURES_OF_0_5_0, equal_to(READS_ADDITIONS))


class OlderNodeTests(ReconfigurationCase):
    def begin_mixed(self, *, founded=True):
        self.running(founded=founded)
        older = self.patch(service, "FEATURES", SUPPORTED - 1)
        self.restart("n2")
        older.restore()
        self.changed = with_data(self.file, "d0")

    def test_alarm_and_refusals_last_until_the_upgrade(self):
        self.begin_mixed()
        assert_that(self.alarms("n0")["node-outdated"], contains_string("n2"))
        assert_that(self.refused(self.apply, self.changed, force=True), REFUSED)
        assert_that(self.refused(self.drop_key, force=True), REFUSED)
        self.restart("n2")
        assert_that(self.alarms("n0"), not_(has_key("node-outdated")))
        assert_that(self.apply(self.changed)["outcome"], equal_to("decided"))

    def test_reload_is_refused_before_the_first_revision(self):
        self.begin_mixed(founded=False)
        assert_that(self.refused(self.reload, "n0", self.changed), REFUSED)

    def test_older_node_can_be_removed_only_when_it_is_down(self):
        self.begin_mixed()
        without = with_servers(self.file, n2=None)
        assert_that(self.refused(self.apply, without, force=True), REFUSED)
        self.world["n2"].reboot()
        self.world.run(5)
        assert_that(self.apply(without)["outcome"], equal_to("decided"))

    def test_restart_keeps_no_resources(self):
        self.begin_mixed()
        refusal = self.result(Deferred.fromCoroutine(self.node().parts.restart.prepare()))
        assert_that(refusal, contains_string("n2 is too old"))

    def test_record_without_features_counts_only_if_no_relay_can_have_dropped_them(self):
        self.running()
        complete = self.node("n2").parts.membership.own.record
        for fields, source, older in (
            ({}, "n2", []),
            ({"features": 0}, "n1", []),
            ({"features": 0}, "n2", ["n2"]),
            ({"features": 0, "protocol": 1}, "n1", ["n2"]),
            ({"features": 1023}, "n1", ["n2"]),  # 0.4.0
            ({"features": FEATURES_OF_0_5_0}, "n2", []),
        ):
            roster = Roster("n0", self.world.machines, 2, {})
            update = Update("n2", replace(complete, **fields))
            roster.merge([update], "n1")
            roster.merge([update], source)
            assert_that(roster.older(), equal_to(older), str((fields, source)))

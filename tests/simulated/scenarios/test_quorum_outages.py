"""A node without quorum records which data points no reachable node serves."""

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.base.durations import PLANNED_WORK
from flip.cluster.wire.messages import Status
from tests.simulated.scenarios.log_case import FILES, LogCase
from tests.support.marks import first_tier

MARKS = [first_tier]

(VIP,) = FILES["vip"]["cluster"]["system"]["ip"]["data"]


class QuorumOutageTests(LogCase):
    def told(self, id):
        return [mail["kind"] for mail in self.mails(id) if mail.get("code") == "unserved"]

    def test_outage_is_mailed_once_with_its_vip_and_its_end(self):
        self.settle("vip")
        self.inject("leave n2", then=3)
        self.inject("reboot n0", then=20)
        assert_that(self.mails("n1")[-1]["text"], contains_string(VIP))
        assert_that(self.critical("n1"), equal_to(["no-quorum", "unserved"]))
        former = self.node("n1")
        self.inject("upgrade n1", then=30)
        assert self.node("n1") is not former
        assert_that(self.told("n1"), equal_to(["alarm"]))
        self.world.start("n2")
        self.world.run(20)
        assert_that(self.told("n1"), equal_to(["alarm", "alarm-ended"]))

    def test_shutdown_does_not_report_the_end_of_the_outage(self):
        self.settle("vip")
        self.inject("reboot n0,n2", then=20)
        parts = self.node("n1").parts
        parts.membership.own.amend(status=Status.LEAVING)
        parts.alarms.publish()
        assert_that(self.told("n1"), equal_to(["alarm"]))

    def test_short_loss_of_quorum_is_no_outage(self):
        self.settle("vip")
        self.inject("cut n2", 8, then=20)
        assert_that(self.told("n2"), empty())

    def test_owner_that_keeps_serving_reports_no_outage(self):
        self.settle("vip")
        self.inject("reboot n1,n2", then=30)
        assert_that(self.told("n0"), empty())

    def test_node_that_starts_first_awaits_its_peers_for_five_minutes(self):
        self.world = self.cluster(FILES["vip"])
        self.world.start("n0")
        self.world.run(PLANNED_WORK - 15)
        assert_that(self.mails("n0"), empty())
        self.world.run(30)
        assert_that(self.told("n0"), equal_to(["alarm"]))

"""Alerts take no time from a failover, and cost nothing without their setting."""

import subprocess
import sys

from hamcrest import assert_that, empty, equal_to, has_length, is_not

from flip.monitoring.alerts import service
from flip.monitoring.assessment import verdict_cache
from tests.simulated.scenarios.service_case import VIP
from tests.simulated.steps import await_served
from tests.unit.monitoring.alerts.case import AlertCase

LOADED = """
import sys, flip.node.daemon
print(*(name for name in sys.modules if "flip.monitoring.alerts." in name))
"""


class CostTests(AlertCase):
    def count_reviews(self):
        reviews = []
        health = service.health_steps

        def counted(node, *args):
            reviews.append(node.config.id)
            return health(node, *args)

        self.patch(service, "health_steps", counted)
        return reviews

    def test_idle_node_reviews_twice_a_minute(self):
        self.start()
        reviews = self.count_reviews()
        self.world.run(60)
        assert_that(reviews, has_length(3 * 2))

    def test_idle_node_does_not_judge_the_cluster_again(self):
        self.start()
        self.world.run(60)
        verdicts = []
        verdict = verdict_cache.verdict

        def counted(*args):
            verdicts.append(args)
            return verdict(*args)

        self.patch(verdict_cache, "verdict", counted)
        self.world.run(60)
        assert_that(verdicts, empty())
        self.inject("drain n1", then=5)
        assert_that(verdicts, is_not(empty()))

    def test_node_that_time_alone_can_make_critical_reviews_every_four_seconds(self):
        self.start()
        self.inject("reboot n0,n1", then=60)
        reviews = self.count_reviews()
        self.world.run(40)
        assert_that(reviews, has_length(10))

    def test_review_waits_for_a_failover(self):
        self.start()
        reviews = self.count_reviews()
        self.world["n0"].reboot()
        await_served(self.world, "n1", {VIP}, 5)
        self.world.run(1)
        assert_that(reviews, empty())

    def test_constant_changes_do_not_prevent_reviews(self):
        self.start()
        reviews = self.count_reviews()
        for _ in range(9):
            self.node("n0").journal.note_event("clock", "the wall clock jumped")
            self.world.run(1)
        assert_that(reviews, equal_to(["n0", "n0"]))

    def test_node_without_the_setting_does_not_review(self):
        reviews = self.count_reviews()
        self.settle("checked")
        self.inject("reboot n0", then=15)
        assert_that(reviews, empty())

    def test_daemon_does_not_import_the_alerts(self):
        loaded = subprocess.check_output([sys.executable, "-c", LOADED], text=True, timeout=120)
        assert_that(loaded.split(), equal_to(["flip.monitoring.alerts.on_demand"]))

"""A flapping problem costs a whole cluster at most 15 reports an hour."""

from hamcrest import assert_that, equal_to, less_than_or_equal_to

from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.service_case import PROVIDER, described
from tests.support.marks import first_tier, slow
from tests.unit.monitoring.alerts.case import AlertCase

MARKS = [slow, first_tier]  # guarantees


class FlappingTests(AlertCase):
    def flap(self, fault, down, up):
        self.start(described(**PROVIDER, check=CHECK | {"interval": 2000, "fall": 1}))
        while self.world.now < self.began + 3600:
            self.inject(fault, down, then=up)
        times = [message.time for message in self.messages()]
        within_hour = [time for time in times if time < times[0] + 3600]
        assert_that(len(within_hour), less_than_or_equal_to(15))
        self.world.run(960)
        assert_that(self.reports()[-1].severity, equal_to("ok"))

    def test_outage(self):
        self.flap("fail-check n0,n1,n2", 35, 25)

    def test_link(self):
        self.flap("link n0", 30, 30)

    def test_host(self):
        self.flap("reboot n0", 40, 40)

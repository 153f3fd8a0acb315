"""A node whose settings would keep a VIP dead is ineligible, before and after it acquires one."""

from hamcrest import assert_that, empty, equal_to, has_item, none

from flip.addresses.links import LinksMemory
from tests.addresses.test_service import AddressesCase

WHY = "the sysctl is in the way"


class EligibilityTests(AddressesCase):
    def reasons(self):
        return self.reconciler.eligibility.reasons("ip")

    def change(self, obstacle):
        self.kernel.obstacle = lambda vips: obstacle
        self.kernel.settings_changed()
        self.settle()

    def test_from_the_start(self):
        self.kernel.obstacle = lambda vips: WHY if len(vips.of(4)) == 3 else None
        self.build()
        assert_that((self.reasons(), self.kernel.news()), equal_to((WHY, [])))

    def test_later(self):
        """The node hands its VIP over, and is eligible again once the setting is corrected."""
        self.build()
        self.change(WHY)
        assert_that((self.reasons(), self.kernel.ips()), equal_to((WHY, [])))
        assert_that(self.notes, has_item("link"))
        self.change(None)
        assert_that(self.reasons(), none())

    def test_flaw(self):
        """A setting under which VIPs answer raises an alarm, and moves nothing."""
        self.build()
        alarms, held = [], self.kernel.ips()
        self.addresses.remembering()["links"]._alarm = lambda *alarm: alarms.append(alarm)
        for self.kernel.flaw in (WHY, WHY, None):
            self.change(None)
            assert_that((self.reasons(), self.kernel.ips()), equal_to((None, held)))
        expected = [("host-setting", f"ip: {WHY}", "ip"), ("host-setting", None, "ip")]
        assert_that(alarms, equal_to(expected))

    def test_restart(self):
        """The next run is ineligible even before it has looked at the settings."""
        self.kernel.silent = True
        self.build()
        links, memory = self.addresses.remembering()["links"], LinksMemory(obstacles=(("ip", WHY),))
        links.resume(memory)
        assert_that((self.reasons(), links.memory()), equal_to((WHY, memory)))
        links.switch({})
        assert_that(self.reconciler.eligibility.exclusions, empty())

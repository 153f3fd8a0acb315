"""A node whose settings would keep a VIP dead is ineligible, before and after it acquires one."""

from hamcrest import assert_that, empty, equal_to, has_item, none

from flip.addresses.diagnosis.links import LinksMemory
from tests.unit.addresses.service_case import AddressesCase

REASON = "the sysctl is in the way"


class EligibilityTests(AddressesCase):
    def reasons(self):
        return self.reconciler.eligibility.reasons("ip")

    def change(self, obstacle):
        self.kernel.obstacle = lambda vips: obstacle
        self.kernel.settings_changed()
        self.settle()

    def test_blocking_setting_prevents_acquisition(self):
        self.kernel.obstacle = lambda vips: REASON if len(vips.of(4)) == 3 else None
        self.build()
        assert_that((self.reasons(), self.kernel.take_changes()), equal_to((REASON, [])))

    def test_vip_is_released_until_a_blocking_setting_is_corrected(self):
        self.build()
        self.change(REASON)
        assert_that((self.reasons(), self.kernel.ips()), equal_to((REASON, [])))
        assert_that(self.notes, has_item("link"))
        self.change(None)
        assert_that(self.reasons(), none())

    def test_non_blocking_setting_raises_an_alarm_and_moves_nothing(self):
        self.build()
        alarms, held = [], self.kernel.ips()
        settings = self.addresses.remembering()["links"]._settings
        settings._alarm = lambda *alarm: alarms.append(alarm)
        for self.kernel.warning in (REASON, REASON, None):
            self.change(None)
            assert_that((self.reasons(), self.kernel.ips()), equal_to((None, held)))
        expected = [("host-setting", f"ip: {REASON}", "ip"), ("host-setting", None, "ip")]
        assert_that(alarms, equal_to(expected))

    def test_ineligibility_survives_a_restart(self):
        """The next run is ineligible even before it has looked at the settings."""
        self.kernel.start_hangs = True
        self.build()
        links, memory = (
            self.addresses.remembering()["links"],
            LinksMemory(obstacles=(("ip", REASON),)),
        )
        links.resume(memory)
        assert_that((self.reasons(), links.memory()), equal_to((REASON, memory)))
        links.switch({})
        assert_that(self.reconciler.eligibility.exclusions, empty())

"""Which units stop together with a given one."""

from hamcrest import assert_that, equal_to

from flip.units.dependencies import STOPS, stopped_with
from flip.units.systemd import Systemd
from tests.unit.units.case import UnitsCase


class StoppedWithTests(UnitsCase):
    def test_every_dependency_that_passes_a_stop_on_is_followed_even_in_a_cycle(self):
        for kind in STOPS:
            self.systemd.install("a.mount", WantedBy="other.service", **{kind: "b.service"})
            self.systemd.install("b.service", RequiredBy="c.service a.mount")
            self.systemd.install("c.service", Names="c.service alias.service")
            expected = {
                "a.mount": {"a.mount", "b.service", "c.service", "alias.service"},
                "c.service": {"c.service", "alias.service"},
            }
            assert_that(stopped_with(Systemd(), ["a.mount", "c.service"]), equal_to(expected))

    def test_timer_takes_its_service_along(self):
        self.systemd.install("a.timer", Triggers="a.service")
        self.systemd.install("a.service", BoundBy="b.service")
        affected = stopped_with(Systemd(), ["a.timer"])["a.timer"]
        assert_that(affected, equal_to({"a.timer", "a.service", "b.service"}))

"""What a host finds out about its units, and what `flip check` makes of it."""

import json

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, is_not

from flip.units.hazards import hazards
from flip.units.survey import survey
from flip.units.systemd import ANY_INSTANCE, Systemd
from tests.unit.units.case import UnitsCase

TRUE = "{ path=/bin/true ; argv[]=/bin/true ; ignore_errors=no }"


class SurveyTests(UnitsCase):
    def faults(self, *units, **settings):
        found = survey(Systemd(), self.configure(*units, **settings), permissions=True)
        return {name: fault.message for name, fault in found.faults.items()}

    def test_missing_masked_and_denied_units_are_faults(self):
        self.systemd.install("good.service", "denied.service")
        self.systemd.install("masked.service", LoadState="masked")
        self.systemd.install("bad.service", LoadState="bad-setting")
        self.systemd.deny("denied.service")
        names = [f"{one}.service" for one in ("good", "denied", "masked", "bad", "missing")]
        faults = self.faults(*names)
        assert_that(sorted(faults), equal_to(sorted(names[1:])))
        assert_that(faults["denied.service"], contains_string("may not control denied.service"))
        assert_that(self.systemd.jobs(), empty())

    def test_trigger_of_a_unit_that_cannot_be_loaded_is_a_fault(self):
        self.systemd.install("a.timer", "b.timer", Triggers="a.service")
        faults = self.faults("a.timer", "b.timer")
        assert_that(sorted(faults), equal_to(["a.timer", "b.timer"]))
        assert_that(faults["a.timer"], contains_string("a.service is not installed"))
        for state, words in (("masked", "is masked"), ("bad-setting", "is invalid")):
            self.systemd.install("a.service", LoadState=state)
            assert_that(self.faults("a.timer")["a.timer"], contains_string(f"a.service {words}"))
        self.systemd.install("a.service", LoadState="loaded")
        assert_that(self.faults("a.timer"), empty())

    def test_template_of_a_trigger_needs_only_the_units_of_its_data_points(self):
        self.systemd.install("t@.timer", Triggers=f"t@{ANY_INSTANCE}.service")
        for datum in "ab":
            self.systemd.install(f"t@{datum}.timer", Triggers=f"t@{datum}.service")
        self.systemd.install("t@a.service")
        assert_that(self.faults("t@.timer", data="a"), empty())
        fault = self.faults("t@.timer", data="ab")["t@.timer"]
        assert_that(fault, contains_string("t@b.service is not installed"))

    def test_socket_with_a_service_for_each_connection_needs_its_template(self):
        self.systemd.install("a.socket", Accept="yes")
        fault = self.faults("a.socket")["a.socket"]
        assert_that(fault, contains_string("a@.service is not installed"))
        self.systemd.install("a@.service")
        assert_that(self.faults("a.socket"), empty())

    def test_lack_of_polkit_is_a_missing_permission(self):
        self.systemd.install("a.service")
        self.systemd.deny("a.service", "Unit polkit.service is masked.")
        assert_that(self.faults("a.service")["a.service"], contains_string("may not control"))

    def test_template_needs_a_permission_for_itself_or_for_each_instance(self):
        self.systemd.install("w@.service")
        self.systemd.deny("w@.service")
        assert_that(self.faults("w@.service", data="ab"), empty())
        self.systemd.deny("w@b.service")
        assert_that(self.faults("w@.service", data="ab"), is_not(empty()))

    def test_one_query_finds_everything_that_runs(self):
        self.systemd.install("w@.service", "w@a.service", "v@.mount")
        self.systemd.install("w@b.service", "v@c.mount", ActiveState="active")
        systems = self.configure("v@.mount", "w@.service", data="abc")
        found = survey(Systemd(), systems, permissions=False)
        assert_that((found.faults, found.running), equal_to(({}, {"w@b.service", "v@c.mount"})))
        assert_that(self.systemd.queries, equal_to([("systemctl", None)]))

    def test_units_that_systemd_restarts_are_listed_with_their_real_names(self):
        self.systemd.install("a.service", Id="real.service", Restart="on-failure", NRestarts=4)
        self.systemd.install("b.service", Restart="no", NRestarts=0)
        found = survey(Systemd(), self.configure("a.service", "b.service"), permissions=False)
        assert_that(found.restarting, equal_to({"a.service": ("real.service", 4, False)}))

    def test_silent_systemd_is_a_fault_of_every_unit(self):
        self.systemd.break_down()
        assert_that(self.faults("a.service")["a.service"], contains_string("connect to bus"))


class HazardTests(UnitsCase):
    def expect(self, unit, *phrases, **settings):
        found = [text for _, text in hazards(Systemd(), self.configure(unit, **settings))]
        assert_that(found, contains_exactly(*map(contains_string, phrases)))

    def test_unit_that_does_not_stay_active_is_found(self):
        self.systemd.install("a.service", Type="oneshot", RemainAfterExit="no")
        self.expect("a.service", "does not stay active")

    def test_timer_that_catches_up_is_found(self):
        daily = "{ OnCalendar=*-*-* 00:00:00 ; next_elapse=(null) }"
        self.systemd.install("a.timer", "t@.timer", Persistent="yes", TimersCalendar=daily)
        self.systemd.install("a.service", ConsistsOf="a.timer")
        self.expect("a.timer", "set Persistent=false")
        self.expect("t@.timer", "systemctl edit t@.timer")
        self.expect("a.service", "a.timer has Persistent=true")
        self.expect("a.timer", type="replicate")
        self.systemd.install("a.timer", Persistent="no", TimersCalendar=daily)
        self.expect("a.timer")
        self.systemd.install("a.timer", Persistent="yes")  # has no effect without a calendar
        self.expect("a.timer")


class CheckTests(UnitsCase):
    UID = 0

    def test_missing_unit_is_an_error(self):
        self.configure("a.service")
        assert_that(self.flip("check", "-c", str(self.path)), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("on web1, a.service is not installed"))

    def test_root_is_warned_of_hazards_and_of_what_the_service_may_not_do(self):
        self.systemd.install("flip.service", User="flip")
        self.systemd.install("a.service", Type="oneshot")
        self.systemd.deny("a.service")
        self.configure("a.service")
        assert_that(self.flip("check", "--json", "-c", str(self.path)), equal_to(0))
        text = self.out.getvalue()
        assert_that(json.loads(text)["units"], equal_to({"db": ["a.service"]}))
        assert_that(text, contains_string("the user flip may not control a.service"))
        assert_that(text, contains_string("does not stay active"))
        assert_that(text, is_not(contains_string("hooks/_units")))
        assert_that(self.systemd.queries.count(("busctl", "flip")), equal_to(1))

    def test_lack_of_the_verb_kill_matters_only_in_an_exclusive_system_without_a_fence(self):
        self.systemd.install("flip.service", User="flip")
        self.systemd.install("a.service", ConsistsOf="part.service")
        self.systemd.deny("kill")
        warning = "may not kill a.service, part.service"
        for settings, is_expected in (
            ({}, False),
            ({"exclusive": True, "fence": "watchdog"}, False),
            ({"exclusive": True}, True),
        ):
            self.configure("a.service", **settings)
            assert_that(self.flip("check", "--json", "-c", str(self.path)), equal_to(0))
            assert_that(warning in self.out.getvalue(), equal_to(is_expected))

    def test_plan_lists_the_units(self):
        self.configure("a.mount", "b.service")
        self.flip("plan", "-c", str(self.path))
        assert_that(self.out.getvalue(), contains_string("units: a.mount, b.service"))

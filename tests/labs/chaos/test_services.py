"""The checker of `make chaos`, on timelines with `flip disable`, a shutdown and `vip_first`."""

from tests.labs.chaos.case import A_ISOLATED, A_OFF, A_RELEASES, B_SERVES, TimelineCase
from tests.labs.chaos.clusters import FENCED_SERVICE, SIP

A_STOPS = f"-a serves R, -a stopping R, {A_RELEASES}"
A_STOPS_BARE = f"+a bare_stop R, -a bare_stop R, {A_STOPS}"
B_STARTS = f"{B_SERVES}, +b serves R"


class ServiceCase(TimelineCase):
    resource = SIP
    cluster = f"{TimelineCase.cluster}, +a serves R"


class DisableTests(ServiceCase):
    def expect_disabled(self, script, *breaches):
        self.expect({9: "+c unwanted R", 10: A_STOPS, 11: "+c disabled R", **script}, *breaches)

    def test_command_succeeds_only_after_vip_and_service_are_gone(self):
        self.expect_disabled({})
        self.expect_disabled({10: A_RELEASES, 11.01: A_STOPS}, "runs while disabled")
        self.expect_disabled({10: "-a serves R", 11.01: A_STOPS}, "runs while disabled")

    def test_nothing_starts_until_enable(self):
        self.expect_disabled({50: B_STARTS, 51: "-c disabled R"}, "runs while disabled")

    def test_enable_succeeds_only_after_the_start(self):
        enable = {50: "-c disabled R", 52: "-c unwanted R"}
        self.expect_disabled({**enable, 51: B_STARTS})
        self.expect_disabled({**enable, 51: B_SERVES, 53: B_STARTS}, "not enabled")

    def test_other_systems_keep_running(self):
        self.expect({9: "+c unwanted other", 10: A_STOPS}, "interrupted", "outage")


class ShutdownTests(ServiceCase):
    resource = FENCED_SERVICE

    def expect_halting(self, script, *breaches):
        halt = {9: "+abc halting, +b leaving, +c leaving", 10: "+a stopping R"}
        self.expect({**halt, **script}, *breaches)

    def test_service_stops_before_the_power_goes(self):
        self.expect_halting({30: A_STOPS, 31: A_OFF})
        self.expect_halting({30: A_OFF, 31: A_STOPS}, "unclean shutdown")

    def test_exit_of_the_voters_justifies_no_reset(self):
        self.expect_halting({20: "+a reset"}, "needless reset")

    def test_stop_is_a_planned_one(self):
        self.expect_halting({30: A_STOPS_BARE}, "stop without VIP")

    def test_service_returns_with_the_hosts(self):
        self.expect_halting({30: A_STOPS, 40: "-abc halting, -b leaving, -c leaving"}, "outage")


class OrderTests(ServiceCase):
    def test_service_finds_its_vip_even_after_a_failure(self):
        self.expect({10: A_OFF, 12: f"{B_STARTS}, +b bare_start R"}, "start without VIP")

    def test_vip_alone_is_no_service(self):
        self.expect({10: A_OFF, 12: B_SERVES}, "outage")
        self.expect({10: "-a serves R", 10.1: "+a serves R"}, "interrupted")

    def test_vip_outlasts_a_planned_stop(self):
        drain = {9: "+a runs 1-drain", 10.1: B_STARTS}
        self.expect({**drain, 10: A_STOPS})
        self.expect({**drain, 10: A_STOPS_BARE}, "stop without VIP")
        self.expect({**drain, 5: "+c down", 10: A_STOPS_BARE}, "stop without VIP")

    def test_vip_goes_first_without_quorum(self):
        stop = {9: "+a runs 1-drain, +a stopping R", 10: A_ISOLATED, 14: B_STARTS, 50: A_STOPS_BARE}
        self.expect({**stop, 17.5: A_RELEASES})
        self.expect({**stop, 17.7: A_RELEASES}, "VIP remains")

    def test_exclusive_services_never_overlap_although_their_vips_do_not(self):
        self.resource = FENCED_SERVICE
        self.expect({10: A_ISOLATED, 14: A_RELEASES, 15: B_STARTS, 15.001: A_STOPS}, "two owners")

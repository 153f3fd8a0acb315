"""Tests for `units`, hooks beside the provider, and `verify` in the form of a check."""

from hamcrest import assert_that, contains_exactly, empty, equal_to, has_properties, starts_with

from flip.cluster.leases.lease import LeaseTerms
from flip.config.resources import changed_slots
from flip.process.programs.call import PROBE, VERIFY_SERVICE
from flip.process.programs.hooks import find_hooks
from tests.unit.config.case import ConfigurationCase

PLACE = "cluster.system.ip"
UNITS = ["srv-db.mount", "postgresql@15-main.service"]


class ServiceCase(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.system = self.systems["ip"] = {
            "type": "failover",
            "provider": "address",
            "config": {"interface": "lo"},
            "data": ["192.168.0.2"],
            "units": list(UNITS),
        }

    def loaded(self):
        return self.load().systems["ip"]

    def hooks(self):
        return find_hooks(self.load(), "/usr/bin:/bin")["ip"]

    def expect(self, *places):
        matchers = (starts_with(f"{PLACE}.{place}: ") for place in places)
        assert_that(self.problems(), contains_exactly(*matchers))


class UnitTests(ServiceCase):
    def test_units_are_the_service_of_the_provider(self):
        for event in ("alive", "down"):
            assert_that(self.hooks()[event], has_properties(provided=True, units=tuple(UNITS)))

    def test_units_need_no_provider(self):
        self.systems["ip"] = {"type": "failover", "data": ["backup"], "units": ["backup.timer"]}
        assert_that(self.hooks()["down"], has_properties(provided=False, units=("backup.timer",)))
        assert_that(self.loaded().check_interval, equal_to(2))

    def test_invalid_names_are_rejected(self):
        for name in ("nginx", "-x.service", "a b.service", "*.service", "a.service\n", "a.slice"):
            self.system["units"] = [name]
            self.expect("units[0]")

    def test_only_templates_can_serve_several_data_points(self):
        self.system["data"].append("192.168.0.3")
        self.expect("units[0]", "units[1]")
        self.system["units"] = ["worker@.service"]
        self.expect()

    def test_vips_of_a_group_share_the_units(self):
        self.system["data"] = [["192.168.0.2", "192.168.0.3"]]
        self.expect()
        del self.system["provider"]
        self.expect("data[0]")

    def test_data_point_without_a_valid_id_is_reported(self):
        for written, place in (([5], "data[0][0]"), ({"members": ["a"]}, "data[0].id")):
            self.systems["ip"] = {"type": "failover", "data": [written], "units": ["a.service"]}
            self.expect(place)

    def test_instance_must_have_a_valid_name(self):
        for datum in ("", "é" * 40):
            self.systems["ip"] = {"type": "shard", "data": [datum], "units": ["w@.service"]}
            self.expect("units[0]")

    def test_two_systems_cannot_share_a_unit(self):
        self.systems["db"] = {
            "type": "shard",
            "data": ["15/main"],
            "units": ["postgresql@.service"],
        }
        self.servers["flip"]["systems"].append("db")
        assert_that(self.problems(), contains_exactly(starts_with("cluster.system.db.units[0]: ")))

    def test_settings_that_contradict_units_are_rejected(self):
        self.system |= {"alive": "true"}
        self.expect("alive")

    def test_file_cannot_name_the_bundled_program(self):
        del self.system["units"]
        self.system |= {"alive": ["_units", "a.service"], "down": ["_units", "a.service"]}
        self.expect("alive", "down")

    def test_units_are_resources_that_move_with_a_new_vip(self):
        before = self.load().systems
        self.system["data"] = ["192.168.0.3"]
        lost, gained = changed_slots(before, self.load().systems)
        shared = {one.resource for one in lost} & {one.resource for one in gained}
        assert_that(len(shared), equal_to(len(UNITS)))

    def test_lease_reserves_time_for_the_stop_and_for_the_kernel(self):
        self.system |= {"exclusive": True, "hook_timeout": 5000}
        assert_that(LeaseTerms.of(self.loaded()).margin, equal_to(5.3))
        self.system["hook_timeout"] = 100
        assert_that(LeaseTerms.of(self.loaded()).margin > 1)
        self.system |= {"hook_timeout": 5000, "lease": 7000}
        self.expect("lease")


class HookTests(ServiceCase):
    def setUp(self):
        super().setUp()
        del self.system["units"]

    def test_hooks_are_the_service_of_the_provider(self):
        self.system |= {"alive": "true", "down": "false", "verify": "test", "hook_timeout": 500}
        hooks = self.hooks()
        found = [hooks["alive"].service, hooks["down"].service, hooks[VERIFY_SERVICE]]
        assert_that([hook.name for hook in found], equal_to(["true", "false", "test"]))
        assert_that(hooks["verify"], has_properties(provided=True, service=None))

    def test_one_hook_requires_the_other(self):
        self.system["alive"] = "true"
        self.expect("down")


class VerifyTests(ServiceCase):
    def test_check_sets_the_interval_and_is_no_health_check(self):
        self.system["verify"] = {"tcp": "127.0.0.1:5432", "interval": 500}
        assert_that(self.loaded(), has_properties(check_interval=0.5, checks=empty()))
        assert_that(self.hooks()[VERIFY_SERVICE], equal_to(PROBE))

    def test_run_check_is_a_program(self):
        self.system["verify"] = {"run": ["true", "x"]}
        assert_that(self.hooks()[VERIFY_SERVICE], has_properties(name="true", arguments=("x",)))

    def test_settings_of_health_checks_are_rejected(self):
        for name, value in (("penalty", 1), ("rise", 2), ("name", "x")):
            self.system["verify"] = {"tcp": "127.0.0.1:5432", name: value}
            self.expect(f"verify.{name}")
        self.system["verify"] = {"link": "eth0"}
        self.expect("verify.link")

    def test_two_intervals_are_rejected(self):
        self.system |= {"verify": {"run": "true", "interval": 500}, "check_interval": 500}
        self.expect("verify.interval")

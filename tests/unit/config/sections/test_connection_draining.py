"""The values of `connection_draining`, and the systems that cannot have it."""

from hamcrest import assert_that, contains_exactly, empty, equal_to, string_contains_in_order

from tests.unit.config.provider_case import PLACE, ProviderCase

SETTING = f"{PLACE}.config.connection_draining"
ROUTE = "203.0.113.0/24 via 192.168.0.254"
ROLE_CHECK = {"http": "http://127.0.0.1/", "role": True}


class DrainingSettingCase(ProviderCase):
    def setUp(self):
        super().setUp()
        self.config |= {"interface": "eth0", "connection_draining": 30_000}

    def assert_error(self, *words):
        assert_that(self.problems(), contains_exactly(string_contains_in_order(*words)))


class ValueTests(DrainingSettingCase):
    def test_milliseconds_become_seconds(self):
        for value, seconds in ((False, 0), (1000, 1), (2500, 2.5), (3_600_000, 3600)):
            self.config["connection_draining"] = value
            assert_that(self.addressing().connection_draining, equal_to(seconds))

    def test_other_values_are_refused(self):
        for value in (True, 0, 30, 999, 3_600_001, "30s", None):
            self.config["connection_draining"] = value
            self.assert_error(SETTING, "false, or a number of milliseconds from 1000 to 3600000")

    def test_server_cannot_override_it(self):
        self.servers["flip1"]["config"] = {"connection_draining": 5000, "routes": [ROUTE]}
        self.assert_error("servers.flip1.config.connection_draining", "the same on all servers")

    def test_data_point_cannot_override_it(self):
        self.system["data"] = [{"id": "192.168.0.1", "config": {"connection_draining": False}}]
        self.assert_error("data[0].config.connection_draining", "in the system's config")

    def test_settings_that_leave_the_service_running_are_allowed(self):
        self.system |= {
            "type": "failover",
            "data": ["192.168.0.1", "a9fe::1"],
            "on_acquire": "true",
            "on_release": "true",
            "keepalived_notify": [{"name": "VI_1", "notify": "true"}],
            "check": ROLE_CHECK | {"role": False},
        }
        self.config |= {"kernel_lease": 3000, "virtual_mac": "00:00:5e:00:01:33", "routes": []}
        assert_that(self.problems(), empty())


class RefusalTests(DrainingSettingCase):
    def assert_refused(self, *words):
        """Assert one error, which turning the setting off removes."""
        self.config["connection_draining"] = 30_000
        self.assert_error(SETTING, *words)
        self.config["connection_draining"] = False
        assert_that(self.problems(), empty())

    def test_exclusive_system_is_refused(self):
        self.system["exclusive"] = True
        self.assert_refused("exclusive system", "two hosts serve", "remove this setting")

    def test_replicate_system_is_refused(self):
        self.system["type"] = "replicate"
        self.assert_refused("replicate system")

    def test_role_check_is_refused(self):
        listed = [{"name": "up", "link": "eth0"}, ROLE_CHECK | {"name": "primary"}]
        for check in (ROLE_CHECK, listed):
            self.system |= {"type": "failover", "check": check}
            self.assert_refused("role check")

    def test_units_are_refused(self):
        self.system |= {"type": "failover", "data": ["192.168.0.1"], "units": ["web.service"]}
        self.assert_refused("units", "the service stops")

    def test_hooks_beside_the_provider_are_refused(self):
        self.system |= {"alive": "true", "down": "true"}
        self.assert_refused("hooks", "the service stops")

    def test_conflicting_settings_are_refused_with_their_place(self):
        self.config["kernel_lease"] = 3000
        conflicts = {
            "wait_for_lease": True,
            "reset_connections": False,
            "routes": [ROUTE],
            "rules": ["to 203.0.113.0/24 table 100"],
        }
        for name, value in conflicts.items():
            self.config[name] = value
            self.assert_refused(f"or remove {PLACE}.config.{name}")
            del self.config[name]

    def test_overrides_of_a_different_server_are_refused(self):
        for name, value in (("routes", [ROUTE]), ("reset_connections", False), ("interface", "lo")):
            self.servers["flip1"] |= {"config": {name: value}, "system_config": {}}
            self.assert_refused('server "flip1"', "not allowed")
            self.servers["flip1"] |= {"config": {}, "system_config": {"ip": {name: value}}}
            self.assert_refused('server "flip1"', "not allowed")

    def test_link_local_vips_are_refused_once(self):
        for vip in ("FE80::1/64", "169.254.0.1"):
            self.system["data"] = [["192.168.0.1", vip], "fe80::2"]
            self.assert_refused("link-local", vip, "a separate system")

    def test_ipv6_vip_is_refused_if_it_can_be_a_source_address(self):
        for point in ("2001:db8::1/64", {"id": "2001:db8::1", "config": {"prefix": 64}}):
            self.system["data"] = [point]
            self.assert_refused("2001:db8::1", "prefix length is 128")
        self.system["data"] = ["2001:db8::1/128", "2001:db8::2", "192.168.0.1/24"]
        assert_that(self.problems(), empty())

    def test_loopback_interface_is_refused_only_if_a_vip_is_on_it(self):
        self.system["data"] = [{"id": "192.168.0.1", "config": {"interface": "lo"}}]
        self.assert_refused('"192.168.0.1" on lo')
        self.system["data"][0]["config"]["interface"] = "eth0"
        self.config |= {"interface": "lo", "connection_draining": 30_000}
        assert_that(self.problems(), empty())

    def test_default_of_the_cluster_can_be_turned_off_for_one_system(self):
        del self.config["connection_draining"]
        self.description["cluster"]["config"] = {"connection_draining": 30_000}
        self.system["exclusive"] = True
        self.assert_error("cluster.config.connection_draining", f"set {SETTING} to false")
        self.config["connection_draining"] = False
        assert_that(self.problems(), empty())

    def test_all_reasons_are_reported_at_once(self):
        self.system |= {"exclusive": True, "data": ["169.254.0.1"]}
        self.config["reset_connections"] = False
        assert_that(len(self.problems()), equal_to(3))

    def test_invalid_vip_is_the_only_error(self):
        self.system["data"] = ["web"]
        self.assert_error("data[0]", "expected an IPv4 or IPv6 address")

"""Tests for the warnings about ineffective settings and durations in seconds."""

import copy

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.config.validation import parameter_warnings
from tests.unit.config.case import ConfigurationCase

BASE = {"type": "failover", "data": ["192.168.0.1"]}
IP_UP = BASE | {"alive": "ip_up", "down": "ip_down"}
HOOKS = BASE | {"alive": "start", "down": "stop"}
VIPS = BASE | {"provider": "address"}
UNITS = BASE | {"units": ["db.service"]}
HTTP = {"http": "http://127.0.0.1/"}


class WarningCase(ConfigurationCase):
    def expect(self, places, system, **settings):
        """Assert the places of all warnings, separated by spaces; a system's are relative to it."""
        self.systems["ip"] = copy.deepcopy(system | settings)
        warnings = self.load().warnings
        found = [warning.place.removeprefix("cluster.system.ip.") for warning in warnings]
        assert_that(found, equal_to(places.split()), f"{settings}: {warnings}")

    def assert_says(self, text):
        assert_that(" ".join(self.warnings()), contains_string(text))


class ParameterTests(WarningCase):
    def test_every_distinct_name_is_a_setting(self):
        names = parameter_warnings.DISTINCT_NAMES | parameter_warnings.DISTINCT_WITH_VALUE
        settings = {*parameter_warnings.ADDRESS_SETTINGS, *parameter_warnings.OTHER_SETTINGS}
        assert_that(names - settings, empty())

    def test_setting_of_a_system_warns_in_every_layer_also_of_other_servers(self):
        config = {"failback": "manual"}
        self.description["cluster"]["config"] = config
        self.servers["flip1"] |= {"config": config, "system_config": {"ip": config}}
        places = (
            "cluster.config.failback config.failback data[0].config.failback"
            " servers.flip1.config.failback servers.flip1.system_config.ip.failback"
        )
        self.expect(places, HOOKS, config=config, data=[{"id": "a", "config": config}])
        self.assert_says('move it into the system, beside "type"')

    def test_common_names_warn_only_if_no_program_can_read_them(self):
        config = {"port": 80, "prefix": 24, "interface": "lo", "comment": "text"}
        for system in (IP_UP, UNITS):
            self.expect("config.port config.prefix", system, config=config)
        self.expect("", HOOKS, config=config)
        self.expect("", UNITS, config=config, on_acquire="tell")
        self.expect("", UNITS, config=config, check={"run": "test"})

    def test_ambiguous_name_warns_only_with_a_value_of_the_setting(self):
        self.expect("config.check config.lease", HOOKS, config={"check": HTTP, "lease": 9000})
        self.expect("", HOOKS, config={"check": True, "lease": "1h", "type": "ext4"})

    def test_kernel_lease_requires_the_provider(self):
        for system in (IP_UP, HOOKS, UNITS):
            self.expect("config.kernel_lease", system, config={"kernel_lease": 3000})
            self.assert_says('"provider": "address"')
            self.expect("", system, config={"kernel_lease": False})
        self.expect("", VIPS, config={"kernel_lease": 3000})

    def test_connection_draining_requires_the_provider(self):
        for system in (IP_UP, HOOKS, UNITS):
            self.expect("config.connection_draining", system, config={"connection_draining": "1m"})
            self.assert_says('"provider": "address"')
        self.expect("", VIPS, config={"connection_draining": 30_000})

    def test_default_that_one_system_uses_warns_only_if_other_vips_lack_it(self):
        self.description["cluster"]["config"] = {"kernel_lease": 3000}
        self.systems["web"] = VIPS | {"data": ["192.168.0.9"]}
        for id in ("flip", "flip1"):
            self.servers[id]["systems"].append("web")
        self.expect("", HOOKS)
        self.expect("cluster.config.kernel_lease", IP_UP)
        self.expect("", IP_UP, config={"kernel_lease": False})

    def test_misspelled_default_of_the_provider_warns(self):
        self.description["cluster"]["config"] = {"kernel-lease": 3000}
        self.expect("", HOOKS)
        self.expect("cluster.config.kernel-lease", VIPS)
        self.assert_says('did you mean "kernel_lease"')

    def test_misspelled_safety_setting_in_a_config_warns(self):
        self.description["cluster"]["config"] = {"exclusiv": True}
        self.expect("cluster.config.exclusiv", HOOKS)

    def test_settings_that_the_provider_ignores_warn(self):
        del self.servers["flip1"]["priority"]
        config = {"peer_probes": True, "label": "a", "kernel_lease": 3000}
        self.expect("", VIPS, config=config)
        self.expect("config.peer_probes", VIPS, config=config, type="replicate")
        self.expect("config.label", VIPS, config=config, data=["2001:db8::1"])


class EffectTests(WarningCase):
    def test_watchdog_device_requires_a_fence(self):
        self.description["watchdog_device"] = "/dev/watchdog1"
        self.expect("watchdog_device", HOOKS, exclusive=True)
        self.expect("", HOOKS, exclusive=True, fence="watchdog")

    def test_vip_first_requires_vips_and_a_service(self):
        self.expect("vip_first", HOOKS, vip_first=True)
        self.expect("vip_first", VIPS, vip_first=True)
        self.expect("", VIPS, vip_first=True, units=["sip@.service"])

    def test_join_file_may_have_a_watchdog_device(self):
        self.description["watchdog_device"] = "/dev/watchdog1"
        del self.description["cluster"]
        for server in self.servers.values():
            server.pop("systems", None)
        assert_that(self.warnings(), empty())

    def test_release_on_isolation_requires_a_quorum_that_can_be_lost(self):
        self.expect("", HOOKS, on_isolation="release")
        self.description["quorum"] = 1
        self.expect("on_isolation", HOOKS, on_isolation="release")

    def test_exclusive_system_always_removes_on_start(self):
        self.expect("", HOOKS, remove_on_start=False)
        self.expect("remove_on_start", HOOKS, remove_on_start=False, exclusive=True)
        self.expect("", BASE, units=["job@.service"], remove_on_start=False, exclusive=True)

    def test_all_unfit_requires_a_way_to_become_unhealthy(self):
        self.expect("all_unfit", HOOKS, all_unfit="release")
        self.expect("all_unfit", HOOKS, all_unfit="release", check=HTTP | {"penalty": 1})
        self.expect("", HOOKS, all_unfit="release", check=HTTP)
        self.expect("", VIPS, all_unfit="release")

    def test_hook_timeout_does_not_limit_units(self):
        self.expect("hook_timeout", UNITS, hook_timeout=5000)
        self.expect("", UNITS, hook_timeout=5000, exclusive=True)
        self.expect("", UNITS, hook_timeout=5000, verify="test")

    def test_notify_scripts_run_only_on_servers_of_the_system(self):
        entry = {"name": "V", "notify": "tell", "servers": ["flip", "flip2"]}
        self.expect("keepalived_notify[0].servers", VIPS, keepalived_notify=[entry])

    def test_weight_requires_a_shard_system(self):
        self.servers["flip"]["weight"] = 2
        self.expect("servers.flip.weight", HOOKS)
        self.expect("", HOOKS, type="shard")

    def test_arbiter_has_no_use_for_a_priority_or_config(self):
        self.servers["flip2"] |= {"priority": 1, "config": {"exclusive": True}}
        self.expect("servers.flip2.priority servers.flip2.config", HOOKS)


class DurationTests(WarningCase):
    def test_each_duration_warns_in_seconds_but_not_in_milliseconds(self):
        for place, settings in (
            ("delay", lambda unit: {"delay": 5 * unit}),
            ("hook_timeout", lambda unit: {"hook_timeout": 30 * unit, "provider": "address"}),
            ("hook_timeout", lambda unit: {"hook_timeout": 120 * unit}),
            ("retry_after", lambda unit: {"retry_after": 600 * unit}),
            ("failback.after", lambda unit: {"failback": {"after": 30 * unit}}),
            ("failback.after", lambda unit: {"failback": {"after": 300 * unit}}),
            ("failback.after", lambda unit: {"failback": {"after": 3600 * unit}}),
            ("check_interval", lambda unit: {"check_interval": 300 * unit, "verify": "test"}),
            ("check.timeout", lambda unit: {"check": HTTP | {"timeout": 10 * unit}}),
            ("verify.timeout", lambda unit: {"verify": HTTP | {"timeout": 60 * unit}}),
            ("check.rise_after", lambda unit: {"check": {"link": "lo", "rise_after": 5 * unit}}),
            ("check.fall_after", lambda unit: {"check": {"link": "lo", "fall_after": 2 * unit}}),
        ):
            self.expect(place, HOOKS, **settings(1))
            self.expect("", HOOKS, **settings(1000))

    def test_remedy_gives_the_milliseconds(self):
        self.description["gossip_interval"] = 10
        self.expect("gossip_interval hook_timeout", HOOKS, hook_timeout=30, exclusive=True)
        self.assert_says("for 10 s, write 10000")
        self.assert_says("for 30 s, raise hook_timeout to 30000 and lease to 63000")

    def test_short_durations_that_may_be_meant_pass(self):
        self.expect("", HOOKS, delay=0, retry_after=0, failback={"after": 500})
        self.expect("", HOOKS, exclusive=True, hook_timeout=300, failback="manual")
        self.expect("", HOOKS, verify=HTTP | {"interval": 300, "timeout": 300})

"""The settings that nodes of an earlier release do not support."""

import copy

from hamcrest import assert_that, empty, equal_to, has_item

from flip.config.changes.additions import Generation, additions, introduced
from tests.config.case import ConfigurationCase

VIP = "192.168.0.1"
HOOKS = {"alive": "ip_up", "down": "ip_down", "type": "failover", "data": [VIP]}
PROVIDER = {"provider": "address", "type": "failover", "config": {"interface": "lo"}, "data": [VIP]}
URL = {"http": "https://127.0.0.1/"}
SCRIPT = {"name": "V", "notify_master": ["true"]}
MAC = {"virtual_mac": "00:00:5e:00:01:33"}


def provider(**config):
    return PROVIDER | {"config": PROVIDER["config"] | config}


OLD = (
    HOOKS | {"check": {"run": "true", "rise": 1}, "config": MAC | {"routes": 1}},
    provider(routes=[f"default via 192.168.0.9 src {VIP} table 7"], rules=[f"from {VIP} table 7"]),
    PROVIDER | {"config": {}, "data": [{"id": VIP, "config": {"interface": "lo"}}]},
)
NEW = (  # the location within the system, and the system
    *((name, HOOKS | {name: ["true"]}) for name in ("alive", "down", "verify", "notify")),
    ("on_acquire", HOOKS | {"on_acquire": "true"}),
    ("keepalived_notify", PROVIDER | {"keepalived_notify": [SCRIPT]}),
    ("order", HOOKS | {"order": ["flip"]}),
    ("check", HOOKS | {"check": [URL | {"name": "web"}]}),
    ("check.run", HOOKS | {"check": {"run": ["true"]}}),
    ("check.link", HOOKS | {"check": {"link": "lo"}}),
    ("check.penalty", HOOKS | {"check": URL | {"penalty": 1}}),
    ("check.verify", HOOKS | {"check": URL | {"verify": False}}),
    ("config.interface", PROVIDER | {"config": {}}),
    ("config.label", provider(label=False)),
    ("data[0].config.label", PROVIDER | {"data": [{"id": VIP, "config": {"label": False}}]}),
    ("config.virtual_mac", provider(**MAC)),
    ("data[0].config.virtual_mac", PROVIDER | {"data": [{"id": VIP, "config": MAC}]}),
    ("config.routes[0]", provider(routes=["blackhole 10.0.0.0/8"])),
    ("config.routes[0]", provider(routes=["10.0.0.0/8 src 192.168.0.7"])),
    ("config.rules[0]", provider(rules=["from 10.0.0.0/8 fwmark 1 table 7"])),
)
LATEST = (
    ("units", PROVIDER | {"units": ["a.service"]}),
    ("fence", HOOKS | {"exclusive": True, "fence": "watchdog"}),
    ("verify", HOOKS | {"verify": {"tcp": "127.0.0.1:80"}}),
    ("verify", PROVIDER | {"alive": "true", "down": "true", "verify": "true"}),
    ("alive", PROVIDER | {"alive": "true", "down": "true"}),
    ("down", PROVIDER | {"alive": "true", "down": "true"}),
    ("check.role", HOOKS | {"check": URL | {"role": True}}),
    ("check[0].role", HOOKS | {"check": [URL | {"name": "primary", "role": True}]}),
    ("config.unwatched_links", provider(unwatched_links=["eth1"])),
    ("check.fall_after", HOOKS | {"check": {"link": "lo", "fall_after": 500}}),
    ("check.rise_after", HOOKS | {"check": {"link": "lo", "rise_after": 500}}),
    ("check.rise_on_start", HOOKS | {"check": URL | {"rise_on_start": True}}),
    ("check.user", HOOKS | {"check": {"run": "true", "user": "root"}}),
    ("check[0].user", HOOKS | {"check": [{"name": "web", "run": "true", "user": "root"}]}),
    ("keepalived_notify[0].user", PROVIDER | {"keepalived_notify": [SCRIPT | {"user": "root"}]}),
    ("config.peer_probes", provider(peer_probes=False)),
    ("config.label", provider(label=False)),
)


class AdditionTests(ConfigurationCase):
    def places(self):
        assert_that(self.problems(), empty())
        return [*map(str, additions(self.description))]

    def test_released_settings_are_not_additions(self):
        for system in OLD:
            self.systems["ip"] = system
            assert_that(self.places(), empty())

    def test_new_settings_are_reported_with_their_location(self):
        for place, system in NEW:
            self.systems["ip"] = system
            assert_that(self.places(), equal_to([f"cluster.system.ip.{place}"]))

    def test_each_setting_needs_the_generation_that_introduced_it(self):
        def latest(system):
            self.systems["ip"] = system
            found = additions(self.description)
            return [str(one) for one in found if one.since is Generation.SERVICES]

        for place, system in LATEST:
            assert_that(latest(system), has_item(f"cluster.system.ip.{place}"))
        for place, system in NEW:
            assert_that(bool(latest(system)), equal_to("label" in place), place)

    def test_additions_outside_a_system_are_reported(self):
        self.systems["ip"] = PROVIDER
        self.description["cluster"]["config"] = MAC
        self.servers["flip"] |= {"config": {}, "system_config": {}}
        assert_that(
            self.places(),
            equal_to(
                ["servers.flip.config", "servers.flip.system_config", "cluster.config.virtual_mac"]
            ),
        )

    def test_setting_in_use_is_not_introduced_when_its_data_point_moves(self):
        self.systems["ip"] = PROVIDER | {"data": [{"id": VIP, "config": MAC}]}
        after = copy.deepcopy(self.description)
        after["cluster"]["system"]["ip"]["data"].insert(0, "192.168.0.2")
        assert_that(introduced(self.description, after), empty())

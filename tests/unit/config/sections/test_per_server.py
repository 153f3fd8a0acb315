"""A server's `config` overrides, and a system's `order`."""

import copy

from hamcrest import assert_that, contains_exactly, contains_string, empty, equal_to, not_

from flip.allocation import plan
from flip.config.build import seen_by
from flip.config.changes.merge import merge
from flip.config.changes.rules import changes
from tests.unit.config.case import ConfigurationCase


class OverrideTests(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.system = self.systems["ip"]
        self.system["data"] = ["plain", {"id": "own", "config": dict.fromkeys("e", 5)}]
        self.description["cluster"]["config"] = dict.fromkeys("abcde", 1)
        self.system["config"] = dict.fromkeys("bcde", 2)
        self.servers["flip1"]["config"] = dict.fromkeys("cde", 3)
        self.servers["flip1"]["system_config"] = {"ip": dict.fromkeys("de", 4)}

    def test_more_specific_config_takes_precedence(self):
        """Each node gets its own overrides, and can derive those of its peers."""
        for id, expected in (("flip", (1, 2, 2, 2, 5)), ("flip1", (1, 2, 3, 4, 5))):
            config = self.load(id).systems["ip"].points["own"].config
            assert_that(config, equal_to(dict(zip("abcde", expected, strict=True))))
            assert_that(self.load("flip2").config_on(id, "ip", "own"), equal_to(config))
        assert_that(self.load("flip1").systems["ip"].points["plain"].config["e"], equal_to(4))

    def test_overrides_give_all_nodes_the_same_digest(self):
        assert_that(self.load("flip1").digest, equal_to(self.load("flip").digest))

    def test_every_node_describes_a_changed_override_alike(self):
        before = {id: self.load(id) for id in self.servers}
        self.servers["flip1"]["config"]["c"] = 0
        for id, config in before.items():
            assert_that(
                changes(config, self.load(id)),
                equal_to(["servers.flip1.config.c: changed (value hidden)"]),
            )

    def test_overrides_are_merged_key_by_key(self):
        """A conflict does not show the secret of a URL."""
        ours, theirs = copy.deepcopy(self.description), copy.deepcopy(self.description)
        ours["servers"]["flip1"]["config"] |= {"c": 0, "url": "http://one/secret"}
        theirs["servers"]["flip1"]["config"] |= {"d": 0, "url": "http://two/secret"}
        merged = merge(self.description, ours, theirs)
        config = merged.file["servers"]["flip1"]["config"]
        assert_that((config["c"], config["d"]), equal_to((0, 0)))
        (conflict,) = map(str, merged.conflicts)
        assert_that(conflict, contains_string("servers.flip1.config.url"))
        assert_that(conflict, not_(contains_string("secret")))

    def test_override_for_an_unknown_or_unlisted_system_is_rejected(self):
        self.servers["flip1"]["system_config"] = {"ipp": {}}
        self.servers["flip2"]["system_config"] = {"ip": {}}
        assert_that(
            self.problems(),
            contains_exactly(
                contains_string('servers.flip1.system_config.ipp: unknown system "ipp"'),
                contains_string('servers.flip2.system_config.ip: server "flip2" does not list'),
            ),
        )

    def test_size_limit_applies_to_the_merged_config_of_peers_too(self):
        self.system["config"]["x"] = self.servers["flip1"]["config"]["y"] = "." * 60_000
        assert_that(self.problems()[0], contains_string('the overrides of server "flip1"'))


class ProviderOverrideTests(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.system = self.systems["ip"]
        del self.system["alive"], self.system["down"]
        self.system |= {"provider": "address", "config": {"interface": "lo"}}
        self.server = self.servers["flip1"]

    def test_routes_use_the_overridden_interface(self):
        """This also holds in a configuration derived from a peer's."""
        self.system["config"]["routes"] = ["default via 192.168.0.254"]
        self.system["data"].append({"id": "192.168.0.3", "config": {"label": "x"}})
        self.server["config"] = {"interface": "ens3"}
        own = self.load("flip1").systems
        assert_that(own["ip"].addressing.routes_and_rules[0].words["dev"], equal_to("ens3"))
        assert_that(seen_by(self.load("flip"), "flip1").systems, equal_to(own))

    def test_cluster_wide_settings_cannot_be_overridden(self):
        uniform = {"kernel_lease": 3000, "wait_for_lease": False, "virtual_mac": False}
        for key, value in uniform.items():
            self.server["config"] = {key: value}
            message = f"servers.flip1.config.{key}: must be the same on all servers"
            assert_that(self.problems(), contains_exactly(contains_string(message)))

    def test_invalid_overrides_are_reported_where_they_are_written(self):
        self.server["system_config"] = {"ip": {"interface": 3, "colour": 1}}
        assert_that(
            self.problems(),
            contains_exactly(
                contains_string("servers.flip1.system_config.ip.interface: expected an interface"),
                contains_string("servers.flip1.system_config.ip.colour: unknown setting"),
            ),
        )

    def test_invalid_combination_names_the_overriding_server(self):
        self.system["config"]["label"] = "frontend"
        self.server["config"] = {"interface": "enp10s0f1"}
        message = 'label: with the overrides of server "flip1": "enp10s0f1:frontend" is 18 bytes'
        assert_that(self.problems(), contains_exactly(contains_string(message)))

    def test_misspelled_provider_setting_is_rejected_but_other_keys_are_not(self):
        self.server["config"] = {"datacenter": "x"}
        assert_that(self.problems(), empty())
        self.server["config"] = {"interfce": "ens3"}
        assert_that(self.problems(), contains_exactly(contains_string('"interface"')))

    def test_missing_interface_warning_points_to_the_override(self):
        self.servers["flip"]["config"] = {"interface": "absent0"}
        assert_that(self.warnings()[0], contains_string("servers.flip.config.interface: "))


class OrderTests(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.system = self.systems["ip"]
        self.servers["flip2"]["systems"] = ["ip"]

    def test_listed_servers_come_first_and_the_rest_follow_by_priority(self):
        before = self.load()
        self.system |= {"order": ["flip2"]}
        config = self.load()
        assert_that(config.servers_of("ip"), equal_to(("flip2", "flip1", "flip")))
        assert_that(config.digest, not_(equal_to(before.digest)))
        expected = {"flip2": ["192.168.0.2"], "flip1": ["192.168.0.1"], "flip": []}
        assert_that(plan(config)["ip"], equal_to(expected))

    def test_invalid_order_is_rejected(self):
        self.servers["flip2"]["systems"] = []
        for settings, message in (
            ({"order": ["flip3"]}, 'order[0]: unknown server "flip3"'),
            ({"order": ["flip", "flip2"]}, 'order[1]: server "flip2" does not list the system'),
            ({"order": ["flip", "flip"]}, 'order[1]: "flip" is already listed'),
            ({"order": []}, "order: expected a non-empty list"),
            ({"order": ["flip"], "type": "replicate"}, "order: has no effect"),
        ):
            self.system |= settings
            assert_that(self.problems(), contains_exactly(contains_string(message)))

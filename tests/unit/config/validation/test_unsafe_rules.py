"""Tests for `flip.config.validation.unsafe_rules`."""

from hamcrest import assert_that, contains_string, empty, equal_to

from tests.unit.config.case import ConfigurationCase


class RuleCase(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.system = self.systems["ip"]

    def found(self):
        return [f"{setup.system}/{setup.kind}" for setup in self.load().unsafe]


class ServerAddressTests(RuleCase):
    def setUp(self):
        super().setUp()
        self.servers["flip1"]["ip"] = "127.0.0.9"

    def test_vip_in_any_spelling_is_unsafe_and_draws_no_warning_besides(self):
        for vip in ("127.0.0.9", "127.0.0.9/8", "::ffff:127.0.0.9", ["127.0.0.8", "127.0.0.9"]):
            self.system["data"] = [vip]
            assert_that(self.found(), equal_to(["ip/vip-of-a-server"]), vip)
            assert_that(self.warnings(), empty())

    def test_provider_counts_like_the_bundled_hook(self):
        self.systems["ip"] = {"type": "failover", "provider": "address", "data": ["127.0.0.9"]}
        assert_that(self.found(), equal_to(["ip/vip-of-a-server"]))

    def test_other_hooks_may_use_the_address(self):
        self.system |= {"alive": "watch", "down": "unwatch", "data": ["127.0.0.9"]}
        assert_that(self.found(), empty())


class SharedVipTests(RuleCase):
    both = ("ip/vip-in-two-systems", "more/vip-in-two-systems")

    def share(self, first, second, **settings):
        self.system["data"] = [first]
        self.systems["more"] = self.system | {"data": [second], **settings}
        self.servers["flip"]["systems"] = self.servers["flip1"]["systems"] = ["ip", "more"]
        return tuple(self.found())

    def test_any_spelling_counts_and_draws_no_warning_besides(self):
        for first, second in (
            ("192.0.2.10", "192.0.2.10"),
            ("192.0.2.10/25", "192.0.2.10/255.255.255.0"),
            ("192.0.2.10", "::ffff:192.0.2.10"),
            ("2001:db8::10", "2001:DB8:0::10/64"),
            ("192.0.2.10", ["x", "192.0.2.10"]),
            ("fe80::1", {"id": "x", "members": ["FE80::1/64"]}),
        ):
            assert_that(self.share(first, second), equal_to(self.both), second)
            assert_that(self.warnings(), empty())

    def test_replicated_system_may_share_a_vip(self):
        assert_that(self.share("192.0.2.10", "192.0.2.10", type="replicate"), empty())

    def test_names_and_link_local_addresses_of_different_links_may_repeat(self):
        assert_that(self.share("job", "job"), empty())
        for vip in ("fe80::1", "169.254.0.1"):
            assert_that(self.share(vip, vip, config={"interface": "lo"}), empty())

    def test_one_of_the_two_systems_can_accept_it(self):
        accepted = ["vip-in-two-systems"]
        assert_that(self.share("192.0.2.10", "192.0.2.10", accept_unsafe=accepted), empty())


class SafeguardTests(RuleCase):
    def test_every_layer_counts_also_of_other_servers(self):
        config = {"exclusive": True}
        for section, name, value in (
            (self.description["cluster"], "config", config),
            (self.system, "config", config),
            (self.system, "data", [{"id": "a", "config": config}]),
            (self.servers["flip1"], "config", config),
            (self.servers["flip1"], "system_config", {"ip": config}),
        ):
            former = dict(section)
            section[name] = value
            assert_that(self.found(), equal_to(["ip/safeguard-in-config"]), name)
            assert_that(self.warnings(), empty())
            section.clear()
            section.update(former)

    def test_fence_counts_in_an_exclusive_system(self):
        self.system |= {"exclusive": True, "config": {"fence": "watchdog"}}
        (setup,) = self.load().unsafe
        assert_that(setup.text, contains_string('move "fence" into the system'))

    def test_setting_that_would_change_nothing_is_only_a_warning(self):
        for settings in (
            {"config": {"exclusive": False}},
            {"config": {"exclusive": True}, "exclusive": True},
            {"config": {"exclusive": True}, "type": "replicate"},
        ):
            self.systems["ip"] = self.system | settings
            assert_that(self.found(), empty())
            assert_that(" ".join(self.warnings()), contains_string("has no effect inside"))


class CheckTests(RuleCase):
    def test_check_of_one_server_or_the_vip_counts_unless_it_has_a_penalty(self):
        for number, server in enumerate(self.servers.values(), 1):
            server["ip"] = f"192.0.2.{number}"
        for check, count in (
            ({"http": "http://192.0.2.2/"}, 1),
            ({"http": "http://flip1/"}, 1),
            ({"http": "http://192.168.0.1/"}, 1),
            ({"http": "http://flip1/", "penalty": 1}, 0),
            ({"http": "http://192.168.0.1/", "penalty": 1}, 0),
            ({"http": "http://127.0.0.1/"}, 0),
            ({"http": "http://database/"}, 0),
        ):
            self.system["check"] = check
            assert_that(self.found(), equal_to(["ip/check-of-one-server"] * count), check)

    def test_node_that_has_the_vip_may_test_it(self):
        check = {"http": "http://192.168.0.1/"}
        for settings in ({"verify": check}, {"check": check, "type": "replicate"}):
            self.systems["ip"] = self.system | settings
            assert_that(self.found(), empty())


class QuorumTests(RuleCase):
    def resize(self, count, quorum):
        arbiters = {f"a{n}": {"ip": "127.0.0.1", "port": 2300 + n} for n in range(count - 2)}
        pair = {id: self.servers[id] for id in ("flip", "flip1")}
        self.description |= {"servers": pair | arbiters, "quorum": quorum}
        return self.found()

    def test_minority_counts_from_three_servers_on(self):
        sizes = [(count, quorum) for count in range(2, 6) for quorum in range(1, count + 1)]
        unsafe = [size for size in sizes if self.resize(*size) == ["/minority-quorum"]]
        assert_that(unsafe, equal_to([(3, 1), (4, 1), (4, 2), (5, 1), (5, 2)]))

    def test_accepted_minority_draws_no_warning_either(self):
        self.description["cluster"]["accept_unsafe"] = ["minority-quorum"]
        assert_that((self.resize(5, 2), self.warnings()), equal_to(([], [])))


class WitnessTests(RuleCase):
    def resize(self, count, **settings):
        self.description.pop("quorum", None)
        self.description |= {"witness": {"ping": ["10.0.0.254"]}, **settings}
        arbiters = {f"a{n}": {"ip": "127.0.0.1", "port": 2300 + n} for n in range(count - 2)}
        pair = {id: self.servers[id] for id in ("flip", "flip1")}
        self.description["servers"] = pair | arbiters
        return self.found()

    def test_even_number_above_two_counts_if_the_witness_can_break_a_tie(self):
        assert_that([count for count in range(2, 8) if self.resize(count)], equal_to([4, 6]))
        assert_that(self.resize(4, quorum=4), empty())

    def test_only_the_cluster_can_accept_it(self):
        self.description["cluster"]["accept_unsafe"] = ["witness-for-both-halves"]
        assert_that(self.resize(4), empty())
        self.system["accept_unsafe"] = ["witness-for-both-halves"]
        assert_that(len(self.problems()), equal_to(1))

    def test_cluster_can_accept_neither_a_weak_key_nor_the_kinds_of_systems(self):
        for kind in ("weak-key", "unfenced-disk"):
            self.description["cluster"]["accept_unsafe"] = [kind]
            assert_that(len(self.problems()), equal_to(1))

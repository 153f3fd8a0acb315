"""The spellings of routes and rules, and which of them older nodes understand."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.sections.route_syntax import READERS, ROUTE, RULE, unsupported
from flip.config.sections.routes import outliving
from tests.unit.config.provider_case import RouteCase

VALUES = "default default6 all inet inet6 lock type 0 7 0x 1/0 / 10.0.0.1 10.0.0.0/8 ::/0 ::1 ² a"


class SyntaxTests(SynchronousTestCase):
    def test_keywords_are_parsed_into_values(self):
        for setting, text, expected in (
            ("routes", "blackhole fd09::/64", {"kind": "blackhole", "dev": None, "metric": 1}),
            ("routes", "default scope site", {"scope": 200}),
            ("routes", "default mtu lock 1400", {"mtu": 1400, "mtu_locked": True}),
            ("routes", "default table 2nd", {"table": "2nd"}),
            ("rules", "fwmark 0x10 table 1", {"fwmark": 16, "fwmask": 0xFFFFFFFF}),
            ("rules", "fwmark 0/255 table 1", {"fwmark": 0, "fwmask": 255, "from": "0.0.0.0/0"}),
            ("rules", "inet6 iif a oif b prohibit", {"from": "::/0", "iif": "a", "table": 0}),
        ):
            assert_that(READERS[setting](text), has_entries(expected), text)

    def test_synonyms_parse_like_the_canonical_form(self):
        for setting, text, plain in (
            ("routes", "to blackhole 10.0.0.0/8", "blackhole 10.0.0.0/8"),
            ("routes", "unicast any oif a priority 0x10", "0.0.0.0/0 dev a metric 16"),
            ("routes", "default6 preference 010 table local", "::/0 metric 10 table 255"),
            ("routes", "inet6 default via inet6 fe80::1", "::/0 via fe80::1"),
            ("rules", "from all dev a order 5 lookup default", "iif a priority 5 table 253"),
            ("rules", "from default6 type unreachable", "from ::/0 unreachable"),
        ):
            assert_that(READERS[setting](text), equal_to(READERS[setting](plain)), text)

    def test_unsupported_input_is_explained(self):
        assert_that(unsupported("routes", "prohibit default"), none())
        for setting, text, reason in (
            ("routes", "blackhole default dev a", "blackhole discards packets, so dev has no"),
            ("routes", "blackhole prohibit default", "type is specified twice"),
            ("routes", "default via 10.0.0.1 scope link", "scope link cannot have a gateway"),
            ("routes", "default scope lnk", 'unknown scope "lnk"; did you mean "link"'),
            ("routes", "default mtu 65521", "from 68 to 65520 after mtu"),
            ("routes", "default mtu lock", "mtu requires a value"),
            ("routes", "default6 pref high", 'unknown keyword "pref"'),
            ("routes", "10.0.0.0/8 via inet6 fe80::1", "cannot be mixed"),
            ("rules", "inet6 from 10.0.0.1 table 1", "cannot be mixed"),
            ("rules", "fwmark 0 table 1", "write fwmark 0/0xffffffff"),
            ("rules", "fwmark 1/0 table 1", 'from 1 to 4294967295 after fwmark 1/, not "0"'),
            ("rules", "iif a table 1 blackhole", "so table has no effect"),
            ("rules", "iif a type nat", 'unknown type "nat"'),
            ("rules", "not iif a table 1", 'unknown keyword "not"'),
        ):
            assert_that(unsupported(setting, text), contains_string(reason), text)

    @given(st.lists(st.sampled_from([*ROUTE, *RULE, *VALUES.split()]), max_size=7))
    def test_arbitrary_words_never_raise(self, words):
        for setting in READERS:
            unsupported(setting, " ".join(words))


class HostSourceTests(RouteCase):
    def test_route_with_a_host_source_follows_all_vips(self):
        """The route belongs to no single VIP, and its source does not expire with a lease."""
        self.config["rules"] = ["fwmark 1 table 1"]
        self.config["routes"] = ["default src 192.0.2.2 table 1"]
        route, rule = entries = self.addressing().routes_and_rules
        assert_that(route.addresses, equal_to(rule.addresses))
        assert_that([*outliving(entries)], empty())

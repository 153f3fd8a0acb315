"""Tests for `flip.config.sections.exclusive`: the settings of exclusive systems."""

from __future__ import annotations

from hamcrest import assert_that, close_to, contains_inanyorder, empty, equal_to
from hypothesis import given
from hypothesis import strategies as st

from flip.config.declarations import MAX_VOTERS
from flip.config.sections.exclusive import MAX_DATUM, hook_timeout, lease, shortest_lease
from tests.support.matchers import has_item
from tests.unit.config.case import ConfigurationCase


class ExclusiveCase(ConfigurationCase):
    """The valid configuration, with an exclusive system."""

    def setUp(self) -> None:
        super().setUp()
        self.ip = self.systems["ip"]
        self.ip["exclusive"] = True

    def add_servers(self, count: int) -> None:
        """Add servers until there are `count`."""
        for number in range(len(self.servers), count):
            self.servers[f"more{number}"] = {"ip": "127.0.0.1", "port": 3000 + number}
        del self.description["quorum"]


class DefaultTests(ExclusiveCase):
    """Default values."""

    def test_omitted_settings_get_their_defaults(self) -> None:
        """Hooks get 1 s, the lease is 5 s, all servers vote, and an isolated node releases."""
        system = self.load().systems["ip"]
        assert_that(system.exclusive, equal_to(True))
        assert_that([system.hook_timeout, system.lease], equal_to([1.0, 5.0]))
        assert_that(system.voters, equal_to(("flip", "flip1", "flip2")))
        assert_that(system.on_isolation, equal_to("release"))

    def test_non_exclusive_system_has_no_lease_or_voters(self) -> None:
        self.ip["exclusive"] = False
        system = self.load().systems["ip"]
        assert_that([system.exclusive, system.lease, system.voters], equal_to([False, 0.0, ()]))
        assert_that([system.hook_timeout, system.on_isolation], equal_to([10.0, "hold"]))

    def test_explicit_settings_override_the_defaults(self) -> None:
        self.ip |= {
            "lease": 9000,
            "hook_timeout": 2000,
            "voters": ["flip2", "flip"],
            "on_isolation": "release",
        }
        system = self.load().systems["ip"]
        assert_that([system.lease, system.hook_timeout], equal_to([9.0, 2.0]))
        assert_that(system.voters, equal_to(("flip", "flip2")))

    @given(st.integers(10, 10_000), st.none() | st.integers(10, 10_000))
    def test_default_lease_is_never_below_the_minimum(self, ping: int, hook: int | None) -> None:
        described = {"exclusive": True} | ({} if hook is None else {"hook_timeout": hook})
        top = {"ping_timeout": ping}
        assert lease(top, described) >= shortest_lease(top, described)
        usual = 2 * ping + 2 * hook_timeout(described)
        if ping + hook_timeout(described) >= 300:
            assert_that(lease(top, described), close_to(usual, 1e-9))


class RuleTests(ExclusiveCase):
    """Constraints on exclusive systems."""

    def test_replicated_type_is_rejected(self) -> None:
        self.ip["type"] = "replicated"
        assert_that(
            self.problems(),
            equal_to(
                [
                    "cluster.system.ip.type: an exclusive system requires one owner per data"
                    ' point; expected shard, sharded or failover, not "replicated"'
                ]
            ),
        )

    def test_quorum_must_be_a_majority_only_with_exclusive_systems(self) -> None:
        self.add_servers(4)
        self.description["quorum"] = 2
        expected = (
            "quorum: 2 of 4 is not a majority, which exclusive systems (ip) require; expected at"
            " least 3"
        )
        assert_that(self.problems(), equal_to([expected]))
        self.ip["exclusive"] = False
        assert_that(self.problems(), empty())

    def test_short_lease_error_states_the_minimum_and_its_terms(self) -> None:
        self.ip["lease"] = 3499
        assert_that(
            self.problems(),
            equal_to(
                [
                    "cluster.system.ip.lease: expected at least 3500 (ping_timeout 1500"
                    " + hook_timeout 1000 + 1000), not 3499"
                ]
            ),
        )
        self.ip["lease"] = 3500
        assert_that(self.problems(), empty())

    def test_fenced_lease_does_not_depend_on_the_hook_timeout(self) -> None:
        self.ip["fence"] = "watchdog"
        system = self.load().systems["ip"]
        assert_that([system.lease, system.hook_timeout], equal_to([12.0, 10.0]))
        self.ip |= {"hook_timeout": 600_000, "lease": 7500}
        assert_that(self.problems(), empty())
        self.ip["lease"] = 7499
        (problem,) = self.problems()
        self.assertIn("ip.lease: expected at least 7500 (with a fence", problem)

    def test_fence_requires_an_exclusive_system_and_an_absolute_device(self) -> None:
        self.ip |= {"fence": "watchdog", "exclusive": False}
        self.description["watchdog_device"] = "watchdog0"
        places = sorted(problem.partition(":")[0] for problem in self.problems())
        assert_that(places, equal_to(["cluster.system.ip.fence", "watchdog_device"]))

    def test_minimum_lease_has_a_watchdog_margin_even_with_short_hooks(self) -> None:
        self.ip |= {"hook_timeout": 100, "lease": 1899}
        assert_that(
            self.problems(),
            equal_to(
                [
                    "cluster.system.ip.lease: expected at least 1900 (ping_timeout 1500"
                    " + hook_timeout 100 + 300), not 1899"
                ]
            ),
        )

    def test_lease_is_not_checked_against_an_invalid_hook_timeout(self) -> None:
        self.ip |= {"hook_timeout": "1s", "lease": 20}
        assert_that(
            self.problems(),
            equal_to(
                [
                    "cluster.system.ip.hook_timeout: expected a number of milliseconds from 10 to"
                    ' 86400000, not "1s"'
                ]
            ),
        )

    def test_more_than_15_servers_need_an_explicit_subset_as_voters(self) -> None:
        self.add_servers(MAX_VOTERS + 1)
        expected = (
            "cluster.system.ip.voters: required with 16 servers; list at most 15 of them as voters"
        )
        assert_that(self.problems(), equal_to([expected]))
        self.ip["voters"] = ["flip", "flip1", "flip2"]
        assert_that(self.problems(), empty())
        self.ip["voters"] = list(self.servers)
        assert_that(
            self.problems(),
            equal_to(
                [
                    "cluster.system.ip.voters: expected a list of 1 to 15 unique server IDs, but"
                    " this list has 16"
                ]
            ),
        )

    def test_up_to_15_servers_are_all_voters_by_default(self) -> None:
        self.add_servers(MAX_VOTERS)
        assert_that(len(self.load().systems["ip"].voters), equal_to(MAX_VOTERS))

    def test_voters_must_be_known_servers(self) -> None:
        """They need not list the system."""
        self.ip["voters"] = ["flip", "flipp2", "arbiter"]
        assert_that(
            self.problems(),
            contains_inanyorder(
                'cluster.system.ip.voters[1]: unknown server "flipp2"; did you mean "flip2"?',
                'cluster.system.ip.voters[2]: unknown server "arbiter"; available: flip, flip1,'
                " flip2",
            ),
        )

    def test_empty_duplicate_or_mistyped_voters_are_rejected(self) -> None:
        for voters in ([], ["flip", "flip"], "flip", [7]):
            self.ip["voters"] = voters
            assert_that(len(self.problems()), equal_to(1), str(voters))

    def test_lease_and_voters_require_an_exclusive_system(self) -> None:
        self.ip |= {"exclusive": False, "lease": 5000, "voters": ["flip"]}
        rest = 'requires an exclusive system; set "exclusive": true or remove it'
        expected = [
            f"cluster.system.ip.lease: {rest}",
            f"cluster.system.ip.voters: {rest}",
        ]
        assert_that(self.problems(), equal_to(expected))
        del self.ip["exclusive"]
        assert_that(self.problems(), equal_to(expected))

    def test_non_boolean_exclusive_is_the_only_error(self) -> None:
        self.ip |= {"exclusive": "yes", "lease": 5000}
        expected = 'cluster.system.ip.exclusive: expected true or false, not "yes"'
        assert_that(self.problems(), equal_to([expected]))

    def test_data_point_is_limited_to_256_bytes(self) -> None:
        self.ip["data"] = ["x" * MAX_DATUM, "ü" * (MAX_DATUM // 2 + 1)]
        expected = (
            "cluster.system.ip.data[1]: is 258 bytes long; an exclusive system allows at most"
            " 256, so that it fits in a packet"
        )
        assert_that(self.problems(), equal_to([expected]))


class DigestTests(ExclusiveCase):
    """The configuration digest that nodes compare (R7)."""

    def test_digest_covers_exclusive_voters_and_lease(self) -> None:
        digests = [self.load().digest]
        for change in ({"voters": ["flip", "flip1"]}, {"lease": 6000}, {"exclusive": False}):
            before = dict(self.ip)
            self.ip.update(change)
            digests.append(self.load().digest)
            self.ip.clear()
            self.ip.update(before)
        assert_that(len(set(digests)), equal_to(4))

    def test_order_of_voters_does_not_affect_the_digest(self) -> None:
        self.ip["voters"] = ["flip", "flip1", "flip2"]
        digest = self.load().digest
        self.ip["voters"].reverse()
        assert_that(self.load().digest, equal_to(digest))

    def test_digest_without_exclusive_systems_matches_earlier_releases(self) -> None:
        self.ip["exclusive"] = False
        assert_that(self.load().digest.hex(), equal_to("48b20b77c797a374"))


class WarningTests(ExclusiveCase):
    """Settings that are allowed but probably unintended."""

    def test_even_number_of_voters_warns(self) -> None:
        self.ip["voters"] = ["flip", "flip2"]
        assert_that(
            self.warnings(),
            has_item(
                "cluster.system.ip.voters: an even number of voters (2) tolerates no failure; use 3"
            ),
        )
        self.add_servers(4)
        self.ip["voters"] = list(self.servers)
        assert_that(
            self.warnings(),
            has_item(
                "cluster.system.ip.voters: an even number of voters (4) tolerates no more"
                " failures than 3 voters; use 5"
            ),
        )

    def test_odd_number_of_voters_does_not_warn(self) -> None:
        place = "cluster.system.ip.voters"
        assert_that([one for one in self.warnings() if place in one], empty())

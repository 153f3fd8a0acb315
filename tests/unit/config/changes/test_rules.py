"""Tests for `flip.config.validation.rules`: the constraints between settings."""

from __future__ import annotations

from hamcrest import assert_that, calling, contains_inanyorder, empty, equal_to, raises

from flip.config import load_cluster
from flip.errors import ConfigError
from tests.unit.config.case import ConfigurationCase


class QuorumTests(ConfigurationCase):
    """The quorum is between 1 and the number of servers."""

    def test_quorum_above_the_number_of_servers_is_rejected(self) -> None:
        self.description["quorum"] = 4
        expected = "quorum: expected at most 3, the number of servers, not 4"
        assert_that(self.problems(), equal_to([expected]))

    def test_quorum_of_zero_is_rejected(self) -> None:
        self.description["quorum"] = 0
        expected = "quorum: expected an integer from 1 to 65535, not 0"
        assert_that(self.problems(), equal_to([expected]))

    def test_quorum_defaults_to_a_majority(self) -> None:
        del self.description["quorum"]
        assert_that(self.load().quorum, equal_to(2))
        del self.servers["flip2"]
        assert_that(self.load().quorum, equal_to(2))
        self.servers |= {f"more{n}": {"ip": "127.0.0.1", "port": n} for n in range(1, 4)}
        assert_that(self.load().quorum, equal_to(3))


class SystemsTests(ConfigurationCase):
    """Servers list systems that exist, and every system is listed."""

    def test_unknown_system_gets_a_suggestion(self) -> None:
        self.servers["flip2"]["systems"] = ["ipp", "jobs"]
        self.servers["flip"]["systems"] = ["ip", "IP"]
        assert_that(
            self.problems(),
            contains_inanyorder(
                'servers.flip2.systems[0]: unknown system "ipp"; did you mean "ip"?',
                'servers.flip2.systems[1]: unknown system "jobs"; available: ip',
                'servers.flip.systems[1]: unknown system "IP"; did you mean "ip"?',
            ),
        )

    def test_system_that_no_server_lists_is_rejected(self) -> None:
        self.systems["job"] = self.systems["ip"] | {"data": ["a"]}
        expected = (
            'cluster.system.job: no server lists this system; add it to the "systems" of at'
            " least one server"
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_system_is_an_alias_of_systems(self) -> None:
        self.servers["flip"]["system"] = self.servers["flip"].pop("systems")
        assert_that(self.load().servers["flip"].systems, equal_to(("ip",)))

    def test_system_and_systems_together_are_rejected(self) -> None:
        self.servers["flip"]["system"] = ["ip"]
        expected = (
            'servers.flip.system: an alias of "systems", which is also set; remove one of them'
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_system_listed_twice_is_rejected(self) -> None:
        self.servers["flip"]["systems"] = ["ip", "ip"]
        expected = 'servers.flip.systems[1]: "ip" is already listed at servers.flip.systems[0]'
        assert_that(self.problems(), equal_to([expected]))


class CascadingErrorTests(ConfigurationCase):
    """An error is reported once, without the errors that follow from it."""

    def test_malformed_system_is_not_also_unknown(self) -> None:
        self.systems["ip"] = "shard"
        expected = (
            "cluster.system.ip: expected an object with alive, down and data, not this string"
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_missing_system_section_does_not_make_systems_unknown(self) -> None:
        self.description["cluster"]["systm"] = self.description["cluster"].pop("system")
        assert_that(
            self.problems(),
            equal_to(
                [
                    'cluster.systm: unknown setting; did you mean "system"?',
                    "cluster.system: missing; expected an object with the systems, by name",
                ]
            ),
        )

    def test_malformed_systems_list_does_not_make_a_system_unlisted(self) -> None:
        del self.servers["flip1"]
        for settings in (
            {"sistems": ["ip"]},
            {"systems": "ip"},
            {"systems": [["ip"]]},
        ):
            self.servers["flip"] = {"ip": "127.0.0.1", "port": 2200} | settings
            assert_that(len(self.problems()), equal_to(1))
        self.servers["flip"] = "ip"
        assert_that(len(self.problems()), equal_to(1))

    def test_malformed_server_still_counts_for_id_and_quorum(self) -> None:
        self.servers["flip2"] = None
        self.description |= {"id": "flip2", "quorum": 3}
        expected = "servers.flip2: expected an object with ip and port, not null"
        assert_that(self.problems(), equal_to([expected]))

    def test_malformed_servers_section_causes_no_further_errors(self) -> None:
        self.description["servers"] = []
        expected = "servers: expected an object with at least one server, by ID, not a list"
        assert_that(self.problems(), equal_to([expected]))
        self.description["servers"] = {}
        assert_that(self.problems()[0], equal_to(expected.replace("a list", "an object")))

    def test_independent_errors_are_reported_together(self) -> None:
        self.description["quorum"] = 9
        self.servers["flip1"]["port"] = "x"
        self.servers["flip2"] |= {"ip": "::1", "prt": 5}
        self.systems["ip"]["data"].append(5)
        self.description["control"] = "/" + "x" * 200
        assert_that(len(self.problems(id="nobody")), equal_to(7))


class SizeTests(ConfigurationCase):
    """Size limits are enforced when the file is loaded."""

    def test_server_id_is_limited_to_64_bytes(self) -> None:
        """IDs are sent in packets, as UTF-8."""
        self.servers["ö" * 33] = {"ip": "127.0.0.1", "port": 2300}
        expected = "the name is 66 bytes long in UTF-8; the limit is 64"
        assert_that(self.problems(), equal_to([f"servers.{'ö' * 33}: {expected}"]))

    def test_merged_config_must_fit_a_hook_argument(self) -> None:
        self.systems["ip"]["config"]["table"] = "x" * 60_000
        assert_that(self.problems(), empty())
        self.description["cluster"]["config"]["more"] = "x" * 60_000
        expected = (
            "cluster.system.ip.config: is 120038 bytes of JSON when merged with cluster.config,"
            " but at most 100000 can be passed to a hook; move large values to a file and pass"
            " its path"
        )
        assert_that(self.problems(), equal_to([expected]))


class JoiningTests(ConfigurationCase):
    """A file without the `cluster` section."""

    def setUp(self) -> None:
        super().setUp()
        del self.description["cluster"]

    def test_file_without_systems_is_valid_for_joining(self) -> None:
        for server in self.servers.values():
            server.pop("systems", None)
        assert_that(self.load().joining, equal_to(True))
        self.description["quorum"] = 3
        assert_that(self.warnings(), empty())
        assert_that(calling(load_cluster).with_args(self.path), raises(ConfigError, "flip config"))

    def test_cluster_is_required_with_listed_systems_or_a_single_server(self) -> None:
        """A single server has no peer to fetch the configuration from."""
        expected = ["cluster: missing; expected an object with the systems"]
        assert_that(self.problems(), equal_to(expected))
        for id in ("flip1", "flip2"):
            del self.servers[id]
        del self.servers["flip"]["systems"]
        self.description["quorum"] = 1
        assert_that(self.problems(), equal_to(expected))

"""Tests for `flip.config.validation.rules`: what the settings must be to one another."""

from __future__ import annotations

from hamcrest import assert_that, calling, contains_inanyorder, empty, equal_to, raises

from flip.config import load_cluster
from flip.errors import ConfigError
from tests.config.case import ConfigurationCase


class QuorumTests(ConfigurationCase):
    """A quorum is at least 1 and at most all servers."""

    def test_too_many(self) -> None:
        """More servers than there are can never agree."""
        self.description["quorum"] = 4
        expected = "quorum: expected at most 3, the number of servers, not 4"
        assert_that(self.problems(), equal_to([expected]))

    def test_too_few(self) -> None:
        """Nobody alone agrees."""
        self.description["quorum"] = 0
        expected = "quorum: expected an integer from 1 to 65535, not 0"
        assert_that(self.problems(), equal_to([expected]))

    def test_default(self) -> None:
        """Without one it is a majority."""
        del self.description["quorum"]
        assert_that(self.load().quorum, equal_to(2))
        del self.servers["flip2"]
        assert_that(self.load().quorum, equal_to(2))
        self.servers |= {f"more{n}": {"ip": "127.0.0.1", "port": n} for n in range(1, 4)}
        assert_that(self.load().quorum, equal_to(3))


class SystemsTests(ConfigurationCase):
    """Servers list systems that exist, and every system is listed."""

    def test_unknown(self) -> None:
        """A system that does not exist is perhaps another one."""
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

    def test_unused(self) -> None:
        """A system that nobody can hold is a mistake."""
        self.systems["job"] = self.systems["ip"] | {"data": ["a"]}
        expected = (
            'cluster.system.job: no server lists this system; add it to the "systems" of at'
            " least one server"
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_other_spelling(self) -> None:
        """`system` is accepted for `systems`."""
        self.servers["flip"]["system"] = self.servers["flip"].pop("systems")
        assert_that(self.load().servers["flip"].systems, equal_to(("ip",)))

    def test_both_spellings(self) -> None:
        """But not both."""
        self.servers["flip"]["system"] = ["ip"]
        expected = (
            'servers.flip.system: an alias of "systems", which is also set; remove one of them'
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_twice(self) -> None:
        """A system twice in a list is a slip."""
        self.servers["flip"]["systems"] = ["ip", "ip"]
        expected = 'servers.flip.systems[1]: "ip" is already listed at servers.flip.systems[0]'
        assert_that(self.problems(), equal_to([expected]))


class ConsequencesTests(ConfigurationCase):
    """A mistake is reported once, and what follows from it is not."""

    def test_broken_system(self) -> None:
        """A system that cannot be read still exists."""
        self.systems["ip"] = "shard"
        expected = 'cluster.system.ip: expected an object with alive, down and data, not "shard"'
        assert_that(self.problems(), equal_to([expected]))

    def test_broken_systems(self) -> None:
        """Without any system to be read, none is missed."""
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

    def test_broken_list(self) -> None:
        """Whoever lists a system where nobody can read it may be the one."""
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

    def test_broken_server(self) -> None:
        """A server that cannot be read is one of the servers."""
        self.servers["flip2"] = None
        self.description |= {"id": "flip2", "quorum": 3}
        expected = "servers.flip2: expected an object with ip and port, not null"
        assert_that(self.problems(), equal_to([expected]))

    def test_no_servers(self) -> None:
        """Nor is anything else compared with servers that are not there."""
        self.description["servers"] = []
        expected = "servers: expected an object with at least one server, by ID, not a list"
        assert_that(self.problems(), equal_to([expected]))
        self.description["servers"] = {}
        assert_that(self.problems()[0], equal_to(expected.replace("a list", "an object")))

    def test_several(self) -> None:
        """Mistakes of all kinds come in one report."""
        self.description["quorum"] = 9
        self.servers["flip1"]["port"] = "x"
        self.servers["flip2"] |= {"ip": "::1", "prt": 5}
        self.systems["ip"]["data"].append(5)
        self.description["control"] = "/" + "x" * 200
        assert_that(len(self.problems(id="nobody")), equal_to(7))


class SizeTests(ConfigurationCase):
    """What has to fit somewhere later is measured now."""

    def test_names(self) -> None:
        """Names travel in packets, in UTF-8."""
        self.servers["ö" * 33] = {"ip": "127.0.0.1", "port": 2300}
        expected = "the name is 66 bytes long in UTF-8; the limit is 64"
        assert_that(self.problems(), equal_to([f"servers.{'ö' * 33}: {expected}"]))

    def test_config(self) -> None:
        """A hook gets its config as an argument, and the system limits those."""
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
    """A file without what the cluster holds."""

    def setUp(self) -> None:
        super().setUp()
        del self.description["cluster"]

    def test_enough(self) -> None:
        """It is enough for who can ask others for all else."""
        for server in self.servers.values():
            server.pop("systems", None)
        assert_that(self.load().joining, equal_to(True))
        self.description["quorum"] = 3
        assert_that(self.warnings(), empty())
        assert_that(calling(load_cluster).with_args(self.path), raises(ConfigError, "flip config"))

    def test_forgotten(self) -> None:
        """Who lists systems has to say what they are, and a single server knows nobody to ask."""
        expected = ["cluster: missing; expected an object with the systems"]
        assert_that(self.problems(), equal_to(expected))
        for id in ("flip1", "flip2"):
            del self.servers[id]
        del self.servers["flip"]["systems"]
        self.description["quorum"] = 1
        assert_that(self.problems(), equal_to(expected))

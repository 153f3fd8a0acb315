"""Tests for `flip.config.sections.checks`: the settings of health checks and failback."""

from __future__ import annotations

import math
from typing import Any

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_inanyorder,
    contains_string,
    empty,
    equal_to,
    has_item,
    is_not,
    none,
    starts_with,
)
from hypothesis import given, settings
from hypothesis import strategies as st

from flip.config import Check
from flip.config.sections.checks import host_and_port
from flip.errors import ConfigError
from flip.programs.hooks import find_hooks
from tests.config.case import ConfigurationCase
from tests.samples import examples

PLACE = "cluster.system.ip.check"


class CheckTests(ConfigurationCase):
    """`check`."""

    def check(self, **settings: Any) -> None:
        self.systems["ip"]["check"] = settings

    def test_none(self) -> None:
        """Nobody has to have one."""
        assert_that(self.load().systems["ip"].check, none())

    def test_defaults(self) -> None:
        """Once a second, fit after two successes, unfit after three failures."""
        for kind, target in (
            ("run", "healthy"),
            ("tcp", "127.0.0.1:80"),
            ("http", "http://[::1]:8080/health"),
        ):
            self.check(**{kind: target})
            expected = Check(kind, target, 200, 1.0, 1.0, 2, 3)
            assert_that(self.load().systems["ip"].check, equal_to(expected))

    def test_given(self) -> None:
        """What is said stands."""
        self.check(http="https://a.example/", expect=204, interval=500, timeout=200, rise=1, fall=9)
        expected = Check("http", "https://a.example/", 204, 0.5, 0.2, 1, 9)
        assert_that(self.load().systems["ip"].check, equal_to(expected))

    def test_one_kind(self) -> None:
        """There is one way to look, not two, and not none."""
        self.check(interval=500)
        one = f"{PLACE}: expected exactly one of run, tcp, http, link; found"
        assert_that(self.problems(), equal_to([f"{one} none"]))
        self.check(run="a", tcp="b:1")
        assert_that(self.problems(), equal_to([f"{one} run and tcp"]))

    def test_lost(self) -> None:
        """A target of the wrong kind is one fault, not two."""
        self.check(tcp=80)
        expected = f'{PLACE}.tcp: expected "host:port" (an IPv6 address in brackets), not 80'
        assert_that(self.problems(), equal_to([expected]))

    def test_answer(self) -> None:
        """What is said over TCP, and what is to be heard."""
        for said, send, answer in (
            ({}, b"", None),
            ({"expect": ""}, b"", b""),
            ({"expect": "220 "}, b"", b"220 "),
            ({"send": "PING\r\n"}, b"PING\r\n", b""),
            ({"send": "é\n", "expect": "ü"}, "é\n".encode(), "ü".encode()),
        ):
            self.check(tcp="a:1", **said)
            expected = Check("tcp", "a:1", 200, 1.0, 1.0, 2, 3, send, answer)
            assert_that(self.load().systems["ip"].check, equal_to(expected))

    def test_expect(self) -> None:
        """HTTP has a status, a service over TCP says something, and a hook ends well."""
        for check, name, reason in (
            (
                {"tcp": "a:1", "expect": 220},
                "expect",
                'expected a string to find in the response, such as "220", not 220',
            ),
            (
                {"http": "http://a/", "expect": "200"},
                "expect",
                'expected an HTTP status, such as 200, not "200"',
            ),
            (
                {"run": "a", "expect": 200},
                "expect",
                "not allowed in a run check, which always expects exit status 0; remove it",
            ),
            ({"http": "http://a/", "send": "a"}, "send", "allowed only in a tcp check; remove it"),
            (
                {"tcp": "a:1", "send": "a" * 1001},
                "send",
                f'expected a string of at most 1000 characters, not "{"a" * 60}..."',
            ),
        ):
            self.check(**check)
            assert_that(self.problems(), equal_to([f"{PLACE}.{name}: {reason}"]))

    def test_tcp(self) -> None:
        """A host and a port."""
        for good in ("localhost:1", "[::1]:65535", "a-b.example:5432", "10.0.0.1:80"):
            self.check(tcp=good)
            assert_that(self.problems(), empty())
        for bad in ("localhost", ":80", "::1:80", "a:0", "a:65536", "a b:1", "[::1]", "http://a:1"):
            self.check(tcp=bad)
            assert_that(
                [problem.split(": ")[0] for problem in self.problems()], equal_to([f"{PLACE}.tcp"])
            )

    def test_http(self) -> None:
        """A URL that names a host, and keeps no secret."""
        for bad, reason in (
            ("ftp://a/", "expected a URL"),
            ("http://", "the URL has no host"),
            ("http:///path", "the URL has no host"),
            ("http://a:99999/", "expected a valid host"),
            ("http://a:0/", "expected a port from 1"),
            ("http://me:secret@a/", "credentials in a URL"),
            ("http://[::1/", "expected a valid host"),
            ("http://a/b c", 'a URL must not contain a space; write "%20" instead'),
            ("http://a/b%20ü?c=ü", 'a URL must not contain "ü"; write "%C3%BC" instead'),
            (
                "http://bücher.example:80/",
                'a URL must not contain "ü"; write the host as "xn--bcher',
            ),
            ("http://a/\n", 'a URL must not contain "\\n"; remove it'),
        ):
            self.check(http=bad)
            (problem,) = self.problems()
            assert_that(problem.startswith(f"{PLACE}.http: {reason}"), equal_to(True), problem)

    def test_unknown(self) -> None:
        """A setting in the wrong place is told where it belongs."""
        self.check(tcp="a:1", intervall=3)
        hint = 'unknown setting; did you mean "interval"?'
        assert_that(self.problems(), equal_to([f"{PLACE}.intervall: {hint}"]))
        del self.systems["ip"]["check"]
        self.systems["ip"]["fall"] = 3
        hint = "unknown setting; it belongs in cluster.system.NAME.check"
        assert_that(self.problems(), equal_to([f"cluster.system.ip.fall: {hint}"]))

    @settings(max_examples=examples(100))
    @given(st.ip_addresses(v=6), st.integers(1, 65535))
    def test_addresses(self, address: Any, port: int) -> None:
        """Every IPv6 address can be written."""
        assert_that(host_and_port(f"[{address}]:{port}"), equal_to((str(address), port)))


class SeveralChecksTests(ConfigurationCase):
    """Lists of checks, penalties, links and the HTTPS settings."""

    def test_list(self) -> None:
        """The checks keep their order, and each knows its place in the file."""
        self.systems["ip"]["check"] = [
            {"name": "uplink", "link": "eth1", "penalty": 20},
            {"name": "web", "http": "https://[::1]/", "host": "a.example:8443", "verify": False},
        ]
        system = self.load().systems["ip"]
        uplink, web = system.checks
        assert_that((uplink.kind, uplink.target, uplink.penalty), equal_to(("link", "eth1", 20)))
        assert_that((web.name, web.host, web.verify), equal_to(("web", "a.example:8443", False)))
        assert_that(system.place_of(web), equal_to(("cluster", "system", "ip", "check", 1)))

    def test_names(self) -> None:
        """Names are required and unique; an invalid entry does not shift the places of others."""
        named = {"name": "a", "link": "eth1"}
        self.systems["ip"]["check"] = [7, named, {"link": "eth2"}, dict(named)]
        expected = (
            f"{PLACE}[0]: expected an object with one of run, tcp, http and link, not 7",
            f"{PLACE}[2].name: missing; each check in a list needs a name",
            f'{PLACE}[3].name: "a" is already the name of {PLACE}[1]; rename one',
        )
        assert_that(self.problems(), contains_inanyorder(*expected))

    def test_refused(self) -> None:
        """A setting that is out of range or would have no effect is an error."""
        for check, name, reason in (
            ({"link": "eth1", "fall": 2}, "fall", "not allowed in a link check"),
            ({"link": "a b"}, "link", "expected an interface name"),
            ({"link": "eth1", "penalty": -20}, "penalty", "expected an integer from 1 to 255"),
            ({"tcp": "a:1", "host": "b"}, "host", "allowed only in an http check"),
            ({"http": "http://a/", "verify": False}, "verify", "allowed only with a URL that"),
            ({"http": "https://a/", "verify": False, "ca_file": "c"}, "ca_file", "has no effect"),
            ({"http": "http://a/", "host": "b\n"}, "host", "expected an ASCII host name"),
            ({"http": "https://a/", "server_name": "b:1"}, "server_name", "expected an ASCII"),
        ):
            self.systems["ip"]["check"] = check
            assert_that(self.problems(), contains_exactly(starts_with(f"{PLACE}.{name}: {reason}")))

    def test_missing_interface(self) -> None:
        """An interface may appear later, so its absence is only a warning."""
        self.systems["ip"]["check"] = [{"name": "a", "link": "nosuch0"}]
        warning = f'{PLACE}[0].link: this host has no interface "nosuch0"'
        assert_that(map(str, self.load().warnings), has_item(starts_with(warning)))

    def test_unusable_ca_file(self) -> None:
        """The file is looked for beside the configuration, before any check runs."""
        self.systems["ip"]["check"] = {"http": "https://a/", "ca_file": "ca.pem"}
        config = self.load()
        expected = f"{PLACE}.ca_file: {config.path.parent / 'ca.pem'} cannot be read"
        error = self.assertRaises(ConfigError, find_hooks, config, "")
        assert_that(str(error), contains_string(expected))

    def test_penalties_must_fit_a_record(self) -> None:
        """Peers drop a record whose `standings` are too long."""
        for number in range(30):
            check = {"link": "eth1", "penalty": 1}
            self.systems[f"{number:064}"] = self.systems["ip"] | {"check": check}
        assert_that(self.problems(), has_item(contains_string("too many systems have penalties")))

    def test_digest(self) -> None:
        """A node that ignores penalties must not seem to compute the same placement."""
        before = self.load().digest
        self.systems["ip"]["check"] = [{"name": "a", "link": "eth1"}]
        assert_that(self.load().digest, equal_to(before))
        self.systems["ip"]["check"][0]["penalty"] = 1
        assert_that(self.load().digest, is_not(before))


class FailbackTests(ConfigurationCase):
    """`failback`, `all_unfit`."""

    def test_failback(self) -> None:
        """At once, after a time, or when somebody says so."""
        for said, seconds in (("auto", 0.0), ("manual", math.inf), ({"after": 2500}, 2.5)):
            self.systems["ip"]["failback"] = said
            assert_that(self.load().systems["ip"].failback, equal_to(seconds))

    def test_nonsense(self) -> None:
        """Nothing else; of an object it is told what in it is wrong."""
        place = "cluster.system.ip.failback"
        choice = 'expected "auto", "manual" or {"after": milliseconds}'
        time = "a number of milliseconds from 0 to 86400000"
        for said, problems in (
            ("never", [f'{place}: {choice}, not "never"']),
            (7, [f"{place}: {choice}, not 7"]),
            (None, [f"{place}: {choice}, not null"]),
            ({"after": "1"}, [f'{place}.after: expected {time}, not "1"']),
            ({}, [f"{place}.after: missing; expected {time}"]),
            (
                {"afer": 1},
                [
                    f'{place}.afer: unknown setting; did you mean "after"?',
                    f"{place}.after: missing; expected {time}",
                ],
            ),
        ):
            self.systems["ip"]["failback"] = said
            assert_that(self.problems(), equal_to(problems))

    def test_digest(self) -> None:
        """All nodes must divide alike; what only one node looks at is its own business."""
        before = self.load().digest
        self.systems["ip"] |= {"failback": "manual", "check": {"tcp": "a:1"}, "verify": "ip_up"}
        assert_that(self.load().digest, equal_to(before))
        self.systems["ip"]["all_unfit"] = "stay"
        assert_that(self.load().digest, equal_to(before))
        digests = []
        for all_unfit in ("divide", "release"):
            self.systems["ip"]["all_unfit"] = all_unfit
            digests.append(self.load().digest)
        assert_that(len({before, *digests}), equal_to(3))


class VerifyTests(ConfigurationCase):
    """`verify` and `check_interval`."""

    def test_verify(self) -> None:
        """Every 30 seconds, if nobody says otherwise."""
        self.systems["ip"]["verify"] = "there"
        system = self.load().systems["ip"]
        assert_that([system.verify, system.check_interval], equal_to(["there", 30.0]))

    def test_interval_of_nothing(self) -> None:
        """To look often with nothing is a mistake."""
        self.systems["ip"]["check_interval"] = 1000
        expected = (
            "cluster.system.ip.check_interval: has no effect without `verify`; set `verify` or"
            " remove this setting"
        )
        assert_that(self.problems(), contains_inanyorder(expected))

"""Tests for the declarations, rules and parsing of the health check and failback settings."""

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
from hypothesis import given
from hypothesis import strategies as st

from flip.config import Check
from flip.config.sections.checks import host_and_port
from flip.errors import ConfigError
from flip.process.programs.hooks import find_hooks
from tests.support.samples import examples
from tests.unit.config.case import ConfigurationCase

PLACE = "cluster.system.ip.check"


class CheckTests(ConfigurationCase):
    """`check`."""

    def check(self, **settings: Any) -> None:
        self.systems["ip"]["check"] = settings

    def test_system_has_no_check_by_default(self) -> None:
        assert_that(self.load().systems["ip"].check, none())

    def test_omitted_settings_get_their_defaults(self) -> None:
        """Once a second; healthy after two successes, unhealthy after three failures."""
        for kind, target in (
            ("run", "healthy"),
            ("tcp", "127.0.0.1:80"),
            ("http", "http://[::1]:8080/health"),
        ):
            self.check(**{kind: target})
            expected = Check(kind, target, 200, 1.0, 1.0, 2, 3)
            assert_that(self.load().systems["ip"].check, equal_to(expected))

    def test_explicit_settings_override_the_defaults(self) -> None:
        self.check(http="https://a.example/", expect=204, interval=500, timeout=200, rise=1, fall=9)
        expected = Check("http", "https://a.example/", 204, 0.5, 0.2, 1, 9)
        assert_that(self.load().systems["ip"].check, equal_to(expected))

    def test_check_needs_exactly_one_kind(self) -> None:
        self.check(interval=500)
        one = f"{PLACE}: expected exactly one of run, tcp, http, link; found"
        assert_that(self.problems(), equal_to([f"{one} none"]))
        self.check(run="a", tcp="b:1")
        assert_that(self.problems(), equal_to([f"{one} run and tcp"]))

    def test_target_of_the_wrong_type_is_a_single_error(self) -> None:
        self.check(tcp=80)
        expected = f'{PLACE}.tcp: expected "host:port" (an IPv6 address in brackets), not 80'
        assert_that(self.problems(), equal_to([expected]))

    def test_tcp_send_and_expect_are_encoded_as_utf8(self) -> None:
        for written, send, answer in (
            ({}, b"", None),
            ({"expect": ""}, b"", b""),
            ({"expect": "220 "}, b"", b"220 "),
            ({"send": "PING\r\n"}, b"PING\r\n", b""),
            ({"send": "é\n", "expect": "ü"}, "é\n".encode(), "ü".encode()),
        ):
            self.check(tcp="a:1", **written)
            expected = Check("tcp", "a:1", 200, 1.0, 1.0, 2, 3, send, answer)
            assert_that(self.load().systems["ip"].check, equal_to(expected))

    def test_send_and_expect_must_suit_the_kind_of_check(self) -> None:
        for check, name, reason in (
            (
                {"tcp": "a:1", "expect": 220},
                "expect",
                'expected a string to find in the response, such as "220", not 220',
            ),
            (
                {"http": "http://a/", "expect": "200"},
                "expect",
                "expected an HTTP status, such as 200, not a string",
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
                "expected a string of at most 1000 characters, not this string",
            ),
        ):
            self.check(**check)
            assert_that(self.problems(), equal_to([f"{PLACE}.{name}: {reason}"]))

    def test_tcp_target_must_be_a_host_and_port(self) -> None:
        for good in ("localhost:1", "[::1]:65535", "a-b.example:5432", "10.0.0.1:80"):
            self.check(tcp=good)
            assert_that(self.problems(), empty())
        for bad in ("localhost", ":80", "::1:80", "a:0", "a:65536", "a b:1", "[::1]", "http://a:1"):
            self.check(tcp=bad)
            assert_that(
                [problem.split(": ")[0] for problem in self.problems()], equal_to([f"{PLACE}.tcp"])
            )

    def test_malformed_urls_and_credentials_are_rejected(self) -> None:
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

    def test_misspelled_or_misplaced_setting_gets_a_hint(self) -> None:
        self.check(tcp="a:1", intervall=3)
        hint = 'unknown setting; did you mean "interval"?'
        assert_that(self.problems(), equal_to([f"{PLACE}.intervall: {hint}"]))
        del self.systems["ip"]["check"]
        self.systems["ip"]["fall"] = 3
        hint = "unknown setting; it belongs in cluster.system.NAME.check"
        assert_that(self.problems(), equal_to([f"cluster.system.ip.fall: {hint}"]))

    @examples(100)
    @given(st.ip_addresses(v=6), st.integers(1, 65535))
    def test_any_bracketed_ipv6_address_and_port_is_parsed(self, address: Any, port: int) -> None:
        assert_that(host_and_port(f"[{address}]:{port}"), equal_to((str(address), port)))


class SeveralChecksTests(ConfigurationCase):
    """Lists of checks, penalties, links and the HTTPS settings."""

    def test_checks_keep_their_order_and_location(self) -> None:
        self.systems["ip"]["check"] = [
            {"name": "uplink", "link": "eth1", "penalty": 20},
            {"name": "web", "http": "https://[::1]/", "host": "a.example:8443", "verify": False},
        ]
        system = self.load().systems["ip"]
        uplink, web = system.checks
        assert_that((uplink.kind, uplink.target, uplink.penalty), equal_to(("link", "eth1", 20)))
        assert_that((web.name, web.host, web.verify), equal_to(("web", "a.example:8443", False)))
        assert_that(system.place_of(web), equal_to(("cluster", "system", "ip", "check", 1)))

    def test_listed_checks_need_unique_names(self) -> None:
        """An invalid entry does not shift the locations of the others."""
        named = {"name": "a", "link": "eth1"}
        self.systems["ip"]["check"] = [7, named, {"link": "eth2"}, dict(named)]
        expected = (
            f"{PLACE}[0]: expected an object with one of run, tcp, http and link, not this number",
            f"{PLACE}[2].name: missing; each check in a list needs a name",
            f'{PLACE}[3].name: "a" is already the name of {PLACE}[1]; rename one',
        )
        assert_that(self.problems(), contains_inanyorder(*expected))

    def test_invalid_or_ineffective_settings_are_rejected(self) -> None:
        for check, name, reason in (
            ({"link": "eth1", "fall": 2}, "fall", "not allowed in a link check"),
            ({"tcp": "a:1", "fall_after": 500}, "fall_after", "allowed only in a link check"),
            ({"run": "true", "rise_after": 500}, "rise_after", "allowed only in a link check"),
            ({"link": "eth1", "rise_on_start": True}, "rise_on_start", "has no effect"),
            ({"run": "true", "role": True, "rise_on_start": True}, "rise_on_start", "not allowed"),
            ({"link": "eth1", "timeout_penalty": 0}, "timeout_penalty", "not allowed in a link"),
            ({"run": "true", "role": True, "timeout_penalty": 0}, "timeout_penalty", "not allowed"),
            ({"run": "true", "penalty": 1, "timeout_penalty": 0}, "timeout_penalty", "not allowed"),
            ({"link": "eth1", "shared": True}, "shared", "not allowed in a link check"),
            ({"run": "true", "role": True, "shared": True}, "shared", "not allowed"),
            ({"link": "a b"}, "link", "expected an interface name"),
            ({"link": "eth1", "penalty": -20}, "penalty", "expected an integer from 1 to 255"),
            ({"tcp": "a:1", "host": "b"}, "host", "allowed only in an http check"),
            ({"http": "http://a/", "verify": False}, "verify", "allowed only with a URL that"),
            ({"http": "https://a/", "verify": False, "ca_file": "c"}, "ca_file", "has no effect"),
            ({"http": "http://a/", "host": "b\n"}, "host", "expected an ASCII host name"),
            ({"http": "https://a/", "server_name": "b:1"}, "server_name", "expected an ASCII"),
        ):
            self.systems["ip"] |= {"type": "failover", "check": check}
            assert_that(self.problems(), contains_exactly(starts_with(f"{PLACE}.{name}: {reason}")))

    def test_verify_has_neither_link_delays_nor_an_initial_state(self) -> None:
        for name, value in (("fall_after", 500), ("rise_after", 500), ("rise_on_start", True)):
            self.systems["ip"]["verify"] = {"tcp": "a:1", name: value}
            expected = starts_with(f"cluster.system.ip.verify.{name}: allowed only in a")
            assert_that(self.problems(), contains_exactly(expected))

    def test_verify_cannot_be_shared(self) -> None:
        self.systems["ip"]["verify"] = {"tcp": "a:1", "shared": True}
        expected = starts_with("cluster.system.ip.verify.shared: allowed only in a health check")
        assert_that(self.problems(), contains_exactly(expected))

    def test_empty_verify_offers_no_link(self) -> None:
        self.systems["ip"]["verify"] = {}
        assert_that("".join(self.problems()), contains_string("one of run, tcp, http; found"))

    def test_missing_link_interface_is_only_a_warning(self) -> None:
        """The interface may appear later."""
        self.systems["ip"]["check"] = [{"name": "a", "link": "nosuch0"}]
        warning = f'{PLACE}[0].link: this host has no interface "nosuch0"'
        assert_that(map(str, self.load().warnings), has_item(starts_with(warning)))

    def test_unreadable_ca_file_is_reported_at_startup(self) -> None:
        """The path is relative to the configuration file."""
        self.systems["ip"]["check"] = {"http": "https://a/", "ca_file": "ca.pem"}
        config = self.load()
        expected = f"{PLACE}.ca_file: {config.path.parent / 'ca.pem'} cannot be read"
        error = self.assertRaises(ConfigError, find_hooks, config, "")
        assert_that(str(error), contains_string(expected))

    def test_too_many_systems_with_penalties_are_rejected(self) -> None:
        """Peers drop a record whose `standings` are too long."""
        for number in range(30):
            check = {"link": "eth1", "penalty": 1}
            self.systems[f"{number:064}"] = self.systems["ip"] | {"check": check}
        self.servers["flip"]["systems"] = [*self.systems]
        assert_that(self.problems(), has_item(contains_string("too many systems have penalties")))

    def test_only_checks_with_a_penalty_affect_the_digest(self) -> None:
        """A node that ignores penalties must not seem to compute the same placement."""
        before = self.load().digest
        self.systems["ip"]["check"] = [{"name": "a", "link": "eth1"}]
        assert_that(self.load().digest, equal_to(before))
        self.systems["ip"]["check"][0]["penalty"] = 1
        assert_that(self.load().digest, is_not(before))


class RoleTests(ConfigurationCase):
    """`role` on a check."""

    def configure(self, *checks, **settings):
        listed = [{"name": f"c{n}", "role": True, **one} for n, one in enumerate(checks)]
        self.systems["ip"] |= {"type": "failover", "check": listed, **settings}

    def test_role_check_is_part_of_the_digest(self):
        self.configure({"run": "primary", "role": False})
        before = self.load().digest
        self.configure({"run": "primary"})
        assert_that(self.load().systems["ip"].role_check.title, equal_to('role check "c0"'))
        assert_that(self.load().digest, is_not(before))

    def test_settings_that_contradict_a_single_primary_are_rejected(self):
        run = {"run": "primary"}
        for checks, type, problem in (
            ([run], "shard", '[0].role: requires "type": "failover", not "shard"'),
            ([run], "replicate", '[0].role: requires "type": "failover"'),
            ([run, run], "failover", f"[1].role: {PLACE}[0] is already the role check"),
            ([run | {"penalty": 5}], "failover", '[0].penalty: not allowed with "role"'),
            ([{"link": "eth1"}], "failover", "[0].role: not allowed in a link check"),
            ([run | {"role": "primary"}], "failover", "[0].role: expected true or false"),
        ):
            self.configure(*checks, type=type)
            assert_that(self.problems(), contains_exactly(starts_with(PLACE + problem)))

    def test_release_by_a_liveness_check_is_a_warning(self):
        self.configure({"run": "primary"}, {"run": "live", "role": False}, all_unfit="release")
        assert_that(map(str, self.load().warnings), has_item(contains_string("ip.all_unfit")))

    def test_lack_of_standby_is_unsafe(self):
        for more, kinds in (({}, ["role-without-standby"]), ({"standby": 10}, [])):
            self.configure({"run": "primary", **more})
            assert_that([setup.kind for setup in self.load().unsafe], equal_to(kinds))

    def test_standby_that_cannot_identify_a_standby_is_rejected(self):
        run = {"run": "primary"}
        tcp = {"tcp": "a:1", "expect": "primary"}
        http = {"http": "http://a/"}
        for check, answers, problem in (
            (run, [True, None, 1.5, [1]], "expected a status, or a string"),
            (run, [0, 127, "10"], "expected the program's exit status"),
            (run | {"role": False}, [10], "allowed only in a check with"),
            (tcp, [1], "expected a string that only a standby sends"),
            (tcp, ["not primary", "prim"], 'this string and "expect" must not contain'),
            (tcp | {"expect": ""}, ["replica"], 'requires "expect"'),
            (http, [""], "an empty string"),
            (http, ["503"], "a string is searched for in the body"),
            (http, [200], "status 200 already means primary"),
            (http, [99, 600], "expected an HTTP status"),
        ):
            for answer in answers:
                self.configure(check | {"standby": answer})
                expected = starts_with(f"{PLACE}[0].standby: {problem}")
                assert_that(self.problems(), contains_exactly(expected))

    def test_failback_is_only_a_warning(self):
        self.configure({"run": "primary"}, failback="manual")
        assert_that(map(str, self.load().warnings), has_item(contains_string("has no effect")))

    def test_too_many_systems_with_role_checks_are_rejected(self):
        """Peers drop a record whose `roles` are too long."""
        self.configure({"run": "primary"})
        self.systems |= {f"{number:064}": self.systems["ip"] for number in range(30)}
        self.servers["flip"]["systems"] = [*self.systems]
        assert_that(self.problems(), has_item(contains_string("too many systems have role")))


class FailbackTests(ConfigurationCase):
    """`failback`, `all_unfit`."""

    def test_failback_is_automatic_manual_or_delayed(self) -> None:
        for written, seconds in (("auto", 0.0), ("manual", math.inf), ({"after": 2500}, 2.5)):
            self.systems["ip"]["failback"] = written
            assert_that(self.load().systems["ip"].failback, equal_to(seconds))

    def test_other_failback_values_are_rejected(self) -> None:
        place = "cluster.system.ip.failback"
        choice = 'expected "auto", "manual" or {"after": milliseconds}'
        time = "a number of milliseconds from 0 to 86400000"
        for written, problems in (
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
            self.systems["ip"]["failback"] = written
            assert_that(self.problems(), equal_to(problems))

    def test_digest_covers_all_unfit_but_not_failback_or_checks(self) -> None:
        """Only settings that the placement is computed from must match on all nodes."""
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

    def test_verify_runs_every_30_seconds_by_default(self) -> None:
        self.systems["ip"]["verify"] = "there"
        system = self.load().systems["ip"]
        assert_that([system.verify, system.check_interval], equal_to(["there", 30.0]))

    def test_check_interval_without_verify_is_rejected(self) -> None:
        self.systems["ip"]["check_interval"] = 1000
        expected = (
            "cluster.system.ip.check_interval: has no effect without `verify`; set `verify` or"
            " remove this setting"
        )
        assert_that(self.problems(), contains_inanyorder(expected))

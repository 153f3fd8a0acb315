"""Tests for `flip.config.loading`."""

from __future__ import annotations

import dataclasses
import difflib
import json
import random
import re
from pathlib import Path
from typing import Any
from unittest.mock import patch

from hamcrest import assert_that, contains_inanyorder, contains_string, empty, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.base.abbreviation import LISTED
from flip.config import Config, Problem, load
from flip.config.sections.points import id_of, members_of
from flip.errors import ConfigError
from tests.support.matchers import is_not
from tests.support.samples import examples
from tests.unit.config.case import ENVIRON, ConfigurationCase
from tests.unit.config.strategies import anything, good, nearly_good

EXAMPLE = Path(flip.__file__).parent.parent / "etc" / "flip.json"


class LongReportTests(ConfigurationCase):
    """A report lists a screenful of errors, and counts the others."""

    def error(self) -> ConfigError:
        return self.assertRaises(ConfigError, self.load)

    def test_first_errors_in_file_order_are_listed_with_their_suggestions(self) -> None:
        self.servers["flip"]["systems"].append("ipp")  # a later rule than the schema finds this
        self.description |= {f"quorum{number}": 1 for number in range(100)}
        heading, first, *others, last = str(self.error()).splitlines()
        assert_that(heading, equal_to(f"{self.path}: 101 problems"))
        assert_that(first, contains_string('unknown system "ipp"; did you mean "ip"?'))
        hinted = 'unknown setting; did you mean "quorum"?'
        assert_that(others, equal_to([f"  quorum{at}: {hinted}" for at in range(LISTED - 1)]))
        assert_that(last, equal_to("  and 81 more"))

    def test_errors_that_are_not_listed_get_no_suggestion(self) -> None:
        system = self.systems["ip"]
        provided = {"type": "shard", "provider": "address", "data": []}
        self.servers["flip"]["systems"].append("vips")
        names = [f"unknown{number}" for number in range(500)]
        self.description["cluster"]["system"]["vips"] = provided
        provided["config"] = dict.fromkeys(names, 1)
        system |= dict.fromkeys(names, 1)
        system["data"] = [{"id": name, "prefer": name} for name in names]
        system["order"] = names
        self.servers["flip"]["systems"] += names
        self.servers["flip"]["system_config"] = {name: {} for name in names}
        with patch.object(difflib, "get_close_matches", return_value=[]) as guess:
            error = self.error()
        assert_that(len(error.problems) + error.omitted, equal_to(6 * len(names)))
        assert_that(guess.call_count, equal_to(LISTED))

    def test_advice_outlasts_the_omitted_errors(self) -> None:
        errors = [Problem(f"place{number}", "wrong") for number in range(LISTED + 2)]
        error = ConfigError("flip.json", (*errors, Problem("", "advice", is_advice=True)))
        assert_that(error.lines[LISTED:], equal_to(["and 2 more", "advice"]))


class ReportTests(ConfigurationCase):
    """The error report."""

    def report(self) -> str:
        with self.assertRaises(ConfigError) as caught:
            self.load()
        return str(caught.exception)

    def test_report_has_the_file_a_count_and_one_line_per_problem(self) -> None:
        self.description["quorum"] = 4
        self.servers["flip1"]["port"] = 0
        expected = (
            f"{self.path}: 2 problems\n  quorum: expected at most 3, the number of servers, not"
            " 4\n  servers.flip1.port: expected an integer from 1 to 65535, not 0"
        )
        assert_that(self.report(), equal_to(expected))

    def test_problems_are_in_file_order_with_missing_settings_last(self) -> None:
        self.servers |= {f"flip{n}": {"ip": n, "x": 1} for n in (9, 5, 7)}
        del self.description["key"]
        places = [problem.partition(":")[0] for problem in self.problems()]
        expected = [f"servers.flip{n}.{name}" for n in (9, 5, 7) for name in ("ip", "x")]
        assert_that(places, equal_to([*expected, "key"]))

    def test_single_problem_is_counted_in_the_singular(self) -> None:
        self.description["quorum"] = 4
        assert_that(self.report(), contains_string(": 1 problem\n"))

    def test_unreadable_file_is_reported_in_one_line(self) -> None:
        with self.assertRaises(ConfigError) as caught:
            load("nosuch.json", environ={})
        expected = "nosuch.json: no such file; specify the configuration file with -c FILE"
        assert_that(str(caught.exception), equal_to(expected))

    def test_top_level_value_must_be_an_object(self) -> None:
        for text, found in (
            ("[]", "a list"),
            ("null", "null"),
            ('"a"', "this string"),
            ("5", "this number"),
        ):
            self.path.write_text(text)
            with self.assertRaises(ConfigError) as caught:
                load(self.path, environ={})
            expected = f"{self.path}: expected an object, {{...}}, not {found}"
            assert_that(str(caught.exception), equal_to(expected))

    def test_doubly_encoded_json_is_explained_without_showing_the_key(self) -> None:
        self.path.write_text(json.dumps(json.dumps(self.description)))
        with self.assertRaises(ConfigError) as caught:
            load(self.path, environ={})
        message = str(caught.exception)
        assert_that(
            message, contains_string("not a string that contains one; remove the outer quotes")
        )
        assert_that(message, is_not(contains_string("horse")))

    def test_duplicate_keys_are_reported_with_the_other_problems(self) -> None:
        self.path.write_text('{"id": "a", "id": "b", "servers": {}, "servers": {}}')
        with self.assertRaises(ConfigError) as caught:
            load(self.path, environ={})
        places = [problem.place for problem in caught.exception.problems]
        assert_that(places, contains_inanyorder("id", "servers", "servers", "key", "cluster"))


class FileFormatTests(SynchronousTestCase):
    """The example file as different editors and operating systems save it."""

    def test_encoding_layout_and_comments_do_not_change_the_result(self) -> None:
        text = EXAMPLE.read_text()
        path = Path(self.mktemp())
        expected = dataclasses.replace(load(EXAMPLE, environ=ENVIRON), path=path.absolute())
        commented = text.replace("{\n", "{ // one more, {\n", 3).replace('"log', '# "log"\n"log')
        for name, content in {
            "byte order mark": text.encode("utf-8-sig"),
            "UTF-16": text.encode("utf-16"),
            "UTF-16 without a mark": text.encode("utf-16-be"),
            "Windows": text.replace("\n", "\r\n").encode("utf-8-sig"),
            "old Macs": text.replace("\n", "\r").encode(),
            "tabs": text.replace("  ", "\t").encode(),
            "one line": json.dumps(json.loads(text)).encode(),
            "escapes": text.replace("secret", "s\\u0065cret").encode(),
            "comments": f"# flip\n/* {text} */\n{commented}// end".encode(),
            "commas": re.sub(r"([^\s{])(\s*[\]}])", r"\1,\2", text).encode(),
        }.items():
            path.write_bytes(content)
            path.chmod(EXAMPLE.stat().st_mode)
            assert_that(load(path, environ=ENVIRON), equal_to(expected), name)


class IdTests(ConfigurationCase):
    """Selection of this node's ID."""

    def test_id_option_overrides_the_environment_which_overrides_the_file(self) -> None:
        assert_that(self.load().id, equal_to("flip"))
        assert_that(self.load(FLIP_ID="flip1").id, equal_to("flip1"))
        assert_that(self.load("flip2", FLIP_ID="flip1").id, equal_to("flip2"))

    def test_empty_flip_id_is_ignored(self) -> None:
        assert_that(self.load(FLIP_ID="").id, equal_to("flip"))

    def test_id_may_come_from_the_option_alone(self) -> None:
        del self.description["id"]
        assert_that(self.load("flip2").me.id, equal_to("flip2"))
        expected = (
            'id: missing, and this host matches several servers: "flip", "flip1", "flip2";'
            " specify the server ID here, with --id or in FLIP_ID"
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_unknown_id_error_names_its_source(self) -> None:
        for problems, source in (
            (self.problems("flip3"), "--id"),
            (self.problems(FLIP_ID="flip3"), "FLIP_ID"),
        ):
            (problem,) = problems
            expected = f'id: unknown server "flip3" (from {source}); did you mean "flip'
            assert_that(problem, contains_string(expected))
        self.description["id"] = "other"
        expected = 'id: unknown server "other" (from the file); available: flip, flip1, flip2'
        assert_that(self.problems(), equal_to([expected]))

    def test_overridden_id_in_the_file_is_not_validated(self) -> None:
        self.description["id"] = "other"
        assert_that(self.load("flip1").id, equal_to("flip1"))


class ValueTests(ConfigurationCase):
    """The values loaded from a valid file."""

    def test_example_file_loads_with_only_the_expected_warnings(self) -> None:
        """Linux has no interface lo0."""
        config = load(EXAMPLE, environ=ENVIRON)
        assert_that([*config.servers], equal_to(["flip1", "flip", "flip2"]))
        assert_that(
            (config.quorum, config.gossip_interval, config.ping_timeout), equal_to((2, 1.0, 1.5))
        )
        assert_that(config.servers_of("ip"), equal_to(("flip1", "flip")))
        assert_that(config.systems["ip"].config, equal_to({"interface": "lo0"}))
        assert_that(config.path, equal_to(EXAMPLE))
        places = {warning.place for warning in config.warnings}
        assert_that(places - {"cluster.system.ip.config.interface"}, empty())

    def test_omitted_settings_get_their_defaults(self) -> None:
        for setting in (
            "quorum",
            "gossip_interval",
            "ping_timeout",
            "ping_per_interval",
            "log_level",
        ):
            del self.description[setting]
        config = self.load()
        assert_that(
            (config.quorum, config.gossip_interval, config.ping_timeout, config.ping_per_interval),
            equal_to((2, 1.0, 1.5, 3)),
        )
        assert_that(
            (config.log_level, config.config_version, config.max_packet, config.bind),
            equal_to(("info", 0, 1232, None)),
        )
        system = config.systems["ip"]
        assert_that(
            (system.delay, system.hook_timeout, system.hook_concurrency, system.remove_on_start),
            equal_to((0.05, 10.0, 4, True)),
        )
        assert_that(
            (system.on_isolation, system.alive_attempts, system.retry_after),
            equal_to(("hold", 3, 60.0)),
        )

    def test_pair_probes_more_often_unless_the_file_says_otherwise(self) -> None:
        del self.servers["flip2"]
        self.description["gossip_interval"] = 1000
        explicit = self.load()
        del self.description["gossip_interval"]
        default = self.load()
        assert_that((explicit.gossip_interval, default.gossip_interval), equal_to((1.0, 0.25)))
        assert_that(default.digest, equal_to(explicit.digest))

    def test_servers_are_sorted_by_priority_then_id(self) -> None:
        """The lowest priority comes first, and servers without one come last."""
        priorities: list[tuple[str, dict[str, Any]]] = [
            ("z", {"priority": -1.5}),
            ("flip", {}),
            ("b", {"priority": 3}),
            ("a", {"priority": 3.0}),
            ("Z", {}),
            ("c", {"priority": 0}),
        ]
        self.description["servers"] = {
            id: {"ip": "127.0.0.1", "port": 2200 + number, "systems": ["ip"]} | priority
            for number, (id, priority) in enumerate(priorities)
        }
        assert_that([*self.load().servers], equal_to(["z", "c", "a", "b", "Z", "flip"]))

    def test_systems_are_sorted_by_name(self) -> None:
        for name in ("b", "a", "z"):
            self.systems[name] = self.systems["ip"]
        self.servers["flip"]["systems"] = ["z", "b", "ip", "a"]
        config = self.load()
        assert_that([*config.systems], equal_to(["a", "b", "ip", "z"]))

    def test_type_aliases_are_normalized(self) -> None:
        for alias, name in (("sharded", "shard"), ("replicated", "replicate")):
            self.systems["ip"]["type"] = alias
            assert_that(self.load().systems["ip"].type, equal_to(name))

    def test_system_config_overrides_cluster_config_key_by_key(self) -> None:
        self.description["cluster"]["config"] = {"dev": "eth0", "mtu": 1500, "x": {"a": 1}}
        self.systems["ip"]["config"] = {"dev": "lo", "x": {"b": 2}}
        expected = {"dev": "lo", "mtu": 1500, "x": {"b": 2}}
        assert_that(self.load().systems["ip"].config, equal_to(expected))

    def test_file_path_is_made_canonical(self) -> None:
        """The path stays valid when the daemon changes its working directory."""
        config = load(str(EXAMPLE.parent / ".." / "etc" / "flip.json"), environ=ENVIRON)
        assert_that(config.path, equal_to(EXAMPLE))


class DigestTests(ConfigurationCase):
    """The digest covers the settings that placement depends on."""

    def digest(self, id: str | None = None) -> str:
        return self.load(id).digest.hex()

    def test_digest_of_the_example_is_stable(self) -> None:
        """Older releases and other Python versions must compute the same bytes."""
        config = load(EXAMPLE, environ=ENVIRON)
        assert_that(config.digest.hex(), equal_to("48b20b77c797a374"))

    def test_digest_ignores_node_id_spelling_and_unrelated_settings(self) -> None:
        before = self.digest()
        assert_that(self.digest("flip2"), equal_to(before))
        self.servers["flip"] |= {"ip": "10.0.0.1", "port": 1}
        self.servers["flip1"]["priority"] = 1.0
        self.systems["ip"] |= {"type": "sharded", "alive": "other", "config": {"a": 1}, "delay": 7}
        self.description |= {"gossip_interval": 50, "key": "x" * 20, "config_version": 5}
        self.description["servers"] = dict(reversed(self.servers.items()))
        assert_that(self.digest(), equal_to(before))

    def test_digest_ignores_the_order_of_a_servers_systems(self) -> None:
        self.systems["job"] = self.systems["ip"] | {"data": []}
        self.servers["flip"]["systems"] = ["ip", "job"]
        before = self.digest()
        self.servers["flip"]["systems"] = ["job", "ip"]
        assert_that(self.digest(), equal_to(before))

    def test_negative_zero_priority_has_the_digest_of_zero(self) -> None:
        self.servers["flip"]["priority"] = 0
        before = self.digest()
        self.servers["flip"]["priority"] = -0.0
        assert_that(self.digest(), equal_to(before))

    def test_each_placement_setting_changes_the_digest(self) -> None:
        digests = {self.digest()}
        for place, change in (
            (self.servers, {"flip3": {"ip": "127.0.0.1", "port": 1}}),
            (self.servers["flip2"], {"systems": ["ip"]}),
            (self.servers["flip"], {"priority": 1}),
            (self.systems, {"ip2": self.systems["ip"] | {"data": []}}),
            (self.systems["ip"], {"type": "replicate"}),
            (self.systems["ip"], {"data": ["192.168.0.1", "192.168.0.2"]}),
            (self.systems["ip"], {"data": ["192.168.0.1"]}),
            (self.description, {"quorum": 3}),
        ):
            place |= change
            self.servers["flip"]["systems"] = [*self.systems]
            digests.add(self.digest())
        assert_that(len(digests), equal_to(9))


class PropertyTests(SynchronousTestCase):
    """Properties of generated files."""

    def setUp(self) -> None:
        self.path = Path(self.mktemp())

    def load(self, description: Any, **style: Any) -> Config:
        self.path.write_text(json.dumps(description, **style))
        return load(self.path, environ=ENVIRON)

    @examples(150)
    @given(nearly_good() | anything)
    def test_any_file_loads_or_gives_a_printable_report(self, description: Any) -> None:
        try:
            self.load(description)
        except ConfigError as error:
            assert_that(len(error.problems) > 0, equal_to(True))
            assert_that(all(problem.message for problem in error.problems), equal_to(True))
            lines = str(error).split("\n")
            assert_that([line for line in lines if not line.isprintable()], empty())

    @examples(50)
    @given(good())
    def test_values_of_a_valid_file_are_preserved(self, description: dict[str, Any]) -> None:
        config = self.load(description)
        for setting in ("id", "quorum", "ping_per_interval", "log_level", "config_version", "bind"):
            if setting in description:
                assert_that(getattr(config, setting), equal_to(description[setting]))
        for id, server in description["servers"].items():
            found = config.servers[id]
            assert_that((found.ip, found.port), equal_to((server["ip"], server["port"])))
            assert_that([*found.systems], equal_to(server["systems"]))
            assert_that(found.priority, equal_to(server.get("priority")))
        for name, system in description["cluster"]["system"].items():
            found_system = dataclasses.asdict(config.systems[name])
            points = list(config.systems[name].points.values())
            assert_that([point.id for point in points], equal_to([*map(id_of, system["data"])]))
            members = [point.members for point in points]
            assert_that(members, equal_to([*map(members_of, system["data"])]))
            assert_that(found_system["config"], equal_to(system.get("config", {})))
            assert_that(system["type"], contains_string(found_system["type"]))
            for time in ("delay", "hook_timeout", "retry_after"):
                if time in system:
                    assert_that(found_system[time], equal_to(system[time] / 1000))
            for setting in ("alive", "down", "hook_concurrency", "on_isolation", "remove_on_start"):
                if setting in system:
                    assert_that(found_system[setting], equal_to(system[setting]))

    @examples(25)
    @given(good(), st.randoms())
    def test_key_order_and_layout_do_not_change_the_result(
        self, description: dict[str, Any], rng: random.Random
    ) -> None:
        config = self.load(description)
        again = self.load(_shuffled(description, rng), indent=3, ensure_ascii=False)
        for field in dataclasses.fields(config):
            if field.name != "warnings":
                assert_that(getattr(again, field.name), equal_to(getattr(config, field.name)))
        assert_that([*again.servers], equal_to([*config.servers]))
        assert_that([*again.systems], equal_to([*config.systems]))


def _shuffled(value: Any, rng: random.Random) -> Any:
    if not isinstance(value, dict):
        return value
    items = [(name, _shuffled(inner, rng)) for name, inner in value.items()]
    rng.shuffle(items)
    return dict(items)

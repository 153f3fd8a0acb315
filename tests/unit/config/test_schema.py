"""Tests for `flip.config.schema`."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_inanyorder, empty, ends_with, equal_to, has_key
from twisted.trial.unittest import SynchronousTestCase

from flip.config.declarations import TYPES
from flip.config.schema import faults
from flip.config.settings import SERVER, TOP, schema
from flip.config.system_settings import DATA, SYSTEM
from tests.unit.config.case import ConfigurationCase

KEYS = "a non-empty string or a list of unique non-empty strings"


class ValueTests(ConfigurationCase):
    """The error for an invalid value gives its location, the expectation and the value."""

    def test_base_configuration_has_no_errors_or_warnings(self) -> None:
        assert_that(self.problems(), empty())
        assert_that(self.warnings(), empty())

    def expect(self, settings: dict[str, Any], setting: str, value: Any, problem: str) -> None:
        """Assert the error for one invalid value, then restore the setting."""
        before = settings.get(setting, KeyError)
        settings[setting] = value
        assert_that(self.problems(), equal_to([problem]))
        del settings[setting]
        if before is not KeyError:
            settings[setting] = before

    def test_port_must_be_an_integer_in_range(self) -> None:
        place = "servers.flip1.port: expected an integer from 1 to 65535, not"
        for value, shown in (
            (0, "0"), (65536, "65536"), (-1, "-1"), (2200.5, "2200.5"), ("2200", '"2200"'),
            (True, "true"), (None, "null"), ([2200], "a list"), ({}, "an object"),
        ):  # fmt: skip
            self.expect(self.servers["flip1"], "port", value, f"{place} {shown}")

    def test_integral_float_is_loaded_as_an_int(self) -> None:
        self.servers["flip"]["port"] = 2200.0
        port = self.load().servers["flip"].port
        assert_that((port, type(port)), equal_to((2200, int)))

    def test_durations_must_be_numbers_in_range(self) -> None:
        for setting, least in (("gossip_interval", 10), ("ping_timeout", 10)):
            expected = f"expected a number of milliseconds from {least} to 86400000"
            for value in (9, 86400001, "1000", False):
                shown = {"1000": '"1000"', False: "false"}.get(value, value)
                self.expect(self.description, setting, value, f"{setting}: {expected}, not {shown}")

    def test_invalid_choice_lists_all_choices(self) -> None:
        self.expect(
            self.description,
            "log_level",
            "warn",
            'log_level: expected one of debug, info, warning, error, fatal, not "warn"',
        )
        self.expect(
            self.systems["ip"],
            "type",
            "shards",
            f'cluster.system.ip.type: expected one of {", ".join(TYPES)}, not "shards"',
        )
        self.expect(
            self.systems["ip"],
            "on_isolation",
            True,
            "cluster.system.ip.on_isolation: expected one of hold, release, not true",
        )

    def test_wrong_type_error_names_the_expected_type(self) -> None:
        wrong: tuple[tuple[dict[str, Any], str, object, str], ...] = (
            (self.systems["ip"], "cluster.system.ip.alive", "", "a program name or path"),
            (self.systems["ip"], "cluster.system.ip.down", "a\0", "a program name or path"),
            (self.systems["ip"], "cluster.system.ip.config", [], "an object"),
            (self.systems["ip"], "cluster.system.ip.remove_on_start", 1, "true or false"),
            (self.description, "state_dir", 5, "a path"),
            (self.description, "cluster", [], "an object with the systems"),
        )
        texts = {"": '""', "a\0": '"a\\u0000"'}
        for settings, place, value, expected in wrong:
            shown = texts.get(str(value), value)
            shown = "a list" if value == [] else shown
            setting = place.rpartition(".")[2]
            self.expect(settings, setting, value, f"{place}: expected {expected}, not {shown}")

    def test_ip_must_be_a_plain_address(self) -> None:
        for value in ("localhost", "10.0.0.256", "10.0.0.1/24", "10.0.0.01", "::1:", "", " ::1"):
            self.expect(
                self.servers["flip"],
                "ip",
                value,
                f'servers.flip.ip: expected an IPv4 or IPv6 address, not "{value}"',
            )

    def test_invalid_duplicate_or_overlong_data_points_are_rejected(self) -> None:
        data = self.systems["ip"]["data"]
        data += [7, "192.168.0.2", "a\0", "x" * 5000]
        place = "cluster.system.ip.data"
        expected = "expected a string of at most 4096 characters, without NUL"
        assert_that(
            self.problems(),
            contains_inanyorder(
                f"{place}[2]: expected a string of at most 4096 characters without NUL, a list of"
                ' such strings, or an object with "id", not 7',
                f'{place}[3]: "192.168.0.2" is already listed at {place}[0]',
                f'{place}[4]: {expected}, not "a\\u0000"',
                f'{place}[5]: {expected}, not "{"x" * 60}..."',
            ),
        )

    def test_data_may_be_empty(self) -> None:
        self.systems["ip"]["data"] = []
        assert_that(self.load().systems["ip"].data, equal_to(()))

    def test_one_bad_entry_among_20000_is_a_single_error(self) -> None:
        """The test would time out if validation took quadratic time."""
        data = [f"10.{n // 65536}.{n // 256 % 256}.{n % 256}" for n in range(20_000)]
        self.systems["ip"]["data"] = [*data, 7]
        assert_that(len(self.problems()), equal_to(1))

    def test_server_ids_must_be_safe_in_paths_and_lists(self) -> None:
        for id in ("", "..", ".", "a/b", "a,b", " a", "a\n", "a\x85", "x" * 65):
            self.servers[id] = {"ip": "127.0.0.1", "port": 2300}
            (problem,) = self.problems()
            assert_that(
                problem.partition(": ")[2],
                equal_to(
                    'invalid name; expected 1 to 64 characters, without "/", ",", control'
                    ' characters or surrounding whitespace, and not "." or ".."'
                ),
            )
            del self.servers[id]
        for id in ("a b", "node-1.example.com", "knöten", "...", "{id}", "x" * 64):
            self.servers[id] = {"ip": "127.0.0.1", "port": 2300}
            assert_that(self.problems(), empty())
            del self.servers[id]


class KeyTests(ConfigurationCase):
    """The key is a string or a list of strings, and errors never show it."""

    def test_one_key_or_a_list_is_accepted(self) -> None:
        assert_that(self.load().keys, equal_to(("correct horse battery staple",)))
        self.description["key"] = ["a" * 20, "b" * 20]
        assert_that(self.load().keys, equal_to(("a" * 20, "b" * 20)))

    def test_invalid_key_is_rejected_without_being_shown(self) -> None:
        for value, shown in (
            ("", '""'), (271828, "this number"), ([], "a list"),
            (["a" * 20, 271828], "a list"),
            (None, "null"),
        ):  # fmt: skip
            self.description["key"] = value
            assert_that(self.problems(), equal_to([f"key: expected {KEYS}, not {shown}"]))

    def test_key_is_required(self) -> None:
        del self.description["key"]
        assert_that(self.problems(), equal_to([f'key: missing; expected {KEYS}, or "key_file"']))


class NameTests(ConfigurationCase):
    """Unknown and missing settings."""

    def test_misspelled_setting_gets_a_suggestion(self) -> None:
        self.description["gosip_interval"] = 100
        self.description["Quorum"] = 2
        self.servers["flip"]["prio"] = 1
        self.systems["ip"]["hooktimeout"] = 100
        self.description["cluster"]["systems"] = {}
        hint = "unknown setting; did you mean"
        assert_that(
            self.problems(),
            contains_inanyorder(
                f'gosip_interval: {hint} "gossip_interval"?',
                f'Quorum: {hint} "quorum"?',
                f'servers.flip.prio: {hint} "priority"?',
                f'cluster.system.ip.hooktimeout: {hint} "hook_timeout"?',
                f'cluster.systems: {hint} "system"?',
            ),
        )

    def test_misplaced_setting_error_names_the_right_section(self) -> None:
        self.description["hook_timeout"] = 100
        self.systems["ip"]["key"] = "secret"
        self.description["cluster"]["port"] = 1
        belongs = "unknown setting; it belongs in"
        assert_that(
            self.problems(),
            contains_inanyorder(
                f"hook_timeout: {belongs} cluster.system.NAME",
                f"cluster.system.ip.key: {belongs} the top level",
                f"cluster.port: {belongs} servers.ID",
            ),
        )

    def test_available_settings_are_listed_if_none_is_similar(self) -> None:
        self.description["cluster"]["zzz"] = 1
        expected = "cluster.zzz: unknown setting; available: config, system, accept_unsafe"
        assert_that(self.problems(), equal_to([expected]))

    def test_each_missing_setting_is_reported_once(self) -> None:
        self.systems["ip"] = {}
        self.servers["flip1"] = {"systems": ["ip"]}
        place, provider = "cluster.system.ip", '"units", or "provider": "address"'
        program = "a program name, path or argument list"
        assert_that(
            self.problems(),
            contains_inanyorder(
                f"{place}.alive: missing; expected {program}, or {provider}",
                f"{place}.down: missing; expected {program}, or {provider}",
                f"{place}.type: missing; expected one of {', '.join(TYPES)}",
                f"{place}.data: missing; expected a list of unique data points",
                "servers.flip1.ip: missing; expected an IPv4 or IPv6 address",
            ),
        )

    def test_id_with_dots_is_quoted_in_locations(self) -> None:
        self.servers["a.example"] = 5
        expected = 'servers."a.example": expected an object with ip and port, not this number'
        assert_that(self.problems(), equal_to([expected]))


class SchemaTests(SynchronousTestCase):
    """The schema itself."""

    def test_schema_is_valid_json_schema(self) -> None:
        from jsonschema import Draft202012Validator

        Draft202012Validator.check_schema(schema())

    def test_defaults_conform_to_their_schemas(self) -> None:
        from jsonschema import Draft202012Validator

        for setting in (*TOP, *SERVER, *SYSTEM):
            if isinstance(setting.default, bool | int | float | str):
                Draft202012Validator(setting.schema).validate(setting.default)

    def test_every_setting_has_a_description(self) -> None:
        for setting in (*TOP, *SERVER, *SYSTEM):
            assert_that(setting.text, ends_with("."))
            if setting.name not in ("servers", "cluster"):
                assert_that(setting.schema, has_key("description"))

    def test_data_point_schema_only_chooses_among_its_forms(self) -> None:
        assert_that(set(DATA["items"]), equal_to({"anyOf", "description"}))

    def test_invalid_root_of_any_type_is_reported(self) -> None:
        values: tuple[object, ...] = (None, True, 5, "text", [], [[]], {})
        for value in values:
            assert_that(list(faults(value)) != [], equal_to(True))

"""The schema for editors, and the setting `$schema`.

tests/real/interop has a real editor's view.
"""

import json
import random
import re

from hamcrest import assert_that, contains_string, empty, equal_to
from jsonschema import Draft202012Validator

from flip.cli.arguments import load_json
from flip.config.declarations import ADDRESS
from flip.config.editor_schema import _converted, editor_schema
from flip.config.ordering import ordered
from flip.config.validator import conforms
from tests.simulated.laws import changes, states
from tests.support.checkout import ROOT
from tests.unit.cli.case import CommandCase
from tests.unit.config.case import ConfigurationCase
from tests.unit.config.schemas import EDGES, SCHEMAS, subschemas


class PrintingTests(CommandCase):
    def test_valid_schema_is_printed_without_a_node_or_a_file(self):
        assert_that(self.flip("config", "--schema"), equal_to(0))
        assert_that(self.err.getvalue(), empty())
        Draft202012Validator.check_schema(json.loads(self.out.getvalue()))

    def test_schema_of_a_revision_is_a_usage_error(self):
        assert_that(self.flip("config", "--schema", "--revision", "1"), equal_to(2))


class EditorSchemaTests(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.schema = json.loads(json.dumps(editor_schema()))
        self.validator = Draft202012Validator(self.schema)

    def test_every_setting_has_a_description_and_a_valid_default_if_it_is_fixed(self):
        defaults = set()
        for section in subschemas(self.schema):
            for name, form in section.get("properties", {}).items():
                setting = form if "description" in form else form["anyOf"][0]
                assert_that(setting["description"], contains_string(".\n\nValue: "))
                self.assertNotIn("Default: null", setting["description"])
                if "default" in setting:
                    Draft202012Validator(setting).validate(setting["default"])
                    defaults.add((name, json.dumps(setting["default"])))
        for _, declared in changes.SETTINGS:
            if isinstance(declared.default, int | str | list | tuple):
                self.assertIn((declared.name, json.dumps(declared.default)), defaults)

    def test_links_become_references_to_pages_of_the_manual(self):
        text = json.dumps(self.schema)
        pages = set(re.findall(r"See `([^`#]+)[^`]*` in the manual", text))
        self.assertIn("docs/guides/hooks.md", pages)
        assert_that([page for page in pages if not (ROOT / page).is_file()], empty())
        self.assertNotIn("](", text)

    def test_each_part_accepts_the_same_values_as_its_declaration(self):
        parts = {id(part): part for part in SCHEMAS}
        for declared in parts.values():
            validator = Draft202012Validator(_converted(declared))
            for value in EDGES:
                expected = conforms(value, declared)
                assert_that(validator.is_valid(value), equal_to(expected), f"{value!r}")

    def test_every_notation_of_an_address_is_accepted(self):
        ipv4 = [f"{octet}.0.0.{octet}" for octet in range(256)]
        ipv6 = ["::", "fd00::", "2001:0DB8:0:0:0:0:0:A", "::ffff:192.0.2.1", "fe80::1%eth0"]
        pattern = _converted(ADDRESS)["pattern"]
        assert_that([text for text in ipv4 + ipv6 if not re.search(pattern, text)], empty())

    def test_valid_file_with_any_setting_is_accepted(self):
        rng, files = random.Random(0), [states.generate(seed).file for seed in range(20)]
        for title, setting in changes.SETTINGS:
            attempts = (changes.change_setting(rng, file, title, setting) for file in files)
            self.validator.validate(next(filter(None, attempts)).file)

    def test_hook_parameters_may_have_the_names_of_address_settings(self):
        parameters = {"prefix": "/srv", "announce": {"to": "all"}, "other": None}
        name, system = next(iter(self.systems.items()))
        server = next(iter(self.servers.values()))
        server["system_config"] = {name: parameters}
        system["data"] = [{"id": "job"}]
        for section in (self.description["cluster"], server, system, *system["data"]):
            section["config"] = parameters
        assert_that(self.problems(), empty())
        self.validator.validate(self.description)


class SchemaLinkTests(ConfigurationCase):
    def test_link_changes_neither_the_configuration_nor_what_apply_sends(self):
        """The node that receives the file may be too old to know the setting."""
        before = self.load(), load_json(str(self.path))
        self.description["$schema"] = "missing.json"
        assert_that((self.load(), load_json(str(self.path))), equal_to(before))

    def test_link_must_be_a_string(self):
        self.description["$schema"] = {}
        assert_that(self.problems(), equal_to(['"$schema": expected a path or URL, not an object']))

    def test_link_stays_first_in_a_file_that_is_laid_out_again(self):
        assert_that([*ordered({"$schema": "a", "id": "b"})], equal_to(["$schema", "id"]))

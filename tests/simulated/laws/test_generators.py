"""The generators of the property tests cover every declared setting, and every kind of history."""

import random

from hamcrest import assert_that, contains_inanyorder, empty, has_items
from twisted.trial.unittest import SynchronousTestCase

from flip.config.settings import schema
from tests.simulated.laws import changes, states


def property_names(node):
    """Yield the name of every property in a JSON schema."""
    if isinstance(node, dict):
        yield from node.get("properties", ())
    if isinstance(node, dict | list):
        for child in node.values() if isinstance(node, dict) else node:
            yield from property_names(child)


class GeneratorTests(SynchronousTestCase):
    def test_every_setting_has_a_generator(self):
        generated = [(title, name) for title, ones in changes.GENERATORS.items() for name in ones]
        declared = [(title, setting.name) for title, setting in changes.SETTINGS]
        assert_that(generated, contains_inanyorder(*declared))

    def test_every_section_is_declared(self):
        """Only the delay of `failback` is in no table of the reference."""
        declared = {setting.name for _, setting in changes.SETTINGS}
        assert_that({*property_names(schema())} - declared - {"after"}, empty())

    def test_every_generator_makes_a_valid_change(self):
        rng, files = random.Random(0), [states.generate(seed).file for seed in range(20)]
        barren = [
            (title, setting.name)
            for title, setting in changes.SETTINGS
            if not any(changes.change_setting(rng, file, title, setting) for file in files)
        ]
        assert_that(barren, empty())

    def test_generated_histories_include_every_kind_of_fault(self):
        kinds = {one.split()[0] for seed in range(50) for one in states.generate(seed).faults}
        assert_that(kinds, has_items("drain", "fail-check", "fail-hook", "leave", "reboot"))

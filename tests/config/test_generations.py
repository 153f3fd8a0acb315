"""Every cluster-wide setting belongs to a generation, so that the version gate covers it."""

from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.changes.additions import CURRENT, RELEASES, Generation
from flip.version import NEXT, RELEASED
from tests.config import pins
from tests.config.pins import SYSTEM, declared

CHANGELOG = Path(__file__).parents[2] / "CHANGELOG.md"
# The places at which `additions` looks for the names in each field of `AcceptedSettings`.
GATED = {
    "": "top",
    "servers.*": "server",
    SYSTEM: "system",
    f"{SYSTEM}.check": "check",
    f"{SYSTEM}.verify": "check",
    f"{SYSTEM}.keepalived_notify": "notify_entry",
    f"{SYSTEM}.config": "addresses",
}


def path_of(place, name):
    return f"{place}.{name}" if place else name


def released(pin):
    """Return what `declared` returns in a release."""
    return {place: set(names) for place, names in pin["settings"].items()}


def accepted(generation):
    """Return what a generation accepts; nothing can change at a place that the gate ignores.

    A generation that lacks a setting accepts none of its values.
    """
    *_, latest = pins.read().values()
    places = released(latest)
    for place, field in GATED.items():
        names = getattr(generation, field)
        for name in places[place] - names:
            places.pop(path_of(place, name), None)
        places[place] = names
    return places


def differences(first, second):
    """Return the settings and values that only one of two results of `declared` has."""
    return [
        path_of(place, name)
        for place in first | second
        for name in first.get(place, set()) ^ second.get(place, set())
    ]


class GenerationTests(SynchronousTestCase):
    def test_every_declared_setting_belongs_to_the_current_generation(self):
        """The gate refuses a new setting by its name, which covers all of its values."""
        *_, latest = pins.read().values()
        new_settings = differences(accepted(CURRENT), released(latest))
        gated = {place: names for place, names in declared().items() if place not in new_settings}
        assert_that(differences(gated, accepted(CURRENT)), empty())

    def test_released_generation_lists_exactly_what_its_release_accepts(self):
        generations = RELEASES | {max(Generation): CURRENT}
        for version, pin in pins.read().items():
            name = pin["generation"]
            generation = generations[Generation[name]]
            advice = f"{version} has released {name}; start a new generation of settings"
            assert_that(differences(accepted(generation), released(pin)), empty(), advice)
            assert_that({form.name for form in generation.forms}, equal_to({*pin["forms"]}), advice)

    def test_all_earlier_generations_are_recorded_newest_first(self):
        assert_that([*RELEASES], equal_to(sorted(Generation, reverse=True)[1:]))


class PinTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.mktemp())
        self.directory.mkdir()

    def test_every_release_has_a_pin(self):
        missing = pins.missing(CHANGELOG.read_text(), NEXT, released=RELEASED)
        assert_that(missing, empty(), "run 'make pin' with the code of the release")

    def test_release_commit_needs_a_pin(self):
        assert_that(pins.missing("", "99.0.0", released=True), equal_to(["99.0.0"]))

    def test_release_in_the_changelog_needs_a_pin(self):
        changelog = "## Unreleased\n## 99.0.0 (2030-01-01)\n## 0.2.0 (2027-01-01)\n## 0.1.0\n"
        assert_that(pins.missing(changelog, "99.1.0", released=False), equal_to(["99.0.0"]))

    def test_written_pin_has_the_declared_settings(self):
        pins.write("1.0.0", released=True, directory=self.directory)
        assert_that(released(pins.read(self.directory)["1.0.0"]), equal_to(declared()))

    def test_development_build_is_not_pinned(self):
        self.assertRaises(SystemExit, pins.write, "1.0.0", released=False, directory=self.directory)

    def test_different_pin_is_not_overwritten(self):
        (self.directory / "1.0.0.json").write_text("{}")
        self.assertRaises(SystemExit, pins.write, "1.0.0", released=True, directory=self.directory)

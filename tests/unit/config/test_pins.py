"""A cluster-wide setting that the last release does not accept needs a gate."""

from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.version import NEXT, RELEASED
from flip.config.changes.additions import ADDITIONS
from tests.real.end_to_end.releases import LAST_RELEASE, VERSIONS
from tests.support.checkout import ROOT
from tests.unit.config import pins
from tests.unit.config.pins import declared

CHANGELOG = ROOT / "CHANGELOG.md"


def path_of(place, name):
    return f"{place}.{name}" if place else name


def released(pin):
    """Return what `declared` returns in a release."""
    return {place: set(names) for place, names in pin["settings"].items()}


def differences(first, second):
    """Return the settings and values that only one of two results of `declared` has."""
    return [
        path_of(place, name)
        for place in first | second
        for name in first.get(place, set()) ^ second.get(place, set())
    ]


class PinTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.mktemp())
        self.directory.mkdir()

    def test_every_setting_that_the_last_release_lacks_is_gated(self):
        """A release must keep its gates, although its own pin has those settings."""
        new = differences(declared(), released(pins.read()[VERSIONS[LAST_RELEASE]]))
        outermost = [path for path in new if path.rpartition(".")[0] not in new]
        assert_that(sorted(outermost), equal_to(sorted(ADDITIONS)), "list it in ADDITIONS")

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

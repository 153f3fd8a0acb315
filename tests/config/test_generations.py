"""Every cluster-wide setting belongs to a generation, so that the version gate covers it."""

import json
from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.changes.additions import CURRENT, RELEASES, Generation
from flip.config.declarations import structure
from flip.config.sections.address_settings import CONFIG
from flip.config.settings import schema
from flip.consensus.revision import OWN

# The releases whose settings are recorded in this directory, oldest first.
PINNED = {"f0a11edb": Generation.SERVICES, "61165770": Generation.ROLE_ANSWERS}
SYSTEM = "cluster.system.*"
# The places at which `additions` looks for the names in each field of `AcceptedSettings`.
GATED = {
    "servers.*": "server",
    SYSTEM: "system",
    f"{SYSTEM}.check": "check",
    f"{SYSTEM}.verify": "check",
    f"{SYSTEM}.keepalived_notify": "notify_entry",
    f"{SYSTEM}.config": "addresses",
}


def choices(definition, path=()):
    """Yield each place in a schema that has named settings or fixed values, with those."""
    settings = dict(definition.get("properties", {}))
    if names := [*settings, *definition.get("enum", ())]:
        yield ".".join(path), set(names)
    if isinstance(definition.get("additionalProperties"), dict):
        settings["*"] = definition["additionalProperties"]
    for name, setting in settings.items():
        yield from choices(setting, (*path, name))
    for form in definition.get("anyOf", ()):
        yield from choices(form, path)
    if "items" in definition:
        yield from choices(definition["items"], path)


def declared():
    """Return the `choices` of the cluster-wide settings."""
    file = schema()
    for name in OWN:
        del file["properties"][name]
    found = {}
    for place, names in (*choices(file), *choices(structure("", CONFIG), (SYSTEM, "config"))):
        found.setdefault(place, set()).update(names)
    return found


def released(commit):
    """Return what `declared` returns in a release."""
    recorded = json.loads(Path(__file__).with_name(f"settings_{commit}.json").read_text())
    return {place: set(names) for place, names in recorded.items()}


def accepted(generation):
    """Return what a generation accepts; nothing can change at a place that the gate ignores."""
    *_, latest = PINNED
    return released(latest) | {place: getattr(generation, field) for place, field in GATED.items()}


def differences(first, second):
    """Return the settings and values that only one of two results of `declared` has."""
    return [
        f"{place}.{name}"
        for place in first | second
        for name in first.get(place, set()) ^ second.get(place, set())
    ]


class GenerationTests(SynchronousTestCase):
    def test_every_declared_setting_belongs_to_the_current_generation(self):
        assert_that(differences(declared(), accepted(CURRENT)), empty())

    def test_released_generation_lists_exactly_what_its_release_accepts(self):
        generations = RELEASES | {max(Generation): CURRENT}
        for commit, generation in PINNED.items():
            advice = f"{commit} has released {generation.name}; start a new generation of settings"
            changed = differences(accepted(generations[generation]), released(commit))
            assert_that(changed, empty(), advice)

    def test_all_earlier_generations_are_recorded_newest_first(self):
        assert_that([*RELEASES], equal_to(sorted(Generation, reverse=True)[1:]))

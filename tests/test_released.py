"""Every module, name and parameter of the last release can still be used."""

import importlib
from functools import reduce
from itertools import takewhile
from pathlib import Path
from pkgutil import resolve_name

from hamcrest import assert_that, empty, equal_to, greater_than, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.moved import ARGUMENTS, SIGNATURES
from tests.released import parameters

LINES = (Path(__file__).parent / "released_names.txt").read_text().splitlines()


def names(found):
    return [one.rstrip("=") for one in found if not one.startswith("*")]


def positional(found):
    return names(takewhile(lambda one: not one.startswith("*"), found))


def ambiguity(before, now):
    """Return how a positional call that fits `before` could be misread by `now`, or None."""
    old, new = positional(before), positional(now)
    for count in range(min(len(old), len(new)) + 1):
        fits = not any(one in before for one in old[count:]) and not any(
            one in now for one in new[count:]
        )
        if fits and old[:count] != new[:count]:
            return f"a call with {count} arguments fits both signatures"
    return None


def incompatibility(before, now):
    """Return how a call that fits the parameters `before` can fail with `now`, or None."""
    if now[:1] == ["*args"] and now[-1:] == ["**kwargs"]:
        return None  # a wrapper, which its own test covers
    if positional(now)[: len(positional(before))] != positional(before):
        return "positional parameters differ"
    if lost := set(names(before)) - set(names(now)):
        return f"lost {sorted(lost)}"
    if required := {one for one in now if one[0] != "*" and one[-1] != "="} - set(before):
        return f"now requires {sorted(required)}"
    return None


def problems(lines):
    """Yield what is missing or incompatible among the pinned names."""
    for line in lines:
        if not line.startswith(" "):
            name, module = line, importlib.import_module(line)
            continue
        path, called, listed = line.strip().removesuffix(")").partition("(")
        try:
            value = reduce(getattr, path.split("."), module)
        except AttributeError:
            yield f"{name}.{path} is missing"
            continue
        if not called:
            continue
        renamed = ARGUMENTS.get(f"{name}.{path}") or ARGUMENTS.get(f"{name}.{path}.__init__", {})
        before = [
            one.replace(one.rstrip("="), renamed.get(one.rstrip("="), one.rstrip("=")))
            for one in listed.split(",")
            if one
        ]
        now = parameters(value)
        if adapter := SIGNATURES.get(f"{name}.{path}") or SIGNATURES.get(f"{name}.{path}.__init__"):
            if problem := ambiguity(before, now):
                yield f"{name}.{path}: {problem}"
            now = parameters(resolve_name(adapter))[f"{name}.{path}" not in SIGNATURES :]
        if problem := "is not callable" if now is None else incompatibility(before, now):
            yield f"{name}.{path}: {problem}"


class ReleasedTests(SynchronousTestCase):
    """The Python interface of 7c2254b."""

    def test_released_names_exist_and_accept_the_same_calls(self):
        assert_that(LINES, has_length(greater_than(5000)))
        assert_that(list(problems(LINES)), empty())

    def test_missing_names_and_incompatible_parameters_are_reported(self):
        pinned = [
            "flip.alarms",
            " with_remedy(message,remedy)",
            " absent",
            " with_remedy(remedy,message)",
            " with_remedy(message,remedy,*,joint=)",
            " with_remedy(message)",
        ]
        assert_that(
            list(problems(pinned)),
            equal_to(
                [
                    "flip.alarms.absent is missing",
                    "flip.alarms.with_remedy: positional parameters differ",
                    "flip.alarms.with_remedy: lost ['joint']",
                    "flip.alarms.with_remedy: now requires ['remedy']",
                ]
            ),
        )

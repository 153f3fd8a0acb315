"""Every module, name and parameter of the releases up to 7c2254b can still be used."""

import importlib
import inspect
import subprocess
import sys
from enum import EnumType
from functools import reduce
from itertools import takewhile
from pathlib import Path
from pkgutil import resolve_name

from hamcrest import assert_that, equal_to, greater_than, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.moved import ARGUMENTS, MOVED, SIGNATURES
from tests.released import parameters

HERE = Path(__file__).parent
# Newest first. A file omits the names that a newer one has in the same module.
RELEASES = {
    "7c2254b": "released_names.txt",
    "8b399aa": "released_names_8b399aa.txt",
    "d5be8e7": "released_names_d5be8e7.txt",
}


def pinned(release):
    """Return the lines for the modules of a release, beginning with those that have not moved."""
    modules = {}
    for one, file in RELEASES.items():
        listed = []
        for line in (HERE / file).read_text().splitlines():
            if line.startswith(" "):
                modules[listed[-1]].append(line)
            else:
                listed.append(line)
                modules.setdefault(line, [line])
        if one == release:
            break
    return [line for name in sorted(listed, key=MOVED.__contains__) for line in modules[name]]


def exceptions(release):
    """Return the paths of a release that are known not to work."""
    lines = (HERE / "released_exceptions.txt").read_text().splitlines()
    entries = [line.split(maxsplit=2) for line in lines if line and not line.startswith("#")]
    return {path for releases, path, _reason in entries if release in releases.split(",")}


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


def renamed(found, keywords):
    return [
        one.replace(one.rstrip("="), keywords.get(one.rstrip("="), one.rstrip("=")))
        for one in found
    ]


def call_problem(before, value):
    """Return how a call that fits the parameters `before` can fail with `value`, or None."""
    if isinstance(value, EnumType) and before[:2] == ["value", "names="]:
        return None  # Python defines this signature, and each version differently
    if (now := parameters(value)) is None:
        return "is not callable"
    is_class = inspect.isclass(value)
    called = (value.__new__, value.__init__) if is_class else (value,)
    paths = [path for one in called for path in getattr(one, "released_paths", ())]
    keywords = {old: new for one in paths for old, new in ARGUMENTS.get(one, {}).items()}
    translated = renamed(before, keywords)
    problem = incompatibility(translated, now)
    for adapter in (SIGNATURES[one] for one in paths if problem and one in SIGNATURES):
        accepted = parameters(resolve_name(adapter))[is_class or inspect.ismethod(value) :]
        if not all(incompatibility(one, accepted) for one in (before, translated)):
            return ambiguity(translated, now)
    return problem


def problems(lines):
    """Yield the path and the problem of each pinned name that is missing or incompatible."""
    missing = set()
    for line in lines:
        if not line.startswith(" "):
            name, module = line, importlib.import_module(line)
            continue
        path, called, listed = line.strip().removesuffix(")").partition("(")
        if f"{name}.{path}".rpartition(".")[0] in missing:
            continue
        try:
            value = reduce(getattr, path.split("."), module)
        except AttributeError:
            missing.add(f"{name}.{path}")
            yield f"{name}.{path}", "is missing"
            continue
        if called and (problem := call_problem([one for one in listed.split(",") if one], value)):
            yield f"{name}.{path}", problem


def report(lines, excepted):
    """Return the problems that are not excepted, and the exceptions that are not needed."""
    found = list(problems(lines))
    return [
        *(f"{path}: {problem}" for path, problem in found if path not in excepted),
        *(f"{path}: needs no exception" for path in sorted(excepted - dict(found).keys())),
    ]


class ReleasedTests(SynchronousTestCase):
    """The Python interface of each release."""

    def check(self, release):
        """Check in a new process, because importing the names of another release adds aliases."""
        assert_that(pinned(release), has_length(greater_than(3000)))
        command = [sys.executable, "-m", "tests.test_released", release]
        result = subprocess.run(
            command, cwd=HERE.parent, capture_output=True, text=True, check=False
        )
        if result.returncode or result.stdout:
            self.fail(f"\n{result.stdout}{result.stderr}")

    def test_names_of_7c2254b_accept_the_same_calls(self):
        self.check("7c2254b")

    def test_names_of_8b399aa_accept_the_same_calls(self):
        self.check("8b399aa")

    def test_names_of_d5be8e7_accept_the_same_calls(self):
        self.check("d5be8e7")

    def test_missing_names_and_incompatible_parameters_are_reported(self):
        lines = [
            "flip.alarms",
            " with_remedy(message,remedy)",
            " Absent",
            " Absent.member",
            " with_remedy(remedy,message)",
            " with_remedy(message,remedy,*,joint=)",
            " with_remedy(message)",
        ]
        assert_that(
            report(lines, set()),
            equal_to(
                [
                    "flip.alarms.Absent: is missing",
                    "flip.alarms.with_remedy: positional parameters differ",
                    "flip.alarms.with_remedy: lost ['joint']",
                    "flip.alarms.with_remedy: now requires ['remedy']",
                ]
            ),
        )

    def test_an_exception_that_is_not_needed_is_reported(self):
        lines = ["flip.alarms", " with_remedy(message,remedy)", " absent"]
        assert_that(
            report(lines, {"flip.alarms.absent", "flip.alarms.with_remedy"}),
            equal_to(["flip.alarms.with_remedy: needs no exception"]),
        )


if __name__ == "__main__":
    for entry in report(pinned(sys.argv[1]), exceptions(sys.argv[1])):
        print(entry)

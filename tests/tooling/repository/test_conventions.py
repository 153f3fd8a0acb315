"""Rules that all tests follow."""

import ast
import re
import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, empty, equal_to, has_length, none
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.marks import first_tier, slow

MARKS = [first_tier]

TESTS = ROOT / "tests"
UNSEEDED = re.compile(
    r"\b(System)?Random\(\)"
    r"|\bderandomize=|\bload_profile\("
    r"|^from random import (?!Random$)",
    re.MULTILINE,
)
GLOBAL_GENERATOR = re.compile(r"\brandom\.[a-z]\w*")
EXAMPLE = """
import importlib
import tests
from hypothesis import given, settings, strategies

@settings(max_examples=300)
@given(strategies.integers(0, 2**64))
def draw(number):
    print(number, end=" ")

draw()
print()
importlib.import_module("other")
draw()
"""


def sources():
    """Return the source of every other module below tests/, by its relative path."""
    paths = sorted(set(TESTS.rglob("*.py")) - {Path(__file__), TESTS / "__init__.py"})
    return {path.relative_to(TESTS): path.read_text() for path in paths}


def imported_names(source):
    """Yield the dotted name of everything that a module imports."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def imports_from_test_modules(source):
    """Return the imported names that are test modules, or that test modules define."""
    return [name for name in imported_names(source) if ".test_" in f".{name}"]


def unseeded_choices(source):
    """Return the expressions in a module that can differ from one run to the next."""
    found = [match[0] for match in UNSEEDED.finditer(source)]
    if re.search(r"^import random$", source, re.MULTILINE):
        found += GLOBAL_GENERATOR.findall(source)
    return found


@slow
class ImportTests(SynchronousTestCase):
    def test_no_module_imports_from_a_test_module(self):
        """Shared fixtures belong in support modules. trial runs an imported test class twice."""
        found = [
            f"{path} imports {name}"
            for path, source in sources().items()
            for name in imports_from_test_modules(source)
        ]
        assert_that(found, empty())

    def test_every_form_of_import_is_found(self):
        lines = (
            "import tests.a.test_b",
            "from tests.a import case, test_c",
            "from tests.a.test_d import Case",
            "from .test_e import Case",
        )
        assert_that(
            imports_from_test_modules("\n".join(lines)),
            equal_to(["tests.a.test_b", "tests.a.test_c", "tests.a.test_d.Case", "test_e.Case"]),
        )


class SeedTests(SynchronousTestCase):
    def test_generated_examples_are_the_same_in_every_run(self):
        drawn = []

        @settings(max_examples=5)
        @given(st.integers(0, 2**64))
        def draw(number):
            drawn.append(number)

        draw()
        draw()
        assert_that(drawn[:5], equal_to(drawn[5:]))

    def test_generated_examples_do_not_depend_on_which_other_tests_are_loaded(self):
        """Otherwise a test can fail alone and pass in its suite.

        Hypothesis draws some values from the constants in the source of modules.
        """
        directory = Path(self.mktemp())
        directory.mkdir()
        (directory / "other.py").write_text(f"NUMBERS = {list(range(1000, 2000))}")
        (directory / "example.py").write_text(EXAMPLE)
        done = subprocess.run(
            [sys.executable, "example.py"],
            cwd=directory,
            env={"PYTHONPATH": str(ROOT)},  # and so the whole samples
            capture_output=True,
            text=True,
        )
        assert_that(done.returncode, equal_to(0), done.stderr)
        alone, beside_the_other = done.stdout.splitlines()
        assert_that(beside_the_other, equal_to(alone))

    def test_no_example_is_kept_for_the_next_run(self):
        assert_that(settings().database, none())

    def test_no_module_makes_an_unseeded_choice(self):
        found = [
            f"{path} has {expression}"
            for path, source in sources().items()
            for expression in unseeded_choices(source)
        ]
        assert_that(found, empty())

    def test_every_form_of_unseeded_choice_is_found(self):
        lines = (
            "import random",
            "from random import choice",
            "random.Random()",
            "random.shuffle(ids)",
            "settings(derandomize=False)",
        )
        assert_that(unseeded_choices("\n".join(lines)), has_length(4))
        assert_that(unseeded_choices("from random import Random\nRandom(1).random()"), empty())

"""Rules that all tests follow."""

import ast
from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

TESTS = Path(__file__).parent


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


class ImportTests(SynchronousTestCase):
    def test_no_module_imports_from_a_test_module(self):
        """Shared fixtures belong in support modules. trial runs an imported test class twice."""
        found = [
            f"{path.relative_to(TESTS)} imports {name}"
            for path in sorted(TESTS.rglob("*.py"))
            for name in imports_from_test_modules(path.read_text())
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

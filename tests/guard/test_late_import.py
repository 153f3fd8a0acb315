"""A running daemon imports the guard's modules late, possibly after an upgrade replaced them."""

import ast
from pathlib import Path

from hamcrest import assert_that, empty
from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parents[2]
LATE = ("daemon", "fallback", "handle", "link", "lock", "messages", "running", "takeover")
LATE += ("deadlines", "ordered_hooks", "processes")  # not in the last release


def released_names():
    """Return the top-level names of each module of the last release."""
    found = {}
    for line in (ROOT / "tests" / "released_names.txt").read_text().splitlines():
        if line.startswith(" "):
            next(reversed(found.values())).add(line.strip().partition("(")[0])
        else:
            found[line] = set()
    return found


class LateImportTests(SynchronousTestCase):
    """The daemon keeps its own version of the modules that it has already loaded."""

    def test_late_modules_import_only_released_names_from_other_released_modules(self):
        released = released_names()
        for name in LATE:
            released.pop(f"flip.guard.{name}", None)
        del released["flip.config"]  # its names are re-exports, which are not listed
        missing = [
            f"{name}.py imports {node.module}.{alias.name}"
            for name in LATE
            for node in ast.parse((ROOT / "flip" / "guard" / f"{name}.py").read_text()).body
            if isinstance(node, ast.ImportFrom) and released.get(node.module)
            for alias in node.names
            if alias.name not in released[node.module]
        ]
        assert_that(missing, empty())

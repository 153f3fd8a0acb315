"""The rules for the structure of flip/ that no linter can check.

`make lint` checks the layers (importlinter.toml), and that the clock, randomness and the reactor
are injected. These tests read the source instead of importing it, so they also see late imports
inside functions.
"""

from __future__ import annotations

import ast
import re
import sys
import tomllib
from collections import Counter
from collections.abc import Iterator
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

from hamcrest import assert_that, empty, equal_to, greater_than, has_item
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.marks import first_tier, slow
from tests.support.matchers import has_items

MARKS = [slow, first_tier]

FLIP = ROOT / "flip"
ORACLES = ROOT / "tests" / "simulated" / "oracles"  # held to the same rules
MAX_LINES = 700  # a module this long probably has more than one job
# One enum, which cannot be divided, with the manual's entry above each member.
ALARM_CATALOG = "flip.base.alarms"

# Processes that run without site-packages: their entry modules, and one indirect import.
STDLIB_ONLY = {
    ("flip.base.version",): "flip.base.subprocesses",  # for setup.py
    ("flip.hooks.units",): "flip.base.unit_names",
    ("flip.guard.__main__",): "flip.process.programs.call",
    ("flip.hooks.command", "flip.hooks.linux", "flip.hooks.bsd"): "flip.kernel.netlink.rtnetlink",
}
DIVIDED = ("reconciler", "monitoring", "addresses")  # the design page describes their folders


@cache
def modules() -> list[tuple[str, Path, ast.Module]]:
    """Return the dotted name, path and syntax tree of every module of flip and the oracles."""
    found = []
    for path in sorted([*FLIP.rglob("*.py"), *ORACLES.rglob("*.py")]):
        parts = path.relative_to(ROOT).with_suffix("").parts
        name = ".".join(parts[:-1] if parts[-1] == "__init__" else parts)
        found.append((name, path, ast.parse(path.read_text(), str(path))))
    return found


def imported(tree: ast.AST, *, for_types: bool = False) -> Iterator[tuple[str, int]]:
    """Yield each dotted name that is imported anywhere in a tree, with its line number.

    :param for_types: whether to include imports that only type checkers read, on which nothing
        depends at run time.
    """
    for node in statements(tree, for_types=for_types):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield alias.name, node.lineno
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                yield f"{node.module}.{alias.name}", node.lineno


def statements(tree: ast.AST, *, for_types: bool = True) -> Iterator[ast.AST]:
    """Yield a node and all statements below it; expressions contain none and are skipped."""
    yield tree
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for node in getattr(tree, block, ()):
            if for_types or not for_type_checkers(node):
                yield from statements(node, for_types=for_types)


def for_type_checkers(node: ast.AST) -> bool:
    return isinstance(node, ast.If) and ast.unparse(node.test).endswith("TYPE_CHECKING")


class LayerTests(SynchronousTestCase):
    """The imports between modules."""

    def test_there_are_no_import_cycles(self) -> None:
        """Imports for type checkers count too. A cycle raises an error that names it.

        import-linter can only forbid cycles between folders, which several packages have.
        """
        trees = {name: tree for name, _, tree in modules()}
        needs = {
            name: {
                target if target in trees else target.rpartition(".")[0]
                for target, _ in imported(tree, for_types=True)
            }
            for name, tree in trees.items()
        }
        order = list(TopologicalSorter(needs).static_order())
        assert_that(order, has_items("flip.simulation.machine", "flip.simulation.world"))

    def test_guard_and_hooks_import_only_the_standard_library(self) -> None:
        """A linter would need a list of all other libraries."""
        trees = {name: tree for name, _, tree in modules()}
        for entry_modules, used_below in STDLIB_ONLY.items():
            reached, waiting, foreign = set(), list(entry_modules), []
            while waiting:
                name = waiting.pop()
                if name in reached:
                    continue
                reached.add(name)
                for target, line in imported(trees[name]):
                    module = target if target in trees else target.rpartition(".")[0]
                    if module in trees and module != "flip":
                        waiting.append(module)
                    elif target.split(".")[0] not in sys.stdlib_module_names | {"flip"}:
                        foreign.append(f"{name}:{line} imports {target}")
            assert_that(foreign, empty())
            assert_that(reached, has_item(used_below))


def folders():
    """Return the folders of `DIVIDED`, lowest first, with a package's own as ``package/``."""
    contracts = tomllib.loads((ROOT / "importlinter.toml").read_text())["contracts"]
    layers = {
        contract["containers"][0]: contract["layers"]
        for contract in contracts
        if contract["type"] == "layers"
    }
    return [
        f"{package}/{layer if (FLIP / package / layer).is_dir() else ''}"
        for package in DIVIDED
        for layer in reversed(layers[f"flip.{package}"])
    ]


class FolderTests(SynchronousTestCase):
    """The order of the folders within a package."""

    def test_design_page_lists_the_folders_in_this_order(self):
        page = (ROOT / "docs" / "internals" / "design.md").read_text()
        listed = re.findall(r"(?m)^\| `(\w+/\w*)` \|", page)
        assert_that(listed, equal_to(folders()))


class StructureTests(SynchronousTestCase):
    """Modules and packages."""

    def test_no_module_exceeds_the_line_limit(self) -> None:
        sizes = {
            str(path.relative_to(ROOT)): len(path.read_text().splitlines())
            for name, path, _ in modules()
            if name != ALARM_CATALOG
        }
        assert_that(len(sizes), greater_than(40))
        assert_that({name: size for name, size in sizes.items() if size > MAX_LINES}, empty())

    def test_public_class_names_are_unique_and_imports_are_not_aliased(self) -> None:
        classes = Counter(
            node.name
            for _, _, tree in modules()
            for node in statements(tree)
            if isinstance(node, ast.ClassDef) and not node.name.startswith("_")
        )
        assert_that([name for name, count in classes.items() if count > 1], empty())
        renaming = [
            f"{module}: {name.name} as {name.asname}"
            for module, _, tree in modules()
            for node in statements(tree)
            if isinstance(node, (ast.Import, ast.ImportFrom))
            for name in node.names
            if name.asname not in {None, name.name}
        ]
        assert_that(renaming, empty())

    def test_no_variable_is_called_one_or_it(self) -> None:
        """A name says what the variable holds. Released parameters and fields keep theirs."""
        found = [
            f"{name}:{node.lineno}"
            for name, _, tree in modules()
            for function in statements(tree)
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
            for node in ast.walk(function)
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)
            if node.id in ("one", "it")
        ]
        assert_that(found, empty())

    def test_no_loop_hides_a_condition_in_its_iterable(self) -> None:
        found = [
            f"{name}:{node.iter.lineno}"
            for name, _, tree in modules()
            for node in ast.walk(tree)
            if isinstance(node, ast.For | ast.comprehension) and isinstance(node.iter, ast.IfExp)
        ]
        assert_that(found, empty())

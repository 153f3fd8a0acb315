"""Imports point down the layers, and the clock, randomness and the reactor are injected.

docs/internals/design.md describes the layers. These tests read the source instead of importing it,
so they also see late imports inside functions.
"""

from __future__ import annotations

import ast
import re
import sys
from collections import Counter
from collections.abc import Iterator
from functools import cache
from graphlib import TopologicalSorter
from pathlib import Path

from hamcrest import assert_that, empty, equal_to, greater_than, has_item, instance_of
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.marks import first_tier, slow
from tests.support.matchers import has_items

MARKS = [slow, first_tier]

FLIP = ROOT / "flip"
MAX_LINES = 700  # a module this long probably has more than one job

# The entries of flip/, lowest first. Those that a plus joins may import each other.
ORDER = (
    "base+errors config allocation kernel hooks process units guard cluster reconciler addresses"
    " cloud monitoring control node tap failed_start startup_check simulation migration cli"
)

# The flip packages that each layer may import, besides itself. BASE lies below all layers.
BASE = {"flip", "flip.base", "flip.errors"}
CLUSTER = {
    "flip.allocation",
    "flip.cluster.candidates",
    "flip.cluster.membership",
    "flip.cluster.wire",
    "flip.config",
}
HOST = {
    "flip.cluster.journal",
    "flip.kernel",
    "flip.process",
    "flip.process.programs",
    "flip.units",
}
LEASES = {"flip.cluster.leases", "flip.guard"}
OWNERSHIP = LEASES | {"flip.addresses", "flip.reconciler", "flip.reconciler.checks"}
CORE = CLUSTER | HOST | OWNERSHIP | {"flip.cloud", "flip.cloud.worker", "flip.cluster.consensus"}
REPORTING = {"flip.control", "flip.monitoring", "flip.monitoring.alerts"}
NODE = {"flip.node", "flip.node.reconfiguration"}
LAYERS: dict[str, set[str]] = {
    "flip": set(),
    "flip.base": set(),
    "flip.errors": set(),
    "flip.config": set(),
    "flip.allocation": {"flip.config"},
    "flip.kernel": set(),
    "flip.hooks": {"flip.kernel"},
    "flip.process": set(),
    "flip.process.programs": {"flip.config"},
    "flip.units": {"flip.config", "flip.hooks"},
    "flip.guard": {"flip.config", "flip.kernel", "flip.process", "flip.process.programs"},
    "flip.cluster": set(),
    "flip.cluster.wire": {"flip.config"},
    "flip.cluster.candidates": {"flip.allocation", "flip.cluster.wire"},
    "flip.cluster.membership": {"flip.config", "flip.process", "flip.cluster.wire"},
    "flip.cluster.journal": {"flip.cluster.wire"},
    "flip.cluster.leases": CLUSTER | HOST | {"flip.guard"},
    "flip.cluster.consensus": CLUSTER | HOST | LEASES,
    "flip.reconciler": CLUSTER | HOST | LEASES,
    "flip.reconciler.checks": CLUSTER | HOST | {"flip.reconciler"},
    "flip.addresses": CLUSTER | HOST | LEASES | {"flip.reconciler"},
    "flip.cloud.worker": {"flip.kernel", "flip.process.programs"},
    "flip.cloud": CLUSTER | HOST | OWNERSHIP | {"flip.cloud.worker"},
    "flip.monitoring": CORE,
    "flip.monitoring.alerts": CLUSTER | HOST | OWNERSHIP | {"flip.monitoring"},
    "flip.control": CORE | {"flip.monitoring"},
    "flip.control.web": CORE | {"flip.control", "flip.monitoring"},
    "flip.node.reconfiguration": CORE | {"flip.control", "flip.monitoring"},
    "flip.node": CORE | REPORTING | {"flip.control.web", "flip.node.reconfiguration"},
    "flip.tap": CORE | NODE,
    "flip.failed_start": CORE | {"flip.node"},
    "flip.startup_check": NODE | {"flip.failed_start", "flip.process", "flip.tap"},
    "flip.simulation": CORE | REPORTING | NODE | {"flip.hooks"},
    "flip.migration": set(),
    "flip.migration.importer": {"flip.config"},
}
ABOVE_ALL = {"flip.cli", "flip.migration.cutover", "flip.cli.demo"}  # may import anything

# Below control, clocks and randomness are arguments: code that reads them directly could not run on
# a virtual clock.
ON_VIRTUAL_TIME = (
    CLUSTER | OWNERSHIP | {"flip.kernel", "flip.process.programs", "flip.cluster.journal"}
)
CLOCKS = {
    "time.time", "time.monotonic", "time.sleep", "time.clock_gettime", "time.perf_counter",
    "time.time_ns", "time.monotonic_ns", "datetime.datetime.now", "datetime.datetime.utcnow",
    "datetime.date.today",
}  # fmt: skip
# The main module of a separate process: it has no caller that could pass it a clock.
MAIN_OF_GUARD = "flip.guard.__main__"
# Processes that run without site-packages: their entry modules, and one indirect import.
STDLIB_ONLY = {
    ("flip.base.version",): "flip.base.subprocesses",  # for setup.py
    ("flip.hooks.units",): "flip.base.unit_names",
    (MAIN_OF_GUARD,): "flip.process.programs.call",
    ("flip.hooks.command", "flip.hooks.linux", "flip.hooks.bsd"): "flip.kernel.netlink.rtnetlink",
}
RANDOM_CLASSES = {"random.Random", "random.SystemRandom"}

# These layers own their process, so they may use the global reactor.
REACTOR_IN_FUNCTIONS = {"flip.process", "flip.cli.demo", "flip.cli"}

# The modules that may start a process with `subprocess`; the others call `run_command`.
USE_SUBPROCESS = {
    "flip.base.subprocesses",
    # The daemon that a command starts lives on with the command's output.
    "flip.migration.cutover.host",
    # An editor needs the terminal, and has no time limit.
    "flip.cli.changes.editing.terminal",
    "flip.process.programs.spawning",  # which does not wait for the process
}


@cache
def modules() -> list[tuple[str, Path, ast.Module]]:
    """Return the dotted name, path and syntax tree of every flip module."""
    found = []
    for path in sorted(FLIP.rglob("*.py")):
        parts = path.relative_to(ROOT).with_suffix("").parts
        name = ".".join(parts[:-1] if parts[-1] == "__init__" else parts)
        found.append((name, path, ast.parse(path.read_text(), str(path))))
    return found


def layer(name: str) -> str:
    """Return the layer of a module: the longest beginning of its name that the tables list."""
    listed = [known for known in (*LAYERS, *ABOVE_ALL) if f"{name}.".startswith(f"{known}.")]
    return max({".".join(name.split(".")[:2]), *listed}, key=len)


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
            assert node.level == 0, f"line {node.lineno}: relative imports hide the layer"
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


def outside_functions(tree: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes that run on import, except lazy imports and those for type checkers."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda):
            yield from (
                default for default in [*node.args.defaults, *node.args.kw_defaults] if default
            )
        elif not for_type_checkers(node) and not getattr(node, "is_lazy", False):
            yield node
            yield from outside_functions(node)


def used(tree: ast.Module) -> Iterator[tuple[str, int]]:
    """Yield each fully qualified name that a module uses, with its line number."""
    names = {}
    for node in statements(tree):
        if isinstance(node, ast.Import):
            names.update({alias.asname or alias.name: alias.name for alias in node.names})
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                names[alias.asname or alias.name] = f"{node.module}.{alias.name}"
    for node in ast.walk(tree):
        first, attributes = node, []
        while isinstance(first, ast.Attribute):
            first, attributes = first.value, [first.attr, *attributes]
        if isinstance(first, ast.Name) and first.id in names:
            yield ".".join((names[first.id], *attributes)), node.lineno


class LayerTests(SynchronousTestCase):
    """The table of layers."""

    def test_every_module_has_a_layer(self) -> None:
        known = set(LAYERS) | ABOVE_ALL
        found = {layer(name) for name, _, _ in modules()}
        assert_that(found - known, empty())
        assert_that(
            found,
            has_items(
                "flip.config", "flip.cluster.wire", "flip.cluster.membership", "flip.reconciler"
            ),
        )

    def test_no_module_imports_a_higher_layer(self) -> None:
        upward = []
        for name, path, tree in modules():
            here = layer(name)
            if here in ABOVE_ALL:
                continue
            allowed = {here} | BASE | LAYERS.get(here, set())
            for target, line in imported(tree):
                if target.split(".")[0] == "flip" and not self.within(target, allowed):
                    upward.append(f"{path.relative_to(ROOT)}:{line} imports {target}")
        assert_that(upward, empty())

    def test_no_entry_of_flip_imports_a_higher_one(self) -> None:
        ranks = {name: n for n, names in enumerate(ORDER.split()) for name in names.split("+")}
        upward = [
            f"{name}:{line} imports {target}"
            for name, _, tree in modules()
            if name != "flip"
            for target, line in imported(tree)
            if target.startswith("flip.")
            if ranks.get(target.split(".")[1], 0) > ranks[name.split(".")[1]]
        ]
        assert_that(upward, empty())

    def within(self, target: str, allowed: set[str]) -> bool:
        """Return whether an import is in an allowed layer; ``flip.__version__`` is in ``flip``."""
        if layer(target) in allowed:
            return True
        is_a_module = (FLIP / target.split(".")[1]).exists() or (
            FLIP / f"{target.split('.')[1]}.py"
        ).exists()
        return "flip" in allowed and not is_a_module

    def test_there_are_no_import_cycles(self) -> None:
        """Imports for type checkers count too. A cycle raises an error that names it."""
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


# The folders of the large packages, lowest first. "." stands for the modules outside any folder.
FOLDERS = {
    "reconciler": "local outdated cluster candidacy per_system changes . supervision exits checks",
    "monitoring": "assessment movement history . reports conditions progress alerts",
    "addresses": "vips draining neighbours assignment diagnosis peers .",
}


def folders():
    """Return the paths of the `FOLDERS`, with a package's own as ``package/``."""
    return [
        f"{package}/{folder.removeprefix('.')}"
        for package, listed in FOLDERS.items()
        for folder in listed.split()
    ]


class FolderTests(SynchronousTestCase):
    """The order of the folders within a package."""

    def test_no_module_imports_a_higher_folder(self):
        """Imports for type checkers count too. An unlisted folder is an error."""
        upward = []
        for package, listed in FOLDERS.items():
            root = FLIP / package
            members = [module for module in modules() if module[1].is_relative_to(root)]
            ranks = {
                name: listed.split().index((*path.parent.relative_to(root).parts, ".")[0])
                for name, path, _ in members
            }
            for name, _, tree in members:
                for target, line in imported(tree, for_types=True):
                    module = target if target in ranks else target.rpartition(".")[0]
                    if ranks.get(module, 0) > ranks[name]:
                        upward.append(f"{name}:{line} imports {module}")
        assert_that(upward, empty())

    def test_design_page_lists_the_folders_in_this_order(self):
        page = (ROOT / "docs" / "internals" / "design.md").read_text()
        listed = re.findall(r"(?m)^\| `(\w+/\w*)` \|", page)
        assert_that(listed, equal_to(folders()))

    def test_every_folder_says_what_belongs_in_it(self):
        for folder in folders():
            tree = ast.parse((FLIP / folder / "__init__.py").read_text())
            assert_that(ast.get_docstring(tree), instance_of(str), folder)


class InjectionTests(SynchronousTestCase):
    """The reactor, the clock and randomness."""

    def test_only_process_owners_import_the_reactor_and_only_late(self) -> None:
        found = []
        for name, path, tree in modules():
            lines = [line for target, line in imported(tree) if target.endswith("internet.reactor")]
            if not lines:
                continue
            at_import = {
                line
                for node in outside_functions(tree)
                if isinstance(node, ast.Import | ast.ImportFrom)
                for target, line in imported(node)
                if target.endswith("internet.reactor")
            }
            owner = layer(name) in REACTOR_IN_FUNCTIONS
            found += [
                f"{path.relative_to(ROOT)}:{line}"
                for line in lines
                if line in at_import or not owner
            ]
        assert_that(found, empty())

    def test_lower_layers_use_no_global_clock_or_randomness(self) -> None:
        found = []
        for name, path, tree in modules():
            if layer(name) not in ON_VIRTUAL_TIME or name == MAIN_OF_GUARD:
                continue
            for target, line in used(tree):
                is_random = target.startswith(("random.", "secrets.", "uuid.")) or (
                    target == "os.urandom"
                )
                if target in CLOCKS or (is_random and target not in RANDOM_CLASSES):
                    found.append(f"{path.relative_to(ROOT)}:{line} uses {target}")
        assert_that(found, empty())

    def test_source_analysis_resolves_aliases_and_skips_function_bodies(self) -> None:
        source = "import random as r\nfrom time import time as now\nx = r.choice\ny = now()\n"
        names = {name for name, _ in used(ast.parse(source))}
        assert_that(names, has_items("random.choice", "time.time"))
        source = "def f(x=1):\n    from twisted.internet import reactor\nif A:\n    import b\n"
        lines = [
            n.lineno for n in outside_functions(ast.parse(source)) if isinstance(n, ast.Import)
        ]
        assert_that(lines, equal_to([4]))


class StructureTests(SynchronousTestCase):
    """Modules and packages."""

    def test_no_module_exceeds_the_line_limit(self) -> None:
        sizes = {
            str(path.relative_to(ROOT)): len(path.read_text().splitlines())
            for name, path, _ in modules()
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

    def test_blocking_commands_run_through_one_function(self) -> None:
        found = {
            name
            for name, _, tree in modules()
            for target, _ in used(tree)
            if target.startswith("subprocess.") or target in ("os.system", "os.popen")
            if target != "subprocess.CompletedProcess"
        }
        assert_that(found, equal_to(USE_SUBPROCESS))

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

    def test_every_module_has_a_docstring(self) -> None:
        undocumented = [name for name, _, tree in modules() if not ast.get_docstring(tree)]
        assert_that(undocumented, empty())

"""Tests for `flip.moved`."""

from __future__ import annotations

import importlib
import inspect
import subprocess
import sys
from pathlib import Path
from pkgutil import resolve_name
from types import SimpleNamespace

from hamcrest import assert_that, contains_string, empty, equal_to, instance_of, not_, same_instance
from twisted.python.reflect import namedAny
from twisted.trial.unittest import SynchronousTestCase

from flip.membership.roster import Roster
from flip.moved import ARGUMENTS, RENAMED
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.per_system.system import SystemReconciler
from flip.released import MOVED, REPLACED, SIGNATURES, TAKE_NODE, WRITABLE
from tests.configuration import config
from tests.released import current_signature

ROOT = Path(__file__).parent.parent
RELEASED = (Path(__file__).parent / "released_modules.txt").read_text().split()


class MovedTests(SynchronousTestCase):
    """Released modules and names stay importable."""

    def test_every_released_module_can_be_imported(self) -> None:
        """A module that moved is the same object under both names."""
        for name in RELEASED:
            module = importlib.import_module(name)
            if name in MOVED and not any(path.startswith(f"{name}.") for path in REPLACED):
                assert_that(module, same_instance(importlib.import_module(MOVED[name])))

    def test_renamed_objects_keep_their_released_names(self) -> None:
        wrapped = {*ARGUMENTS, *SIGNATURES, *TAKE_NODE}
        for path, name in RENAMED.items():
            parent, _, old = path.rpartition(".")
            owner = resolve_name(parent)
            if "." in name:
                # Compared by type, because other tests patch the current name temporarily.
                current = resolve_name(name)
                if isinstance(current, classmethod):
                    current = current.__get__(None, owner)
                assert_that(getattr(owner, old), instance_of(type(current)))
            elif path in REPLACED:
                assert_that(getattr(owner, old).__bases__, equal_to((getattr(owner, name),)))
            elif not isinstance(getattr(owner, old), property) and path not in wrapped:
                assert_that(getattr(owner, old), same_instance(getattr(owner, name)))

    def test_no_released_name_hides_a_current_member(self):
        sources = {}
        for path in RENAMED:
            parent, _, old = path.rpartition(".")
            owner = resolve_name(parent)
            if inspect.isclass(owner) and not owner.__module__.startswith("flip.adapters"):
                source = sources[owner] = sources.get(owner) or inspect.getsource(owner)
                assert_that(source, not_(contains_string(f"\n    def {old}(")), path)
                if isinstance(vars(owner).get(old), property):
                    assert_that(source, not_(contains_string(f"self.{old} = ")), path)

    def test_released_attribute_that_has_moved_can_be_set(self):
        members = (one for one in RENAMED.values() if one.startswith("flip.adapters."))
        assert_that(
            {one for one in members if getattr(namedAny(one), "fset", None)}, equal_to(WRITABLE)
        )
        view = ClusterView(config(), Roster("me", ["me"], 1, {}), {})
        view.divided = True
        assert_that(view.ranks.mismatch_persists, equal_to(True))

    def test_released_attributes_of_a_system_reach_its_gates(self):
        system = object.__new__(SystemReconciler)
        system.gates = SimpleNamespace(acting=False, has_quorum=False)
        system.acting = True
        system.in_touch = True
        assert_that(vars(system.gates), equal_to({"acting": True, "has_quorum": True}))
        assert_that(system.has_quorum, equal_to(True))

    def test_released_keywords_map_to_existing_parameters(self) -> None:
        for path, keywords in ARGUMENTS.items():
            function = resolve_name(path)
            parameters = {*current_signature(function).parameters}
            if adapter := SIGNATURES.get(f"{function.__module__}.{function.__qualname__}"):
                parameters.update(inspect.signature(resolve_name(adapter)).parameters)
            assert_that(set(keywords.values()) - parameters, empty(), path)

    def test_released_names_work_in_every_form_of_import(self) -> None:
        program = """
import dataclasses, importlib
from flip.keeper import keeper
from flip.wire.messages import CouncilQuestion, ConsensusRequest
from flip.control.parts import NodeParts
import flip.agreement.council

assert keeper.Keeper is keeper.Reconciler and CouncilQuestion is ConsensusRequest
assert str(importlib.import_module("flip.cli.join").FILE) == "/etc/flip/flip.json"
assert flip.agreement.council.Council.__name__ == "Paxos"
fields = {field.name: None for field in dataclasses.fields(NodeParts)}
del fields["reconciler"]
parts = NodeParts(keeper="given", **fields)
assert parts.keeper == parts.reconciler == "given"
"""
        result = subprocess.run(
            [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=False
        )
        assert_that((result.returncode, result.stderr), equal_to((0, "")))

    def test_a_replaced_name_does_not_affect_the_current_package(self) -> None:
        program = """
import flip.exclusive.claimant
from flip.holdings.grants import claimant
from flip.holdings.fitness import *

assert claimant.Claimant.__base__ is flip.exclusive.claimant.Claimant
assert Fitness.__base__ is Eligibility
"""
        result = subprocess.run(
            [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=False
        )
        assert_that((result.returncode, result.stderr), equal_to((0, "")))

    def test_no_moved_name_shadows_a_current_module(self) -> None:
        shadowed = [name for name in MOVED if (ROOT / name.replace(".", "/")).exists()]
        shadowed += [name for name in MOVED if (ROOT / f"{name.replace('.', '/')}.py").exists()]
        assert_that(
            set(shadowed) - {"flip.holdings.guard", "flip.holdings.guard.__main__"}, empty()
        )

    def test_no_folder_has_the_name_of_a_module_in_a_former_package(self):
        """Both would be the same attribute, because a package is one object under all its names."""
        hidden = []
        for name, current in MOVED.items():
            parent, _, last = name.rpartition(".")
            is_same_object = parent in MOVED and not any(
                path.startswith(f"{parent}.") for path in REPLACED
            )
            if is_same_object:
                namesake = f"{MOVED[parent]}.{last}"
                if namesake != current and (ROOT / namesake.replace(".", "/")).is_dir():
                    hidden.append(name)
        assert_that(hidden, empty())

    def test_guard_still_runs_from_its_released_path(self) -> None:
        """A 0.1 daemon starts the guard by path, without site-packages."""
        path = ROOT / "flip" / "holdings" / "guard"
        result = subprocess.run(
            [sys.executable, "-IS", path], capture_output=True, text=True, check=False
        )
        assert_that(result.returncode, equal_to(1))
        assert_that(result.stderr, contains_string("not enough values to unpack"))


def run(program):
    """Run a program in a new process, in which nothing has been imported by an old name."""
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=False
    )
    assert_that(result.stderr, equal_to(""))


class ImportOrderTests(SynchronousTestCase):
    def test_instance_from_a_different_module_has_its_released_members(self):
        run("from flip.kernel.blocking import table_of; table_of([], []).put_all")

    def test_module_in_a_folder_is_still_an_attribute_of_its_package(self):
        run(
            "import flip.node\n"
            "flip.monitoring.status.status, flip.reconciler.system.SystemReconciler\n"
            "from flip.keeper import departure\n"
            "assert departure is flip.reconciler.shutdown"
        )

    def test_star_import_includes_names_that_are_now_in_other_modules(self):
        run("from flip.config.loading import *; load_file, load")

    def test_names_that_a_release_exported_from_a_second_module_are_importable(self):
        run(
            "from flip.journal.journal import About, Trust\n"
            "from flip.holdings.holding import pause, LONGEST_PAUSE\n"
            "from flip.simulation.invariants import Violation\n"
            "from flip.cli.inspection.status import Point"
        )

    def test_renamed_function_can_be_sent_to_a_process_pool(self):
        run(
            "import pickle; from flip.simulation.playback import rehearse\n"
            "assert pickle.loads(pickle.dumps(rehearse)) is rehearse"
        )

    def test_named_tuple_replaces_a_released_field(self):
        run("from flip.cli.node_commands import ORDERS; ORDERS['retry']._replace(patience=9)")

    def test_dataclasses_that_became_named_tuples_still_work_as_dataclasses(self) -> None:
        run(
            "from dataclasses import asdict, replace\n"
            "from flip.config.document import Document\n"
            "from flip.config.locations import ValidationIssue\n"
            "assert replace(Document({}, (), 1), mode=2) == Document({}, (), 2)\n"
            "assert asdict(ValidationIssue((), 'wrong'))['message'] == 'wrong'"
        )

    def test_package_of_one_release_does_not_change_that_of_a_later_one(self):
        run(
            "import flip.holdings.address; from flip.addresses import kept, managed\n"
            "assert kept.Kept is managed.ManagedPoint"
        )

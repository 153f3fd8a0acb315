"""Tests for `flip.moved`."""

from __future__ import annotations

import importlib
import inspect
import subprocess
import sys
from pathlib import Path
from pkgutil import resolve_name

from hamcrest import assert_that, contains_string, empty, equal_to, instance_of, same_instance
from twisted.trial.unittest import SynchronousTestCase

from flip.moved import ARGUMENTS, MOVED, RENAMED

ROOT = Path(__file__).parent.parent
RELEASED = (Path(__file__).parent / "released_modules.txt").read_text().split()


class MovedTests(SynchronousTestCase):
    """What programs import goes on being there."""

    def test_every_released_module(self) -> None:
        """Each can be imported; one that moved is the same module by both names."""
        for name in RELEASED:
            module = importlib.import_module(name)
            if name in MOVED:
                assert_that(module, same_instance(importlib.import_module(MOVED[name])))

    def test_renamed(self) -> None:
        """A renamed class or member is also available under its released name."""
        for path, name in RENAMED.items():
            parent, _, old = path.rpartition(".")
            owner = resolve_name(parent)
            if "." in name:
                # Compared by type, because other tests patch the current name temporarily.
                assert_that(getattr(owner, old), instance_of(type(resolve_name(name))))
            elif not isinstance(getattr(owner, old), property) and path not in ARGUMENTS:
                assert_that(getattr(owner, old), same_instance(getattr(owner, name)))

    def test_arguments(self) -> None:
        """Every released keyword maps to a parameter that exists."""
        for path, keywords in ARGUMENTS.items():
            parameters = inspect.signature(resolve_name(path)).parameters
            assert_that(set(keywords.values()) - set(parameters), empty(), path)

    def test_released_program(self) -> None:
        """Released names work in a new process, in every form of import."""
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
        ended = subprocess.run(
            [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=False
        )
        assert_that((ended.returncode, ended.stderr), equal_to((0, "")))

    def test_no_other(self) -> None:
        """The table has no name that is a module today."""
        still = [name for name in MOVED if (ROOT / name.replace(".", "/")).exists()]
        still += [name for name in MOVED if (ROOT / f"{name.replace('.', '/')}.py").exists()]
        assert_that(set(still) - {"flip.holdings.guard", "flip.holdings.guard.__main__"}, empty())

    def test_guard(self) -> None:
        """A daemon of 0.1 finds the guard where it was: by path, without site."""
        path = ROOT / "flip" / "holdings" / "guard"
        ended = subprocess.run(
            [sys.executable, "-IS", path], capture_output=True, text=True, check=False
        )
        assert_that(ended.returncode, equal_to(1))
        assert_that(ended.stderr, contains_string("not enough values to unpack"))

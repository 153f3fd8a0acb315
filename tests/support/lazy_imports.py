"""Patches that also reach the modules which import a name with ``lazy from``.

Such a name stays bound after its first use. A plain patch of the module that defines it would
therefore miss it, or outlive the test, depending on which tests have run before.
"""

import ast
import re
import sys
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from unittest import mock


@cache
def _lazy_imports(file):
    text = Path(file).read_text()
    statements = re.findall(r"(?m)^lazy from \S+ import (?:\([^)]*\)|.*)", text)
    return [(ast.parse(statement).body[0].module, statement) for statement in statements]


def _unbind(source):
    """Make each lazy import from a module happen again, at the next use of its names."""
    for name, module in [*sys.modules.items()]:
        if name.startswith("flip.") and getattr(module, "__file__", None):
            for origin, statement in _lazy_imports(module.__file__):
                if origin == source:
                    exec(statement, vars(module))  # noqa: S102


def patch_source(case, module, name, value):
    """Replace an attribute of a module until a test ends; return a function that undoes that."""
    patch = case.patch(module, name, value)

    def restore():
        patch.restore()
        _unbind(module.__name__)

    case.addCleanup(restore)
    _unbind(module.__name__)
    return restore


@contextmanager
def replaced_module(name, replacement=None):
    """Make imports find a different object in place of a module; with None, they fail."""
    try:
        with mock.patch.dict(sys.modules, {name: replacement}):
            _unbind(name)
            yield
    finally:
        _unbind(name)

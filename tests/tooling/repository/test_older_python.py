"""The few files that an older Python runs, which docs/internals/compatibility.md lists."""

import ast
import tomllib
from pathlib import Path

from hamcrest import assert_that, has_items
from twisted.trial.unittest import SynchronousTestCase

from tools.package.sources import ROOT


def older_files():
    """Yield each Python file for which ruff has an older target, and its minor version."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    for pattern, target in settings["tool"]["ruff"]["per-file-target-version"].items():
        for path in filter(Path.is_file, ROOT.glob(pattern)):
            if path.suffix == ".py" or path.read_bytes().startswith(b"#!/usr/bin/env python"):
                yield path, int(target.removeprefix("py3"))


class OlderPythonTests(SynchronousTestCase):
    def test_each_file_has_the_older_syntax_and_imports_nothing_of_flip(self):
        files = dict(older_files())
        names = [path.name for path in files]
        assert_that(names, has_items("sitecustomize.py", "interpreter.py", "touch_file", "flip.py"))
        for path, minor in files.items():
            tree = ast.parse(path.read_text(), path, feature_version=(3, minor))
            for node in ast.walk(tree):
                if isinstance(node, ast.Import | ast.ImportFrom):
                    module = getattr(node, "module", None) or node.names[0].name
                    assert module.partition(".")[0] not in ("flip", "tools"), (path, module)
                    assert not node.is_lazy, (path, module)

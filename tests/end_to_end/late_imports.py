"""Loads a daemon's modules, waits for a line of input, and then runs each of their late imports.

The caller replaces flip's files meanwhile. The output is the list of the imports.
"""

import ast
import sys
from importlib import import_module
from pathlib import Path


def late_imports(module):
    """Yield the imports of flip's modules within the functions of a module."""
    for function in ast.walk(ast.parse(Path(module.__file__).read_text())):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            for node in ast.walk(function):
                if isinstance(node, ast.ImportFrom) and node.module.startswith("flip."):
                    yield node


def main():
    for name in ("flip.tap", "flip.daemon"):
        import_module(name)
    loaded = [module for name, module in sys.modules.items() if name.startswith("flip.")]
    statements = [node for module in loaded for node in late_imports(module)]
    print("loaded", flush=True)
    sys.stdin.readline()
    for statement in statements:
        print(ast.unparse(statement))
        names = [alias.name for alias in statement.names]
        module = __import__(statement.module, fromlist=names)
        for name in names:
            getattr(module, name)


if __name__ == "__main__":
    main()

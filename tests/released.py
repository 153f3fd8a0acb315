"""Lists the public Python names of the flip that is imported, one per line.

tests/released_names.txt is this list for 7c2254b. The files of the older releases list all their
modules, but only the names that differ. To make a list, run this module with that release on the
path. A parameter that ends in "=" is optional.
"""

import ast
import importlib
import inspect
import pkgutil
from functools import partial
from inspect import Parameter

import flip

STARS = {Parameter.VAR_POSITIONAL: "*", Parameter.VAR_KEYWORD: "**"}


def current_signature(value):
    """Return the signature of a function or class, without the calls that adapters accept."""
    function = value.__init__ if inspect.isclass(value) else value
    if not hasattr(function, "released_paths") or "__new__" in vars(value):
        return inspect.signature(value)
    bound = inspect.isclass(value) or inspect.ismethod(value)
    return inspect.signature(partial(function.current, None) if bound else function.current)


def parameters(value):
    """Return the parameters of a function or class in order; None for any other value."""
    if not inspect.isroutine(value) and not inspect.isclass(value):
        return None
    try:
        found = current_signature(value).parameters.values()
    except (TypeError, ValueError):
        return None
    names = []
    for one in found:
        if one.kind is one.KEYWORD_ONLY and not any(name.startswith("*") for name in names):
            names.append("*")
        optional = "" if one.default is one.empty else "="
        names.append(f"{STARS.get(one.kind, '')}{one.name}{optional}")
    return names


def defined(body):
    """Yield the public names that the statements of a module or class define, with each node."""
    for node in body:
        if isinstance(node, ast.Assign):
            names = [one for target in node.targets for one in ast.walk(target)]
            names = [one.id for one in names if isinstance(one, ast.Name)]
        elif isinstance(node, ast.AnnAssign):
            names = [node.target.id] if node.value else []
        else:
            names = [node.name] if hasattr(node, "name") else []
        yield from ((name, node) for name in names if not name.startswith("_"))


def members(owner, body, prefix):
    """Yield a line for each public name of a module or class, and for the members of each class."""
    for name, node in dict(defined(body)).items():
        if not hasattr(owner, name):
            continue  # a dataclass field with a factory, which the constructor's line has
        value = getattr(owner, name)
        found = parameters(value) if hasattr(node, "name") else None
        yield f"{prefix}{name}" + ("" if found is None else f"({','.join(found)})")
        if isinstance(node, ast.ClassDef):
            yield from members(value, node.body, f"{prefix}{name}.")


def lines():
    """Yield each module, followed by its names with an indentation."""
    for name in ["flip", *(one.name for one in pkgutil.walk_packages(flip.__path__, "flip."))]:
        if "._" not in name:
            module = importlib.import_module(name)
            yield name
            yield from members(module, ast.parse(inspect.getsource(module)).body, " ")


if __name__ == "__main__":
    print("\n".join(lines()))

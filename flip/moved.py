"""Keeps the names of released versions importable after modules and classes are renamed.

`flip` installs `Moved` as an import hook. The old names in a module that has moved are added when a
program imports it by one of its old names. The members of its classes are added in any case,
because a program may receive their instances from elsewhere. A module that has only changed its
folder (`REGROUPED`) counts as one that has kept its name, so it gets all its old names at once.

`flip.released` has the tables. A path is a dotted name as a release had it: a module, followed by a
function, a class, or a class and its member.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

from flip.released import (
    DECORATED,
    MEMBERS,
    MOVED,
    REGROUPED,
    REPLACED,
    SIGNATURES,
    TAKE_NODE,
    UNGROUPED,
    WRITABLE,
)

TYPE_CHECKING = False  # importing typing would add milliseconds to every run of a hook
if TYPE_CHECKING:
    from importlib.abc import Loader


class _Table:
    """The entries of `MEMBERS` for some released modules, by released path.

    :ivar renamed: the current name of each path, or the dotted path of its replacement.
    :ivar arguments: for each path, the current name of each released keyword argument.
    :ivar paths: these entries and those of the other tables for the same modules.
    """

    def __init__(self, modules: Sequence[str]) -> None:
        self.renamed: dict[str, str] = {}
        self.arguments: dict[str, dict[str, str]] = {}
        self.paths: list[str] = []
        for module in modules:
            paths = set(_ADAPTED.get(module, ()))
            for line in _lines(module):
                old, *words = line.split()
                paths.add(path := f"{module}.{old}")
                for released, _, current in (word.rpartition("=") for word in words):
                    if released:
                        self.arguments.setdefault(path, {})[released] = current
                    else:
                        self.renamed[path] = current
            self.paths += sorted(paths)


def _lines(module: str) -> list[str]:
    """Return the lines of `MEMBERS` that belong to a released module."""
    if module not in _OFFSETS:
        return []
    start = _OFFSETS[module]
    end = MEMBERS.find("\nflip", start)  # -1, the last newline, for the last module
    return MEMBERS[start:end].splitlines()[1:]


def _offsets() -> dict[str, int]:
    """Return where each module begins in `MEMBERS`."""
    offsets = {}
    start = 0
    while start := MEMBERS.find("\nflip", start) + 1:
        offsets[MEMBERS[start : MEMBERS.index("\n", start)]] = start
    return offsets


def __getattr__(name: str) -> object:
    """Provide `RENAMED` and `ARGUMENTS`, the whole of `MEMBERS` as dictionaries."""
    if name not in ("RENAMED", "ARGUMENTS"):
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    table = _Table(list(_OFFSETS))
    return table.renamed if name == "RENAMED" else table.arguments


class Moved:
    """A `MetaPathFinder` and `Loader` for the released names of modules and their contents."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name in MOVED:
            loader: Loader = self  # type: ignore[assignment]
            return ModuleSpec(name, loader)
        names = (UNGROUPED.get(name, name), *_former_names(name))
        aliased = name.startswith("flip.") and any(
            module in _ADAPTED or module in _OFFSETS for module in names
        )
        spec = PathFinder.find_spec(name, path) if aliased or name in _DIVIDED else None
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _AliasingLoader(name, spec.loader.path)
        return spec

    def create_module(self, spec: ModuleSpec) -> None:
        """Use the default module, which `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Make the released name refer to the current module."""
        name = module.__name__
        current = importlib.import_module(MOVED[name])
        if name not in REGROUPED:  # `_AliasingLoader` has applied its table
            _add_aliases(current, _Table(_former_names(MOVED[name])))
        # Its package is separate too, because an import makes the module an attribute of that.
        if any(path.startswith(f"{name}.") for path in REPLACED):
            _replace_names(module, current)
        else:
            sys.modules[name] = current
            if hasattr(current, "__path__"):
                _forward_submodules(current, name)


class _AliasingLoader(SourceFileLoader):
    """Loads a module that has kept its name, and adds the released names of its contents."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        former = _Table(_former_names(self.name))
        former.paths = [path for path in former.paths if _is_member(path)]
        _add_aliases(module, former)
        _add_aliases(module, _Table([UNGROUPED.get(self.name, self.name)]))
        if self.name in _DIVIDED:
            _forward_submodules(module, self.name)


class _Adapter:
    """A released member of a class. Its implementation is imported on first use."""

    def __init__(self, path: str) -> None:
        self._path = path

    def __get__(self, instance: object, owner: type | None = None) -> object:
        member = _resolve(self._path)
        bind = getattr(member, "__get__", None)
        return member if bind is None else bind(instance, owner)


class _Field(_Adapter):
    """A released attribute that programs may also set."""

    def __set__(self, instance: object, value: object) -> None:
        member = _resolve(self._path)
        assert isinstance(member, property)
        member.__set__(instance, value)


def _former_names(module: str) -> tuple[str, ...]:
    return _FORMER.get(module, ())


def _is_member(path: str) -> bool:
    """Return whether a path names a member that a program can use on an instance."""
    parent, _, name = path.rpartition(".")
    return parent != _module_of(path) and not name.startswith("_")


def _module_of(path: str) -> str:
    """Return the module in a path that ends in a function, a class or a member of a class."""
    parent = path.rpartition(".")[0]
    module, _, last = parent.rpartition(".")
    return module if last[0].isupper() else parent


# Indexes, because every import of a module of flip consults the tables.
_OFFSETS = _offsets()
_FORMER: dict[str, tuple[str, ...]] = {}
for _released, _current in MOVED.items():
    if _released not in REGROUPED:
        _FORMER[_current] = (*_former_names(_current), _released)
_DIVIDED = {module.rpartition(".")[0] for module in REGROUPED}  # the packages with folders
_ADAPTED: dict[str, list[str]] = {}  # the paths in the other tables, by released module
for _path in (*SIGNATURES, *DECORATED, *TAKE_NODE):
    _ADAPTED.setdefault(_module_of(_path), []).append(_path)


def _add_aliases(module: ModuleType, table: _Table) -> None:
    """Add each released name in a table to a module or to its class there."""
    lazy: dict[str, str] = {}  # imported on first use
    for path in table.paths:
        parent, _, old = path.rpartition(".")
        new = table.renamed.get(path, old)
        owner: object = module
        if parent != _module_of(path):
            owner = getattr(module, table.renamed.get(parent, parent.rpartition(".")[2]))
        if "." in new and owner is module and not hasattr(module, "__path__"):
            lazy[old] = new
        elif "." in new:
            adapter = _Field if new in WRITABLE else _Adapter
            setattr(owner, old, _resolve(new) if owner is module else adapter(new))
        elif path in DECORATED:
            decorate = _resolve(DECORATED[path])
            assert callable(decorate)
            setattr(owner, old, decorate(vars(owner)[old]))
        elif path in table.arguments or path in SIGNATURES or path in TAKE_NODE:
            _wrap(owner, path, new, table.arguments.get(path, {}))
        elif owner is module or callable(getattr(owner, new, None)):
            setattr(owner, old, vars(owner).get(new) or getattr(owner, new))
        else:
            setattr(owner, old, _forwarding(new))

    if lazy:
        _add_lazy_names(module, lazy)


def _add_lazy_names(module: ModuleType, lazy: dict[str, str]) -> None:
    """Give a module a `__getattr__` that imports these names, and defers to any earlier one.

    :param lazy: the dotted path of the current object, by released name.
    """

    def moved(name: str) -> object:
        if name == "__all__":
            return sorted({*vars(moved)["lazy"], *(key for key in vars(module) if key[0] != "_")})
        if name not in lazy:
            return fallback(name)
        return _resolve(lazy[name])

    def missing(name: str) -> object:
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    fallback = vars(module).get("__getattr__", missing)
    vars(moved)["lazy"] = (*lazy, *getattr(fallback, "lazy", ()))
    vars(module)["__getattr__"] = moved


def _wrap(owner: object, path: str, current: str, keywords: dict[str, str]) -> None:
    """Make a released name call a current function or method, with its released arguments."""
    parent, _, name = path.rpartition(".")
    member = vars(owner).get(current) or getattr(owner, current)
    if isinstance(member, classmethod | staticmethod):
        setattr(owner, name, type(member)(_accepting(path, keywords, member.__func__)))
    else:
        wrapper = _accepting(path, keywords, member)
        if isinstance(owner, ModuleType) and name != current:  # pickle finds it by these
            wrapper.__module__ = parent
            wrapper.__qualname__ = name
        setattr(owner, name, wrapper)
    if name == "__new__" and keywords and hasattr(owner, "_replace"):  # a named tuple
        _wrap(owner, f"{parent}._replace", "_replace", keywords)


def _replace_names(released: ModuleType, current: ModuleType) -> None:
    """Give a released module the contents of the current one, except for its `REPLACED` names."""

    def attribute(name: str) -> object:
        if name == "__all__":
            paths = (path.rpartition(".") for path in REPLACED)
            replaced = {old for home, _, old in paths if home == released.__name__}
            return sorted(replaced.union(key for key in vars(current) if not key.startswith("_")))
        path = f"{released.__name__}.{name}"
        if path in MOVED:
            return importlib.import_module(path)
        adapter = REPLACED.get(path)
        return getattr(current, name) if adapter is None else _resolve(adapter)

    vars(released)["__getattr__"] = attribute


def _resolve(path: str) -> object:
    """Import and return the object with a dotted path."""
    home, _, name = path.rpartition(".")
    return getattr(importlib.import_module(home), name)


def _accepting(
    path: str, keywords: dict[str, str], function: Callable[..., object]
) -> Callable[..., object]:
    """Wrap a function so that it also accepts its released keywords and signature."""
    from functools import wraps

    paths: tuple[str, ...] = (path,)
    if earlier := getattr(function, "released_paths", None):  # wrapped for another release
        paths = (*earlier, path) if path not in earlier else earlier
        keywords = vars(function)["released_keywords"] | keywords
        function = vars(function)["current"]
    adapters = tuple(SIGNATURES[released] for released in paths if released in SIGNATURES)
    takes_node = not TAKE_NODE.isdisjoint(paths)

    @wraps(function)
    def call(*args: object, **kwargs: object) -> object:
        given = kwargs
        if kwargs:
            # A released keyword wins, because `dataclasses.replace` passes the current one too.
            order = sorted(kwargs, key=keywords.__contains__)
            kwargs = {keywords.get(key, key): kwargs[key] for key in order}
        if adapters and not _fits(function, args, kwargs):
            for adapter in map(_resolve, adapters):
                for named in given, kwargs:
                    if callable(adapter) and _fits(adapter, args, named):
                        return adapter(*args, **named)
        if takes_node:
            args, kwargs = _with_node(function, args, kwargs)
        return function(*args, **kwargs)

    vars(call).update(released_paths=paths, released_keywords=keywords, current=function)
    if adapters:  # no single signature describes it, so `inspect` must not report the current one
        del vars(call)["__wrapped__"]
    return call


# The results of `_fits`, by function, number of positional arguments and names of the others.
_FITTING: dict[tuple[object, ...], bool] = {}


def _fits(
    function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]
) -> bool:
    """Return whether a function's signature accepts these arguments."""
    shape = (function, len(args), *kwargs)
    if shape not in _FITTING:
        from inspect import signature

        try:
            signature(function).bind(*args, **kwargs)
        except TypeError:
            _FITTING[shape] = False
        else:
            _FITTING[shape] = True
    return _FITTING[shape]


def _with_node(
    function: Callable[..., object], args: tuple[object, ...], kwargs: dict[str, object]
) -> tuple[tuple[object, ...], dict[str, object]]:
    """Return the arguments, with a callable `running` wrapped as a `RunningNode`."""
    from inspect import signature

    given = signature(function).bind(*args, **kwargs)
    if callable(running := given.arguments["running"]):
        given.arguments["running"] = _Running(running)
    return given.args, given.kwargs


class _Running:
    """A `RunningNode` that calls a function for its parts."""

    def __init__(self, parts: Callable[[], object]) -> None:
        self._parts = parts

    @property
    def parts(self) -> object:
        return self._parts()


def _forwarding(name: str) -> property:
    """Return a property that reads and writes a different attribute."""
    return property(lambda self: getattr(self, name), lambda self, to: setattr(self, name, to))


def _forward_submodules(package: ModuleType, released: str) -> None:
    """Make the modules that a package had under a released name available as its attributes.

    ``from released import module`` needs that too, because Python resolves it by the current name.
    """

    def submodule(name: str) -> ModuleType:
        if f"{released}.{name}" in MOVED:
            return importlib.import_module(f"{released}.{name}")
        if (regrouped := f"{package.__name__}.{name}") in REGROUPED:
            return importlib.import_module(regrouped)
        raise AttributeError(f"module {package.__name__!r} has no attribute {name!r}")

    vars(package)["__getattr__"] = submodule

"""Unloads libraries that twistd has imported but does not use, so that flip reuses their memory.

The plugin cache brings in unittest, the search for plugins brings in zipfile, and two deprecated
aliases bring in an HTTP client and the email and html packages. If a version of Twisted uses one of
them in any other way, it stays loaded.
"""

from __future__ import annotations

import gc
import importlib
import re
import sys
from collections.abc import Iterable, Mapping
from typing import Any
from weakref import WeakValueDictionary

# Each is pure Python and changes nothing outside itself, so it can be imported again.
UNUSED = (
    *("unittest", "argparse", "difflib", "zipfile", "html"),
    *("http", "urllib.request", "email", "calendar", "quopri"),
)
# The global names that keep them loaded, and their values as MODULE or MODULE:ATTRIBUTE.
ALIASES = {
    "twisted.python.compat.cookielib": "http.cookiejar",
    "twisted.python.compat.escape": "html:escape",
    "twisted.python.zippath.ZipFile": "zipfile:ZipFile",
    "twisted.trial.itrial.TestCase": "unittest:TestCase",
    "urllib.request": "urllib.request",
}
ANCHOR = "_flip_anchor"


def unload(packages: Iterable[str] = UNUSED, aliases: Mapping[str, str] = ALIASES) -> None:
    """Unload the packages to which only the aliases refer. Call this before any thread starts."""
    for alias, value in aliases.items():
        owner, _, name = alias.rpartition(".")
        if owner in sys.modules and name in vars(sys.modules[owner]):
            setattr(sys.modules[owner], name, _OnDemand(value))
    prefixes = tuple(f"{one}." for one in packages)
    names = [name for name, one in sys.modules.items() if one and f"{name}.".startswith(prefixes)]
    for name in names:
        # A function refers only to its module's namespace. Let that keep the module and its
        # package, or the next import would create a second copy of code that is in use.
        package = name.rpartition(".")[0]
        setattr(sys.modules[name], ANCHOR, (sys.modules[name], sys.modules.get(package)))
    survivors = WeakValueDictionary({name: sys.modules.pop(name) for name in names})
    re.purge()  # the cache would keep their patterns
    gc.collect()
    for name, module in survivors.items():
        sys.modules[name] = module
        delattr(module, ANCHOR)


class _OnDemand:
    """Stands in for a module or a callable, and imports it when it is used."""

    def __init__(self, path: str) -> None:
        vars(self)["_path"] = path

    def _resolve(self) -> Any:
        name, _, attribute = self._path.partition(":")
        module = importlib.import_module(name)
        return getattr(module, attribute) if attribute else module

    def __getattr__(self, name: str) -> Any:
        return getattr(self._resolve(), name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._resolve(), name, value)

    def __call__(self, *args: object, **kwargs: object) -> Any:
        return self._resolve()(*args, **kwargs)

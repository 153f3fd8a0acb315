"""Configuration loading: parse a JSON file into frozen typed values, or report every error.

The names below are imported on first use, so that a command can locate a node without them.
"""

import importlib
import sys
from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from flip.config.loading import load, load_cluster
    from flip.config.settings import schema
    from flip.config.values import (
        Check,
        Config,
        ConfigHolder,
        ConfigSource,
        Problem,
        Server,
        System,
    )

__all__ = [
    "Check",
    "Config",
    "ConfigHolder",
    "ConfigSource",
    "Problem",
    "Server",
    "System",
    "load",
    "load_cluster",
    "schema",
]
# The submodule that defines each public name.
_MODULES = dict.fromkeys(__all__, "values") | {
    "load": "loading",
    "load_cluster": "loading",
    "schema": "settings",
}


class _LazyPackage(ModuleType):
    """This package, which imports a public name or a submodule when it is first used."""

    def __getattr__(self, name: str) -> object:
        path = f"{__name__}.{_MODULES.get(name, name)}"
        try:
            module = importlib.import_module(path)
        except ModuleNotFoundError as error:
            if error.name != path:
                raise
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}") from None
        value = getattr(module, name) if name in _MODULES else module
        return vars(self).setdefault(name, value)  # later lookups no longer come here

    def __setattr__(self, name: str, value: object) -> None:
        # Importing the module `schema` must not hide the function of that name.
        if not (name in _MODULES and isinstance(value, ModuleType)):
            super().__setattr__(name, value)

    def __dir__(self) -> list[str]:
        return sorted({*vars(self), *__all__})


sys.modules[__name__].__class__ = _LazyPackage

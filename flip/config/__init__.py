"""Configuration loading: parse a JSON file into frozen typed values, or report every error.

The names below are imported on first use, so that a command can locate a node without them.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from flip.config.loading import load, load_cluster
    from flip.config.source import ConfigHolder, ConfigSource
    from flip.config.values import Check, Config, Problem, Server, System
else:  # so that mypy still reports an unknown name

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_MODULES.get(name, 'values')}"), name)


_MODULES = {
    "ConfigHolder": "source",
    "ConfigSource": "source",
    "load": "loading",
    "load_cluster": "loading",
}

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
]

"""Configuration loading: parse a JSON file into frozen typed values, or report every error.

The names below are imported on first use, so that a command can locate a node without them.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from flip.config.loading import load, load_cluster
    from flip.config.values import (
        Check,
        Config,
        ConfigHolder,
        ConfigSource,
        Problem,
        Server,
        System,
    )
else:  # so that mypy still reports an unknown name

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        module = "loading" if name in ("load", "load_cluster") else "values"
        return getattr(import_module(f"{__name__}.{module}"), name)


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

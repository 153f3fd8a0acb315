"""Configuration loading: parse a JSON file into frozen typed values, or report every error."""

from flip.config.loading import load, load_cluster
from flip.config.settings import schema
from flip.config.values import Check, Config, ConfigHolder, ConfigSource, Problem, Server, System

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

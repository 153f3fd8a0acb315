"""A valid configuration that tests modify one setting at a time."""

from __future__ import annotations

import copy
import json
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from flip.config import Config, load, loading
from flip.config.parsing.document import UnparsableDocument, parse
from flip.config.validation import duration_warnings, warnings
from flip.config.validation.partial import PartialDocument
from flip.config.validation.unsafe_rules import issue_of
from flip.errors import ConfigError

# The README's example, with a key, an interface and addresses that cause no warning.
GOOD: dict[str, Any] = {
    "id": "flip",
    "quorum": 2,
    "gossip_interval": 1000,
    "key": "correct horse battery staple",
    "ping_per_interval": 3,
    "ping_timeout": 1500,
    "log_level": "info",
    "servers": {
        "flip": {"ip": "127.0.0.1", "port": 2200, "systems": ["ip"]},
        "flip1": {"priority": 1, "ip": "127.0.0.1", "port": 2201, "systems": ["ip"]},
        "flip2": {"ip": "127.0.0.1", "port": 2202},
    },
    "cluster": {
        "config": {},
        "system": {
            "ip": {
                "alive": "ip_up",
                "down": "ip_down",
                "type": "shard",
                "config": {"dev": "lo"},
                "data": ["192.168.0.2", "192.168.0.1"],
            }
        },
    },
}
ENVIRON = {"HOME": "/home/op"}


class ConfigurationCase(SynchronousTestCase):
    """`description` is a valid configuration; a test modifies it and loads it."""

    def setUp(self) -> None:
        self.patch(loading, "MOUNTS", "/nowhere")  # the test directory may be on a tmpfs
        self.path = Path(self.mktemp())
        self.mode = 0o600
        self.description = copy.deepcopy(GOOD)
        self.servers: dict[str, Any] = self.description["servers"]
        self.systems: dict[str, Any] = self.description["cluster"]["system"]

    def load(self, id: str | None = None, **environ: str) -> Config:
        """Write the description to a file and load it."""
        self.path.write_text(json.dumps(self.description))
        self.path.chmod(self.mode)
        return load(self.path, id=id, environ=ENVIRON | environ)

    def problems(self, id: str | None = None, **environ: str) -> list[str]:
        """Return the errors that loading the description reports."""
        try:
            self.load(id, **environ)
        except ConfigError as error:
            return [str(problem) for problem in error.problems]
        return []

    def warnings(self) -> list[str]:
        """Return the warnings that loading the description reports."""
        return [str(warning) for warning in self.load().warnings]


def unsafe_settings(config: Config, settings: dict[str, Any]) -> list[str]:
    """Return the unsafe set-ups, and the warnings about ineffective settings and durations."""
    issues = [*duration_warnings.in_seconds(config), *map(issue_of, config.unsafe)]
    for rule in warnings.FILE_RULES:
        issues += rule(config, PartialDocument(settings))
    return [str(issue.problem) for issue in issues]


def problem_in(content: bytes | str) -> str:
    """Return the parse error, or an empty string if the content parses."""
    try:
        parse(content if isinstance(content, bytes) else content.encode())
    except UnparsableDocument as error:
        return str(error.problem)
    return ""

"""How the parts of a node read a configuration that can change."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from flip.config.values import Config


class ConfigSource(Protocol):
    """Gives a part the active configuration, so that it need not be told of changes."""

    @property
    def current(self) -> Config:
        """The active configuration. Read it at each use."""


@dataclass(slots=True)
class ConfigHolder:
    """The `ConfigSource` that a service shares with its parts, and sets in its `switch`."""

    current: Config

"""The released `switch` of the parts that now read a `ConfigSource`."""

from __future__ import annotations

from typing import Any

from flip.config import Config


def switch(self: Any, config: Config) -> None:
    """Use a different configuration."""
    self._config = config

"""The released `switch` of the parts that now read a `ConfigSource`.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from typing import Any

from flip.config import Config


def switch(self: Any, config: Config) -> None:
    """Use a different configuration."""
    # The part reads `_config.current`, and the `current` of a `Config` is itself.
    self._config = config

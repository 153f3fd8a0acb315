"""The protocol through which a node starts, reconfigures and stops each of its parts."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from flip.config import Config
from flip.process.memories import RememberingObjects


class Part:
    """A part of a node. It overrides the steps in which it has something to do.

    Its constructor receives all that it uses, and starts no timer. `flip.node.node` has the order
    in which the parts take each step.
    """

    def remembering(self) -> RememberingObjects:
        """Return the objects whose state survives ``flip restart``; they resume before `start`.

        Each has a name that is unique in the node, and never changes.
        """
        return {}

    def start(self) -> None:
        """Begin to work under the first configuration."""

    def switch(self, config: Config) -> None:
        """Follow a different configuration. After an error, the previous one is applied again."""

    def stop(self) -> Coroutine[Any, Any, None] | None:
        """Cancel the timers and release what the part has open; may be a coroutine."""
        return None

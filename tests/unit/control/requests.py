"""Control requests to a simulated node."""

from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred

from flip.control.commands import commands
from flip.simulation.world import World


def ask(world: World, id: str, command: str, **request: Any) -> Any:
    """Run a control command on a node and return its result."""
    node = world[id].node
    assert node is not None
    parts = node.parts
    return commands(SimpleNamespace(parts=parts), Deferred)[command](request)

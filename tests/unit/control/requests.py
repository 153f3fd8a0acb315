"""Control requests to a simulated node."""

from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.base.steps import Computation
from flip.control.commands import commands
from flip.simulation.world import World


def ask(world: World, id: str, command: str, **request: Any) -> Any:
    """Run a control command on a node and return its result."""
    node = world[id].node
    assert node is not None
    parts = node.parts
    result = commands(SimpleNamespace(parts=parts), Deferred)[command](request)
    # Steps take no virtual time, so a report has finished.
    return (
        SynchronousTestCase().successResultOf(result) if isinstance(result, Computation) else result
    )

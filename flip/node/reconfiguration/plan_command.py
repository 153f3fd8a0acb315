"""The node's side of ``flip plan``. `plan_report.py` words the result."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.defer import Deferred

from flip.cluster.consensus.revision import (
    encode,
)
from flip.cluster.consensus.successors import (
    with_file,
)
from flip.errors import BadRequest, CannotAgree
from flip.monitoring.parts import NodeParts
from flip.node.reconfiguration.config_commands import (
    Answer,
    ConfigCommands,
)
from flip.node.reconfiguration.plan_report import plan_report, require_ready

MOST_SCENARIOS = 3  # of `plan`: now, --down and --then-down


class PlanCommand:
    """Has the hosts examine the unchanged configuration, and predicts from their answers."""

    def __init__(
        self, parts: NodeParts, commands: ConfigCommands, in_thread: Callable[..., Deferred[Any]]
    ) -> None:
        self._parts = parts
        self._commands = commands
        self._in_thread = in_thread

    def plan(self, request: Mapping[str, Any]) -> Deferred[Answer]:
        """Predict the owners after each of `scenarios`, which are lists of nodes that fail.

        :returns: `outcomes`, a `FailureOutcome` for each; this node's `id` and active `revision`;
            `absent`, the members that are down already; `differing`, those that run a different
            configuration; `gossip_lost`, whether the absent peer is running; and `yielded`, the
            data points left to that peer, by system. A node that does not know the state of the
            cluster returns only `id` and the reason, as `obstacle`.
        """
        scenarios = request.get("scenarios")
        valid = isinstance(scenarios, list) and all(map(_is_id_list, scenarios))
        if not (scenarios and valid and len(scenarios) <= MOST_SCENARIOS):
            raise BadRequest(f"'scenarios' must have 1 to {MOST_SCENARIOS} lists of node IDs.")
        return Deferred.fromCoroutine(self._plan_or_obstacle(scenarios))

    async def _plan_or_obstacle(self, scenarios: list[list[str]]) -> Answer:
        try:
            return await self._plan(scenarios)
        except CannotAgree as error:  # its summary is about a change, and a plan makes none
            return {"id": self._parts.config.id, "obstacle": error.details}

    async def _plan(self, scenarios: list[list[str]]) -> Answer:
        parts = self._parts
        in_thread = self._in_thread
        require_ready(parts)
        now = self._commands.predecessor()
        unchanged = await in_thread(with_file, now, encode(now), now.file)
        responses = await self._commands.consensus.examine(unchanged)
        require_ready(parts)
        return await plan_report(parts, responses, scenarios, in_thread)


def _is_id_list(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(id, str) for id in value)

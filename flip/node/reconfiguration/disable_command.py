"""The node's side of ``flip disable`` and ``flip enable``.

Each is a change of the configuration that is reviewed and committed like any other. The command
then polls `progress` until the system has stopped everywhere, or is served.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred

from flip.cluster.consensus.revision import Values
from flip.config.changes.disabled import flags_of, with_flags
from flip.config.locations import not_a_system, shown, suggestion
from flip.errors import BadRequest, CannotAgree, ConfigError
from flip.monitoring.parts import NodeParts
from flip.node.reconfiguration.config_commands import Answer, ConfigCommands
from flip.node.reconfiguration.disable_progress import judge_start, judge_stop
from flip.node.reconfiguration.disabled_review import ask_activity
from flip.node.reconfiguration.move_command import FAILED, MOVING


class DisableCommand:
    """Answers the requests of both commands, which name the `system` and its wanted `disabled`."""

    def __init__(self, parts: NodeParts, changes: ConfigCommands) -> None:
        self._parts = parts
        self._changes = changes

    def commit(self, request: Mapping[str, Any]) -> Deferred[Answer]:
        """Commit the flag; `dry`, `force`, `seen` and the result are as in `ConfigCommands.apply`.

        :raises CannotAgree: with the reason.
        """
        return Deferred.fromCoroutine(self._commit(request))

    async def _commit(self, request: Mapping[str, Any]) -> Answer:
        name, disabled = _subject(request)

        def target(committed: Values) -> Values:
            _require_system(name, committed)
            return with_flags(committed, {name: disabled or None})  # omit the default

        try:
            return await self._changes.submit(
                target,
                request.get("seen"),
                dry=request.get("dry") is True,
                force=request.get("force") is True,
                sets_flag=True,
            )
        except ConfigError as error:  # its summary names a file, and the operator has given none
            raise CannotAgree("\n  ".join(("It is invalid:", *error.lines))) from None

    def progress(self, request: Mapping[str, Any]) -> Deferred[Answer]:
        """Return the `flip.cli.progress.Progress`, `waited` seconds after `revision` set the flag.

        That of a stop also has `nodes`; see `judge_stop`.
        """
        name, disabled = _subject(request)
        revision = request.get("revision")
        waited = request.get("waited", 0)
        if not isinstance(revision, int):
            raise BadRequest(f"revision must be a number, not {revision!r}.")
        if type(waited) not in (int, float) or not 0 <= waited <= sys.float_info.max:
            raise BadRequest(f"waited must be a number of seconds, not {waited!r}.")
        return Deferred.fromCoroutine(self._progress(name, disabled, revision, waited))

    async def _progress(self, name: str, disabled: bool, revision: int, waited: float) -> Answer:
        parts = self._parts
        consensus = self._changes.consensus
        # This comes first, because the answers may bring a later revision.
        answers = await ask_activity(consensus, parts.membership.roster, [name]) if disabled else {}
        if parts.config.revision < max(revision, consensus.number):
            if consensus.problem:
                return {"state": FAILED, "text": f"{parts.config.id}: {consensus.problem}"}
            return {"state": MOVING, "text": "this node is activating the revision"}
        system = parts.config.systems.get(name)
        if system is None:
            return {"state": FAILED, "text": "It was removed, or none of its servers has joined."}
        if system.disabled != disabled:
            text = "A later change has undone this. Find out why before you repeat the command."
            return {"state": FAILED, "text": text}
        if disabled:
            return judge_stop(parts, system, answers[name], revision, waited)
        return judge_start(parts, system, waited)


def _subject(request: Mapping[str, Any]) -> tuple[str, bool]:
    name = request.get("system")
    disabled = request.get("disabled")
    if not isinstance(name, str):
        raise BadRequest(f"system must be a string, not {name!r}.")
    if not isinstance(disabled, bool):
        raise BadRequest(f"disabled must be true or false, not {disabled!r}.")
    return name, disabled


def _require_system(name: str, file: Values) -> None:
    systems = flags_of(file)
    if name in systems:
        return
    if name in file["servers"]:
        raise CannotAgree(f"{not_a_system(name)}; 'flip drain' takes a node out of service.")
    raise CannotAgree(f"There is no system {shown(name)}{suggestion(name, systems)}")

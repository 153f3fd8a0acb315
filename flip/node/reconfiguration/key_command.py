"""The node's side of ``flip key --drop``, which revokes the keys before a rotation."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.cluster.consensus import older_nodes
from flip.cluster.consensus.objections import Objection
from flip.cluster.consensus.proposer import Outcome
from flip.cluster.consensus.revision import (
    Revision,
    encode,
)
from flip.cluster.consensus.successors import (
    without_old_key,
)
from flip.cluster.membership.service import Membership
from flip.errors import CannotAgree
from flip.node.reconfiguration import effects
from flip.node.reconfiguration.config_commands import (
    IN_FORCE,
    NOT_ASKED,
    Answer,
    ConfigCommands,
    refusal,
    reject,
)
from flip.node.reconfiguration.peer_state import (
    examine_on_members,
    responsive_peers,
)

KEY_WAIT = 30.0  # seconds for which `drop_key` waits for a rotation to complete
KEY_POLL = 0.1  # seconds between its checks


class KeyCommand:
    """Commits a revision that has only the current key."""

    def __init__(
        self,
        clock: IReactorTime,
        membership: Membership,
        commands: ConfigCommands,
        in_thread: Callable[..., Deferred[Any]],
    ) -> None:
        self._in_thread = in_thread
        self._clock = clock
        self._membership = membership
        self._commands = commands

    def drop_key(self, request: Mapping[str, Any]) -> Deferred[Answer]:
        """Revoke every key except the current one, after a rotation has completed.

        :returns: the fields of `ConfigCommands.apply`, and `away`, the nodes that this may lock
            out.
        :raises CannotAgree: without `force`, if `away` is not empty or a running node may miss it.
        """
        dry = request.get("dry") is True
        force = request.get("force") is True
        return Deferred.fromCoroutine(self._drop_key(dry=dry, force=force))

    async def _drop_key(self, *, dry: bool, force: bool) -> Answer:
        reject(older_nodes.refusals(self._membership.roster))
        consensus = self._commands.consensus
        decision = await consensus.confirm()
        if decision.outcome is not Outcome.DECIDED:
            return self._commands.decision_fields(decision) | {"away": []}
        await self._await_rotation()
        reviewed = self._commands.predecessor()
        away = consensus.behind()
        if len(reviewed.keys) == 1:
            return {"outcome": IN_FORCE, "revision": consensus.number, "away": []}
        if not reviewed.sealing:
            raise CannotAgree(f"The new key is not active on {', '.join(away)}; see the log there.")
        if not (away or force):
            successor = await self._in_thread(without_old_key, reviewed, encode(reviewed))
            await self._require_delivery(successor)
        if dry:
            return {"outcome": NOT_ASKED, "revision": consensus.number, "away": away}
        if away and not force:
            successor = await self._in_thread(without_old_key, reviewed, b"")  # never committed
            raise refusal([*map(Objection, effects.lockouts(reviewed, successor, away))])

        def amend(now: Revision, document: bytes) -> Revision | None:
            if now.keys == reviewed.keys[:1]:  # a concurrent command or step has revoked the others
                return None
            if now.keys != reviewed.keys[: len(now.keys)]:  # a step revokes only the last one
                raise CannotAgree("The key was changed again in the meantime.")
            return without_old_key(now, document)

        return self._commands.decision_fields(await consensus.change(amend)) | {"away": away}

    async def _await_rotation(self) -> None:
        """Wait up to `KEY_WAIT` seconds for all present nodes to encrypt with the newest key."""
        clock = self._clock
        deadline = clock.seconds() + KEY_WAIT
        while self._is_rotating() and clock.seconds() < deadline:
            await deferLater(clock, KEY_POLL)

    async def _require_delivery(self, revision: Revision) -> None:
        """Refuse a revision that a running node may miss."""
        answers = await examine_on_members(
            self._clock, self._membership.roster, self._commands.consensus, revision
        )
        running = responsive_peers(self._membership, revision.wanted)
        path = self._membership.protocol.second_path
        if reasons := [*effects.stragglers(running, answers, len(revision.members), path)]:
            raise refusal([*map(Objection, reasons)])

    def _is_rotating(self) -> bool:
        """Return whether a present node does not encrypt with the newest key yet."""
        revision = self._commands.consensus.revision
        acceptor_set = self._commands.consensus.acceptor_set
        if revision is None or not revision.old_key:
            return False
        return not (revision.sealing and acceptor_set.all_follow(revision.wanted))

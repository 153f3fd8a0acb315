"""Applies committed revisions to the local node, and reports what prevents that."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NamedTuple, Protocol

from twisted.internet.defer import Deferred, DeferredLock

from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.raised_alarm import Alarm
from flip.cluster.consensus.acceptor import new_request
from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.acceptor_store import AcceptorStore
from flip.cluster.consensus.revision import Revision, decode
from flip.cluster.membership.service import Membership
from flip.cluster.wire.activity import SystemActivity
from flip.cluster.wire.forecast import Forecast
from flip.cluster.wire.messages import (
    ConsensusRequest,
    ConsensusResponse,
    RequestType,
    Unservable,
    encode_revision,
)
from flip.cluster.wire.seal import stretch
from flip.errors import FlipError

REMOVED = Alarm(AlarmCode.NODE_REMOVED, "this node was removed from the cluster")
RECOGNIZED = 7  # the number of recently revoked keys whose users are told that they are revoked

AskEach = Callable[[list[str], ConsensusRequest], Awaitable[dict[str, ConsensusResponse]]]

_log = Logger()


class Foresight(NamedTuple):
    """The effect of a revision on this host.

    :ivar unservable: the systems that it could not serve.
    :ivar objections: the reasons against the change despite which it would serve.
    """

    unservable: tuple[Unservable, ...] = ()
    forecast: Forecast | None = None
    objections: tuple[str, ...] = ()


class Configurable(Protocol):
    """The interface through which consensus examines and applies revisions on a node."""

    @property
    def shared(self) -> Mapping[str, Any]:
        """The cluster-wide settings that the node runs."""

    def annotate(self, answer: ConsensusResponse) -> ConsensusResponse:
        """Fill in the fields of a response that describe this node."""

    async def examine(self, revision: Revision) -> tuple[str, ...]:
        """Return the reasons why this host cannot run a revision."""

    async def foresee(self, revision: Revision) -> Foresight:
        """Answer a peer that reviews a revision before proposing it.

        :raises ConfigError: it cannot be used here.
        """

    async def activity(self, systems: tuple[str, ...]) -> dict[str, SystemActivity]:
        """Return what this host runs of each of some systems."""

    async def timely(self, revision: Revision) -> tuple[str, ...]:
        """Return why the voters of exclusive systems must not change yet; empty if they may."""

    async def follow(self, revision: Revision) -> None:
        """Apply a revision.

        :raises FlipError: it cannot be used here; the previous configuration stays active.
        """

    def retire(self, *, retired: bool) -> None:
        """Release all resources and acquire no more, or resume normal operation."""

    def reannounce(self) -> None:
        """Re-announce all resources that the node holds, as after a split brain."""


class RevisionApplier:
    """Keeps one node on the committed revision.

    :param ask_each: sends a request to several nodes, and returns the responses by node ID.
    :ivar alarm: the reason why this node does not run the committed revision, if any.
    :ivar removed: whether the latest revision has removed this node.
    :ivar retired: whether this node holds no resources, because it was removed or locked out.
    """

    def __init__(
        self,
        acceptor_store: AcceptorStore,
        membership: Membership,
        host: Configurable,
        acceptor_set: AcceptorSet,
        ask_each: AskEach,
    ) -> None:
        self.alarm: Alarm | None = None
        self.retired = False
        self._acceptor_store = acceptor_store
        self._membership = membership
        self._host = host
        self._acceptor_set = acceptor_set
        self._ask_each = ask_each
        # The revision that needs no more work. One that removes this node never gets here, so each
        # `catch_up` handles it again.
        self._applied = acceptor_store.state.document
        self.removed = False
        self._locked_out = False
        self._running = False  # `_follow` is running or waiting for the lock
        self._lock = DeferredLock()  # held while the active configuration changes

    def start(self) -> None:
        """Enter the same state as a node that has switched to the stored revision."""
        if self._applied:
            revision = decode(self._applied)
            self._admit(revision)
            if not revision.includes(self._acceptor_set.me):
                self._applied = b""  # so that `_follow` handles the removal
                self.catch_up()

    def catch_up(self) -> None:
        """Apply the committed revision, unless that is done or under way."""
        if not self._running and self._applied != self._acceptor_store.state.document:
            self._running = True
            following = self._lock.run(lambda: Deferred.fromCoroutine(self._follow()))
            following.addErrback(lambda failure: _log.failure("cannot apply a revision", failure))

    def raise_alarm(self, alarm: Alarm) -> None:
        """Raise an alarm, which the registry logs at its severity if it lasts."""
        if self.alarm != alarm:
            self.alarm = alarm
            _log.info("{text} [{code}]", text=str(alarm), code=str(alarm.code))

    def clear(self, code: AlarmCode) -> None:
        """Clear the alarm if it has this code."""
        if self.alarm is not None and self.alarm.code is code:
            self.alarm = None

    def lock_out(self, *, locked_out: bool) -> None:
        """Set whether a live peer rejects this node's key; if so, the node holds no resources."""
        self._locked_out = locked_out
        self._retire(removed=self.removed)

    async def blockers(self, wanted: Revision) -> tuple[str, ...]:
        """Return the reasons why a revision has to wait.

        The lease voters must not change while earlier grants may be valid. A forced reconfiguration
        need not wait for that, because the voters grant nothing for one lease after it.
        """
        is_forced = wanted.number > self._acceptor_store.state.number + 1  # its number jumps
        if is_forced:
            return ()
        # Wait for the last revision to be applied: the delay counts from when all nodes run it.
        return await self._lock.run(lambda: Deferred.fromCoroutine(self._host.timely(wanted)))

    async def _follow(self) -> None:
        """Apply the committed revision until it is the active one, or cannot be applied."""
        try:
            while (document := self._acceptor_store.state.document) != self._applied:
                revision = decode(document)
                self._admit(revision)
                if not revision.includes(self._acceptor_set.me):
                    await self._leave(revision)
                    return
                try:
                    await self._host.follow(revision)
                except FlipError as error:
                    reason = "; ".join(map(str.strip, str(error).splitlines()))
                    message = f"cannot apply revision {revision.number} on this node: {reason}"
                    self.raise_alarm(Alarm(AlarmCode.REVISION_UNUSABLE, message))
                    return
                self._retire(removed=False)
                self.alarm = None
                self._applied = document
                self._acceptor_set.active = revision.number
                self._membership.own.amend(revision=encode_revision(revision.number))
        finally:
            self._running = False

    async def _leave(self, revision: Revision) -> None:
        """Release everything, and report this node's removal once a majority has the revision."""
        self._retire(removed=True)
        already_reported = self.alarm == REMOVED
        if not already_reported and await self._pass_on(revision):
            self.raise_alarm(REMOVED)

    def _admit(self, revision: Revision) -> None:
        """Tell the gossip layer which servers and revoked keys to recognize under a revision.

        `wanted` are the servers in its file. `leaving` members are no longer in it, `left` ones
        have been removed, and `lost` ones were excluded by a forced reconfiguration.
        """
        wanted_addresses = {
            id: (server["ip"], int(server["port"])) for id, server in revision.wanted.items()
        }
        former_members = {*revision.left, *revision.lost} - revision.members.keys()
        self._membership.refusals.removed = former_members | revision.leaving.keys()
        # Guests may exchange revisions with this node, to join or to learn of their removal.
        guests = sorted({*revision.wanted, *revision.left, *revision.lost})
        guest_addresses = revision.lost | wanted_addresses
        self._membership.admit(guests, guest_addresses, _recognized_keys(revision))

    async def _pass_on(self, revision: Revision) -> bool:
        """Send the revision that removes this node to the members.

        :returns: whether it is still the latest, and a majority has it, so this node may stop.
        """
        state = self._acceptor_store.state
        members = revision.members
        question = new_request(RequestType.TELL, state.number, document=state.document)
        answers = await self._ask_each([*members], question)
        informed = sum(answer.in_force >= state.number for answer in answers.values())
        latest = decode(self._acceptor_store.state.document)
        return informed > len(members) // 2 and not latest.includes(self._acceptor_set.me)

    def _retire(self, *, removed: bool) -> None:
        """Release everything while this node is removed or locked out; otherwise resume."""
        self.removed = removed
        retired = removed or self._locked_out
        if retired != self.retired:
            self.retired = retired
            self._host.retire(retired=retired)


def _recognized_keys(revision: Revision) -> list[bytes]:
    """Return the revoked keys to recognize: the first, which files may have, and the latest."""
    oldest = revision.revoked[:1]
    latest = revision.revoked[-RECOGNIZED:]
    return [stretch(key) for key in dict.fromkeys((*oldest, *latest)) if key not in revision.keys]

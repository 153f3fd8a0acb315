"""Applies committed revisions to the local node, and reports what prevents that."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Protocol

from twisted.internet.defer import Deferred, DeferredLock

from flip.alarms import Alarm, AlarmCode
from flip.consensus.acceptor_set import AcceptorSet
from flip.consensus.acceptor_store import NO_BALLOT, AcceptorStore
from flip.consensus.revision import Revision, decode
from flip.errors import FlipError
from flip.log import Logger
from flip.membership.service import Membership
from flip.wire.messages import ConsensusRequest, ConsensusResponse, RequestType, Unservable
from flip.wire.seal import stretch

OUT = Alarm(AlarmCode.NODE_REMOVED, "this server was taken out of the cluster")
RECOGNIZED = 7  # latest revoked keys that are recognized, besides the first, which files still have

AskEach = Callable[[list[str], ConsensusRequest], Awaitable[dict[str, ConsensusResponse]]]

_log = Logger()


class Configurable(Protocol):
    """The node that runs the revisions."""

    @property
    def shared(self) -> Mapping[str, Any]:
        """The cluster-wide settings that the node runs."""

    def annotate(self, answer: ConsensusResponse) -> ConsensusResponse:
        """Fill in the fields of an answer that describe this node."""

    async def examine(self, revision: Revision) -> tuple[str, ...]:
        """Return the reasons why this host cannot run a revision."""

    async def unservable(self, revision: Revision) -> tuple[Unservable, ...]:
        """Return what this host could not serve under a revision."""

    async def timely(self, revision: Revision) -> tuple[str, ...]:
        """Return the reasons why the voters of exclusive systems must not change yet."""

    async def follow(self, revision: Revision) -> None:
        """Apply a revision.

        :raises FlipError: it cannot be used here; the previous configuration stays active.
        """

    def retire(self, *, retired: bool) -> None:
        """Release everything and acquire nothing, or resume."""

    def reannounce(self) -> None:
        """Announce everything that the node holds again, as after a split brain."""


class RevisionApplier:
    """Keeps one node on the committed revision.

    :param ask_each: sends a question to several nodes; returns the answers of those that replied.
    :ivar alarm: the reason why this node does not run the committed revision, if any.
    :ivar retired: whether this node serves nothing, because it was removed or locked out.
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
        self._applied = acceptor_store.page.document  # the node has started with it
        self._removed = self._locked_out = False
        self._running = False
        self._lock = DeferredLock()  # held while the active configuration changes

    def start(self) -> None:
        """Enter the same state as a node that has switched to the stored revision."""
        if self._applied:
            revision = decode(self._applied)
            self._admit(revision)
            if not revision.includes(self._acceptor_set.me):
                self._applied = b""
                self.catch_up()

    def catch_up(self) -> None:
        """Apply the committed revision, unless that is done or under way."""
        if not self._running and self._applied != self._acceptor_store.page.document:
            self._running = True
            following = self._lock.run(lambda: Deferred.fromCoroutine(self._follow()))
            following.addErrback(lambda failure: _log.failure("cannot follow a revision", failure))

    def say(self, alarm: Alarm) -> None:
        """Raise an alarm, and log it once."""
        if self.alarm != alarm:
            self.alarm = alarm
            _log.error("{text} [{code}]", text=str(alarm), code=alarm.code.value)

    def clear(self, code: AlarmCode) -> None:
        """Clear the alarm if it has this code."""
        if self.alarm is not None and self.alarm.code is code:
            self.alarm = None

    def lock_out(self, *, locked_out: bool) -> None:
        """Serve nothing while a live peer rejects this node's key."""
        self._locked_out = locked_out
        self._retire(removed=self._removed)

    async def blockers(self, wanted: Revision) -> tuple[str, ...]:
        """Return the reasons why a revision has to wait.

        The start of an era never waits, because its voters hold down for long enough.
        """
        if wanted.number > self._acceptor_store.page.number + 1:
            return ()
        # The node knows since when all run the last revision only once it has applied it.
        return await self._lock.run(lambda: Deferred.fromCoroutine(self._host.timely(wanted)))

    async def _follow(self) -> None:
        try:
            while (document := self._acceptor_store.page.document) != self._applied:
                revision = decode(document)
                self._admit(revision)
                if not revision.includes(self._acceptor_set.me):
                    self._retire(removed=True)
                    if self.alarm != OUT and await self._pass_on(revision):
                        self.say(OUT)
                    return
                try:
                    await self._host.follow(revision)
                except FlipError as error:
                    why = "; ".join(map(str.strip, str(error).splitlines()))
                    message = f"revision {revision.number} cannot be used here: {why}"
                    self.say(Alarm(AlarmCode.REVISION_UNUSABLE, message))
                    return
                self._retire(removed=False)
                self.alarm, self._applied, self._acceptor_set.runs = None, document, revision.number
                self._membership.amend(revision=revision.number + 1)
        finally:
            self._running = False

    def _admit(self, revision: Revision) -> None:
        addresses = {id: (one["ip"], int(one["port"])) for id, one in revision.wanted.items()}
        revoked = dict.fromkeys((*revision.revoked[:1], *revision.revoked[-RECOGNIZED:]))
        self._membership.admit(
            sorted({*revision.wanted, *revision.left, *revision.lost}),
            revision.lost | addresses,
            [stretch(key) for key in revoked if key not in revision.keys],
        )

    async def _pass_on(self, revision: Revision) -> bool:
        """Send the revision that removes this node to the members.

        :returns: whether it is still the latest, and a majority has it, so this node may stop.
        """
        page, members = self._acceptor_store.page, revision.members
        question = ConsensusRequest(0, 0, RequestType.TELL, page.number, NO_BALLOT, page.document)
        answers = await self._ask_each([*members], question)
        informed = sum(one.in_force >= page.number for one in answers.values())
        latest = decode(self._acceptor_store.page.document)
        return informed > len(members) // 2 and not latest.includes(self._acceptor_set.me)

    def _retire(self, *, removed: bool) -> None:
        self._removed, retired = removed, removed or self._locked_out
        if retired != self.retired:
            self.retired = retired
            self._host.retire(retired=retired)

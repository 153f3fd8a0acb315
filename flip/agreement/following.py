"""Has a node go by what is in force, and says what keeps it from that."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Protocol

from twisted.internet.defer import Deferred, DeferredLock

from flip.agreement.attendance import Attendance
from flip.agreement.ledger import NO_BALLOT, Ledger
from flip.agreement.revision import Revision, decode
from flip.alarms import Alarm, AlarmCode
from flip.errors import FlipError
from flip.log import Logger
from flip.membership.service import Membership
from flip.wire.messages import CouncilAnswer, CouncilQuestion, Matter

OUT = Alarm(AlarmCode.NODE_REMOVED, "this server was taken out of the cluster")

AskEach = Callable[[list[str], CouncilQuestion], Awaitable[dict[str, CouncilAnswer]]]

_log = Logger()


class Configurable(Protocol):
    """What goes by the revisions."""

    @property
    def shared(self) -> Mapping[str, Any]:
        """What the node runs, of the file that all share."""

    async def examine(self, revision: Revision) -> tuple[str, ...]:
        """What is wrong with a revision on this host."""

    async def timely(self, revision: Revision) -> tuple[str, ...]:
        """Why the voters of exclusive systems must not change yet as a revision has them."""

    async def follow(self, revision: Revision) -> None:
        """Go by a revision.

        :raises FlipError: it cannot be used here; the node goes by the one before.
        """

    def retire(self, *, retired: bool) -> None:
        """Let go of everything, for this server was taken out; or take part again."""


class Following:
    """One node's way from revision to revision.

    :param ask_each: puts a question to some servers; returns the answers of those that are there.
    :ivar alarm: the reason why this node does not run the committed revision, if any.
    :ivar retired: whether this server was taken out.
    """

    def __init__(
        self,
        ledger: Ledger,
        membership: Membership,
        host: Configurable,
        attendance: Attendance,
        ask_each: AskEach,
    ) -> None:
        self.alarm: Alarm | None = None
        self.retired = False
        self._ledger = ledger
        self._membership = membership
        self._host = host
        self._attendance = attendance
        self._ask_each = ask_each
        self._running = False
        self._lock = DeferredLock()  # of what the node goes by

    def catch_up(self) -> None:
        """Go by the newest revision, unless that is under way."""
        if not self._running:
            self._running = True
            following = self._lock.run(lambda: Deferred.fromCoroutine(self._follow()))
            following.addErrback(lambda failure: _log.failure("cannot follow a revision", failure))

    def say(self, alarm: Alarm) -> None:
        """Raise an alarm, and log it once."""
        if self.alarm != alarm:
            self.alarm = alarm
            _log.error("{text} [{code}]", text=str(alarm), code=alarm.code.value)

    async def untimely(self, wanted: Revision) -> tuple[str, ...]:
        """Why a revision has to wait.

        After the loss of a majority none has: voters are silent for long enough.
        """
        if wanted.number > self._ledger.page.number + 1:
            return ()
        # Only when this node goes by the last revision it knows how long all do.
        return await self._lock.run(lambda: Deferred.fromCoroutine(self._host.timely(wanted)))

    async def _follow(self) -> None:
        """Go by the newest revision, however many come meanwhile."""
        me = self._attendance.me
        try:
            while self._attendance.runs != self._ledger.page.number:
                revision = decode(self._ledger.page.document)
                self._membership.admit({*revision.wanted, *revision.left})
                if me not in {*revision.wanted, *revision.leaving}:
                    self._retire(True)  # of a server that was dead meanwhile all is still here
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
                self._retire(False)
                self.alarm, self._attendance.runs = None, revision.number
                self._membership.amend(revision=revision.number + 1)
        finally:
            self._running = False

    async def _pass_on(self, revision: Revision) -> bool:
        """Tell the members what is in force; returns whether most have it, and can do without."""
        page, members = self._ledger.page, revision.members
        question = CouncilQuestion(0, 0, Matter.TELL, page.number, NO_BALLOT, page.document)
        answers = await self._ask_each([*members], question)
        return sum(one.in_force >= page.number for one in answers.values()) > len(members) // 2

    def _retire(self, retired: bool) -> None:
        if retired != self.retired:
            self.retired = retired
            self._host.retire(retired=retired)

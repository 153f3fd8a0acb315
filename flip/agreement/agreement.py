"""A node's part in what all servers agree on: it asks, answers, fetches, and sees changes through.

An administrator changes what is wanted, in one revision. From there the cluster takes small steps,
a revision each, and any member that sees one left takes it: nothing stays half done because
somebody died.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall
from twisted.python.failure import Failure

from flip.agreement.attendance import Attendance
from flip.agreement.council import Council, Decision, Members, Ruling, silent, unwritten
from flip.agreement.following import Configurable, Following
from flip.agreement.ledger import NO_BALLOT, Ledger
from flip.agreement.revision import (
    Revision,
    check_size,
    decode,
    digest,
    encode,
    file_digest,
    first,
)
from flip.agreement.steps import Step, next_step
from flip.alarms import Alarm, AlarmCode
from flip.errors import CannotAgree, SyncFailed
from flip.log import Logger
from flip.membership.repeat import repeating
from flip.membership.roster import Change
from flip.membership.service import Membership
from flip.wire.messages import Ballot, CouncilAnswer, CouncilQuestion, Matter

BEAT = 1.0  # seconds between two looks at what is left to do
SELDOM = 16  # beats between two questions of whom nobody has heard for long
HASTE = 0.1  # seconds, at most, until a later revision is fetched: not all from one at once

Amend = Callable[[Revision, bytes], Revision | None]

_log = Logger()


class Agreement:
    """The revisions of one node.

    :ivar attendance: who of those that agree is there.
    """

    def __init__(
        self,
        me: str,
        boot: int,
        clock: IReactorTime,
        rng: random.Random,
        ledger: Ledger,
        membership: Membership,
        host: Configurable,
    ) -> None:
        self._me = me
        self._clock = clock
        self._rng = rng
        self._ledger = ledger
        self._membership = membership
        self._host = host
        self._founders: dict[str, str] = {}
        self.attendance = Attendance(me, ledger, membership.roster)
        self._rebuffs = 0  # how often others hung up, since this node was in touch
        self._alone = 0  # beats without a quorum, and without a revision
        self._accepted: Ballot | None = None  # at the last beat, and not decided
        self._fetching = self._stepping = False
        self._council = Council(
            me,
            boot,
            clock,
            rng,
            ledger,
            membership.sync.ask,
            self._members,
            lambda document: decode(document).number,
            lambda later, earlier: digest(earlier) in decode(later).earlier,
            self._learnt,
            self._examine,
            lambda before, now: bool(before) and decode(before).file == decode(now).file,
        )
        self._following = Following(
            ledger, membership, host, self.attendance, self._council.ask_each
        )
        self._loop: LoopingCall = repeating(clock, self._tend, "tending the agreement")

    def start(self) -> None:
        """Take part."""
        self._membership.sync.answers = self._answer
        self._membership.amend(revision=self.attendance.runs + 1)
        self._membership.roster.subscribe(self._heard)
        self._loop.start(BEAT * self._rng.uniform(0.8, 1.2), now=False)

    def stop(self) -> None:
        """Take part no more."""
        self._membership.sync.answers = None
        if self._loop.running:
            self._loop.stop()

    @property
    def shared(self) -> Mapping[str, Any]:
        """The settings that all share, by what this node goes by."""
        return self._host.shared

    @property
    def number(self) -> int:
        """Of the revision in force; 0: there is none."""
        return self._ledger.page.number

    @property
    def revision(self) -> Revision | None:
        """It, None while there is none."""
        document = self._ledger.page.document
        return decode(document) if document else None

    @property
    def alarm(self) -> Alarm | None:
        """The reason why this node does not run the committed revision, if any."""
        return self._following.alarm

    @property
    def trouble(self) -> str:
        """The text of `alarm`; empty if there is none."""
        return str(self.alarm or "")

    @property
    def former(self) -> Mapping[str, Any] | None:
        """The file that was wanted before the present one.

        None: there was none, or this node was away and missed it.
        """
        former, revision = self._ledger.page.former, self.revision
        if not former or revision is None:
            return None
        file = decode(former).file
        return file if (file_digest(file),) == revision.files[-2:-1] else None

    def was_in_force(self, file: Mapping[str, Any]) -> bool:
        """Whether a revision has had what this server's file says; it may be long ago."""
        found, page, revision = file_digest(file), self._ledger.page, self.revision
        if found == page.own_file:
            return True
        if revision is None or found not in revision.files:
            return False
        self._ledger.write(own_file=found).addErrback(unwritten)
        return True

    @property
    def without_vote(self) -> list[str]:
        """The members whose vote belongs to a disk that they have no more."""
        revision = self.revision
        return [] if revision is None else self.attendance.without_vote(revision)

    @property
    def bereft(self) -> bool:
        """Whether a majority is lost for good: those that are left begin a new era."""
        return self._base != self._ledger.page.document

    def behind(self) -> list[str]:
        """The other servers of which it is not known that they go by the revision in force."""
        revision = self.revision
        return self.attendance.behind(revision.wanted) if revision is not None else []

    async def change(self, amend: Amend, *, force: bool = False) -> Decision:
        """Have the next revision be what `amend` makes of the present one.

        :param amend: returns None when nothing is left to change; is called with the bytes, too.
        :param force: put up with what members complain about.
        :raises CannotAgree: why there is no agreement, or what a member cannot use.
        """
        if not self.number:
            await self._found()
        decision = None
        while decision is None:
            base = self._base
            wanted = await self._ledger.elsewhere(partial(_amended, amend, base))
            if wanted is None:
                return Decision(Ruling.DECIDED)
            check_size(encode(wanted))
            hindrances = await self._following.untimely(wanted)
            if hindrances:
                raise CannotAgree("\n".join(("Not yet:", *hindrances)))
            if not force:
                await self._ask_all(wanted)
            decision = await self._propose(base, wanted)
        return decision

    @property
    def _base(self) -> bytes:
        """What a change has to follow now."""
        return self._members(self._ledger.page.document).base

    async def _propose(self, base: bytes, wanted: Revision) -> Decision | None:
        """Have one revision follow another; None: a third one does, and all is to be asked anew."""

        def next_one(now: bytes) -> bytes:
            if now != base:
                raise _Overtaken
            return encode(wanted)

        try:
            return await self._council.decide(next_one)
        except _Overtaken:
            return None

    async def _found(self) -> None:
        """Make what all run already the first revision: all have to be there, and accept it."""
        roster, file = self._membership.roster, self._host.shared
        present = (one for one in roster if roster.present(one.id) and one.record is not None)
        old = [one for one in present if one.record is not None and one.record.revision == 0]
        if old:
            names = ", ".join(one.id for one in old)
            raise CannotAgree(f"{names}: its flip is too old for that; upgrade it first")
        servers = [member.id for member in roster]
        answers = await self._council.ask_each(
            servers, CouncilQuestion(0, 0, Matter.TELL, 1, NO_BALLOT)
        )
        if self.number:
            return  # somebody knew of one
        spared = frozenset() if _has_exclusive(file) else roster.confirmed
        missing = [id for id in servers if id not in answers and id not in spared]
        if missing:
            raise CannotAgree(
                f"{', '.join(missing)}: not there. For the first change all servers have to be, for"
                " they decide from then on. If it is off for good, take it out of all files first;"
                " where nothing is exclusive 'flip confirm-down' is enough"
            )
        self._founders = {id: answer.disk for id, answer in answers.items()}
        revision = first(file, self._founders)
        await self._ask_all(revision)
        decision = await self._council.decide(lambda page: None if page else encode(revision))
        if not self.number:
            raise CannotAgree(f"It is {decision.outcome.value}: {', '.join(decision.missing)}")

    async def _ask_all(self, revision: Revision) -> None:
        """:raises CannotAgree: with what is wrong on which host."""
        question = CouncilQuestion(
            0, 0, Matter.EXAMINE, self.number + 1, NO_BALLOT, encode(revision)
        )
        answers = await self._council.ask_each(
            [*filter(self.attendance.present, revision.members)], question
        )
        found = [f"{id}: {one}" for id, answer in answers.items() for one in answer.complaints]
        if found:
            raise CannotAgree("\n".join(("Nothing has changed:", *found)))

    def _members(self, document: bytes) -> Members:
        if not document:
            return Members(self._founders, len(self._founders), document)
        return self.attendance.deciding(document)

    def _answer(self, sender: str, question: CouncilQuestion) -> Deferred[CouncilAnswer]:
        if question.disk:
            self.attendance.disks[sender] = question.disk
        return Deferred.fromCoroutine(self._council.answer(sender, question))

    async def _examine(self, document: bytes) -> tuple[str, ...]:
        return await self._host.examine(decode(document))

    def _heard(self, change: Change) -> None:
        record = change.record
        if record is not None and record.revision > self.number + 1 and not self._fetching:
            self._fetching = True
            self._clock.callLater(self._rng.uniform(0, HASTE), self._fetch, change.member)

    def _fetch(self, member: str) -> None:
        def ended(_: object) -> None:
            self._fetching = False

        Deferred.fromCoroutine(self._council.fetch(member)).addErrback(silent).addBoth(ended)

    def _learnt(self, number: int, document: bytes) -> None:
        self.attendance.disks.clear()  # who has no vote by this one asks again
        self._following.catch_up()

    def _tend(self) -> None:
        """See to what is left to do, and that everybody hears of the revision in force."""
        revision = self.revision
        if self._rebuffs and self._membership.in_touch:
            self._rebuffs, self._following.alarm = 0, None
        if revision is None:
            # Whom nobody hears may be new, and there may be one. Many that start at once ask less
            # and less, or they would keep one another from it.
            roster = self._membership.roster
            answered = any(roster[id].record is not None for id in roster.others)  # not a witness
            self._alone = 0 if answered and self._membership.in_touch else self._alone + 1
            if self._alone.bit_count() == 1 or self._alone % SELDOM == SELDOM - 1:
                self._remind(roster.others)
            return
        if self.attendance.runs != self.number:
            self._following.catch_up()
        known = [*revision.wanted, *revision.leaving]
        heard = (
            self._membership.in_touch and revision.members.get(self._me) == self._ledger.page.disk
        )
        self._remind(self.attendance.behind(known) if heard else self._membership.roster.others)
        if not self._stepping and self._membership.settled and self._me in revision.members:
            self._take_step()

    def _remind(self, ids: Sequence[str]) -> None:
        """Tell one of them what is in force, and hear what it knows."""
        if ids:
            page = self._ledger.page
            question = CouncilQuestion(
                0, 0, Matter.TELL, page.number, NO_BALLOT, page.document, disk=page.disk
            )
            member = self._rng.choice(ids)
            asked = self._membership.sync.ask(member, question)
            asked.addCallback(self._council.learn).addErrback(self._rebuffed, member)

    def _rebuffed(self, failure: Failure, member: str) -> None:
        """Who is there and hangs up, and was never heard, does not know this server."""
        silent(failure)
        roster = self._membership.roster
        strange = member in roster and roster[member].record is None
        if failure.check(SyncFailed) is None or not strange or self._membership.in_touch:
            return
        self._rebuffs += 1
        if self._rebuffs == 2 and not self._following.retired:
            message = (
                f"{member} runs, and does not listen to this server: it does not know {self._me},"
                " or uses a different key"
            )
            action = f"Run 'flip invite {self._me}' there, then 'flip join' here"
            self._following.say(Alarm(AlarmCode.NODE_REJECTED, message, action=action))

    def _take_step(self) -> None:
        before, self._accepted = self._accepted, self._ledger.page.accepted
        if before is not None and before == self._accepted:
            # It may be decided, and whoever knows that be dead.
            self._begin(self._council.decide(lambda _: None))
            return
        base = self._base
        step = next_step(decode(base), base, self.attendance)
        if step is not None:
            self._begin(self._decide(base, step))

    def _begin(self, step: Coroutine[Any, Any, object]) -> None:
        self._stepping = True

        def ended(_: object) -> None:
            self._stepping = False

        deciding = Deferred.fromCoroutine(step)
        deciding.addErrback(lambda failure: _log.failure("cannot take a step", failure))
        deciding.addBoth(ended)

    async def _decide(self, base: bytes, step: Step) -> None:
        wanted = await self._ledger.elsewhere(step)
        if not await self._following.untimely(wanted):
            await self._propose(base, wanted)


class _Overtaken(Exception):
    """Another revision was decided first."""


def _amended(amend: Amend, base: bytes) -> Revision | None:
    return amend(decode(base), base)


def _has_exclusive(file: Mapping[str, Any]) -> bool:
    """Whether a file has a system that never may have two owners."""
    return any(one.get("exclusive") for one in file["cluster"].get("system", {}).values())

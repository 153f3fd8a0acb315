"""How the members decide about the next revision: Paxos, one decree for each number.

A member promises, then accepts, and both are on disk before it says so. Two majorities share a
member, so whoever proposes later hears of what may be decided already, and has to finish that.
`docs/agreement.md` says which fault each rule prevents.
"""

from __future__ import annotations

import enum
import random
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.agreement.ledger import NO_BALLOT, Ledger
from flip.errors import FlipError
from flip.log import Logger
from flip.wire.messages import Ballot, CouncilAnswer, CouncilQuestion, Matter

LIMIT = 15.0  # seconds after which an administrator hears what came of it
PAUSE = 0.05  # seconds before another try at first, at most; each time twice as long
LONGEST_PAUSE = 2.0

_log = Logger()


class Ruling(enum.Enum):
    """What an administrator hears."""

    DECIDED = "decided"
    UNCHANGED = "unchanged"  # nothing has been decided, nor will be
    UNKNOWN = "unknown"  # it may be decided yet


class Members(NamedTuple):
    """Who decides about a revision.

    :ivar disks: by id, the disk that has the vote.
    :ivar needed: how many of them.
    :ivar base: what is to be changed: the revision in force, or the start of a new era.
    """

    disks: Mapping[str, str]
    needed: int
    base: bytes


@dataclass
class Decision:
    """How a proposal ended.

    :ivar missing: of those who decide, who did not answer, or cannot promise anything.
    :ivar complaints: by id, why they cannot.
    """

    outcome: Ruling
    missing: tuple[str, ...] = ()
    complaints: Mapping[str, str] = field(default_factory=dict)


class Council:
    """One node's part in all decisions.

    :param ask: puts a question to another member; fails when there is no answer.
    :param members: who decides what follows a revision, by its bytes; those of none are all
        servers of the file.
    :param number: tells a revision's number from its bytes.
    :param follows: whether the first of two revisions knows that the second was in force before.
    :param learnt: called with each revision that is in force from now on: its number and bytes.
    :param examine: returns what is wrong with a revision on this host.
    :param step: whether a revision only takes a step to what the one before it wanted.
    """

    def __init__(
        self,
        me: str,
        boot: int,
        clock: IReactorTime,
        rng: random.Random,
        ledger: Ledger,
        ask: Callable[[str, CouncilQuestion], Deferred[CouncilAnswer]],
        members: Callable[[bytes], Members],
        number: Callable[[bytes], int],
        follows: Callable[[bytes, bytes], bool],
        learnt: Callable[[int, bytes], None],
        examine: Callable[[bytes], Awaitable[tuple[str, ...]]],
        step: Callable[[bytes, bytes], bool] = lambda before, now: False,
    ) -> None:
        self._me = me
        self._boot = boot
        self._clock = clock
        self._rng = rng
        self._ledger = ledger
        self._ask = ask
        self._members = members
        self._number = number
        self._follows = follows
        self._learnt = learnt
        self._examine = examine
        self._step = step
        self._unable: dict[str, str] = {}  # by id, why one could promise nothing when last asked
        self._highest = 0  # the number of a ballot, that was seen

    @property
    def in_force(self) -> int:
        """The number of the revision that this node goes by; 0: there is none."""
        return self._ledger.page.number

    async def answer(self, sender: str, question: CouncilQuestion) -> CouncilAnswer:
        """What this node says to a question."""
        try:
            return await self._answer(sender, question)
        except OSError as error:  # so it can promise nothing
            return self._says(question, complaints=(f"its disk takes nothing ({error})",))

    async def _answer(self, sender: str, question: CouncilQuestion) -> CouncilAnswer:
        if question.matter is Matter.TELL and question.document:
            if question.number > self.in_force:
                self.adopt(question.number, question.document)
        elif question.number > self.in_force + 1:
            await Deferred.fromCoroutine(self.fetch(sender)).addErrback(silent)
        if question.matter is Matter.EXAMINE:
            return self._says(question, complaints=await self._examine(question.document))
        page = self._ledger.page
        if question.matter is Matter.TELL or question.number != page.number + 1:
            behind = question.number < page.number + (not question.document)
            told = page.document if behind else b""
            return self._says(question, document=told)
        if question.ballot < page.promised:
            return self._says(question, promised=page.promised)
        if question.matter is Matter.PREPARE:
            await self._ledger.write(promised=question.ballot)
            if self.in_force != page.number:  # decided meanwhile, and not as it was proposed here
                return self._says(question, document=self._ledger.page.document)
            return self._says(
                question,
                promised=question.ballot,
                accepted=page.accepted,
                document=page.proposal,
            )
        await self._ledger.write(
            promised=question.ballot, accepted=question.ballot, proposal=question.document
        )
        return self._says(question, promised=question.ballot)

    def _says(
        self,
        question: CouncilQuestion,
        *,
        promised: Ballot = NO_BALLOT,
        accepted: Ballot | None = None,
        document: bytes = b"",
        complaints: tuple[str, ...] = (),
    ) -> CouncilAnswer:
        page = self._ledger.page
        return CouncilAnswer(
            0, question.nonce, page.disk, page.number, promised, accepted, document, complaints
        )

    async def fetch(self, member: str) -> None:
        """Go by the revision that a member goes by, if that is a later one."""
        question = CouncilQuestion(0, 0, Matter.TELL, self.in_force + 1, NO_BALLOT)
        answer = await self._ask(member, question)
        self.learn(answer)

    async def ask_each(self, ids: list[str], question: CouncilQuestion) -> dict[str, CouncilAnswer]:
        """Put a question to these servers; returns the answers of those that are there."""
        answers: dict[str, CouncilAnswer] = {}

        def ask(id: str) -> Deferred[Any]:
            asked = self._ask_one(id, question)
            return asked.addCallbacks(lambda one: answers.__setitem__(id, one), silent)

        await gatherResults([ask(id) for id in ids])
        for answer in answers.values():
            self.learn(answer)
        return {id: answers[id] for id in ids if id in answers}

    def _ask_one(self, id: str, question: CouncilQuestion) -> Deferred[CouncilAnswer]:
        if id == self._me:
            return Deferred.fromCoroutine(self.answer(self._me, question))
        return self._ask(id, question)

    def learn(self, answer: CouncilAnswer) -> None:
        """Go by the revision that a member goes by, if that is a later one."""
        if answer.in_force > self.in_force and answer.document:
            self.adopt(answer.in_force, answer.document)

    def adopt(self, number: int, document: bytes) -> None:
        """Go by a revision that was decided; nothing was said about the one after it yet."""
        page = self._ledger.page
        written = self._ledger.write(
            number=number,
            document=document,
            former=page.former if self._step(page.document, document) else page.document,
            promised=NO_BALLOT,
            accepted=None,
            proposal=b"",
        )
        # What is not on disk is fetched again at the next start.
        written.addErrback(unwritten)
        self._ledger.keep(number, document)
        self._learnt(number, document)

    async def decide(self, amend: Callable[[bytes], bytes | None]) -> Decision:
        """Have the next revision be what `amend` makes of the present one.

        :param amend: returns None where nothing is left to change; may be called again, with a
            later revision. What it raises ends all.
        """
        decision, mine = Decision(Ruling.UNCHANGED), None
        began, attempt = self._clock.seconds(), 0
        while self._clock.seconds() - began < LIMIT:
            attempt += 1
            page = self._ledger.page
            if mine is not None and page.number >= mine[0]:
                if page.document == mine[1] or self._follows(page.document, mine[1]):
                    return Decision(Ruling.DECIDED)
                decision, mine = Decision(Ruling.UNCHANGED), None  # another one was decided
            members, ballot = self._members(page.document), self._next_ballot()
            promises = await self._put(members, Matter.PREPARE, ballot, b"")
            self._note_missing(decision, members, promises)
            if self._enough(promises, ballot, members) and self.in_force == page.number:
                value = self._accepted(promises)
                if value is None:
                    value = amend(members.base)
                    if value is None:
                        return Decision(Ruling.DECIDED)
                    decision.outcome, mine = Ruling.UNKNOWN, (page.number + 1, value)
                answers = await self._put(members, Matter.ACCEPT, ballot, value)
                self._note_missing(decision, members, answers)
                if self._enough(answers, ballot, members) and self.in_force == page.number:
                    self.adopt(self._number(value), value)
                    continue
            if self.in_force == page.number:
                await deferLater(self._clock, self._pause(attempt))
        return decision

    def _note_missing(
        self, decision: Decision, members: Members, answers: Mapping[str, CouncilAnswer]
    ) -> None:
        decision.missing = tuple(id for id in members.disks if id not in answers)
        unable = self._unable
        decision.complaints = {id: unable[id] for id in decision.missing if id in unable}

    def _put(
        self, members: Members, matter: Matter, ballot: Ballot, document: bytes
    ) -> Deferred[dict[str, CouncilAnswer]]:
        """Ask all who decide; fires with the answers that count, when they are enough, or all."""
        number, answers = self.in_force + 1, dict[str, CouncilAnswer]()
        question = CouncilQuestion(0, 0, matter, number, ballot, document)
        waiting, done = {*members.disks}, Deferred[dict[str, CouncilAnswer]]()

        def heard(answer: CouncilAnswer, id: str) -> None:
            self._highest = max(self._highest, answer.promised.number)
            self.learn(answer)
            self._unable.pop(id, None)
            if answer.complaints:
                self._unable[id] = answer.complaints[0]
            elif answer.disk == members.disks[id] and answer.in_force == number - 1:
                answers[id] = answer

        def ended(_: object, id: str) -> None:
            waiting.discard(id)
            if not done.called and (not waiting or self._enough(answers, ballot, members)):
                done.callback(answers)

        for id in members.disks:
            asked = self._ask_one(id, question).addCallback(heard, id)
            asked.addErrback(silent).addBoth(ended, id)
        return done

    def _enough(
        self, answers: Mapping[str, CouncilAnswer], ballot: Ballot, members: Members
    ) -> bool:
        return sum(one.promised == ballot for one in answers.values()) >= members.needed

    def _accepted(self, answers: Mapping[str, CouncilAnswer]) -> bytes | None:
        """What may be decided already."""
        found = [(one.accepted, one.document) for one in answers.values() if one.accepted]
        return max(found)[1] if found else None

    def _next_ballot(self) -> Ballot:
        self._highest = max(self._highest, self._ledger.page.promised.number) + 1
        return Ballot(self._highest, self._boot, self._me)

    def _pause(self, attempt: int) -> float:
        return self._rng.uniform(0.1, 1.0) * min(LONGEST_PAUSE, PAUSE * 2.0**attempt)


def unwritten(failure: Failure) -> None:
    """A disk that takes nothing is no bug."""
    if failure.check(OSError):
        error = failure.value
        _log.warn("revisions cannot be written ({error}); flip goes on", error=error)
    else:
        _log.failure("a revision cannot be written", failure)


def silent(failure: Failure) -> None:
    """Who does not answer is missing; anything but that is a bug."""
    if not failure.check(FlipError, OSError, ConnectError):
        _log.failure("a question about a revision ended in an error", failure)

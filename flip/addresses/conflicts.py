"""Asks the neighbours whether somebody else has an address that this node is about to take.

The question is sent at the first vote against an owner, so that the answer is in before the
quorum. A server that is down should not answer; its kernel does if only its flip was killed.
What was taken without a vote is asked for a little later: who answers then has it, too.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import islice

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.addresses.managed import assignment
from flip.config import System
from flip.errors import HookFailed
from flip.guard.interface import Point
from flip.kernel.interface import Address, Kernel
from flip.log import Logger, few
from flip.membership.roster import Change, Roster, State

DOUBTED = (State.PROBABLY_DOWN, State.DOWN)
FRESH = 5.0  # seconds for which an answer counts
AGAIN = 1.0  # seconds until somebody who answered is asked again
AFTERWARDS = 3.0  # seconds after an address was taken
PAUSE, AT_ONCE = 0.2, 10  # seconds, and how many data points are asked for after each
OFTEN = 3.0  # seconds until somebody is asked again who answers for what is held here
STILL = 30.0  # seconds until the neighbours are told again of what somebody else answers for, too
TOGETHER = 0.3  # seconds in which what is found is one event

_log = Logger()


@dataclass(slots=True, eq=False)
class _Question:
    """About all addresses of one data point.

    :ivar left: how many answers are still to come.
    """

    left: int
    found: tuple[Address, str] | None = None


class ConflictDetector:
    """Who answers for which addresses.

    :param systems: by name, those with this provider.
    :param inherited: the data points of a system that this node would get, were a member down.
    :param pending: whether this node wants a data point and has not got it.
    :param configured: the configuration of a data point, as JSON, and its members.
    :param mark: called with what may be taken from now on.
    :param held: whether this node has a data point.
    :param remind: called with a data point that is held here while somebody else answers for it.
    :param note: called with what an operator may ask about: a kind, and a sentence.
    :param ended: called, in the same way, when that is over.
    :ivar answered: by data point, who answered last: a MAC; nobody is in here who is silent.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        roster: Roster,
        systems: Mapping[str, System],
        *,
        inherited: Callable[[str, str], Iterable[str]],
        pending: Callable[[str, str], bool],
        configured: Callable[[str, str], tuple[tuple[str, ...], str]],
        mark: Callable[[str, str], None],
        note: Callable[[str, str], None],
        ended: Callable[[str, str], None],
        held: Callable[[Point], bool],
        remind: Callable[[Point], None],
    ) -> None:
        self.answered: dict[Point, tuple[Address, str]] = {}
        self._clock = clock
        self._kernel = kernel
        self._roster = roster
        self.switch(systems)
        self._inherited = inherited
        self._pending = pending
        self._configured = configured
        self._mark = mark
        self._note = note
        self._ended = ended
        self._held = held
        self._remind = remind
        self._taken: dict[Point, None] = {}  # in this order, to be asked for
        self._asking: IDelayedCall | None = None
        self._asked: dict[Point, _Question] = {}
        self._looked: dict[Point, float] = {}  # when the last answers were in
        self._owners: dict[Point, str] = {}  # whose death is expected
        self._news: list[Point] = []
        self._told: dict[Point, float] = {}  # of whose conflicts, and when the neighbours last were
        self._over: list[Point] = []
        self._calls: dict[Point | None, IDelayedCall] = {}
        self.ready = False

    def switch(self, systems: Mapping[str, System]) -> None:
        """Go by another configuration."""
        self._systems = systems
        self._patient = {
            name
            for name, system in systems.items()
            if system.addressing is not None and system.addressing.on_conflict == "wait"
        }

    def learn(self, change: Change) -> None:
        """Another member changed: ask when it is doubted, tell when it is down."""
        member = change.member
        if member == self._roster.me or not self.ready:
            return
        doubted = change.state in DOUBTED
        if doubted and change.state_before not in DOUBTED:
            for name in self._systems:
                inherited = [(name, datum) for datum in self._inherited(name, member)]
                self._owners.update(dict.fromkeys(inherited, member))
                # Where nobody waits for the answers, taking over goes before asking a thousand
                # times. All are asked for when they are here.
                for point in inherited if name in self._patient else inherited[:AT_ONCE]:
                    self._ask(point)
        if change.state is State.DOWN and change.state_before is not State.DOWN:
            for point in self._of(member):
                self._tell(point)
        if not doubted:
            for point in self._of(member):
                self._forget(point)

    def concerns(self, system: str) -> bool:
        """Whether any data point of a system may have to wait."""
        return system in self._patient

    def obstacle(self, system: str, datum: str) -> str | None:
        """Why a data point must not be taken yet; it is asked for, if that was not done."""
        point = system, datum
        if system not in self._patient or not self.ready or not self._pending(system, datum):
            return None
        if point in self.answered:
            address, mac = self.answered[point]
            return f"{mac} answers for {address.ip} (on_conflict: wait)"
        if point not in self._asked and self._old(point):
            self._ask(point)
        return "its neighbours are asked whether they have it" if point in self._asked else None

    def taken(self, points: Iterable[Point]) -> None:
        """These are here now: somebody else may have them, too."""
        self._taken.update(dict.fromkeys(points))
        if self._taken and self._asking is None and self.ready:
            self._asking = self._clock.callLater(AFTERWARDS, self._ask_afterwards)

    def stop(self) -> None:
        """Ask nobody any more."""
        self.ready = False
        if self._asking is not None:
            self._asking.cancel()
            self._asking = None
        for call in self._calls.values():
            call.cancel()
        self._calls.clear()
        self._asked.clear()  # what is answered from now on is heard by nobody

    def _ask_afterwards(self) -> None:
        self._asking = None
        for point in list(islice(self._taken, AT_ONCE)):
            del self._taken[point]
            if not self._held(point):
                continue  # whoever wants it again asks by itself
            if point in self.answered:  # the kernel of a server whose flip has died, say
                self._look_later(point)
            else:
                self._ask(point)
        if self._taken:
            self._asking = self._clock.callLater(PAUSE, self._ask_afterwards)

    def _old(self, point: Point) -> bool:
        return self._clock.seconds() - self._looked.get(point, -FRESH) >= FRESH

    def _ask(self, point: Point) -> None:
        if point in self._asked:
            return
        try:
            addresses = assignment(*self._configured(*point)).addresses
        except HookFailed as error:
            _log.warn("{error}", error=error)
            return
        question = self._asked[point] = _Question(len(addresses))
        for address in addresses:
            self._kernel.probe(address).addErrback(self._refused).addCallback(
                self._heard, point, address, question
            )

    def _refused(self, failure: Failure) -> None:
        _log.warn(
            "neighbours cannot be asked who has an address: {error}",
            error=failure.getErrorMessage(),
        )

    def _heard(self, mac: str | None, point: Point, address: Address, question: _Question) -> None:
        if self._asked.get(point) is not question:
            return  # it does not matter any more
        if mac is not None:
            question.found = address, mac
        question.left -= 1
        if not question.left:
            del self._asked[point]
            self._looked[point] = self._clock.seconds()
            self._learn_of(point, question.found)

    def _learn_of(self, point: Point, found: tuple[Address, str] | None) -> None:
        before = self.answered.pop(point, None)
        if found is not None:
            self.answered[point] = found
            if before is None and self._owner_state(point) in (None, State.DOWN):
                self._tell(point)
            if point[0] in self._patient:
                self._put_off(point)  # another member that had it may have failed meanwhile
                self._calls[point] = self._clock.callLater(AGAIN, self._look_again, point)
            elif self._held(point):
                self._look_later(point)
        elif self._told.pop(point, None) is not None:
            self._put_off(point)
            self._over.append(point)
            self._tell_soon()
        if point[0] in self._patient:
            self._mark(*point)

    def _owner_state(self, point: Point) -> State | None:
        """Return the state of the last known owner; None if there is none, or it was removed."""
        owner = self._owners.get(point)
        return self._roster.state(owner) if owner is not None and owner in self._roster else None

    def _look_again(self, point: Point) -> None:
        del self._calls[point]
        doubted = self._owner_state(point) is State.PROBABLY_DOWN
        if doubted or self._pending(*point):
            self._ask(point)
        else:
            self.answered.pop(point, None)
            self._looked.pop(point, None)

    def _look_later(self, point: Point) -> None:
        self._put_off(point)
        self._told.setdefault(point, self._clock.seconds())
        often = max(OFTEN, len(self._told) * PAUSE / AT_ONCE)
        self._calls[point] = self._clock.callLater(often, self._look_still, point)

    def _look_still(self, point: Point) -> None:
        """Neighbours that ask may get the other one's answer: tell them again."""
        if not self._held(point):
            self._told.pop(point, None)
            self._look_again(point)  # it may be wanted again
            return
        del self._calls[point]
        now = self._clock.seconds()
        if now - self._told[point] >= STILL:
            self._told[point] = now
            self._remind(point)
        self._ask(point)

    def _of(self, member: str) -> list[Point]:
        return [point for point, owner in self._owners.items() if owner == member]

    def _tell(self, point: Point) -> None:
        """Gather what is found: a thousand addresses may have one other owner."""
        if point in self.answered:
            self._news.append(point)
            self._tell_soon()

    def _tell_soon(self) -> None:
        if None not in self._calls:
            self._calls[None] = self._clock.callLater(TOGETHER, self._tell_all)

    def _tell_all(self) -> None:
        del self._calls[None]
        news, self._news = self._news, []
        found: dict[tuple[str, str, str | None, bool], list[str]] = {}
        for point in news:
            if point in self.answered:
                (address, mac), owner = self.answered[point], self._owners.get(point)
                both = owner is None and self._held(point)
                found.setdefault((point[0], mac, owner, both), []).append(address.ip)
        for (system, mac, owner, both), ips in found.items():
            whose = f" although {owner} is down" if owner is not None else ""
            done = "waits" if system in self._patient else "takes over all the same"
            if both:
                done = "has that, too: neighbours reach one or the other"
            text = f"{system}: {mac} answers for {few(ips)}{whose}"
            self._note("address-conflict", f"{text}; this node {done}")
        over, self._over = self._over, []
        for system in dict.fromkeys(system for system, _ in over):
            data = few([datum for name, datum in over if name == system])
            self._ended("address-conflict", f"{system}: nobody else answers for {data} any more")

    def _forget(self, point: Point) -> None:
        self._owners.pop(point, None)
        self._asked.pop(point, None)
        self.answered.pop(point, None)
        self._looked.pop(point, None)
        self._told.pop(point, None)
        self._put_off(point)

    def _put_off(self, point: Point) -> None:
        call = self._calls.pop(point, None)
        if call is not None:
            call.cancel()

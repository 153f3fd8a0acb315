"""This node as a claimant: what it asks the voters for, and what follows from their answers.

What is new is said in `act`: at the end of the keeper's turn, or when an answer calls for
it. Who has to be asked again is found by a timer (E8).
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping, Sequence

from twisted.internet.interfaces import IReactorTime

from flip.config import Config
from flip.exclusive.claim_numbers import ClaimNumberSource
from flip.exclusive.claimant import FEWEST_TRIES, Claimant, LeaseExtension
from flip.exclusive.hold_down import ClockJumpDetector
from flip.exclusive.lease import LeaseTerms, claims_hash, voters_hash
from flip.exclusive.lease_permit import LeasePermit
from flip.exclusive.renewal_batches import Claims
from flip.exclusive.timers import Timers
from flip.exclusive.transport import LeaseTransport
from flip.guard.interface import ForcedRelease, Guard, ReleaseStage
from flip.journal.journal import EventDetails
from flip.wire.messages import (
    AllGranted,
    ClaimNumber,
    GrantAnswer,
    GrantQuery,
    GrantRenewal,
    GrantRequest,
    Numbered,
)

# Data points that a voter is asked for again by name at a time; and a mute one, until it answers.
BURST, SAMPLE = 1500, 50
SLICE = 150  # of them in one turn


class LeaseClient:
    """The rights of this server's exclusive systems.

    :param guards: by system, what runs its hooks and lets go in time.
    :param wall: seconds of the wall clock.
    :param note: called with what an operator may ask about: see `Journal.note_event`.
    :ivar rights: by system.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        rng: random.Random,
        post: LeaseTransport,
        numbers: ClaimNumberSource,
        guards: Mapping[str, Guard],
        *,
        wall: Callable[[], float],
        note: Callable[[str, str, EventDetails], None],
    ) -> None:
        self.rights: dict[str, LeasePermit] = {}
        self._clock = clock
        self._rng = rng
        self._post = post
        self._note = note
        self._numbers = numbers
        self._observers: list[Callable[[str, Sequence[str]], None]] = []
        self._hashes: dict[str, bytes] = {}
        self._sums: dict[str, tuple[Claims, bytes]] = {}  # renewed last
        self._unasked: dict[tuple[str, str], dict[str, ClaimNumber]] = {}  # by system and voter
        self._timers = Timers(clock)
        self._steps = ClockJumpDetector(clock.seconds, wall)
        self._guards: list[Guard] = []  # whose word is heard
        self._era = config.era
        self.switch(config, guards)
        post.answer(GrantAnswer, self._answered)
        post.answer(AllGranted, self._all_granted)
        post.answer(GrantQuery, self._queried)

    def switch(self, config: Config, guards: Mapping[str, Guard]) -> None:
        """Go by another configuration; what is permitted stays so until its deadline.

        :param guards: see `LeaseClient`. A system has the guard that it began with.
        """
        self._patience = config.ping_timeout
        if config.era != self._era:
            self._era = config.era
            for known in self.rights.values():
                known.claimant.disregard()
        for system in (config.systems[name] for name in config.me.systems):
            if not system.exclusive:
                continue
            terms = LeaseTerms.of(system)
            self._hashes[system.name] = voters_hash(terms.voters)
            right = self.rights.get(system.name)
            if right is not None:
                right.claimant.switch(terms, system.data, self._patience)
                continue
            claimant = Claimant(
                terms, system.data, self._numbers, self._rng, patience=self._patience
            )
            guard = guards[system.name]
            self.rights[system.name] = LeasePermit(
                system.name,
                claimant,
                guard,
                self._now,
                asked=self._act_soon,
                watched=self._watch,
            )
            if guard not in self._guards:
                self._guards.append(guard)
                guard.on_let_go(self._let_go)

    def retire(self, system: str) -> None:
        """Nothing of a system is here any more, and it is not asked for again."""
        self.rights.pop(system, None)

    def on_changed(self, observer: Callable[[str, Sequence[str]], None]) -> None:
        """Call `observer` with a system and the data points whose right came or went."""
        self._observers.append(observer)

    def act(self) -> None:
        """Say what has to be said now: what is over, and what is new."""
        now = self._now()
        for name, right in self.rights.items():
            over, right.over = right.over, []
            fresh = right.claimant.fresh()
            for voter in right.claimant.terms.voters if over or fresh else ():
                self._post.release(voter, name, over)
                self._ask(name, voter, fresh, now)
        self._wait()

    def _ask_again(self) -> None:
        now = self._now()
        for right in self.rights.values():
            right.over += right.claimant.expire(now)
        self.act()
        for name, right in self.rights.items():
            for voter in right.claimant.terms.voters:
                self._renew(name, right.claimant, voter, now)
        self._wait()

    def stop(self) -> None:
        """Ask for nothing any more."""
        self._timers.stop()

    def _renew(self, name: str, claimant: Claimant, voter: str, now: float) -> None:
        """Ask a voter for what is due: what it has granted already all at once."""
        if self._post.renews(voter):
            most = SAMPLE if claimant.is_mute(voter, now) else BURST
            whole, named = claimant.renewal(voter, now, most)
        else:
            whole, named = {}, claimant.due(voter, now)
        if whole:
            self._ask_for_all(name, voter, whole, now)
        self._ask(name, voter, named, now)

    def _ask_for_all(self, name: str, voter: str, claims: Claims, now: float) -> None:
        claimant = self.rights[name].claimant
        known, digest = self._sums.get(name, ({}, b""))
        if claims is not known and claims != known:
            digest = claims_hash(claims)
        self._sums[name] = claims, digest
        nonce, lease = self._rng.getrandbits(63), claimant.terms.asked_for()
        claimant.asked(nonce, voter, claims, now)
        self._post.send(voter, GrantRenewal(0, 0, nonce, name, self._hashes[name], lease, digest))

    def _all_granted(self, sender: str, answer: AllGranted) -> None:
        right = self.rights.get(answer.system)
        if right is None:
            return
        claimant, now = right.claimant, self._now()
        claimant.heard(sender, answer.nonce)
        if answer.same:
            self._gained(answer.system, claimant.answered(sender, answer.nonce, None, now))
        else:
            named = claimant.by_name(sender, answer.nonce, now, BURST)
            self._ask(answer.system, sender, named, now)

    def _ask(self, name: str, voter: str, points: Sequence[Numbered], now: float) -> None:
        """Ask a voter for claims by name: for a `SLICE` now, for the others in the next turns."""
        if not points:
            return
        if len(points) > SLICE:
            self._unasked.setdefault((name, voter), {}).update(points[SLICE:])
            self._timers.at("more", now, self._ask_for_more)
        claimant, digest = self.rights[name].claimant, self._hashes[name]
        lease = claimant.terms.asked_for()
        for some in self._post.split(
            points[:SLICE], GrantRequest(0, 0, 0, name, digest, lease, ())
        ):
            nonce = self._rng.getrandbits(63)
            claimant.asked(nonce, voter, dict(some), now)
            self._post.send(voter, GrantRequest(0, 0, nonce, name, digest, lease, some))

    def _ask_for_more(self) -> None:
        now, unasked, self._unasked = self._now(), self._unasked, {}
        for (name, voter), claims in unasked.items():
            right = self.rights.get(name)
            if right is not None and voter in right.claimant.terms.voters:
                left = [one for one in claims.items() if right.claimant.number(one[0]) == one[1]]
                self._ask(name, voter, left, now)

    def _answered(self, sender: str, answer: GrantAnswer) -> None:
        right = self.rights.get(answer.system)
        if right is None:
            return
        right.claimant.heard(sender, answer.nonce)
        gain = right.claimant.answered(sender, answer.nonce, answer.granted, self._now())
        self._gained(answer.system, gain)
        # Late answers to claims that are over are answered with their end (E6).
        self._post.release(sender, answer.system, right.claimant.over(answer.granted))
        right.over += right.claimant.refused(answer.refused, self._now())
        if right.over:
            self._act_soon()

    def _gained(self, name: str, gain: LeaseExtension) -> None:
        for data in gain.prolonged:
            self.rights[name].arm(data)
        self._changed(name, gain.permitted)
        self._wait()

    def _queried(self, sender: str, query: GrantQuery) -> None:
        right = self.rights.get(query.system)
        if right is not None:
            right.claimant.contested(query.points, self._now())
            self._post.release(sender, query.system, right.claimant.over(query.points))

    def _let_go(self, step: ForcedRelease) -> None:
        """The guard acts by itself: whatever was granted, a data point is not served any more."""
        system, datum = step.point
        right = self.rights.get(system)
        if right is None:
            return
        if step.stage is ReleaseStage.BEGAN:
            right.claimant.forfeit((datum,))
            text = f"{system}: the guard lets go of {datum}: {step.details}"
            self._note("guarded", text, EventDetails(system, (datum,)))
        self._changed(system, (datum,))

    def _now(self) -> float:
        step = self._steps.look()
        if step and any(right.claimant.active for right in self.rights.values()):
            for right in self.rights.values():
                right.claimant.forfeit()
            self._note(
                "clock",
                f"the wall clock ran {step:+.1f} s ahead of the monotonic one: this host may have"
                " stood still, so it lets go of everything exclusive and asks for it again",
                EventDetails(),
            )
            self._timers.at("lapse", self._clock.seconds(), self._look_for_lapses)
        return self._clock.seconds()

    def _wait(self) -> None:
        """Set the timers by what is going on now."""
        if any(right.claimant.active for right in self.rights.values()):
            pause = self._patience / FEWEST_TRIES
            self._timers.at("asking", self._clock.seconds() + pause, self._ask_again)
        if not self._timers.is_set("lapse"):
            ends = [right.ends() for right in self.rights.values()]
            first = min((end for end in ends if end is not None), default=None)
            if first is not None:
                self._watch(first)

    def _watch(self, time: float) -> None:
        # Renewals move what it waits for on; it looks again, and so is never late.
        self._timers.at("lapse", time, self._look_for_lapses)

    def _act_soon(self) -> None:
        self._timers.at("acting", self._clock.seconds(), self.act)

    def _look_for_lapses(self) -> None:
        for name, right in self.rights.items():
            lapsed, lines = right.lapses()
            for line in lines:
                self._note("lapsed", f"{name}: {line}", EventDetails(name))
            self._changed(name, lapsed)
        self._wait()

    def _changed(self, system: str, data: Sequence[str]) -> None:
        if data:
            for observer in self._observers:
                observer(system, data)

"""Turns the results of the link watch into this node's eligibility, and into warnings."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Set
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.neighbours.conflicts import ConditionLog
from flip.addresses.networks.link_evidence import LinkStage
from flip.addresses.networks.link_test import LinkTest, step_length
from flip.addresses.vips.view import ViewHolder
from flip.base.points import Point
from flip.cluster.wire.eligibility import ExclusionCause
from flip.reconciler.candidacy.eligibility import Eligibility, Exclusion

WARN_AFTER = 10.0  # seconds for which a link that has worked may be silent without a proof
SUBJECT = "neighbours on "  # precedes the interface in an exclusion; `LinkMonitor` omits it


class SilentLink(NamedTuple):
    """A link on which this host reaches no neighbour, as it affects one system.

    :ivar point: a data point of that system on the link.
    :ivar is_cut: whether a peer has proved that the fault is this host's.
    """

    point: Point
    message: str
    is_cut: bool


class LinkVerdicts:
    """Excludes this node from the systems whose link is cut, or has yet to answer.

    :param held_systems: returns the systems of which this node holds a VIP.
    :param recovered: called with a system whose link answers again, so that failures during the
        outage no longer count.
    :param changed: called when `silent` has changed.
    :ivar silent: the findings that need an operator.
    :ivar exclusions: the message of each exclusion that is in force.
    """

    def __init__(
        self,
        clock: IReactorTime,
        view: ViewHolder,
        eligibility: Eligibility,
        *,
        held_systems: Callable[[], Set[str]],
        recovered: Callable[[str], None],
        events: ConditionLog,
        changed: Callable[[], None],
    ) -> None:
        self.silent: list[SilentLink] = []
        self.exclusions: dict[Exclusion, str] = {}
        self._clock = clock
        self._view = view
        self._eligibility = eligibility
        self._held_systems = held_systems
        self._recovered = recovered
        self._events = events
        self._changed = changed
        self._tests: Collection[LinkTest] = ()
        eligibility.silent_for = self._silent_for

    def update(self, tests: Collection[LinkTest]) -> None:
        """Update the findings, and then the exclusions, which they explain to the peers."""
        self._tests = tests
        now = self._clock.seconds()
        exclusions: dict[Exclusion, str] = {}
        silent: list[SilentLink] = []
        for test in tests:
            if test.is_at_rest:
                continue
            exclusions.update(self._exclusions_for(test, now))
            silent += self._findings(test, now)
        if silent != self.silent:
            self.silent = silent
            self._changed()
        if exclusions != self.exclusions:
            self._exclude(exclusions)

    def restore(self, exclusions: Iterable[tuple[Exclusion, str]]) -> None:
        """Impose the exclusions of the previous run until the first `update`."""
        systems = self._view.current.systems
        self._exclude({key: text for key, text in exclusions if key.system in systems})

    def has_lost_carrier(self, test: LinkTest) -> bool:
        """Return whether `LinkMonitor` still excludes this node because of a link."""
        lost = (Exclusion(name, ExclusionCause.LINK, test.interface) for name in test.vips.places)
        return any(exclusion in self._eligibility.exclusions for exclusion in lost)

    def _exclusions_for(self, test: LinkTest, now: float) -> Iterator[tuple[Exclusion, str]]:
        """Yield the exclusions for a link; like a lost carrier, a cut counts after `fall_after`.

        A standby also awaits a link that a peer has found cut once, or it would take over from an
        owner that was cut off at the same moment. An owner awaits no link, because it could then
        not even release to end a split brain.
        """
        is_in_doubt = test.is_awaited or test.evidence.is_doubted
        if test.cut is None and not is_in_doubt:
            return
        subject = SUBJECT + test.interface
        awaiting = test.vips.places.keys() - self._held_systems() if is_in_doubt else ()
        for name in test.vips.places:
            cut = Exclusion(name, ExclusionCause.LINK, subject)
            delay = self._view.current.systems[name].fall_after(test.interface)
            if test.cut and (cut in self.exclusions or now - test.reached_at >= delay):
                yield cut, test.cut
            elif name in awaiting:
                message = f"no neighbour has answered on {test.interface} yet"
                yield Exclusion(name, ExclusionCause.UNCHECKED, subject), message

    def _findings(self, test: LinkTest, now: float) -> Iterator[SilentLink]:
        """Yield the warnings about a link. Without a peer, its only neighbour may just be off."""
        has_gone_silent = test.evidence.has_worked and now - test.reached_at >= WARN_AFTER
        is_suspect = has_gone_silent and test.evidence.stage is not LinkStage.ANSWERING
        if not (test.cut or (is_suspect and test.peers())) or not test.is_up:
            return
        view = self._view.current
        message = test.cut or (
            f"{view.config.id} no longer reaches any neighbour on {test.interface}, so its clients"
            " may be cut off"
        )
        for name, place in test.vips.places.items():
            point = name, view.systems[name].data[place]
            yield SilentLink(point, message, is_cut=test.cut is not None)

    def _exclude(self, exclusions: dict[Exclusion, str]) -> None:
        """Replace the exclusions of the link watch."""
        before = self.exclusions
        self.exclusions = exclusions
        with self._eligibility.batch():
            for exclusion, message in exclusions.items():
                if before.get(exclusion) != message:
                    system, cause, subject = exclusion
                    self._eligibility.add(cause, (system,), subject, message=message)
        ended = [exclusion for exclusion in before if exclusion not in exclusions]
        for system, cause, subject in ended:
            self._eligibility.remove(cause, system, subject)
        ended_cuts = [exclusion for exclusion in ended if exclusion.cause is ExclusionCause.LINK]
        for subject in dict.fromkeys(exclusion.subject for exclusion in ended_cuts):
            self._events.note("link", f"this node is no longer cut off from the {subject}")
        for exclusion in ended_cuts:
            if exclusion.system in self._view.current.systems:
                self._recovered(exclusion.system)

    def _silent_for(self, system: str) -> float | None:
        """Return for how long a link of a system may have been cut; None if all answer."""
        silent_since = [
            test.reached_at
            for test in self._tests
            if system in test.vips.places and (test.cut or (test.evidence.misses and test.peers()))
        ]
        if not silent_since:
            return None
        step = step_length(self._view.current.config)  # a reply is read that much later
        return self._clock.seconds() - min(silent_since) + step

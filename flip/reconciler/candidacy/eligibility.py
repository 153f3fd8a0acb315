"""This node's eligibility per system: the causes of ineligibility and their expiry.

Each cause is added and removed by the component that detects it: the reconciler (`alive` keeps
failing, or the node does not become ready), health checks, link monitoring, operator commands, and
the wait for failback. Peers see the worst state among a system's causes, and the sum of the
penalties of its failing checks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    encode_eligibility,
    setting_penalty,
    state_name,
)
from flip.cluster.wire.faults import HARMLESS, encode_fault_ages
from flip.config.sections.checks import PENALTY_ROOM, penalty_size
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.local.hook_queue import PassScheduler

_log = Logger()


class Exclusion(NamedTuple):
    """One reason why this node is not eligible for a system.

    :ivar subject: the health check or interface, where a cause can apply several times.
    """

    system: str
    cause: ExclusionCause
    subject: str = ""


class _Standing(NamedTuple):
    """What peers are told about a system for which this node is not eligible."""

    state: EligibilityState
    cause: ExclusionCause


class Eligibility:
    """The systems for which this node declares itself ineligible, and the causes.

    A worse state is published immediately. A better state waits for the next reconciliation pass,
    which may find a different cause.

    :param systems: all systems configured for this node.
    :ivar exclusions: the current exclusions, each with its message for operators.
    :ivar version: increases with every change of an exclusion or a penalty.
    :ivar failing_for: returns the seconds since a system's service last passed the checks that now
        fail, or None if that is unknown. The health checks set it.
    :ivar silent_for: the same for the last reply on a link of its VIPs. The link watch sets it.
    """

    def __init__(
        self,
        clock: IReactorTime,
        scheduler: PassScheduler,
        membership: ClusterMembership,
        systems: Iterable[str],
    ) -> None:
        self.clock = clock
        self.version = 0
        self._scheduler = scheduler
        self._membership = membership
        self._systems = tuple(systems)
        self.exclusions: dict[Exclusion, str] = {}
        # Both are derived from `exclusions`; only `_record` and `_forget` change the three.
        self._by_system: dict[str, dict[Exclusion, str]] = {}
        self._standings: dict[str, _Standing] = {}
        self._timers = Timers(clock)
        # The exclusions from all systems, by cause and subject: the message (None for the cause's
        # own) and the end (None without a limit). `switch` extends them to added systems.
        self._general: dict[tuple[ExclusionCause, str], tuple[str | None, float | None]] = {}
        self._penalties: dict[str, dict[str, int]] = {}  # by system and health check
        self._unproven: set[Exclusion] = set()  # see `add`
        self._stops: set[Exclusion] = set()  # the same
        self.failing_for: Callable[[str], float | None] = lambda system: None
        self.silent_for: Callable[[str], float | None] = lambda system: None
        self._fault_ages: dict[str, float | None] = {}  # by system, as first published
        self._in_batch = False
        self._is_declaration_due = False  # at the end of the batch

    def switch(self, systems: Iterable[str]) -> None:
        """Apply a new configuration; an exclusion from all systems covers the added ones too."""
        before = set(self._systems)
        self._systems = tuple(systems)
        removed = before.difference(self._systems)
        obsolete = [exclusion for exclusion in self.exclusions if exclusion.system in removed]
        for exclusion in obsolete:
            self.remove(exclusion.cause, exclusion.system, exclusion.subject)
        added = [name for name in self._systems if name not in before]
        now = self.clock.seconds()
        for (cause, subject), (message, end) in self._general.items():
            if added and (end is None or end > now):
                seconds = None if end is None else end - now
                self.add(cause, added, subject, message=message, seconds=seconds)

    @property
    def ineligible(self) -> tuple[str, ...]:
        """The sorted names of the systems for which this node is ineligible."""
        return tuple(sorted(self._standings))

    @property
    def advertised_states(self) -> list[EligibilityState]:
        """The advertised state for each system in `ineligible`, in the same order."""
        return [self._standings[system].state for system in self.ineligible]

    def state(self, system: str) -> EligibilityState:
        """Return the worst eligibility state among a system's causes."""
        return max((cause.state for cause in self._causes(system)), default=EligibilityState.FIT)

    def state_name(self, system: str) -> str:
        """Return the name under which operators are shown this node's state."""
        return state_name(self.state(system), self.advertised_cause(system))

    def state_without_setting(self, system: str) -> EligibilityState:
        """Return the state that this node would have without a host setting."""
        return self.state_without(system, ExclusionCause.SETTING)

    def state_without(self, system: str, ignored: ExclusionCause) -> EligibilityState:
        """Return the state that this node would have without one cause."""
        causes = self._causes(system) - {ignored}
        return max((cause.state for cause in causes), default=EligibilityState.FIT)

    def may_finish_connections(self, system: str) -> bool:
        """Return whether no fault excludes this node; a stopped service may still be finishing."""
        exclusions = self._exclusions_from(system).keys() - self._stops
        return all(exclusion.cause.state <= EligibilityState.DRAINED for exclusion in exclusions)

    def is_faultless(self, system: str) -> bool:
        """Return whether at most a drain, a deferred failback or a restart excludes this node."""
        return self.state_without(system, ExclusionCause.RESTARTING) <= EligibilityState.DRAINED

    def is_in_maintenance(self, system: str) -> bool:
        """Return whether this node is drained or about to stop, which explains a failing check."""
        return self.has(ExclusionCause.DRAINED, system) or self.is_about_to_stop(system)

    def is_about_to_stop(self, system: str) -> bool:
        """Return whether the handover before a stop has excluded this node."""
        return self.has(ExclusionCause.STOPPING, system)

    def _causes(self, system: str) -> set[ExclusionCause]:
        return {exclusion.cause for exclusion in self._exclusions_from(system)}

    def _exclusions_from(self, system: str) -> Mapping[Exclusion, str]:
        return self._by_system.get(system, {})

    def advertised_cause(self, system: str) -> ExclusionCause:
        """Return the cause that peers are given for this node's state in a system."""
        causes = self._causes(system)
        if ExclusionCause.LINK in causes:  # it leaves no VIP working, whereas a setting may
            causes.discard(ExclusionCause.SETTING)
        worst = max(causes, key=lambda cause: cause.precedence, default=ExclusionCause.UNTOLD)
        if worst is ExclusionCause.CHECK and self._unproven.issuperset(self.unhealthy(system)):
            return ExclusionCause.UNPROVEN
        return worst

    def penalty(self, system: str) -> int:
        """Return the sum of the penalties that currently demote this node in a system."""
        return sum(self._penalties.get(system, {}).values())

    def penalized(self, system: str) -> frozenset[str]:
        """Return the names of the health checks that make up `penalty`."""
        return frozenset(self._penalties.get(system, ()))

    def penalize(self, system: str, check: str, amount: int) -> None:
        """Set the penalty that a health check imposes; 0 removes it."""
        by_check = self._penalties.pop(system, {})
        before = by_check.pop(check, 0)
        if amount:
            by_check[check] = amount
        if by_check:
            self._penalties[system] = by_check
        if amount > before:
            self.declare()
        if amount != before:
            self.version += 1
            self._scheduler.ask()

    def reasons(self, system: str) -> str | None:
        """Return why this node is ineligible for a system, or None if it is eligible."""
        messages = self._exclusions_from(system).values()
        return "; ".join(dict.fromkeys(messages)) or None

    def unhealthy(self, system: str) -> dict[Exclusion, str]:
        """Return the exclusions, such as health checks and links, that make this node unhealthy."""
        return {
            exclusion: text
            for exclusion, text in self._exclusions_from(system).items()
            if exclusion.cause.state is EligibilityState.UNFIT
        }

    def has(self, cause: ExclusionCause, system: str) -> bool:
        """Return whether a cause without a subject currently excludes this node from a system."""
        return Exclusion(system, cause) in self.exclusions

    def excluded_by(self, cause: ExclusionCause) -> set[str]:
        """Return the systems from which a cause currently excludes this node."""
        return {exclusion.system for exclusion in self.exclusions if exclusion.cause is cause}

    def is_silent(self, system: str) -> bool:
        """Return whether a system's role check gets no answer."""
        return ExclusionCause.NO_ANSWER in self._causes(system)

    def add(
        self,
        cause: ExclusionCause,
        systems: Iterable[str] = (),
        subject: str = "",
        *,
        message: str | None = None,
        seconds: float | None = None,
        proven: bool = True,
        is_stop: bool = False,
    ) -> None:
        """Become ineligible for `systems`, for `seconds` or until `remove`.

        An empty `systems` means all of them, including those that are added later.

        :param message: replaces the cause's message, to give details.
        :param proven: False for a check that counts as failed although the service may work.
        :param is_stop: True for a check that fails because systemd was told to stop the service.
        """
        systems = tuple(systems)
        if not systems:
            end = None if seconds is None else self.clock.seconds() + seconds
            self._general[cause, subject] = message, end
        for system in systems or self._systems:
            exclusion = Exclusion(system, cause, subject)
            self._forget(exclusion)
            self._record(exclusion, message or cause.message, proven=proven)
            if is_stop:
                self._stops.add(exclusion)
            if seconds is not None:
                self._timers.start(seconds, self._expire, exclusion)
        self.declare()
        self._scheduler.ask()

    def remove(self, cause: ExclusionCause, system: str | None = None, subject: str = "") -> None:
        """End an exclusion from one system, or by default from all."""
        if system is None:
            self._general.pop((cause, subject), None)
        candidates = self.exclusions if system is None else self._exclusions_from(system)
        for exclusion in list(candidates):
            if exclusion.cause is cause and exclusion.subject == subject:
                self._forget(exclusion)
        self._scheduler.ask()

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Publish the changes of a block in one record, at its end."""
        was_in_batch = self._in_batch
        self._in_batch = True
        try:
            yield
        finally:
            self._in_batch = was_in_batch
            if self._is_declaration_due:
                self.declare()

    def declare(self) -> None:
        """Publish the eligibility states and penalties in this node's record."""
        if self._in_batch:
            self._is_declaration_due = True
            return
        self._is_declaration_due = False
        ineligible = self.ineligible
        penalties = self._advertised_penalties(ineligible)
        causes = [self._standings[system].cause for system in ineligible]
        encoded = encode_eligibility(self.advertised_states, causes, penalties)
        self._date_faults()
        ages = encode_fault_ages([self._fault_ages.get(system) for system in ineligible])
        self._membership.own.amend(ineligible=ineligible, standings=encoded, fault_ages=ages)

    def _date_faults(self) -> None:
        """Give each new fault its age, and forget those that have ended."""
        known = self._fault_ages
        self._fault_ages = {
            system: known[system] if system in known else self._fault_age(system)
            for system, standing in self._standings.items()
            if standing.cause not in HARMLESS
        }

    def _fault_age(self, system: str) -> float | None:
        """Return the seconds since the earliest fault of a system whose beginning is known."""
        ages = [self.failing_for(system)]
        if ages != [None] or self._standings[system].cause is ExclusionCause.LINK:
            ages.append(self.silent_for(system))
        return max((age for age in ages if age is not None), default=None)

    def _advertised_penalties(self, ineligible: tuple[str, ...]) -> dict[str, int]:
        """Return the penalties of checks, and as many for host settings as fit into the record."""
        penalties = {system: self.penalty(system) for system in self._penalties}
        room = PENALTY_ROOM - sum(map(penalty_size, penalties))  # bytes left in the record
        for system in ineligible:
            if not self.has(ExclusionCause.SETTING, system):
                continue
            # A harmful host setting is advertised as a drain with an additional penalty.
            room -= penalty_size(system) + 2  # two more bytes, because it may need 32 bits
            if room >= 0:  # otherwise the node ties with drained ones
                penalties[system] = self.penalty(system) + setting_penalty(
                    self.state_without_setting(system)
                )
        return penalties

    def stop(self) -> None:
        """Forget the exclusions and cancel their timers, without publishing anything."""
        for exclusion in list(self.exclusions):
            self._forget(exclusion)
        self._timers.stop()

    def _record(self, exclusion: Exclusion, message: str, *, proven: bool) -> None:
        self.exclusions[exclusion] = message
        self._by_system.setdefault(exclusion.system, {})[exclusion] = message
        if not proven:
            self._unproven.add(exclusion)
        self._update_standing(exclusion.system)

    def _forget(self, exclusion: Exclusion) -> None:
        if exclusion not in self.exclusions:
            return
        del self.exclusions[exclusion]
        del self._by_system[exclusion.system][exclusion]
        self._unproven.discard(exclusion)
        self._stops.discard(exclusion)
        self._timers.cancel(self._expire, exclusion)
        self._update_standing(exclusion.system)

    def _update_standing(self, system: str) -> None:
        self.version += 1
        if causes := self._causes(system):
            state = max(cause.advertised for cause in causes)
            self._standings[system] = _Standing(state, self.advertised_cause(system))
        else:
            del self._standings[system]
            del self._by_system[system]

    def _expire(self, exclusion: Exclusion) -> None:
        message = self.exclusions[exclusion]
        self._forget(exclusion)
        _log.info(
            "eligible for {system} again (expired: {why})", system=exclusion.system, why=message
        )
        self._scheduler.ask()

"""The health checks of all systems of a node, across configuration changes and restarts.

A `Check` is the configuration of a check, and a `HealthCheck` is the object that runs it;
`flip.reconciler.checks.states` has the rules.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from functools import partial
from itertools import chain

from twisted.internet.interfaces import IReactorTime

from flip.base.event_kinds import EventKind
from flip.base.timers import Timers
from flip.cluster.journal.run_file import RunFile
from flip.cluster.journal.store import EventDetails
from flip.cluster.membership.health import LagMonitor
from flip.cluster.wire.silences import Silence
from flip.config import Check, Config, System
from flip.config.resources import system_origins
from flip.config.sections.checks import Port, hands_over_at_stop, watched_port
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.stay_states import ProbeTurn
from flip.reconciler.candidacy.stays import Stays
from flip.reconciler.checks.check import HealthCheck
from flip.reconciler.checks.link import LinkStates
from flip.reconciler.checks.memory import CheckMemory
from flip.reconciler.checks.prober import DeadPortSource, DeadPortSourceFactory, PortDeath, Prober
from flip.reconciler.checks.results import CheckResults
from flip.reconciler.checks.schedule import Batch, ProbeSchedules
from flip.reconciler.checks.silence import SilenceRanking
from flip.reconciler.checks.states.common import CheckOutcome

PERIOD = 0.25  # seconds between checks for an event loop stall
STORE_DELAY = 0.5  # seconds for which new reactions are collected for one write


class ChecksMemory(Memory, frozen=True):
    """The state of all checks."""

    checks: tuple[CheckMemory, ...] = ()


class HealthChecks(Part):
    """The health checks of all of this node's systems.

    :param prober: returns the prober of the active configuration.
    :param note: records an event; see `Journal.note_event`.
    :param paused: see `Pauses.overlaps`.
    :param role_checked: see `HealthCheck`.
    :param journal_batch: see `Journal.batch`.
    :param is_leaving: returns whether this node is shutting down.
    :param ranking: receives the state of the plain TCP checks.
    :param stays: receives the probes, and says when their timeouts have no effect.
    :param run_file: keeps their reactions for later runs.
    :param dead_ports: is called when the first check with a `watched_port` starts.
    :param healthy: the systems that were healthy before a graceful restart, and stay so.
    :param penalized: by system, the checks that demoted this node then, and continue to.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        prober: Callable[[], Prober],
        eligibility: Eligibility,
        note: Callable[[EventKind, str, EventDetails], None],
        paused: Callable[[str, float], bool] = lambda system, since: False,
        role_checked: Callable[[str, bool | None], None] = lambda system, passes: None,
        journal_batch: Batch = nullcontext,
        is_leaving: Callable[[], bool] = lambda: False,
        ranking: SilenceRanking | None = None,
        stays: Stays | None = None,
        run_file: RunFile | None = None,
        dead_ports: DeadPortSourceFactory | None = None,
        healthy: Collection[str] = (),
        penalized: Mapping[str, Collection[str]] = frozendict(),
    ) -> None:
        self._healthy_before = healthy
        self._penalized_before = penalized
        self._make_dead_ports = dead_ports
        self._dead_ports: DeadPortSource | None = None
        self._ranking = ranking
        self._stays = stays
        self._run_file = run_file
        self._is_leaving = is_leaving
        self._journal_batch = journal_batch
        self._role_checked = role_checked
        self._config = config
        self._clock = clock
        self._timers = Timers(clock)
        self._current_prober = prober
        self._prober = prober()
        self._eligibility = eligibility
        self._note = note
        self._paused = paused
        self._schedules = ProbeSchedules(clock, self._stalled, self._batch)
        self._reconsidered: set[str] = set()  # the systems whose stay has just changed
        self._last_stall = float("-inf")
        # From `resume` until `start`, by system and check name.
        self._resumed: dict[tuple[str, str], CheckMemory] = {}
        self._lag_monitor = LagMonitor(clock, PERIOD, self._note_stall)
        # The lambda uses the present prober, which `switch` replaces.
        self._links = LinkStates(clock, lambda: self._prober.links(), self._links_changed)
        self._checks = {
            name: [self._create_check(name, check) for check in config.systems[name].checks]
            for name in config.me.systems
        }

    @contextmanager
    def _batch(self) -> Iterator[None]:
        """Turn a result of many systems into one record for peers, and then one transaction."""
        with self._journal_batch(), self._eligibility.batch():
            yield

    def _create_check(self, system: str, check: Check) -> HealthCheck:
        def others_pass(asking: HealthCheck) -> bool:
            """Return whether each other check passes, only demotes, or only decides the role."""
            others = (
                other_check for other_check in self._checks[system] if other_check is not asking
            )
            return all(
                other.state.outcome.fit or other.demotion is not None or other.check.role
                for other in others
            )

        return HealthCheck(
            system,
            check,
            self._clock,
            self._prober,
            self._eligibility,
            stalled=self._stalled,
            note=self._note,
            others_pass=others_pass,
            paused=partial(self._paused, system),
            role_checked=self._role_checked,
            schedules=self._schedules,
            is_leaving=self._is_leaving,
            is_disabled=lambda: self._config.is_disabled(system),
            reaction_changed=lambda: self._timers.ensure(STORE_DELAY, self._store_reactions),
            silence_changed=lambda: self._timers.ensure(0, self._report_silences),
            probed=partial(self._probed, system),
            may_stay=lambda: self._stays is not None and self._stays.may_stay(system),
        )

    def _probed(self, system: str, check: str, turn: ProbeTurn) -> None:
        if self._stays is not None:
            self._stays.probed(system, check, turn, partial(self._times_out, system))

    def _times_out(self, system: str) -> bool:
        """Return whether a check gets no answer, apart from those for which that only warns."""
        return any(
            runner.state.outcome.is_unanswered and runner.check.timeout_penalty != 0
            for runner in self._checks.get(system, ())
        )

    def _stay_changed(self, system: str) -> None:
        self._reconsidered.add(system)
        self._timers.ensure(0, self._reconsider)  # after the running probe's own report

    def _reconsider(self) -> None:
        systems = sorted(self._reconsidered)
        self._reconsidered.clear()
        with self._batch():
            for system in systems:
                for runner in self._checks.get(system, ()):
                    runner.reconsider()

    def _store_reactions(self) -> None:
        if self._run_file is not None:
            self._run_file.store_reactions(filter(None, (each.reaction for each in self._all())))

    def _recall_reactions(self) -> None:
        if self._run_file is None:
            return
        for reaction in self._run_file.previous.reactions:
            for runner in self._checks.get(reaction.system, ()):
                if runner.check.name == reaction.check:
                    runner.recall(reaction)

    def _report_silences(self) -> None:
        if self._ranking is None:
            return
        silences: dict[str, list[tuple[Check, Silence]]] = {
            name: [(runner.check, runner.silence) for runner in runners]
            for name, runners in self._checks.items()
        }
        self._ranking.update(silences)

    def silence_penalty(self, system: str) -> int:
        """Return the penalty that this node has because its service does not react."""
        return 0 if self._ranking is None else self._ranking.penalty(system)

    def switch(self, config: Config) -> None:
        """Apply a new configuration, keeping the state of existing checks, also after a rename.

        `rise_on_start` does not apply, because a new check would fail on all nodes at once.
        """
        self._prober = self._current_prober()
        before = self._config.me.systems
        # For each new system, the old ones from which it takes resources.
        origins = system_origins(self._config.systems, config.systems)
        self._config = config
        by_settings = {
            (name, runner.check): runner
            for name, runners in self._checks.items()
            for runner in runners
        }
        unused = self._checks  # by system, the running checks that have not been kept
        self._checks = {}
        for name in config.me.systems:
            running = unused.pop(name, [])
            added = self._switch_system(name, running)
            for runner in added:
                former = _same_check(runner.check, origins[name], by_settings)
                _start_added(runner, former, is_served=name in before)
            unused[name] = [runner for runner in running if runner not in self._checks[name]]
        for runner in chain.from_iterable(unused.values()):
            runner.retire()
        if self._ranking is not None:
            self._ranking.switch(config)
        for runner in self._all():
            runner.reconsider()  # the change may have ended a stay
        self._report_silences()
        self._store_reactions()
        self._lag_monitor.stop()
        self._watch_stalls()
        self._watch_links()
        self._watch_ports()

    def _switch_system(self, name: str, running: list[HealthCheck]) -> list[HealthCheck]:
        """Give a system its configured checks; return the new ones, which have not started yet.

        :param running: its checks until now. Those that match a configured one are kept.
        """
        checks = self._config.systems[name].checks
        kept = _match_running(running, checks)
        runners = [kept.get(check) or self._create_check(name, check) for check in checks]
        self._checks[name] = runners
        for check, runner in kept.items():
            runner.switch(check, self._prober)
        return [runner for runner in runners if runner not in running]

    def inherited(self, system: System, origins: Iterable[str]) -> dict[Check, CheckResults]:
        """Return the state that each check of a changed system would have right after `switch`.

        The preview of a change uses this for a paused system and a silent service. A check that
        would start without a result is omitted. The entries of role checks do not apply.

        :param origins: the present systems that it continues.
        """
        # Each source overrides the one before: the presumed pass, the origins, the kept checks.
        states = {}
        if system.name in self._checks:
            passing = CheckResults(CheckOutcome.PASSING, since=self._clock.seconds())
            states = dict.fromkeys(system.checks, passing)
        for origin in reversed([*origins]):  # the first origin wins, as in `switch`
            states |= dict(self.results(origin))
        kept = _match_running(self._checks.get(system.name, []), system.checks)
        return states | {check: runner.condition for check, runner in kept.items()}

    def results(self, system: str) -> list[tuple[Check, CheckResults]]:
        """Return each check of a system with its state, in configuration order."""
        return [(runner.check, runner.condition) for runner in self._checks.get(system, ())]

    def _failing_for(self, system: str) -> float | None:
        """Return the seconds since all checks passed that exclude this node, or are about to."""
        passes = [
            runner.last_pass
            for runner in self._checks.get(system, ())
            if runner.demotion is None
            and (runner.state.outcome.fit is False or runner.state.failures)
        ]
        known = [time for time in passes if time is not None]
        if not known or len(known) < len(passes):
            return None
        return self._clock.seconds() - min(known)

    def condition(self, system: str) -> CheckResults | None:
        """Return the state of a system's check that is in the worst state; None without checks."""
        checks = self._checks.get(system)
        return max(checks, key=_severity).condition if checks else None

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"health checks": self}

    def memory(self) -> ChecksMemory:
        """Return the state of all checks."""
        return ChecksMemory(tuple(runner.memory() for runner in self._all()))

    def resume(self, memory: ChecksMemory) -> None:
        """Let `start` continue the checks of the previous run."""
        self._resumed = {(state.system, state.name): state for state in memory.checks}

    def start(self) -> None:
        """Start all checks; a system is not served until each has its first result."""
        self._eligibility.failing_for = self._failing_for
        if self._stays is not None:
            self._stays.observers.append(self._stay_changed)
        self._watch_stalls()
        self._recall_reactions()
        with self._eligibility.batch():
            for name, checks in self._checks.items():
                for runner in checks:
                    if (memory := self._resumed.pop((name, runner.check.name), None)) is not None:
                        runner.resume(memory)
                    elif name in self._healthy_before:
                        runner.start_assuming(
                            passing=runner.check.name not in self._penalized_before.get(name, ())
                        )
                    elif runner.check.rise_on_start:
                        runner.start_failed()
                    else:
                        runner.start()
            self._report_silences()
        self._timers.ensure(STORE_DELAY, self._store_reactions)  # the checks may have changed
        self._watch_links()
        self._watch_ports()

    def report_overdue(self) -> None:
        """Report the failures that planned work no longer explains; call this periodically."""
        for runner in self._all():
            runner.report_overdue()

    def stop(self) -> None:
        """Stop all checks."""
        self._lag_monitor.stop()
        self._links.stop()
        self._timers.stop()
        if self._dead_ports is not None:
            self._dead_ports.watch(())
        if self._ranking is not None:
            self._ranking.stop()
        for runner in self._all():
            runner.stop()

    def _all(self) -> Iterator[HealthCheck]:
        return chain.from_iterable(self._checks.values())

    def _watch_stalls(self) -> None:
        if any(runner.check.kind != "link" for runner in self._all()):
            self._lag_monitor.start()

    def _watch_links(self) -> None:
        if any(runner.check.kind == "link" for runner in self._all()):
            self._links.start()
            self._links_changed()
        else:
            self._links.stop()

    def _links_changed(self) -> None:
        if not self._links.known:
            return
        runners = [runner for runner in self._all() if runner.check.kind == "link"]
        with self._batch():
            for runner in runners:
                name = runner.check.target
                runner.link_changed(self._links.problem(name), missing=not self._links.exists(name))

    def _watch_ports(self) -> None:
        ports = _watched_ports(self._all())
        if ports and self._dead_ports is None and self._make_dead_ports is not None:
            self._dead_ports = self._make_dead_ports(self._port_died)
        if self._dead_ports is not None:
            self._dead_ports.watch(ports, stops=_watched_ports(self._counting_stops()))

    def _counting_stops(self) -> Iterator[HealthCheck]:
        """Yield the checks of the systems that hand over as soon as their service is stopped."""
        for name, runners in self._checks.items():
            if hands_over_at_stop(self._config.systems[name]):
                yield from runners

    def _port_died(self, death: PortDeath) -> None:
        runners = list(self._counting_stops() if death.is_stop else self._all())
        with self._batch():
            for runner in runners:
                if watched_port(runner.check) == death.port:
                    runner.port_died(death)

    def _stalled(self, since: float) -> bool:
        """Return whether the event loop has stalled at or after a time."""
        self._lag_monitor.check()  # its own timer may not have run since the stall
        return self._last_stall >= since

    def _note_stall(self, lag: float) -> None:
        self._last_stall = self._clock.seconds()


def _watched_ports(runners: Iterable[HealthCheck]) -> set[Port]:
    return {port for runner in runners if (port := watched_port(runner.check))}


def _same_check(
    check: Check, systems: Iterable[str], runners: Mapping[tuple[str, Check], HealthCheck]
) -> HealthCheck | None:
    """Return the runner of exactly these settings in the first of `systems` that has one."""
    for system in systems:
        if (system, check) in runners:
            return runners[system, check]
    return None


def _start_added(runner: HealthCheck, former: HealthCheck | None, *, is_served: bool) -> None:
    """Start a check that a new configuration adds to a system.

    :param former: the same check in a system that this one continues, as after a rename.
    :param is_served: whether this node had the system before, so that it is presumed healthy.
    """
    if former is not None:
        runner.resume(former.memory())
    elif is_served:
        runner.start_assuming()
    else:
        runner.start()


def _match_running(
    running: list[HealthCheck], checks: tuple[Check, ...]
) -> dict[Check, HealthCheck]:
    """Pair new settings with running checks: by name, or by target if only the name is new."""
    unmatched = {runner.check.name: runner for runner in running}
    kept = {check: unmatched.pop(check.name) for check in checks if check.name in unmatched}
    targets = {(runner.check.kind, runner.check.program): runner for runner in unmatched.values()}
    for check in checks:
        if check not in kept and (check.kind, check.program) in targets:
            kept[check] = targets.pop((check.kind, check.program))
    return kept


def _severity(runner: HealthCheck) -> tuple[bool, bool, int, bool]:
    """Return a sort key that is highest for the check in the worst state.

    It compares whether the check excludes the node, whether it has no result, its present penalty,
    and whether its last probe has failed.
    """
    fails = runner.state.outcome.fit is False
    undecided = runner.state.outcome.fit is None
    penalty = runner.demotion
    if runner.check.role:  # a standby is healthy
        excludes = has_recent_failure = False
        demotion = 0
    else:
        excludes = fails and penalty is None
        demotion = (penalty or 0) if fails else 0
        has_recent_failure = bool(runner.state.reason)
    return excludes, undecided, demotion, has_recent_failure

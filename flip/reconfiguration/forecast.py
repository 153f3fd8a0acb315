"""Works out on one host what a change would mean there, without applying it.

Each host that is asked to review a change calls `foresee`. That inspects the host in a thread,
tries the health checks that have no result yet, and combines both with the node's history. The
`Forecast` has an `Outlook` for each system: the eligibility that the node would gossip, and the
obstacles to acquiring data points. The reviewing node runs the placement on them (`prediction.py`).

The forecast must match what the node then does (law L2), so it mirrors the live eligibility rules.
A change to one of these needs the same change here:

- `_exclusions` mirrors the parts that call `Eligibility.add`, and names each of them.
- `_advertised` mirrors `Eligibility.declare` in `reconciler/eligibility.py`.
- `_failback_health` mirrors the `OwnHealth` that `reconciler/failback.py` gives its state machine.

A *host setting* is a setting or a missing route that keeps a host's VIPs from answering.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple, cast

from twisted.internet import defer
from twisted.internet.defer import Deferred, gatherResults, maybeDeferred
from twisted.python.failure import Failure

from flip.addresses.detection import vips_of
from flip.checks.check import CheckResults
from flip.checks.prober import Prober, is_unanswered
from flip.config import Check, Config, System
from flip.config.resources import system_origins
from flip.consensus.active_config import ActiveConfig
from flip.consensus.host import HostAccess
from flip.errors import CheckFailed, CheckTimedOut
from flip.monitoring.parts import NodeParts
from flip.monitoring.unit_watch import excludes
from flip.reconciler.acquisitions import acquisition, carries_over, outdated
from flip.reconciler.eligibility import Exclusion
from flip.reconciler.system import SystemReconciler
from flip.reconfiguration.inspection import (
    DOWN,
    MISSING,
    InterfaceFault,
    detected_systems,
    interface_faults,
    new_unit_hazards,
    survey_units,
    untried_checks,
    with_units,
)
from flip.units.findings import Survey
from flip.wire.claims import Phase
from flip.wire.eligibility import SETTING_PENALTY, EligibilityState, ExclusionCause, setting_penalty
from flip.wire.forecast import Forecast, Impediment, Outlook
from flip.wire.messages import Unservable

PROBE_LIMIT = 7.0  # seconds; the whole exchange with the reviewer must end within 10
NODE_WIDE = (ExclusionCause.FLAPPING, ExclusionCause.NOT_READY)  # apply to every system
_ALL_DATA: tuple[str, ...] = ()  # as the `data` of an `Impediment`: every data point of the system


class _FailedCheck(NamedTuple):
    reason: str
    silent: bool = False  # a role check would get no answer
    timed_out: bool = False


class _Health(NamedTuple):
    """A node's standing in a system, apart from drains, failback and host settings."""

    state: EligibilityState
    penalty: int
    reason: str  # for `state`


FailedChecks = Mapping[tuple[str, Check], _FailedCheck]  # by system and check


class Findings(NamedTuple):
    """The state of the host, compared with the active and the new configuration.

    :ivar faults_before: the faults under the active configuration; `faults` under the new one.
    :ivar outdated: by system, the data points that the node releases because their settings change.
    :ivar links: the result of `HostAccess.interfaces`; None if no check needs it.
    :ivar subnets: the attached subnets that contain the node's address, if a system has routes.
    :ivar unreleasable: the systems whose `down` program is gone, and would have no replacement.
    :ivar address_error: why this process may not manage addresses, if it needs to.
    :ivar watchdog_problems: by system, why the watchdog device cannot protect it.
    :ivar hazards: the new warnings about units, each with its system.
    """

    faults_before: Sequence[InterfaceFault]
    faults: Sequence[InterfaceFault]
    outdated: dict[str, tuple[str, ...]]
    links: Mapping[str, str | None] | None
    address_error: str | None
    subnets: tuple[str, ...]
    unreleasable: frozenset[str]
    units: Survey
    hazards: Sequence[tuple[str, str]]
    watchdog_problems: Mapping[str, str] = MappingProxyType({})


async def foresee(
    parts: NodeParts,
    host: HostAccess,
    in_thread: Callable[..., Deferred[Any]],
    loaded: ActiveConfig,
    prober: Prober | None,
) -> tuple[tuple[Unservable, ...], Forecast]:
    """Return what a host could not serve under a configuration, and its whole forecast.

    :param in_thread: runs a function in a thread.
    :param prober: makes the health checks of the new configuration; without it, none is run.
    :returns: the `Unservable` reports, which are all that older reviewers read, and the forecast.
    """
    before = parts.config
    after = loaded.config
    findings: Findings = await in_thread(_inspect, host, before, after)
    failed = await _failing_checks(parts, after, findings, prober)
    unservable = [
        Unservable(fault.system, fault.interface, fault.reason) for fault in findings.faults
    ]
    for name in after.me.systems:
        untried = untried_checks(before, after.systems[name])
        decisive = [check for check in untried if _disqualifies(check, failed.get((name, check)))]
        if decisive:
            unservable.append(Unservable(name, "", f"the new {decisive[0].title} fails"))
    return tuple(unservable), _Forecaster(parts, loaded, findings, failed).forecast()


def _disqualifies(check: Check, failure: _FailedCheck | None) -> bool:
    """Return whether a check fails, and makes the node ineligible instead of adding a penalty."""
    return failure is not None and check.demotion(timed_out=failure.timed_out) is None


def _inspect(host: HostAccess, before: Config, after: Config) -> Findings:
    """Collect what the forecast needs from the host; this blocks."""
    old = _detected(host, before)
    new = _detected(host, after)
    released = _released(before, after, old, new)
    systems = new.values()
    checks_links = any(check.kind == "link" for system in systems for check in system.checks)
    uses_provider = any(system.provider for system in systems)
    subnets = host.subnets(()) if _has_routes(after) else None
    return Findings(
        faults_before=interface_faults(host, before, before),  # those without any change
        faults=interface_faults(host, before, after),
        outdated=released,
        links=host.interfaces() if checks_links else None,
        address_error=host.address_error() if uses_provider else None,
        subnets=() if subnets is None else tuple(subnets.around(after.me.ip)),
        unreleasable=_unreleasable(host, before, after),
        units=survey_units(host, with_units(after)),
        hazards=new_unit_hazards(host, before, after),
        watchdog_problems=host.watchdog_problems(after) if after.fenced_leases else {},
    )


def _detected(host: HostAccess, config: Config) -> dict[str, System]:
    """Return this node's systems with the interfaces that the host detects for them."""
    return {name: system for name, (system, _) in detected_systems(host, config).items()}


def _has_routes(config: Config) -> bool:
    systems = config.systems.values()
    return any(system.addressing and system.addressing.routes_and_rules for system in systems)


def _released(
    before: Config, after: Config, old: Mapping[str, System], new: Mapping[str, System]
) -> dict[str, tuple[str, ...]]:
    """Return, by system, the data points that this node releases because their settings change.

    :param old: the result of `_detected` for `before`, as `new` is for `after`.
    """
    detects_interfaces = any(vips_of(config.systems.values()) for config in (before, after))
    released = {}
    for name, former in old.items():
        data = outdated(before.systems[name], after.systems[name] if name in new else None)
        if name in new and former.provider and new[name].provider and detects_interfaces:
            data |= outdated(former, new[name])  # the address leaves its detected interface
        if data:
            released[name] = tuple(sorted(data))
    return released


def _unreleasable(host: HostAccess, before: Config, after: Config) -> frozenset[str]:
    """Return the exclusive systems that change from hooks to the provider, and lack `down` here.

    The lease watchdog releases what the hooks have acquired, and it can only run programs.
    """
    converted = [
        name
        for name in before.me.systems
        if before.systems[name].exclusive and before.systems[name].runs_programs
        if name in after.systems and after.systems[name].provider is not None
    ]
    if not converted:
        return frozenset()
    hooks = host.search(before)[0].hooks
    return frozenset(name for name in converted if not hooks[name]["down"].runnable)


async def _failing_checks(
    parts: NodeParts, after: Config, findings: Findings, prober: Prober | None
) -> FailedChecks:
    """Return the checks that would fail. Those that have no result yet are run once."""
    failed: dict[tuple[str, Check], _FailedCheck] = {}
    probes = []

    def note(failure: Failure, name: str, check: Check) -> None:
        failed[name, check] = _failed_probe(failure, check)

    origins = system_origins(parts.config.systems, after.systems)
    for name in after.me.systems:
        for check, result in _present_results(parts, after.systems[name], origins[name]):
            if result is not None and result.fit is not None:  # the check has a result
                is_changing = result.differs_since is not None  # a passing one is about to fail
                if not result.fit or is_changing:
                    failed[name, check] = _FailedCheck(
                        result.reason, result.silent, result.timed_out
                    )
            elif check.kind == "link" and findings.links is not None:
                if (problem := findings.links.get(check.target, MISSING)) in (MISSING, DOWN):
                    failed[name, check] = _FailedCheck(f"interface {check.target} {problem}")
            elif prober is not None:
                probe = maybeDeferred(prober.probe, name, check.name)
                probe.addTimeout(PROBE_LIMIT, parts.clock)
                probes.append(probe.addErrback(note, name, check))
    await gatherResults(probes, consumeErrors=True)
    return failed


def _present_results(
    parts: NodeParts, system: System, origins: Sequence[str]
) -> Iterator[tuple[Check, CheckResults | None]]:
    """Yield each check of a system, with the running node's results if they still apply.

    A pause keeps the present state even of a changed check.

    :param origins: the systems whose history it continues.
    """
    former = parts.config.systems.get(system.name)
    paused = any(origin in parts.reconciler.pauses for origin in origins)
    frozen = parts.health.inherited(system, origins) if paused else {}
    results = {
        _result_key(former, check): result for check, result in parts.health.results(system.name)
    }
    for check in system.checks:
        if check in frozen and check.pausable:
            yield check, frozen[check]
        else:
            yield check, results.get(_result_key(system, check))


def _failed_probe(failure: Failure, check: Check) -> _FailedCheck:
    """Describe a check that has failed or timed out; any other failure is raised again."""
    if failure.trap(CheckFailed, defer.TimeoutError) is defer.TimeoutError:
        return _FailedCheck(f"no result within {PROBE_LIMIT:g} s", silent=True, timed_out=True)
    error = cast(CheckFailed, failure.value)
    timed_out = isinstance(error, CheckTimedOut)
    return _FailedCheck(error.details, is_unanswered(check, error), timed_out)


def _result_key(system: System | None, check: Check) -> object:
    """Return a key that is equal for two checks if they have the same result.

    Their schedule does not matter. A program also receives the system's config, so that does.
    """
    config = sorted(map(repr, system.config.items())) if system and check.kind == "run" else ()
    return check.unscheduled, *config


def _recurring_failures(reconciler: SystemReconciler, after: System) -> list[str]:
    """Return the data points whose `alive` has failed, unless a change removes the likely cause.

    The likely cause is the failed member of a group or, for the provider, anything that determines
    the addresses.
    """
    before = reconciler.system
    failed_members = reconciler.durations.failed.get(reconciler.hooks["alive"], {})

    def recurs(datum: str) -> bool:
        if datum not in before.points or datum not in after.points:
            return after.runs_programs  # a program may be broken for every data point
        if after.units or (after.provider is not None and after.runs_programs):
            return True  # a service runs once, whatever the members
        if after.provider is not None:
            return carries_over(acquisition(before, datum), acquisition(after, datum))
        suspects = failed_members.get(datum, before.points[datum].members)
        return {*suspects} <= {*after.points[datum].members}

    # If none is failing at the moment, use the hook's record of earlier failures.
    failed = reconciler.failing_starts() or sorted(failed_members)
    return [*filter(recurs, failed)]


def _advertised(
    state: EligibilityState, penalty: int, *, drained: bool, has_host_setting: bool
) -> tuple[EligibilityState, int]:
    """Return the state and penalty that a node gossips, given a drain or a harmful host setting."""
    if drained:
        state = max(state, EligibilityState.DRAINED)
    if has_host_setting:
        return max(state, ExclusionCause.SETTING.advertised), penalty + setting_penalty(state)
    return state, penalty


def _failback_health(health: _Health, *, has_host_setting: bool) -> tuple[EligibilityState, int]:
    """Return the state and penalty by which failback judges the node itself.

    Unlike in `_advertised`, a host setting leaves the state alone and adds a fixed penalty.
    """
    return health.state, health.penalty + (SETTING_PENALTY if has_host_setting else 0)


def _same_fault(first: InterfaceFault, second: InterfaceFault) -> bool:
    """Return whether two faults are the same problem, whichever data points they affect."""
    same_place = first.system == second.system and first.interface == second.interface
    return same_place and first.reason == second.reason


def _state_of(exclusion: tuple[ExclusionCause, str]) -> EligibilityState:
    cause, _ = exclusion
    return cause.state


class _Forecaster:
    """Combines the findings with the node's history: drains, failback, quarantine and run times."""

    def __init__(
        self, parts: NodeParts, loaded: ActiveConfig, findings: Findings, failed: FailedChecks
    ) -> None:
        self._parts = parts
        self._reconciler = parts.reconciler
        self._config = loaded.config
        self._hooks = loaded.hooks
        self._missing = loaded.missing
        self._systems = {name: loaded.config.systems[name] for name in loaded.config.me.systems}
        self._findings = findings
        self._failed = failed
        running = {name: reconciler.system for name, reconciler in self._reconciler.systems.items()}
        self._origins = system_origins(running, self._systems)

    def forecast(self) -> Forecast:
        """Return the host's forecast."""
        health = {name: self._health(system) for name, system in self._systems.items()}
        failback = self._reconciler.failback
        drained = failback.drains.foresee(self._systems)
        undrained = failback.drains.escapes(self._systems)
        with_host_setting = set(filter(self._host_setting_lasts, health))
        if self._parts.addresses is not None:
            with_host_setting |= self._parts.addresses.without_route(self._systems)
        rankings = {
            name: _failback_health(health[name], has_host_setting=name in with_host_setting)
            for name in health
        }
        incumbents = failback.foresee(self._systems, rankings)
        outlooks = {}
        for name, (state, penalty, reason) in health.items():
            system = self._systems[name]
            advertised_state, advertised_penalty = _advertised(
                state, penalty, drained=name in drained, has_host_setting=name in with_host_setting
            )
            fails_back = failback.is_ended_by(self._config, name)  # by `flip move`
            outlooks[name] = Outlook(
                state=advertised_state,
                penalty=advertised_penalty,
                reason=reason,
                incumbents=() if fails_back else tuple(sorted(incumbents[name])),
                obstacles=(*self._interface_obstacles(name), *self._hook_obstacles(system)),
                run_times=self._run_times(system),
                undrained=undrained.get(name, ()),
                warnings=tuple(self._warnings(system)),
            )
        for name, system in self._config.systems.items():
            if name not in outlooks and (times := self._run_times(system)):
                outlooks[name] = Outlook(run_times=times)  # for the nodes that take over
        dormant = {name: tuple(self._dormant(name)) for name in self._reconciler.systems}
        stuck = tuple(filter(self._is_stuck, self._reconciler.systems))
        return Forecast(outlooks, self._findings.outdated, dormant, stuck, self._findings.subnets)

    def _warnings(self, system: System) -> Iterator[str]:
        """Yield the new hazards of a system's units and, if it changes, of its role check."""
        yield from (text for name, text in self._findings.hazards if name == system.name)
        check = system.role_check
        if check is None or system == self._parts.config.systems.get(system.name):
            return
        for twin in self._reconciler.roles.barred_twins(self._config, system.name):
            yield (
                f"{twin} has the same role check and knows that the service is stale, but this"
                f" system could be served there; demote it first, or add the resources to {twin}"
            )
        failure = self._failed.get((system.name, check))
        if failure is not None and failure.silent:
            yield (
                f"the role check gets no answer ({failure.reason}), so nothing is acquired there,"
                " and a demotion goes unnoticed; if the service works, correct the check or its"
                ' "standby"'
            )

    def _host_setting_lasts(self, name: str) -> bool:
        """Return whether the host setting that excludes this node still matters afterwards."""
        reason = self._reconciler.eligibility.exclusions.get(
            Exclusion(name, ExclusionCause.SETTING)
        )
        return any(
            (fault.system, fault.reason) == (name, reason) for fault in self._findings.faults
        )

    def _health(self, system: System) -> _Health:
        """Return the worst state among a system's exclusions, and the sum of its penalties."""
        exclusions = list(self._exclusions(system))
        cause, reason = max(exclusions, key=_state_of, default=(None, ""))
        penalty = sum(
            check.demotion(timed_out=failure.timed_out) or 0
            for check in system.checks
            if (failure := self._failed.get((system.name, check)))
        )
        state = EligibilityState.FIT if cause is None else cause.state
        return _Health(state, penalty, reason)

    def _exclusions(self, system: System) -> Iterator[tuple[ExclusionCause, str]]:
        """Yield each cause that would make this node ineligible for a system, with its message.

        The comments name the module that imposes the cause on a running node.
        """
        name = system.name
        for fault in self._findings.faults:
            if fault.system == name and fault.excludes:  # addresses/links.py
                yield ExclusionCause.LINK, fault.reason
        yield from self._check_exclusions(system)
        for problem in self._missing.get(name, ()):  # `MissingPrograms` in reload.py
            yield ExclusionCause.PROGRAM, str(problem)
        # reconciler/fence_supervisor.py
        if system.fence is not None and (watchdog_problem := self._watchdog_problem(system)):
            yield (
                ExclusionCause.NO_WATCHDOG,
                f"{ExclusionCause.NO_WATCHDOG.message}: {watchdog_problem}",
            )
        if excludes(self._findings.units, system, self._reconciler):  # monitoring/unit_watch.py
            yield ExclusionCause.UNITS, self._findings.units.faults_of(system)[0].message
        if system.provider is not None and self._findings.address_error:  # addresses/service.py
            yield ExclusionCause.KERNEL, self._findings.address_error
        for exclusion, text in self._reconciler.eligibility.exclusions.items():
            if self._lasts(exclusion.cause, exclusion.system, system):
                yield exclusion.cause, text

    def _check_exclusions(self, system: System) -> Iterator[tuple[ExclusionCause, str]]:
        """Yield the exclusions that checks/check.py and reconciler/roles.py would impose."""
        name = system.name
        for check in system.checks:
            failure = self._failed.get((name, check))
            if failure is not None and _disqualifies(check, failure):
                details = f": {failure.reason}" if failure.reason else ""
                yield self._cause(name, check, failure), f"the {check.title} fails{details}"
            if check.role and (barred := self._reconciler.roles.foresee(self._config, name)):
                yield ExclusionCause.BARRED, barred

    def _cause(self, name: str, check: Check, failure: _FailedCheck) -> ExclusionCause:
        """Return the effect of a failing check; only a silent owner keeps what it holds (R11)."""
        if not check.role:
            return ExclusionCause.CHECK
        keeps = failure.silent and self._held(name)
        return ExclusionCause.NO_ANSWER if keeps else ExclusionCause.STANDBY

    def _watchdog_problem(self, system: System) -> str | None:
        """Return why no watchdog device could protect a system, as the host or the guard shows."""
        fencing = None if self._parts.guard is None else self._parts.guard.fencing
        foreseen = fencing.foresee(self._config.watchdog_device, system.lease) if fencing else None
        return self._findings.watchdog_problems.get(system.name) or foreseen

    def _lasts(self, cause: ExclusionCause, former: str, system: System) -> bool:
        """Return whether an exclusion from the system `former` applies to one after the change.

        The causes that are not named here are forecast separately, such as drains and checks.
        """
        if cause is ExclusionCause.KERNEL:
            return system.provider is not None
        if cause is ExclusionCause.UNGUARDED:
            return system.guarded
        if cause in (ExclusionCause.ALIVE_FAILED, ExclusionCause.VANISHING):
            quarantine = self._reconciler.systems[former].quarantine
            inherited = former in self._origins[system.name]
            return inherited and quarantine.outlasts(system, self._hooks[system.name])
        return cause in NODE_WIDE or (cause is ExclusionCause.RESTARTING and former == system.name)

    def _interface_obstacles(self, name: str) -> Iterator[Impediment]:
        """Yield the faults of interfaces, except where the node already lives with them."""
        for fault in self._findings.faults:
            if fault.system != name:
                continue
            existing = (
                earlier for earlier in self._findings.faults_before if _same_fault(earlier, fault)
            )
            already_affected = {datum for earlier in existing for datum in earlier.data}
            kept = self._held(name).difference(self._findings.outdated.get(name, ()))
            tolerated = already_affected & kept
            if data := tuple(datum for datum in fault.data if datum not in tolerated):
                # `fails=False` says that they do not work, even if the node keeps them: a VIP
                # without a detectable interface would not survive a restart. `fails=True` says that
                # acquiring them fails.
                yield Impediment(fault.reason, data, fails=False)
                if fault.fails:
                    yield Impediment(fault.reason, data, fails=True)

    def _hook_obstacles(self, system: System) -> Iterator[Impediment]:
        """Yield the reasons to expect that `alive` fails; a program that has failed will again."""
        for cause, reason in self._exclusions(system):
            if cause in (ExclusionCause.KERNEL, ExclusionCause.UNGUARDED):
                yield Impediment(reason, _ALL_DATA, fails=True)
        if not all(self._hooks[system.name][event].runnable for event in ("alive", "down")):
            yield Impediment(ExclusionCause.PROGRAM.message, _ALL_DATA, fails=True)
        for name, reconciler in self._reconciler.systems.items():
            # Every running system counts, because the change may move its data points to this one.
            # A failure says nothing if an interface explains it, or if the program is replaced.
            explained = any(fault.system == name for fault in self._findings.faults_before)
            alive = self._hooks[system.name]["alive"]
            if explained or reconciler.hooks["alive"].recorded != alive.recorded:
                continue
            failing = _recurring_failures(reconciler, system)
            if failing and (name == system.name or not system.points.keys().isdisjoint(failing)):
                # If the node holds nothing, the hook has not shown that it works for the others.
                data = tuple(failing) if self._held(name) else _ALL_DATA
                yield Impediment("its resources fail to start", data, fails=True, presumed=True)

    def _run_times(self, system: System) -> dict[str, dict[str, float]]:
        """Return the known run times of a changed system's hooks, under whichever name they ran.

        :returns: seconds, by event and data point.
        """
        if not system.has_timed_hooks or system == self._parts.config.systems.get(system.name):
            return {}
        times = {}
        for event in ("alive", "down"):
            by_member: dict[str, float] = {}
            hook = self._hooks.get(system.name, {}).get(event)
            for reconciler in self._reconciler.systems.values():
                running_hook = reconciler.hooks[event]
                same_program = hook is not None and hook.recorded == running_hook.recorded
                same_setting = getattr(reconciler.system, event) == getattr(system, event)
                if same_program or same_setting:
                    by_member |= reconciler.durations.known(running_hook, event)
            if by_member:
                least = min(by_member.values())  # for resources that the hook has not seen here
                times[event] = {
                    point.id: sum(by_member.get(member, least) for member in point.members)
                    for point in system.points.values()
                }
        return times

    def _held(self, name: str) -> set[str]:
        reconciler = self._reconciler.systems.get(name)
        claims = {} if reconciler is None else reconciler.claims()
        return {datum for datum, phase in claims.items() if phase is Phase.HELD}

    def _is_stuck(self, name: str) -> bool:
        """Return whether `down` is failing for a resource that may be active."""
        holdings = self._reconciler.systems[name].holdings.values()
        failing = any(holding.recorded and holding.failed_event == "down" for holding in holdings)
        return failing or name in self._findings.unreleasable

    def _dormant(self, name: str) -> Iterator[str]:
        """Yield the claimed data points that cannot be reached, or whose acquisition fails."""
        faults = (fault for fault in self._findings.faults_before if fault.system == name)
        unreachable = {datum for fault in faults if fault.unreachable for datum in fault.data}
        for datum, holding in self._reconciler.systems[name].holdings.items():
            failing = holding.error is not None and holding.phase is not Phase.HELD
            if holding.phase is not None and (failing or datum in unreachable):
                yield datum

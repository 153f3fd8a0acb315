"""Works out on one host what a change would mean there, without applying it.

Each host that is asked to review a change calls `foresee`, and sends the `Forecast` to the
reviewing node, which runs the placement on all of them (`prediction.py`). There are four steps:

1. `_inspect` reads the host in a thread, and returns `HostFindings`.
2. `failing_checks` finds the health checks that would fail.
3. `_Exclusions` lists the causes that would make the node ineligible for each system.
4. `_Forecaster` makes an `Outlook` for each system: the state and penalty that the node would
   gossip, and the obstacles to serving single data points (`forecast_obstacles.py`).

Nothing here changes the node, so a mistake gives a wrong preview, or wrongly refuses or allows a
change. The forecast must match what the node then does (law L2): a new `ExclusionCause` needs a row
in the table of `_Exclusions`, and a change to the gossiped state needs the same change in
`_Standing`. `tests.simulated.laws` and `tests.unit.node.reconfiguration.test_prediction` compare
previews with reality.

`before` is the active configuration and `after` the new one; `name` is always that of a system.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from msgspec import structs
from twisted.internet.defer import Deferred

from flip.base.steps import Pace, Steps
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.consensus.host import HostAccess
from flip.cluster.consensus.unsafe_setups import evident_setups
from flip.cluster.wire.eligibility import (
    ACQUIRE_PENALTY,
    SETTING_PENALTY,
    EligibilityState,
    ExclusionCause,
    setting_penalty,
)
from flip.cluster.wire.forecast import Forecast, Impediment, Outlook
from flip.cluster.wire.messages import Unservable
from flip.config import Check, Config, System
from flip.config.resources import system_origins
from flip.config.unsafe import UnsafeSetup
from flip.kernel.blocking import one_listing
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.stepwise import in_one_configuration
from flip.monitoring.unit_watch import excludes
from flip.node.reconfiguration.forecast_checks import (
    FailingCheck,
    check_failures,
    disqualifies,
    failing_checks,
    silence_penalty,
)
from flip.node.reconfiguration.forecast_obstacles import (
    ALL_DATA,
    KnownRunTimes,
    dormant_data,
    failed_starts,
    held_data,
    interface_obstacles,
    is_release_failing,
    start_obstacle,
)
from flip.node.reconfiguration.inspection import (
    InterfaceFault,
    detected_systems,
    interface_faults,
    new_draining_hazards,
    new_unit_hazards,
    outdated_data,
    survey_units,
    unreleasable_systems,
    untried_checks,
    vips_outside_subnets,
    with_units,
)
from flip.reconciler.candidacy.eligibility import Exclusion
from flip.reconciler.checks.prober import Prober
from flip.units.findings import Survey

PROBE_LIMIT = 7.0  # seconds; the whole exchange with the reviewer must end within 10
# The causes with which a node cannot serve even as the last resort.
INSURMOUNTABLE = ExclusionCause.KERNEL, ExclusionCause.UNGUARDED, ExclusionCause.CLOUD

FailedChecks = Mapping[tuple[str, Check], FailingCheck]  # by system and check


class HostFindings(NamedTuple):
    """The state of the host, compared with the active and the new configuration.

    :ivar faults_before: the faults of interfaces under the active configuration.
    :ivar faults: those under the new one.
    :ivar detected: the node's new systems by name, with their detected interfaces.
    :ivar outdated: by system, the data points that the node releases because their settings change.
    :ivar links: the problem of each interface, or None if it has none; None without a link check.
    :ivar subnets: the attached subnets that contain the node's address, if a system has routes.
    :ivar unreleasable: the systems whose `down` program is gone, and would have no replacement.
    :ivar address_error: why this process may not manage addresses, if it needs to.
    :ivar watchdog_problems: by system, why the watchdog device cannot protect it.
    :ivar units: the state of the new configuration's systemd units.
    :ivar hazards: the new warnings about units and VIPs, as pairs of system and text.
    :ivar unsafe: the unsafe set-ups of the new configuration; only for a node that refuses some.
    """

    faults_before: Sequence[InterfaceFault]
    faults: Sequence[InterfaceFault]
    detected: Mapping[str, System]
    outdated: dict[str, tuple[str, ...]]
    links: Mapping[str, str | None] | None
    address_error: str | None
    subnets: tuple[str, ...]
    unreleasable: frozenset[str]
    units: Survey
    hazards: Sequence[tuple[str, str]]
    watchdog_problems: Mapping[str, str] = frozendict()
    unsafe: Sequence[UnsafeSetup] = ()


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
    :returns: the `Unservable` reports, and the forecast.
    """
    before = parts.config
    after = loaded.config
    findings: HostFindings = await in_thread(_inspect, host, before, after)
    if parts.admission.refused_setups:
        findings = findings._replace(unsafe=await in_thread(evident_setups, host, after))
    failed = await failing_checks(parts, after, findings.links, prober, PROBE_LIMIT)
    unservable = tuple(_unservable(before, after, findings, failed))
    steps = in_one_configuration(
        parts, lambda: _Forecaster(parts, loaded, findings, failed).forecast()
    )
    return unservable, await parts.stepper.run(steps, queue="review")


def with_warnings(forecast: Forecast, warnings: Mapping[str, str]) -> Forecast:
    """Return a forecast with one more warning in some of its systems."""
    outlooks = dict(forecast.outlooks)
    for name in warnings.keys() & outlooks.keys():
        outlook = outlooks[name]
        outlooks[name] = structs.replace(outlook, warnings=(*outlook.warnings, warnings[name]))
    return structs.replace(forecast, outlooks=outlooks)


def _unservable(
    before: Config, after: Config, findings: HostFindings, failed: FailedChecks
) -> Iterator[Unservable]:
    """Yield each fault of an interface, and for each system the first new check that fails.

    A check counts only if its failure on all nodes would release the system's data points.
    """
    for fault in findings.faults:
        yield Unservable(fault.system, fault.interface, fault.reason)
    for name in after.me.systems:
        for check in untried_checks(before, after.systems[name]):
            if disqualifies(check, failed.get((name, check))):
                yield Unservable(name, interface="", reason=f"the new {check.title} fails")
                break


@one_listing()
def _inspect(host: HostAccess, before: Config, after: Config) -> HostFindings:
    """Collect what the forecast needs from the host; this blocks."""
    detected_before = detected_systems(host, before)
    detected_after = detected_systems(host, after)
    old = {name: system for name, (system, _) in detected_before.items()}
    new = {name: system for name, (system, _) in detected_after.items()}
    released = outdated_data(before, after, old, new)
    systems = new.values()
    checks_links = any(check.kind == "link" for system in systems for check in system.checks)
    uses_provider = any(system.provider for system in systems)
    subnets = host.subnets(()) if _has_routes(after) else None
    return HostFindings(
        faults_before=interface_faults(host, before, before, detected_before),  # with no change
        faults=interface_faults(host, before, after, detected_after),
        detected=new,
        outdated=released,
        links=host.interfaces() if checks_links else None,
        address_error=host.address_error() if uses_provider else None,
        subnets=() if subnets is None else tuple(subnets.around(after.me.ip)),
        unreleasable=unreleasable_systems(host, before, after),
        units=survey_units(host, with_units(after)),
        hazards=[
            *new_unit_hazards(host, before, after),
            *vips_outside_subnets(host, old, new),
            *new_draining_hazards(host, before, after, old, new),
        ],
        watchdog_problems=host.watchdog_problems(after) if after.fenced_leases else {},
    )


def _has_routes(config: Config) -> bool:
    systems = config.systems.values()
    return any(system.addressing and system.addressing.routes_and_rules for system in systems)


def _own_systems(config: Config) -> dict[str, System]:
    """Return the systems of which this node is a server, by name."""
    return {name: config.systems[name] for name in config.me.systems}


class _Excluded(NamedTuple):
    """One reason why the node would be ineligible for a system."""

    cause: ExclusionCause
    message: str


class _Exclusions:
    """Lists why this node would be ineligible for a system of the new configuration.

    Each cause has a module that imposes it on a running node, and a method that forecasts it:

    =========================  ================================  ====================
    cause                      imposed by                        forecast by
    =========================  ================================  ====================
    LINK                       addresses/diagnosis/links.py                `_for_interfaces`
    CHECK, STANDBY, NO_ANSWER  checks/check.py                   `_for_checks`
    BARRED                     reconciler/candidacy/roles.py               `_for_checks`
    PROGRAM                    reconfiguration/reload.py         `_for_programs`
    NO_WATCHDOG                reconciler/supervision/fence_supervisor.py    `_for_watchdog`
    UNITS                      monitoring/unit_watch.py          `_for_units`
    KERNEL                     addresses/service.py              `_for_provider`
    UNSAFE                     monitoring/admission.py           `_for_admission`
    =========================  ================================  ====================

    Causes that only the node's history shows, such as a quarantine, are carried over by `_lasting`.
    Drains and host settings are part of `_Standing`, and the reviewing node applies failback.
    """

    def __init__(
        self, parts: NodeParts, loaded: ActiveConfig, findings: HostFindings, failed: FailedChecks
    ) -> None:
        self._parts = parts
        self._reconciler = parts.reconciler
        self._loaded = loaded
        self._findings = findings
        self._failed = failed
        running = {name: reconciler.system for name, reconciler in self._reconciler.systems.items()}
        # By new system, the running ones whose history it continues, such as its former name.
        self.origins = system_origins(running, _own_systems(loaded.config))
        # Each system is compared with each of these, and a drained node has one per system.
        self._present = {
            exclusion: message
            for exclusion, message in self._reconciler.eligibility.exclusions.items()
            if exclusion.cause.state > EligibilityState.DRAINED
        }

    def of(self, system: System) -> Iterator[_Excluded]:
        """Yield all exclusions. Among those with the worst state, the preview shows the first."""
        yield from self._for_interfaces(system)
        yield from self._for_checks(system)
        yield from self._for_programs(system)
        yield from self._for_watchdog(system)
        yield from self._for_units(system)
        yield from self._for_provider(system)
        yield from self._for_admission()
        yield from self._lasting(system)

    def _for_interfaces(self, system: System) -> Iterator[_Excluded]:
        for fault in self._findings.faults:
            if fault.system == system.name and fault.excludes:
                yield _Excluded(ExclusionCause.LINK, fault.reason)
        if (addresses := self._parts.addresses) is not None:
            for reason in addresses.networks.cuts(self._findings.detected.get(system.name, system)):
                yield _Excluded(ExclusionCause.LINK, reason)

    def _for_checks(self, system: System) -> Iterator[_Excluded]:
        name = system.name
        for check in system.checks:
            failure = self._failed.get((name, check))
            if failure is not None and disqualifies(check, failure):
                cause = self._cause_of_check(name, check, failure)
                details = f": {failure.reason}" if failure.reason else ""
                yield _Excluded(cause, f"the {check.title} fails{details}")
            # Whatever its role check says, a stale primary is barred (R11).
            if check.role and (bar := self._reconciler.roles.foresee(self._loaded.config, name)):
                yield _Excluded(ExclusionCause.BARRED, bar)

    def _cause_of_check(self, name: str, check: Check, failure: FailingCheck) -> ExclusionCause:
        if not check.role:
            return ExclusionCause.CHECK
        if failure.silent and held_data(self._reconciler.systems.get(name)):
            return ExclusionCause.NO_ANSWER  # unlike a standby, this owner keeps what it holds
        return ExclusionCause.STANDBY

    def _for_programs(self, system: System) -> Iterator[_Excluded]:
        for missing_program in self._loaded.missing.get(system.name, ()):
            yield _Excluded(ExclusionCause.PROGRAM, str(missing_program))

    def _for_watchdog(self, system: System) -> Iterator[_Excluded]:
        """Yield why no watchdog device could protect a system that has a `fence`."""
        if system.fence is None:
            return
        guard = self._parts.guard  # the lease watchdog, which knows the device that it has open
        problem_in_use = None
        if guard is not None and guard.fencing:
            device = self._loaded.config.watchdog_device
            problem_in_use = guard.fencing.foresee(device, system.lease)
        problem = self._findings.watchdog_problems.get(system.name) or problem_in_use
        if problem:
            cause = ExclusionCause.NO_WATCHDOG
            yield _Excluded(cause, f"{cause.message}: {problem}")

    def _for_units(self, system: System) -> Iterator[_Excluded]:
        survey = self._findings.units
        if excludes(survey, system, self._reconciler):
            first_fault = survey.faults_of(system)[0]
            yield _Excluded(ExclusionCause.UNITS, first_fault.message)

    def _for_provider(self, system: System) -> Iterator[_Excluded]:
        if system.provider is not None and self._findings.address_error:
            yield _Excluded(ExclusionCause.KERNEL, self._findings.address_error)

    def _for_admission(self) -> Iterator[_Excluded]:
        if self._parts.admission.refused_among(self._findings.unsafe):
            yield _Excluded(ExclusionCause.UNSAFE, ExclusionCause.UNSAFE.message)

    def _lasting(self, system: System) -> Iterator[_Excluded]:
        """Yield the present exclusions, from whichever system, that would apply to a new one."""
        for exclusion, message in self._present.items():
            if self._lasts(exclusion, system):
                yield _Excluded(exclusion.cause, message)

    def _lasts(self, exclusion: Exclusion, system: System) -> bool:
        cause = exclusion.cause
        if cause in (ExclusionCause.NOT_READY, ExclusionCause.STRANDED):  # concern every system
            return True
        if cause is ExclusionCause.KERNEL:  # concerns every system that has VIPs
            return system.provider is not None
        if cause is ExclusionCause.UNGUARDED:  # concerns every one that needs the lease watchdog
            return system.guarded
        if cause is ExclusionCause.RESTARTING:
            return exclusion.system == system.name
        if cause is ExclusionCause.CLOUD:
            # The change may correct the setting, or remove an address that the cloud rejects.
            former = self._reconciler.systems[exclusion.system].system
            return former.cloud == system.cloud and {*former.data} <= {*system.data}
        if cause is ExclusionCause.NO_VOTERS:
            inherited = exclusion.system in self.origins[system.name]
            return inherited and self._parts.voter_watch.outlasts(exclusion.system, system)
        if cause in (ExclusionCause.ALIVE_FAILED, ExclusionCause.VANISHING):
            # A quarantine is inherited, unless the change may have repaired its cause.
            quarantine = self._reconciler.systems[exclusion.system].quarantine
            inherited = exclusion.system in self.origins[system.name]
            return inherited and quarantine.outlasts(system, self._loaded.hooks[system.name])
        return False  # the cause is forecast afresh


class _Health(NamedTuple):
    """What a system's exclusions and failing checks amount to.

    :ivar state: that of the worst exclusion, whose message is `reason`; FIT without any.
    :ivar penalty: the sum of the penalties of the failing checks.
    """

    state: EligibilityState
    penalty: int
    reason: str


class _Standing(NamedTuple):
    """All that decides a node's state and penalty in one system.

    States are ordered best first, so `max` picks the worse one. For a FIT node without a penalty:

    =======  ============  ============================  ====================
    drained  host setting  `gossiped`                    `for_failback`
    =======  ============  ============================  ====================
    no       no            FIT, 0                        FIT, 0
    yes      no            DRAINED, 0                    FIT, 0
    no       yes           DRAINED, SETTING_PENALTY      FIT, SETTING_PENALTY
    yes      yes           DRAINED, 3 * SETTING_PENALTY  FIT, SETTING_PENALTY
    =======  ============  ============================  ====================

    :ivar has_host_setting: a setting of the host, or a missing route, keeps VIPs from answering.
    """

    health: _Health
    drained: bool
    has_host_setting: bool

    def gossiped(self) -> tuple[EligibilityState, int]:
        """Return the state and penalty that `Eligibility.declare` would publish."""
        state = self.health.state
        penalty = self.health.penalty
        if self.drained:
            state = max(state, EligibilityState.DRAINED)
        if self.has_host_setting:
            penalty += setting_penalty(state)  # ranks it by the state that the next line hides
            state = max(state, ExclusionCause.SETTING.advertised)
        return state, penalty

    def for_failback(self) -> tuple[EligibilityState, int]:
        """Return the state and penalty by which failback judges the node: its `OwnHealth`."""
        penalty = self.health.penalty
        if self.has_host_setting:
            penalty += SETTING_PENALTY
        return self.health.state, penalty


class _Forecaster:
    """Assembles the forecast from the findings, the failing checks and the node's history."""

    def __init__(
        self, parts: NodeParts, loaded: ActiveConfig, findings: HostFindings, failed: FailedChecks
    ) -> None:
        self._parts = parts
        self._reconciler = parts.reconciler
        self._running = parts.reconciler.systems  # the reconciler of each active system, by name
        self._after = loaded.config
        self._systems = _own_systems(loaded.config)
        self._hooks = loaded.hooks  # of `_systems`, by name and event
        self._findings = findings
        self._failed = failed
        self._exclusions = _Exclusions(parts, loaded, findings, failed)
        self._origins = self._exclusions.origins
        # A faulty interface explains a system's failures, so they say nothing about the hook.
        with_faulty_interface = {fault.system for fault in findings.faults_before}
        self._with_failed_starts = [
            running
            for name, running in self._running.items()
            if name not in with_faulty_interface and failed_starts(running)
        ]

    def forecast(self) -> Steps[Forecast]:
        """Return the host's forecast."""
        outlooks = yield from self._own_outlooks()
        outlooks |= self._foreign_outlooks()
        dormant = {
            name: tuple(dormant_data(running, self._findings.faults_before))
            for name, running in self._running.items()
        }
        stuck = tuple(
            name
            for name, running in self._running.items()
            if is_release_failing(running) or name in self._findings.unreleasable
        )
        return Forecast(outlooks, self._findings.outdated, dormant, stuck, self._findings.subnets)

    def _own_outlooks(self) -> Steps[dict[str, Outlook]]:
        """Return the outlook of each system of which this node would be a server."""
        failback = self._reconciler.failback
        standings = yield from self._standings()
        yield
        undrained = failback.drains.escapes(self._systems)
        own_health = {name: standing.for_failback() for name, standing in standings.items()}
        incumbents = failback.foresee(self._systems, own_health)  # the peers that it would defer to
        outlooks = {}
        pace = Pace()
        for name, system in self._systems.items():
            yield from pace.after(len(system.data))
            state, penalty = standings[name].gossiped()
            fails_back = failback.is_ended_by(self._after, name)  # the change is a `flip move` here
            outlooks[name] = Outlook(
                state=state,
                penalty=penalty,
                reason=standings[name].health.reason,
                incumbents=() if fails_back else tuple(sorted(incumbents[name])),
                obstacles=tuple(self._obstacles(system)),
                run_times=self._run_times(system),
                undrained=undrained.get(name, ()),
                warnings=tuple(self._warnings(system)),
                failing_checks=tuple(
                    check_failures(self._parts, system, self._origins[name], self._failed)
                ),
            )
        return outlooks

    def _foreign_outlooks(self) -> dict[str, Outlook]:
        """Return the run times that this node knows for other systems; their servers may not."""
        outlooks = {}
        for name, system in self._after.systems.items():
            if name not in self._systems and (times := self._run_times(system)):
                outlooks[name] = Outlook(run_times=times)
        return outlooks

    def _standings(self) -> Steps[dict[str, _Standing]]:
        demoted = self._parts.acquire_failures.foresee(self._after)
        health = {}
        pace = Pace()
        for name, system in self._systems.items():
            health[name] = self._health(system, demoted)
            yield from pace.after(len(system.data))
        drained = self._reconciler.failback.drains.foresee(self._systems)
        with_host_setting = {name for name in self._systems if self._host_setting_lasts(name)}
        if self._parts.addresses is not None:
            with_host_setting |= self._parts.addresses.without_route(self._systems)
        return {
            name: _Standing(
                health[name], drained=name in drained, has_host_setting=name in with_host_setting
            )
            for name in self._systems
        }

    def _health(self, system: System, demoted_by_hook: Collection[str]) -> _Health:
        exclusions = list(self._exclusions.of(system))
        penalty = silence_penalty(self._parts, system, self._origins[system.name])
        if system.name in demoted_by_hook:
            penalty += ACQUIRE_PENALTY
        for check in system.checks:
            failure = self._failed.get((system.name, check))
            if failure is not None:
                penalty += check.demotion(timed_out=failure.timed_out) or 0  # None if it excludes
        if not exclusions:
            return _Health(EligibilityState.FIT, penalty, reason="")
        worst = max(exclusions, key=lambda excluded: excluded.cause.state)
        return _Health(worst.cause.state, penalty, worst.message)

    def _host_setting_lasts(self, name: str) -> bool:
        """Return whether a host setting excludes this node now, and is a fault afterwards too."""
        present_exclusions = self._reconciler.eligibility.exclusions
        message = present_exclusions.get(Exclusion(name, ExclusionCause.SETTING))
        faults = self._findings.faults
        return any(fault.system == name and fault.reason == message for fault in faults)

    def _obstacles(self, system: System) -> Iterator[Impediment]:
        """Yield the reasons why this node could not serve some or all data points of a system."""
        yield from self._interface_obstacles(system.name)
        yield from self._acquisition_obstacles(system)
        yield from self._start_obstacles(system)

    def _interface_obstacles(self, name: str) -> Iterator[Impediment]:
        findings = self._findings
        for fault in findings.faults:
            if fault.system == name:
                held = held_data(self._running.get(name))
                kept = held.difference(findings.outdated.get(name, ()))
                yield from interface_obstacles(fault, findings.faults_before, kept)

    def _acquisition_obstacles(self, system: System) -> Iterator[Impediment]:
        """Yield the reasons why this node could acquire nothing, not even as the last resort."""
        for excluded in self._exclusions.of(system):
            if excluded.cause in INSURMOUNTABLE:
                yield Impediment(excluded.message, ALL_DATA, fails=True)
        hooks = self._hooks[system.name]
        if not (hooks["alive"].runnable and hooks["down"].runnable):
            yield Impediment(ExclusionCause.PROGRAM.message, ALL_DATA, fails=True)

    def _start_obstacles(self, system: System) -> Iterator[Impediment]:
        """Yield the past failures of `alive` that would recur.

        Every running system counts, because the change may move its data points to this one.
        """
        alive = self._hooks[system.name]["alive"]
        for running in self._with_failed_starts:
            if (obstacle := start_obstacle(running, system, alive)) is not None:
                yield obstacle

    def _run_times(self, system: System) -> dict[str, dict[str, float]]:
        """Return the known run times of a changed system's hooks, if a timeout limits them."""
        if not system.has_timed_hooks or self._is_unchanged(system):
            return {}
        return self._known_run_times.of(system, self._hooks.get(system.name, {}))

    @cached_property
    def _known_run_times(self) -> KnownRunTimes:
        return KnownRunTimes(self._running.values())

    def _is_unchanged(self, system: System) -> bool:
        return system == self._parts.config.systems.get(system.name)

    def _warnings(self, system: System) -> Iterator[str]:
        """Yield the new hazards of a system and, if it changes, of its role check."""
        yield from (text for name, text in self._findings.hazards if name == system.name)
        check = system.role_check
        if check is None or self._is_unchanged(system):
            return
        for twin in self._reconciler.roles.barred_twins(self._after, system.name):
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

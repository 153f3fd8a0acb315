"""Forecasts which health checks of a new configuration would fail on this host.

`forecast.py` calls `failing_checks`. The first of these sources that applies judges a check:

1. the running node's result, if the change leaves the test itself alone, the system is paused or
   stays, or the service of a plain TCP check has stopped reacting;
2. for a link check, the host's list of interfaces;
3. one probe, if there is a prober. Without one, the check is assumed to pass.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, cast

from twisted.internet import defer
from twisted.internet.defer import gatherResults, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.cluster.wire.forecast import CheckFailure
from flip.config import Check, Config, System
from flip.config.resources import system_origins
from flip.errors import CheckFailed, CheckTimedOut, NoReaction
from flip.monitoring.parts import NodeParts
from flip.node.reconfiguration.inspection import DOWN, MISSING
from flip.reconciler.checks.prober import Prober, by_probe
from flip.reconciler.checks.results import CheckResults
from flip.reconciler.checks.states.common import CheckOutcome
from flip.reconciler.checks.states.role import is_unanswered


class FailingCheck(NamedTuple):
    """How a health check would fail.

    :ivar silent: a role check would get no answer, as opposed to the answer "standby".
    :ivar timed_out: it fails only because of timeouts, to which `timeout_penalty` applies.
    """

    reason: str
    silent: bool = False
    timed_out: bool = False


def disqualifies(check: Check, failure: FailingCheck | None) -> bool:
    """Return whether a check fails, and makes the node ineligible instead of adding a penalty."""
    return failure is not None and check.demotion(timed_out=failure.timed_out) is None


async def failing_checks(
    parts: NodeParts,
    after: Config,
    links: Mapping[str, str | None] | None,
    prober: Prober | None,
    probe_limit: float,
) -> dict[tuple[str, Check], FailingCheck]:
    """Return the checks of this node's systems that would fail, by system name and check.

    :param links: the problem of each interface of the host, or None for one that has none. Without
        them, a link check is probed like any other.
    :param probe_limit: the seconds after which a probe counts as timed out.
    """
    failed: dict[tuple[str, Check], FailingCheck] = {}
    unknown = []
    origins = system_origins(parts.config.systems, after.systems)
    for name in after.me.systems:
        for check, result in _present_results(parts, after.systems[name], origins[name]):
            if result is not None and result.fit is not None:  # `fit` is None until a first result
                is_hung = result.outcome is CheckOutcome.HUNG  # see `silence_penalty`
                if _fails_now_or_soon(result) and not (is_hung or result.is_tolerated):
                    failed[name, check] = FailingCheck(
                        result.reason,
                        result.outcome is CheckOutcome.SILENT,
                        result.outcome is CheckOutcome.TIMED_OUT,
                    )
            elif check.kind == "link" and links is not None:
                problem = links.get(check.target, MISSING)
                if problem in (MISSING, DOWN):
                    failed[name, check] = FailingCheck(f"interface {check.target} {problem}")
            else:
                unknown.append((name, check))
    if prober is not None:
        failed |= await _probe_once(unknown, prober, parts.clock, probe_limit)
    return failed


def check_failures(
    parts: NodeParts,
    system: System,
    origins: Sequence[str],
    failed: Mapping[tuple[str, Check], FailingCheck],
) -> Iterator[CheckFailure]:
    """Yield the failing checks of a new system, for the reviewing node.

    :param origins: the running systems whose history it continues.
    """
    former = [
        (_result_key(parts.config.systems[origin], check), check, result)
        for origin in origins
        for check, result in parts.health.results(origin)
    ]
    former_keys = {key for key, _, _ in former}
    keys = {check: _result_key(system, check) for check in system.checks}
    # A check that stays and only demotes, or names the primary, says nothing about the new one.
    passes_now = bool(origins) and all(
        result.fit or (key in keys.values() and (check.penalty or check.role))
        for key, check, result in former
    )
    for check, key in keys.items():
        if (failure := failed.get((system.name, check))) is not None:
            yield CheckFailure(check.name, failure.reason, passes_now and key not in former_keys)


def silence_penalty(parts: NodeParts, system: System, origins: Sequence[str]) -> int:
    """Return the penalty for a silent service that this node would keep in a changed system."""
    targets = {check.target for check in system.checks if check.awaits_reaction}
    for origin in (system.name, *origins):
        results = parts.health.results(origin)
        if any(result.silence and check.target in targets for check, result in results):
            return parts.health.silence_penalty(origin)
    return 0


async def _probe_once(
    checks: list[tuple[str, Check]], prober: Prober, clock: IReactorTime, limit: float
) -> dict[tuple[str, Check], FailingCheck]:
    """Probe the checks of the named systems concurrently, and return those that fail."""
    failed: dict[tuple[str, Check], FailingCheck] = {}

    def note_failed_probe(failure: Failure, group: list[tuple[str, Check]]) -> None:
        if failure.check(NoReaction):
            return  # the new check has seen no reaction yet, so it would pass
        for name, check in group:
            failed[name, check] = _failed_probe(failure, check, limit)

    probes = []
    for group in by_probe(checks):
        name, check = group[0]
        probe = maybeDeferred(prober.probe, name, check.name)
        probe.addTimeout(limit, clock)
        probes.append(probe.addErrback(note_failed_probe, group))
    await gatherResults(probes, consumeErrors=True)
    return failed


def _fails_now_or_soon(result: CheckResults) -> bool:
    """Return whether a check fails, or passes only until `fall_after` has run out for its link."""
    return not result.fit or result.changes_at is not None


def _present_results(
    parts: NodeParts, system: System, origins: Sequence[str]
) -> Iterator[tuple[Check, CheckResults | None]]:
    """Yield each check of a new system, with the running node's results if they still apply.

    `flip pause` freezes the state of a check, even if the change replaces its test. A single probe
    cannot tell that a hung service has a full queue, as the running check can.

    :param origins: the running systems whose history it continues, such as its former name.
    """
    former = parts.config.systems.get(system.name)
    paused = any(origin in parts.reconciler.pauses for origin in origins)
    inherited = parts.health.inherited(system, origins)
    results = {
        _result_key(former, check): result for check, result in parts.health.results(system.name)
    }
    for check in system.checks:
        kept = inherited.get(check)
        is_frozen = paused and check.pausable
        if kept is not None and (
            is_frozen or kept.is_tolerated or kept.has_stopped_reacting(check)
        ):
            yield check, kept
        else:
            yield check, results.get(_result_key(system, check))


def _result_key(system: System | None, check: Check) -> object:
    """Return a key that is equal for two checks if they have the same result.

    Their schedule does not matter. A program also receives the system's config, so that does.
    """
    if system is None or check.kind != "run":
        return (check.unscheduled,)
    settings = sorted(map(repr, system.config.items()))  # as text, because values may be lists
    return check.unscheduled, *settings


def _failed_probe(failure: Failure, check: Check, limit: float) -> FailingCheck:
    """Describe a probe that has failed or exceeded `limit`; any other failure is raised again."""
    if failure.trap(CheckFailed, defer.TimeoutError) is defer.TimeoutError:
        return FailingCheck(f"no result within {limit:g} s", silent=True, timed_out=True)
    error = cast(CheckFailed, failure.value)
    timed_out = isinstance(error, CheckTimedOut)
    return FailingCheck(error.details, is_unanswered(check, error), timed_out)

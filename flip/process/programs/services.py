"""Calls for a data point that consists of a service and its VIPs.

The service starts before the VIPs come up, and stops after they are gone. Each call ends at its
first failure, so a service is never stopped under a VIP that could not be removed.
`flip.reconciler.per_system.vip_first` has the opposite order.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from twisted.internet.defer import Deferred

from flip.errors import HookFailed
from flip.process.programs.call import HookCall, HookResult

Run = Callable[[HookCall], Deferred[HookResult]]


class _Step(NamedTuple):
    run: Run
    call: HookCall


def run_with_service(call: HookCall, run_program: Run, run_provider: Run) -> Deferred[HookResult]:
    """Run a provider's call together with that of its service, if it has one.

    :returns: fires with the result, or fails with `HookFailed`.
    """
    if call.hook.service is None:
        return run_provider(call)
    service = _Step(run_program, call.of_service)
    provider = _Step(run_provider, call.without_service)
    if call.event == "down":
        return Deferred.fromCoroutine(_in_turn(provider, service))
    return Deferred.fromCoroutine(_in_turn(service, provider))


async def _in_turn(first: _Step, second: _Step) -> HookResult:
    earlier = await first.run(first.call)
    try:
        later = await second.run(second.call)
    except HookFailed as error:  # not clean, because the first step has had its effect
        raise HookFailed(
            error.details,
            killed=error.killed,
            refused=error.refused,
            after_service=second.call.hook.provided,
        ) from None
    return HookResult(earlier.duration + later.duration)

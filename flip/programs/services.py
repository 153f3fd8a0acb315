"""Calls for a data point that consists of a service and its VIPs.

The service starts before the VIPs come up, and stops after they are gone. Each call ends at its
first failure, so a service is never stopped under a VIP that could not be removed.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from flip.errors import HookFailed
from flip.programs.call import HookCall, HookResult

Run = Callable[[HookCall], Deferred[HookResult]]


def run_with_service(call: HookCall, run_program: Run, run_provider: Run) -> Deferred[HookResult]:
    """Run a provider's call together with that of its service, if it has one.

    :returns: fires with the result, or fails with `HookFailed`.
    """
    if call.hook.service is None:
        return run_provider(call)
    steps = [(run_program, call.of_service), (run_provider, call.without_service)]
    return Deferred.fromCoroutine(_in_turn(*(steps[::-1] if call.event == "down" else steps)))


async def _in_turn(first: tuple[Run, HookCall], second: tuple[Run, HookCall]) -> HookResult:
    earlier = await first[0](first[1])
    try:
        later = await second[0](second[1])
    except HookFailed as error:  # not clean, because the first step has had its effect
        raise HookFailed(
            error.details,
            killed=error.killed,
            refused=error.refused,
            after_service=second[1].hook.provided,
        ) from None
    return HookResult(earlier.duration + later.duration)

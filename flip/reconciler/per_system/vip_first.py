"""The order of a system with `vip_first`: its service starts and stops while the VIPs are present.

A start adds the VIPs, which first arms a fence, and then starts the service. It succeeds only if
the VIPs were present throughout, and removes them otherwise. A service that may be running without
its VIPs is restarted. Their absence is the only record of that, so it also survives a crash.

That restart must not need what a release has just failed to do, or an operator could not take the
release back. So it spares mounts, which stay busy for as long as any process uses them.

Only a planned stop (`flip.reconciler.per_system.planned_stops`) removes the VIPs last. Every other
release has the default order (`flip.process.programs.services`), so the journal need not know of
the setting.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

from twisted.internet.defer import CancelledError, Deferred

from flip.cluster.wire.claims import Phase
from flip.errors import HookFailed
from flip.process.programs.call import CONTINUITY, HookCall, HookResult
from flip.process.programs.runner import Runner
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_state import Activity
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.attempts import StartService, VipsLost, attempt, restarting

MOUNT_TYPES = (".mount", ".automount")

_Result = HookResult | HookFailed


@dataclass
class VipFirst:
    """Runs `alive` and `down` for the data points of one system, in the order above.

    :param runner: runs the system's hooks; in an exclusive system, through its guard.
    :param provider: checks and removes VIPs. It bypasses the guard, which would take their removal
        for the end of the whole release.
    :param is_planned: returns whether a release of a data point would be a planned one now.
    :param ends_start: returns whether a starting data point must give up its VIPs.
    :param _under_vips: the data points whose service is starting or stopping under its VIPs.
    """

    table: ResourceTable
    runner: Runner
    provider: Runner
    is_planned: Callable[[str], bool]
    ends_start: Callable[[str, Holding], bool]
    _under_vips: dict[str, Holding] = field(default_factory=dict)

    def applies(self, call: HookCall) -> bool:
        """Return whether a call has both VIPs and a service, and the setting is on."""
        return self.table.system.vip_first and call.hook.service is not None

    def review(self) -> None:
        """Remove the VIPs that must no longer wait for their service; call this in every pass."""
        for datum, holding in list(self._under_vips.items()):
            if self.is_planned(datum):
                continue
            if holding.hook.activity is Activity.DOWN or self.ends_start(datum, holding):
                self.withdraw(datum, holding)

    def stop(self) -> None:
        """Remove the VIPs under hooks that the daemon will not wait for."""
        for datum, holding in list(self._under_vips.items()):
            self.withdraw(datum, holding)

    def withdraw(self, datum: str, holding: Holding) -> None:
        """Remove the VIPs now. A running hook repeats that when it ends, and reports a failure."""
        was_waiting = self._under_vips.pop(datum, None) is not None
        if was_waiting or self.applies(self.table.down(datum, holding)):
            self._remove_vips(datum, holding)

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a `down` as a `Runner` does; the VIPs go last if it is a planned stop."""
        holding = self.table.holdings[call.datum]
        was_intact = holding.service.intact
        holding.service.begin_stop()
        if was_intact and self.applies(call) and self.is_planned(call.datum):
            return Deferred.fromCoroutine(self._stop(call, holding))
        return self.runner.run(call)

    async def _stop(self, call: HookCall, holding: Holding) -> HookResult:
        self._under_vips[call.datum] = holding
        stopped = await attempt(self.runner, call.partial_stop)
        self._under_vips.pop(call.datum, None)
        if isinstance(stopped, HookFailed):
            await self._remove_vips(call.datum, holding)
            raise stopped
        removed = await self.runner.run(call.without_service)  # this also disarms a fence
        return HookResult(stopped.duration + removed.duration)

    async def start(
        self, call: HookCall, holding: Holding, start_service: StartService, *, may_run: bool
    ) -> _Result:
        """Run an `alive` that starts or repairs a service.

        :param may_run: whether an earlier hook may have started the service.
        :raises CancelledError: the data point needs a new decision.
        """
        # A boot, a package upgrade or an operator may have started the service too.
        stops_strays = bool(call.hook.units) or self.table.system.remove_on_start
        in_doubt = not holding.service.intact and (may_run or stops_strays)
        if in_doubt and await self._check(call, "check") is not None:
            if not call.hook.units:
                return await self._stop_for_restart(call.datum, holding)
            spared = _count_spared(call.hook.units, holding)
            call = call._replace(hook=restarting(call.hook, spared))
        # If a change of `alive` is the only reason to run it, its failure must cause no outage.
        is_serving = holding.phase is Phase.HELD and not holding.verification.missing
        holding.service.begin_start(fresh=holding.evidence.fresh)
        try:
            result = await self._start(call, holding, start_service)
        except CancelledError:
            await self._remove_vips(call.datum, holding)
            raise
        if isinstance(result, HookResult):
            return result
        if not is_serving or await self._check(call, CONTINUITY) is not None:
            await self._remove_vips(call.datum, holding)
        return HookFailed(result.details, killed=result.killed, refused=result.refused)

    async def _stop_for_restart(self, datum: str, holding: Holding) -> HookFailed:
        """Stop a service that has hooks, and return the failure.

        If a release is being taken back, its `down` may well fail again. `alive` then runs anyway,
        as it does without `vip_first`.

        :raises CancelledError: `alive` may run, but the stop may have outlasted that decision.
        """
        stopped = await attempt(self.runner, self.table.down(datum, holding).partial_stop)
        if isinstance(stopped, HookFailed) and not holding.service.half_stopped:
            return HookFailed(f"cannot stop the service for a restart: {stopped.details}")
        holding.service.stopped()
        raise CancelledError()

    async def _start(
        self, call: HookCall, holding: Holding, start_service: StartService
    ) -> _Result:
        added = await attempt(self.runner, call.without_service)
        if isinstance(added, HookFailed):
            return added
        if (unusable := await self._check_continuity(call)) is not None:
            return unusable
        if self.ends_start(call.datum, holding):
            raise VipsLost()
        self._under_vips[call.datum] = holding
        try:
            started = await start_service(call.of_service)
        finally:
            is_withdrawn = self._under_vips.pop(call.datum, None) is None
        if is_withdrawn:
            raise VipsLost()
        interruption = await self._check_continuity(call)
        if isinstance(started, HookFailed):
            return started
        return interruption or HookResult(added.duration + started.duration)

    async def _check_continuity(self, call: HookCall) -> HookFailed | None:
        """Return a failure unless the VIPs have been usable ever since they were added.

        :raises VipsLost: they have expired, and no lease keeps peers from taking them.
        """
        failure = await self._check(call, CONTINUITY)
        if failure is not None and failure.refused and not self.table.system.exclusive:
            raise VipsLost()
        return failure

    async def _check(self, call: HookCall, event: str) -> HookFailed | None:
        result = await attempt(self.provider, call.without_service._replace(event=event))
        return result if isinstance(result, HookFailed) else None

    def _remove_vips(self, datum: str, holding: Holding) -> Deferred[_Result]:
        return attempt(self.provider, self.table.down(datum, holding).without_service)


def _count_spared(units: Sequence[str], holding: Holding) -> int:
    """Return how many units at the beginning need no restart, although the VIPs were absent."""
    if holding.evidence.fresh or holding.service.first_start:
        return 0  # a mount that flip has not started may have missed the last owner's writes
    if holding.service.half_stopped:
        # What lies below a mount, such as a volume, cannot stop before it.
        mounts = (count for count, unit in enumerate(units, start=1) if _is_mount(unit))
        return max(mounts, default=0)
    return len(list(takewhile(_is_mount, units)))


def _is_mount(unit: str) -> bool:
    return unit.endswith(MOUNT_TYPES)

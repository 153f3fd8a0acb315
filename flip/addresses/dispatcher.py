"""Routes each hook call to a process, a check or the address provider."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from twisted.internet.defer import Deferred, succeed
from twisted.python.failure import Failure

from flip.config.values import VERIFY_NAME
from flip.errors import CheckFailed, HookFailed
from flip.process.programs.call import PROBE, HookCall, HookResult, no_executable
from flip.process.programs.runner import HookProcesses, Provider
from flip.process.programs.services import run_with_service
lazy from flip.addresses.assignment.provider import Results


class _Prober(Protocol):
    def probe(self, system: str, name: str) -> Deferred[None]: ...


def _probe_failed(failure: Failure) -> HookResult:
    """Raise a failed check as a failed hook, and any other error as it is."""
    error = failure.value
    if isinstance(error, CheckFailed):
        raise HookFailed(error.details)
    failure.raiseException()


class HookDispatcher:
    """A `flip.process.programs.runner.HookProcesses` that routes provider calls to a provider.

    :ivar provider: None while no system of this node needs one.
    :param prober: returns the object that runs `verify` in the form of a TCP or HTTP check.
    """

    def __init__(
        self,
        processes: HookProcesses,
        provider: Provider | None = None,
        prober: Callable[[], _Prober] | None = None,
    ) -> None:
        self._prober = prober
        self.provider = provider
        self._processes = processes

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a call with the provider or as a process; fail with `HookFailed`."""
        if call.hook is PROBE and self._prober is not None:
            probe = self._prober().probe(call.system, VERIFY_NAME)
            return probe.addCallbacks(lambda _: HookResult(duration=0.0), _probe_failed)
        if call.hook.provided and self.provider is not None:
            return run_with_service(call, self._processes.run, self.provider.run)
        return self._processes.run(call)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """Run several calls with the provider."""
        if self.provider is None:
            return succeed([HookFailed(no_executable(call), clean=True) for call in calls])
        return self.provider.run_all(calls)

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Return the provider's data points that may be missing."""
        return list(data) if self.provider is None else self.provider.doubtful(system, data)

    def has_expired(self, system: str, datum: str) -> bool:
        """Return whether a held data point of the provider has expired unnoticed."""
        return self.provider is not None and self.provider.has_expired(system, datum)

    def end_former(self) -> None:
        """Kill the hook processes that a previous run left behind."""
        self._processes.end_former()

    def end_all(self) -> Deferred[None]:
        """Terminate running hook processes; the provider starts none."""
        return self._processes.end_all()

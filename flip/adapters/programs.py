"""The released ways to watch a process and to describe a hook failure.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from twisted.internet.error import ProcessDone, ProcessExitedAlready, ProcessTerminated
from twisted.internet.protocol import ProcessProtocol
from twisted.logger import Logger
from twisted.python.failure import Failure

from flip.errors import HookFailed
from flip.programs.child import Child

_log = Logger()


def trouble(failure: Failure) -> str:
    """Return why a hook failed; log the failure if the hook could not be run at all."""
    if isinstance(failure.value, HookFailed):
        return failure.value.details
    _log.failure("a hook could not be run", failure)
    return failure.getErrorMessage()


def watch(self: Child, protocol: ProcessProtocol) -> None:
    """Report the output and the exit of a process to a protocol."""

    def ended(code: int | None) -> None:
        reason = Failure(_reason(code))
        protocol.processExited(reason)
        protocol.processEnded(reason)

    self.watch(protocol.childDataReceived, ended)


def _reason(code: int | None) -> Exception:
    if code is None:
        return ProcessExitedAlready()
    if code == 0:
        return ProcessDone(0)
    return ProcessTerminated(exitCode=code) if code > 0 else ProcessTerminated(signal=-code)

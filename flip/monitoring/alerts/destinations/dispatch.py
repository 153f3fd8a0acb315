"""Starts the courier for each attempt; see `flip.monitoring.alerts.destinations.courier`."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.error import ProcessExitedAlready
from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure

from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.courier.job import Job, JobOutcome

ARGUMENTS = ("-P", "-m", "flip.monitoring.alerts.destinations.courier")
MOST_PROCESSES = 4  # of one destination; on a disk that hangs, even killed ones may remain
# A working directory makes Twisted fork. With posix_spawn, the node would stand still until
# the kernel has read the interpreter from the disk.
DIRECTORY = os.path.dirname(os.devnull)


class Dispatcher:
    """Runs the couriers of one destination, and never waits for the disk.

    :param reactor: provides IReactorProcess.
    """

    def __init__(self, reactor: Any, environ: Mapping[str, str]) -> None:
        self._reactor = reactor
        self._environ = dict(environ)
        self._couriers: list[_Courier] = []

    async def run(self, job: Job) -> JobOutcome:
        """Do a job. A cancellation kills its process.

        :raises DeliveryFailed: the courier has not started, or has ended without an outcome.
        """
        self._couriers = [courier for courier in self._couriers if not courier.has_ended]
        if len(self._couriers) >= MOST_PROCESSES:
            raise DeliveryFailed("the processes of earlier attempts hang; check this host's disk")
        courier = _Courier(msgspec.json.encode(job))
        argv = (sys.executable, *ARGUMENTS)
        try:
            self._reactor.spawnProcess(courier, argv[0], argv, self._environ, DIRECTORY)
        except OSError as error:
            raise DeliveryFailed(f"cannot start a process: {error.strerror}") from None
        self._couriers.append(courier)
        return await courier.outcome


class _Courier(ProcessProtocol):
    transport: Any

    def __init__(self, job: bytes) -> None:
        self.outcome: Deferred[JobOutcome] = Deferred(self._kill)
        self.has_ended = False
        self._job = job
        self._output = b""
        self._errors = b""  # the end of what Python prints if it cannot load the courier

    def connectionMade(self) -> None:
        self.transport.write(self._job)
        self.transport.closeStdin()

    def outReceived(self, data: bytes) -> None:
        self._output += data

    def errReceived(self, data: bytes) -> None:
        self._errors = (self._errors + data)[-1000:]

    def processEnded(self, reason: Failure) -> None:
        self.has_ended = True
        if self.outcome.called:
            return
        try:
            outcome = msgspec.json.decode(self._output, type=JobOutcome)
        except msgspec.DecodeError:
            last_line = self._errors.decode(errors="replace").strip().rpartition("\n")[2]
            problem = last_line or reason.getErrorMessage()
            self.outcome.errback(DeliveryFailed(f"the process that delivers failed: {problem}"))
        else:
            self.outcome.callback(outcome)

    def _kill(self, _: object) -> None:
        with suppress(ProcessExitedAlready):
            self.transport.signalProcess("KILL")

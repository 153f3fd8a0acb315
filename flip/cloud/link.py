"""The daemon's end of the pipes to a worker, which it starts again when it is needed."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from itertools import count
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ProcessExitedAlready
from twisted.internet.protocol import ProcessProtocol
from twisted.python.failure import Failure

from flip.base.timers import Timers
from flip.cloud.worker.messages import Access, CloudReply, CloudRequest, Verb, line_of
from flip.cloud.worker.program import kill_programs

ARGUMENTS = ("-P", "-m", "flip.cloud.worker")
MOST_CALLS = 6  # that one request makes in a row, each of which may take the whole timeout
RESPAWN = 1.0  # seconds until an ended worker is replaced, unless a call needs one earlier
# A working directory makes Twisted fork. With posix_spawn, the node would wait for the disk.
DIRECTORY = os.path.dirname(os.devnull)


class WorkerLink:
    """A `flip.cloud.access.CloudLink` to a process.

    :param reactor: provides IReactorProcess and IReactorTime.
    """

    def __init__(self, reactor: Any, environ: Mapping[str, str], access: Access) -> None:
        self._reactor = reactor
        self._environ = dict(environ)
        self._access = access
        self._worker: _Worker | None = None
        self._ids = count(1)
        self._waiting: dict[int, Deferred[CloudReply]] = {}
        self._timers = Timers(reactor)

    def call(self, verb: Verb, address: str = "") -> Deferred[CloudReply]:
        """See `CloudLink.call`."""
        id = next(self._ids)
        reply = self._waiting[id] = Deferred(lambda _: self._withdraw(id))
        try:
            worker = self._worker or self._start()
        except OSError as error:
            self._timers.start(0, self._fail_all, f"cannot start a process: {error.strerror}")
        else:
            worker.send(CloudRequest(id, verb, address))
            self._timers.start(MOST_CALLS * self._access.timeout, self._give_up, id)
        return reply

    def close(self) -> None:
        """See `CloudLink.close`."""
        self._timers.stop()
        self._waiting.clear()
        self._end_worker()

    def _start(self) -> _Worker:
        worker = _Worker(self._replied, self._ended)
        argv = (sys.executable, *ARGUMENTS)
        self._reactor.spawnProcess(worker, argv[0], argv, self._environ, DIRECTORY)
        worker.send(self._access)
        self._worker = worker
        return worker

    def _withdraw(self, id: int) -> None:
        self._waiting.pop(id, None)
        self._timers.cancel(self._give_up, id)
        if self._worker is not None:
            self._worker.send(CloudRequest(id, "cancel"))

    def _replied(self, reply: CloudReply) -> None:
        self._timers.cancel(self._give_up, reply.id)
        if (waiting := self._waiting.pop(reply.id, None)) is not None:
            waiting.callback(reply)

    def _give_up(self, id: int) -> None:
        self._end_worker()
        self._fail_all("the process that calls it did not answer, and was replaced")

    def _ended(self, worker: _Worker, reason: str) -> None:
        if worker is not self._worker:
            return
        self._worker = None
        if not self._waiting:  # otherwise the retry starts one
            self._timers.start(RESPAWN, self._warm_up)
        self._fail_all(f"the process that calls it has ended ({reason})")

    def _warm_up(self) -> None:
        if self._worker is None:
            self.call("read")

    def _fail_all(self, error: str) -> None:
        for id in list(self._waiting):
            self._replied(CloudReply(id, error))

    def _end_worker(self) -> None:
        worker, self._worker = self._worker, None
        if worker is not None:
            if self._access.api is None:
                kill_programs(worker.transport.pid)
            with suppress(ProcessExitedAlready):
                worker.transport.signalProcess("KILL")


class _Worker(ProcessProtocol):
    """Its standard error is dropped, because an SDK may log its credentials there."""

    transport: Any

    def __init__(
        self, replied: Callable[[CloudReply], None], ended: Callable[[_Worker, str], None]
    ) -> None:
        self._replied = replied
        self._ended = ended
        self._output = b""

    def send(self, message: Access | CloudRequest) -> None:
        self.transport.write(line_of(message))

    def outReceived(self, data: bytes) -> None:
        *lines, self._output = (self._output + data).split(b"\n")
        for line in lines:
            self._replied(CloudReply(**json.loads(line)))

    def processExited(self, reason: Failure) -> None:
        end: Any = reason.value
        self._ended(self, f"signal {end.signal}" if end.signal else f"exit status {end.exitCode}")

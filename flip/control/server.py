"""The server side of the control socket, a UNIX socket.

A connection carries one request and one response, each a JSON object on a single line:

    {"command": "status"}              {"ok": true, "result": {...}}
    {"command": "statsu"}              {"ok": false, "error": "..."}

A change of configuration may be postponed for as long as its client stays connected. If the request
has `"progress": true`, lines like `{"progress": "..."}` then precede the response. A restart
reports its waits in the same way, but continues without its client.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, fail, maybeDeferred, succeed
from twisted.internet.interfaces import IAddress, IReactorTime
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.protocols.basic import LineOnlyReceiver
from twisted.protocols.policies import TimeoutMixin
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.control.listener import BoundSocket, ControlPort, bind
from flip.control.postponement import Postponement
from flip.control.repair import SocketRepair
from flip.control.socket_discovery import create_link, remove_link
from flip.errors import BadRequest, CannotListen, FlipError

Command = Callable[[Mapping[str, Any]], Any]
InThread = Callable[..., Deferred[Any]]

CLIENT_TIMEOUT = 10.0  # seconds for a client to send its request, and again to read the response
MAX_CONNECTIONS = 64
CHECK_INTERVAL = 5.0  # seconds between checks that the socket and its link still exist

_log = Logger()


class ControlProtocol(LineOnlyReceiver, TimeoutMixin):
    """The server side of one connection: one request and its response."""

    delimiter = b"\n"
    MAX_LENGTH = 20 * 1024 * 1024  # bytes per request, which may hold a whole configuration

    factory: ControlFactory
    transport: Any  # mypy cannot check zope interfaces here

    def __init__(self) -> None:
        self._has_request = False
        self._postponement: Postponement | None = None

    def callLater(self, period: float, func: Callable[[], None]) -> Any:
        """Schedule the timeouts of `TimeoutMixin` on the factory's clock."""
        return self.factory.clock.callLater(period, func)

    def connectionMade(self) -> None:
        self.factory.connections.add(self)
        self.setTimeout(CLIENT_TIMEOUT)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self.factory.connections.discard(self)
        self.setTimeout(None)
        if self._postponement is not None:
            self._postponement.stop()
            self._postponement = None  # it refers to this object, and to a request of any size

    def timeoutConnection(self) -> None:
        self.transport.abortConnection()

    def lineReceived(self, line: bytes) -> None:
        if self._has_request:
            return
        self._has_request = True
        self.setTimeout(None)  # commands have no time limit
        self._postponement = Postponement(self.factory.clock, partial(self._report, line))
        answer = self._postponement.run(partial(self.factory.run, line))
        answer.addCallback(lambda result: {"ok": True, "result": result})
        self._answer(answer)

    def lineLengthExceeded(self, line: bytes) -> None:
        if self._has_request:
            self.transport.abortConnection()
            return
        self._has_request = True
        error = BadRequest(f"The size limit is {self.MAX_LENGTH} bytes.")
        self._answer(fail(error))

    def _report(self, request: bytes, text: str) -> None:
        if json.loads(request).get("progress") is True:  # other clients expect a single line
            self.sendLine(_encode({"progress": text}))

    def _answer(self, answer: Deferred[dict[str, Any]]) -> None:
        answer.addCallback(_encode).addErrback(_error_response).addCallback(self._send)

    def _send(self, line: bytes) -> None:
        if self in self.factory.connections:  # the client may have gone during the command
            self.setTimeout(CLIENT_TIMEOUT)
            self.sendLine(line)
            self.transport.loseConnection()


def _encode(answer: dict[str, Any]) -> bytes:
    return json.dumps(answer, allow_nan=False).encode()


def _error_response(failure: Failure) -> bytes:
    if failure.check(FlipError):
        return _encode({"ok": False, "error": str(failure.value)})
    _log.failure("a control command failed", failure)
    return _encode({"ok": False, "error": "internal error; see the node's log"})


class ControlFactory(Factory):
    """A factory that dispatches requests to commands.

    A command receives the request without its `command` field, and returns a JSON-serializable
    value or a Deferred of one. A `FlipError` is sent to the client as the error response; any other
    exception is a bug and is logged.
    """

    noisy = False

    def __init__(self, commands: Mapping[str, Command], clock: IReactorTime) -> None:
        self.clock = clock
        self.connections: set[ControlProtocol] = set()
        self._commands = commands

    def buildProtocol(self, addr: IAddress | None) -> Protocol | None:
        if len(self.connections) >= MAX_CONNECTIONS:
            return None
        connection = ControlProtocol()
        connection.factory = self
        return connection

    def run(self, line: bytes) -> Any:
        """Run the command in a request line and return its result.

        :raises BadRequest: the request is malformed or names no known command.
        """
        try:
            request = json.loads(line)
        except (ValueError, RecursionError) as error:
            raise BadRequest(f"Invalid JSON: {error}") from error
        if not isinstance(request, dict):
            raise BadRequest('Expected an object like {"command": "status"}.')
        name = request.pop("command", None)
        if not isinstance(name, str) or name not in self._commands:
            valid = ", ".join(sorted(self._commands))
            raise BadRequest(f"Unknown command {name!r}. Valid commands: {valid}")
        return self._commands[name](request)


class ControlService(Service):
    """A service that listens on the control socket, accessible only to the node's user."""

    def __init__(
        self,
        reactor: Any,
        path: Path,
        commands: Mapping[str, Command],
        directory: Path | None = None,
        in_thread: InThread | None = None,
    ) -> None:
        """Create the service.

        :param reactor: an `IReactorFDSet` and `IReactorTime`.
        :param path: the socket's path; its directory is created if missing.
        :param directory: the runtime directory in which to make the socket discoverable.
        :param in_thread: runs a function in a thread. With it, deleted files are recreated.
        """
        self._reactor = reactor
        self._path = path
        self._directory = directory
        self._factory = ControlFactory(commands, reactor)
        self._port: ControlPort | None = None
        self._in_thread = in_thread
        self._timers = Timers(reactor)
        self._repair: SocketRepair | None = None
        self._logged_error: str | None = None  # why the socket could not be recreated

    def startService(self) -> None:
        """Start listening.

        :raises CannotListen: the socket is in use or cannot be created.
        """
        self._port = self._listen(bind(self._path))
        self._create_link(self._path)
        self._repair = SocketRepair(self._path, self._directory)
        self._schedule_check()
        super().startService()

    def _create_link(self, path: Path) -> None:
        """Let commands discover the socket; a failure only makes them need an option."""
        if self._directory is None:
            return
        try:
            create_link(self._directory, path)
        except OSError as error:
            _log.info("flip status needs -c or --socket to find this node: {error}", error=error)

    def _listen(self, bound: BoundSocket) -> ControlPort:
        port = ControlPort(bound, self._factory, self._reactor)
        port.startListening()
        return port

    def _start_check(self, in_thread: InThread) -> None:
        """Check the files; the next check waits for this one, because a frozen disk blocks it."""
        checking = Deferred.fromCoroutine(self._check(in_thread)).addErrback(self._check_failed)
        checking.addCallback(lambda _: self._schedule_check())

    def _schedule_check(self) -> None:
        if self._in_thread is not None and self._port is not None:
            self._timers.start(CHECK_INTERVAL, self._start_check, self._in_thread)

    async def _check(self, in_thread: InThread) -> None:
        """Recreate the socket and its link if they were deleted."""
        port = self._port
        repair = self._repair
        if port is None or repair is None or not await in_thread(repair.is_needed, port.bound):
            return
        bound = await in_thread(repair.rebind, port.bound) if port is self._port else None
        if port is not self._port:  # the service has stopped or moved meanwhile
            if bound is not None:
                with bound.listening:
                    await in_thread(bound.unlink)
            return
        if bound is not None:
            self._port = self._listen(bound)
            port.abandon()
            self._logged_error = None
            _log.warn("control socket {path} was removed; recreated it", path=self._path)
        await in_thread(repair.register)

    def _check_failed(self, failure: Failure) -> None:
        error = failure.getErrorMessage()
        if error == self._logged_error:
            return
        self._logged_error = error
        if failure.check(CannotListen, OSError):
            _log.warn(
                "control socket {path} was removed, and commands cannot reach this node until it"
                " can be recreated: {error}",
                path=self._path,
                error=error,
            )
        else:
            _log.failure("unexpected error while checking the control socket", failure)

    def written_by_moving(self, path: Path) -> list[Path]:
        """Return the directories that `moving` to a path would change.

        The daemon first waits until none of them is frozen, because `moving` would block on it.
        """
        if path == self._path:
            return []
        directories = [self._path.parent, path.parent]
        if self._directory is not None:
            directories.append(self._directory)
        return directories

    @contextmanager
    def moving(self, path: Path) -> Iterator[None]:
        """Listen on both paths in the block, then only on the new one; connections stay open.

        :raises CannotListen: the new path cannot be used; nothing has changed.
        """
        if path == self._path:
            yield
            return
        port = self._listen(bind(path))
        try:
            yield
        except BaseException:
            port.stopListening()
            raise
        self._remove_link()
        former = self._port
        self._port = port
        self._path = path
        self._create_link(path)
        self._repair = SocketRepair(path, self._directory)
        if former is not None:
            former.stopListening()

    def stopService(self) -> Deferred[None]:
        super().stopService()
        self._timers.clear()
        for connection in list(self._factory.connections):
            connection.transport.loseConnection()
        self._remove_link()
        if self._port is None:
            return succeed(None)
        port = self._port
        self._port = None
        return maybeDeferred(port.stopListening)

    def _remove_link(self) -> None:
        if self._directory is not None:
            remove_link(self._directory, self._path)

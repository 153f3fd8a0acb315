"""The demo cluster: three ``twistd -n flip`` processes connected through relays."""

from __future__ import annotations

import os
import signal
import site
import socket
import sys
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred, FirstError, gatherResults
from twisted.internet.error import ProcessDone, ProcessExitedAlready, ProcessTerminated
from twisted.internet.protocol import ProcessProtocol
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure

import flip
from flip.cli.demo.relay import HOST, Relay
from flip.cli.demo.scenario import IDS, Observation
from flip.cli.demo.workspace import Workspace
from flip.control.client import request
from flip.control.socket_discovery import VARIABLE
from flip.errors import CannotListen, ControlUnavailable, DemoFailed

START_LIMIT = 60.0  # seconds from process start to the first response, on a busy host
STOP_LIMIT = 10.0  # seconds from SIGTERM to exit; the demo's hooks take milliseconds
ANSWER_LIMIT = 10.0  # seconds per status request
PORT_TRIES = 5
POLL = 0.05  # seconds


class NodeProcess(ProcessProtocol):
    """One run of a node's process.

    :ivar began: start time, in wall-clock nanoseconds.
    :ivar ended: fires when the process has exited; never fails.
    :ivar end: a description of how the process exited; empty while it runs.
    :ivar expected: whether the demo has stopped the process or is about to.
    :ivar clean: whether the process exited with status 0, or by SIGTERM after a shutdown.
    """

    transport: Any

    def __init__(self) -> None:
        self.began = time.time_ns()
        self.ended: Deferred[None] = Deferred()
        self.end = ""
        self.expected = False
        self.clean = False

    def processExited(self, reason: Failure) -> None:
        ended = reason.value
        if isinstance(ended, ProcessTerminated) and ended.signal is not None:
            self.end = f"killed by {signal.Signals(ended.signal).name}"
            # After a clean shutdown, twistd re-raises the signal that requested it.
            self.clean = ended.signal == signal.SIGTERM
        else:
            self.end = f"exit status {getattr(ended, 'exitCode', '?')}"
            self.clean = isinstance(ended, ProcessDone)
        self.ended.callback(None)

    def send(self, number: signal.Signals) -> None:
        """Send a signal, unless the process has already exited."""
        with suppress(ProcessExitedAlready):
            self.transport.signalProcess(number)


class Cluster:
    """The demo's nodes and the links between them.

    :param reactor: provides processes, threads, UDP, TCP and time.
    :ivar links: the relay for each pair of sender and receiver.
    :ivar deaths: the times at which each node was killed, in wall-clock nanoseconds.
    """

    def __init__(self, reactor: Any, workspace: Workspace) -> None:
        self.workspace = workspace
        self.deaths: dict[str, list[int]] = {id: [] for id in IDS}
        self.links = {
            (sender, receiver): Relay(reactor)
            for sender in IDS
            for receiver in IDS
            if sender != receiver
        }
        self._reactor = reactor
        self._ports: dict[str, int] = {}
        self._nodes: dict[str, NodeProcess] = {}

    def open(self) -> None:
        """Open the links."""
        for link in self.links.values():
            link.listen()

    def began(self, id: str) -> int:
        """Return the node's latest start time, in wall-clock nanoseconds."""
        return self._nodes[id].began

    async def start(self, ids: Iterable[str]) -> None:
        """Start nodes and wait until all of them respond.

        :raises DemoFailed: a node exited or did not respond in time.
        """
        await gatherResults(
            [Deferred.fromCoroutine(self._start(id)) for id in ids], consumeErrors=True
        ).addErrback(_first_error)

    def kill(self, id: str) -> None:
        """Kill a node with SIGKILL, so that it cannot clean up or notify its peers."""
        node = self._nodes[id]
        node.expected = True
        self.deaths[id].append(time.time_ns())
        node.send(signal.SIGKILL)

    async def stop(self, id: str) -> float:
        """Stop a node with SIGTERM and return the seconds that it took to exit.

        :raises DemoFailed: the node exceeded `STOP_LIMIT` or did not exit cleanly.
        """
        node = self._nodes[id]
        node.expected = True
        began = self._reactor.seconds()
        node.send(signal.SIGTERM)
        kill_timer = self._reactor.callLater(STOP_LIMIT, node.send, signal.SIGKILL)
        try:
            await _shared(node.ended)
            late = not kill_timer.active()
        finally:
            if kill_timer.active():
                kill_timer.cancel()
        if late:
            raise DemoFailed(f"{id} did not exit within {STOP_LIMIT:.0f} s of SIGTERM.")
        if not node.clean:
            raise DemoFailed(f"{id} did not stop cleanly: {node.end}.")
        return float(self._reactor.seconds() - began)

    def partition(self) -> None:
        """Partition every node from all others."""
        for link in self.links.values():
            link.partition()

    def heal(self) -> None:
        """Restore all links."""
        for link in self.links.values():
            link.heal()

    async def observe(self) -> Observation:
        """Collect the status of every node and the files that its hooks created.

        :raises DemoFailed: a node exited unexpectedly.
        """
        for id, node in self._nodes.items():
            if node.end and not node.expected:
                raise DemoFailed(f"{id} exited unexpectedly ({node.end}).")
        requests = gatherResults([self._ask(id) for id in IDS], consumeErrors=True)
        answers = await requests.addErrback(_first_error)
        files = {id: self.workspace.files(id) for id in IDS}
        return Observation(dict(zip(IDS, answers, strict=True)), files)

    async def close(self) -> None:
        """Kill the remaining processes and close the links."""
        running = [node for node in self._nodes.values() if not node.end]
        for node in running:
            node.expected = True
            node.send(signal.SIGKILL)
        await gatherResults([_shared(node.ended) for node in running])
        await gatherResults([link.close() for link in self.links.values()])

    async def _start(self, id: str) -> None:
        """Start a node and wait until it responds; try again if its port was taken."""
        for _ in range(PORT_TRIES):
            log_offset = self._log_size(id)
            self._choose_port(id)
            node = self._nodes[id] = self._spawn(id)
            node.expected = True  # until the node responds, this method handles its exit
            deadline = self._reactor.seconds() + START_LIMIT
            while not node.end and self._reactor.seconds() < deadline:
                if await self._ask(id) is not None:
                    node.expected = False
                    return
                await deferLater(self._reactor, POLL)
            if not node.end:
                raise DemoFailed(f"{id} did not answer within {START_LIMIT:.0f} s of its start.")
            # Another program may have taken the port since it was chosen.
            if not self._could_not_listen(id, log_offset):
                break
        raise DemoFailed(f"{id} did not start ({node.end}).")

    def _choose_port(self, id: str) -> None:
        """Assign the node a port, reusing its previous one if that is still free."""
        port = self._ports[id] = _free_port(self._ports.get(id, 0))
        for (_, receiver), link in self.links.items():
            if receiver == id:
                link.destination = port
        relay_ports = {peer: self.links[id, peer].port for peer in IDS if peer != id}
        self.workspace.configure(id, {id: port, **relay_ports})

    def _spawn(self, id: str) -> NodeProcess:
        node = NodeProcess()
        directory = self.workspace.root / id
        # `supervised` is twistd, but exits when its standard input closes. That is a pipe from this
        # process, which is never written, so no node outlives the demo.
        # -P: do not import modules from the user's working directory.
        arguments = ["-P", "-m", "flip.cli.demo.supervised"]
        arguments += ["-n", "--pidfile=", f"--rundir={directory}"]
        arguments += ["flip", "-c", str(directory / "flip.json"), "--id", id]
        log = os.open(self.workspace.log(id), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        try:
            self._reactor.spawnProcess(
                node,
                sys.executable,
                [sys.executable, *arguments],
                env=environment(os.environ),
                childFDs={0: "w", 1: log, 2: log},
            )
        finally:
            os.close(log)
        return node

    def _ask(self, id: str) -> Deferred[dict[str, Any] | None]:
        """Request a node's status; the result is None if the node does not respond."""
        node = self._nodes.get(id)
        answer: Deferred[dict[str, Any] | None] = deferToThreadPool(
            self._reactor,
            self._reactor.getThreadPool(),
            _status,
            self.workspace.control(id) if node is not None and not node.end else None,
        )
        return answer

    def _log_size(self, id: str) -> int:
        try:
            return self.workspace.log(id).stat().st_size
        except FileNotFoundError:
            return 0

    def _could_not_listen(self, id: str, since: int) -> bool:
        """Return whether the node's log reports `CannotListen` after the byte offset `since`."""
        logged = self.workspace.log(id).read_bytes()[since:].decode(errors="replace")
        # The message of each of flip's errors includes the docstring of its class.
        return (CannotListen.__doc__ or "").strip() in logged


def environment(outer: Mapping[str, str]) -> dict[str, str]:
    """Return the environment in which node processes import this copy of flip.

    Socket discovery is disabled, so that demo nodes and real nodes cannot find each other.
    """
    variables = {name: value for name, value in outer.items() if not name.startswith("FLIP_")}
    variables[VARIABLE] = ""
    places = [
        os.path.abspath(place) for place in outer.get("PYTHONPATH", "").split(os.pathsep) if place
    ]
    package_root = str(Path(flip.__file__).resolve().parent.parent)
    # Site directories are already searched last. On PYTHONPATH they would precede the standard
    # library and could shadow its modules.
    if package_root not in {*places, *site.getsitepackages(), site.getusersitepackages()}:
        places.append(package_root)
    if places:
        variables["PYTHONPATH"] = os.pathsep.join(places)
    return variables


def _status(control: Path | None) -> dict[str, Any] | None:
    if control is None:
        return None
    try:
        answer: dict[str, Any] = request(control, "status", timeout=ANSWER_LIMIT)
    except ControlUnavailable:
        return None
    return answer


def _free_port(preferred: int) -> int:
    """Return a port that is currently free for both UDP and TCP, preferring `preferred`."""
    while True:
        with (
            socket.socket(socket.AF_INET, socket.SOCK_STREAM) as tcp,
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp,
        ):
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                tcp.bind((HOST, preferred))
                port = int(tcp.getsockname()[1])
                udp.bind((HOST, port))
            except OSError:
                preferred = 0
                continue
            return port


def _shared(event: Deferred[None]) -> Deferred[None]:
    """Return a new Deferred that fires with `event`, which may have other waiters."""
    waiter: Deferred[None] = Deferred()

    def fire(_: None) -> None:
        if not waiter.called:
            waiter.callback(None)

    event.addCallback(fire)
    return waiter


def _first_error(failure: Failure) -> Failure:
    """Unwrap a `FirstError` from `gatherResults` to the failure that caused it."""
    error = failure.value
    return error.subFailure if isinstance(error, FirstError) else failure

"""Tests for `flip.cli.demo.cluster`, without processes."""

from __future__ import annotations

import os
import shutil
import signal
import site
import socket
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, is_, not_
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import ProcessDone, ProcessExitedAlready, ProcessTerminated
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.cli.demo import cluster as module
from flip.cli.demo import workspace
from flip.cli.demo.cluster import PORT_TRIES, START_LIMIT, STOP_LIMIT, Cluster, environment
from flip.cli.demo.relay import HOST
from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import Workspace
from flip.config import load
from flip.control.socket_discovery import VARIABLE
from flip.errors import CannotListen, DemoFailed
from tests.support.marks import needs_processes

MARKS = [needs_processes]


class Process:
    """A fake process that exits when the test ends it, or on SIGKILL."""

    def __init__(self, protocol: Any) -> None:
        self.protocol = protocol
        self.signals: list[int] = []
        self.ended = False

    def signalProcess(self, number: int) -> None:
        if self.ended:
            raise ProcessExitedAlready()
        self.signals.append(number)
        if number == signal.SIGKILL:
            self.end(ProcessTerminated(signal=signal.SIGKILL))

    def end(self, how: Exception) -> None:
        self.ended = True
        self.protocol.processExited(Failure(how))


class Threads:
    """A thread pool without threads."""

    def callInThreadWithCallback(self, done: Callable[..., None], call: Any, *args: Any) -> None:
        done(True, call(*args))


class Reactor(MemoryReactorClock):
    """Spawns fake processes and passes each one to `on_spawn`."""

    def __init__(self, on_spawn: Callable[[Process], None]) -> None:
        super().__init__()
        self.on_spawn = on_spawn
        self.processes: list[Process] = []
        self.spawned: list[tuple[list[str], dict[str, Any]]] = []

    def spawnProcess(self, protocol: Any, executable: str, args: list[str], **options: Any) -> None:
        process = Process(protocol)
        protocol.transport = process
        self.processes.append(process)
        self.spawned.append((args, options))
        self.on_spawn(process)

    def getThreadPool(self) -> Any:
        return Threads()

    def callFromThread(self, function: Any, *args: Any, **kwargs: Any) -> None:
        function(*args, **kwargs)


class ClusterTests(SynchronousTestCase):
    """Starting and stopping nodes."""

    def setUp(self) -> None:
        base = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, base)
        self.patch(workspace, "_candidate_directories", lambda: iter((str(base),)))
        self.workspace = Workspace.make()
        self.answering: set[str] = set(IDS)
        self.patch(module, "_status", self.status)
        self.reactor = Reactor(lambda process: None)
        self.cluster = Cluster(self.reactor, self.workspace)

    def status(self, control: Path | None) -> dict[str, Any] | None:
        if control is None or control.parent.name not in self.answering:
            return None
        return {"id": control.parent.name}

    def start(self, *ids: str) -> Deferred[None]:
        return Deferred.fromCoroutine(self.cluster.start(ids))

    def started(self, id: str) -> Process:
        self.successResultOf(self.start(id))
        return self.reactor.processes[-1]

    def stop(self, id: str) -> Deferred[float]:
        return Deferred.fromCoroutine(self.cluster.stop(id))

    def reason(self, failing: Deferred[Any]) -> str:
        return str(self.failureResultOf(failing, DemoFailed).value)

    def test_cancelled_observation_fails_with_cancelled_error(self) -> None:
        """Ctrl-C while the nodes are queried must not produce a traceback."""
        self.patch(Threads, "callInThreadWithCallback", lambda *_: None)  # no node answers yet
        asked = Deferred.fromCoroutine(self.cluster.observe())
        asked.cancel()
        self.failureResultOf(asked, CancelledError)

    def test_node_runs_under_supervised_twistd_in_its_own_directory(self) -> None:
        self.started("flip1")
        arguments, options = self.reactor.spawned[0]
        directory = self.workspace.root / "flip1"
        expected = [
            "-P",
            "-m",
            "flip.cli.demo.supervised",
            "-n",
            "--pidfile=",
            f"--rundir={directory}",
        ]
        expected += ["flip", "-c", str(directory / "flip.json"), "--id", "flip1"]
        assert_that(arguments[1:], equal_to(expected))
        assert_that(options["childFDs"][0], equal_to("w"))

    def test_nodes_reach_each_other_only_through_the_relays(self) -> None:
        for at, link in enumerate(self.cluster.links.values()):
            link.port = 30000 + at
        for id in IDS:
            self.started(id)
        for id in IDS:
            config = load(self.workspace.root / id / "flip.json", environ={})
            for other in IDS:
                if other != id:
                    link = self.cluster.links[id, other]
                    assert_that(config.servers[other].port, equal_to(link.port))
                    back = self.cluster.links[other, id]
                    assert_that(back.destination, equal_to(config.me.port))

    def test_restarted_node_keeps_its_port(self) -> None:
        self.started("flip")
        port = self.cluster.links["flip1", "flip"].destination
        self.cluster.kill("flip")
        self.started("flip")
        assert_that(self.cluster.links["flip1", "flip"].destination, equal_to(port))

    def test_node_gets_a_different_port_if_its_port_is_taken(self) -> None:
        ports = []

        def lose(process: Process) -> None:
            ports.append(self.cluster.links["flip1", "flip"].destination)
            if len(ports) == 1:
                taken = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
                self.addCleanup(taken.close)
                taken.bind((HOST, ports[0]))
                self.workspace.log("flip").write_text(f"flip: {CannotListen('(in use)')}\n")
                process.end(ProcessTerminated(exitCode=1))
                return
            self.answering.add("flip")

        self.answering.clear()
        self.reactor.on_spawn = lose
        starting = self.start("flip")
        self.reactor.advance(1)
        self.successResultOf(starting)
        assert_that(len(ports), equal_to(2))
        assert_that(ports[1], not_(ports[0]))

    def test_port_retries_are_bounded(self) -> None:

        def lose(process: Process) -> None:
            with self.workspace.log("flip").open("a") as log:
                log.write(f"flip: {CannotListen('(in use)')}\n")
            process.end(ProcessTerminated(exitCode=1))

        self.reactor.on_spawn = lose
        message = self.reason(self.start("flip"))
        assert_that(message, contains_string("flip did not start (exit status 1)"))
        assert_that(len(self.reactor.processes), equal_to(PORT_TRIES))

    def test_node_that_exits_for_a_different_reason_is_not_retried(self) -> None:
        """A port error from an earlier run is still in the log."""
        self.workspace.log("flip").write_text(f"flip: {CannotListen('(in use)')}\n")
        self.reactor.on_spawn = lambda process: process.end(ProcessTerminated(exitCode=2))
        message = self.reason(self.start("flip"))
        assert_that(message, contains_string("flip did not start (exit status 2)"))
        assert_that(len(self.reactor.processes), equal_to(1))

    def test_node_that_never_answers_is_named_in_the_error(self) -> None:
        self.answering.discard("flip2")
        starting = self.start(*IDS)
        self.reactor.pump([0.1] * int(10 * START_LIMIT + 5))
        assert_that(self.reason(starting), contains_string("flip2 did not answer within"))

    def test_stop_returns_the_time_from_sigterm_to_exit(self) -> None:
        """twistd terminates by the signal itself, not with an exit status."""
        process = self.started("flip")
        stopping = self.stop("flip")
        assert_that(process.signals, equal_to([signal.SIGTERM]))
        self.reactor.advance(2)
        process.end(ProcessTerminated(signal=signal.SIGTERM))
        assert_that(self.successResultOf(stopping), equal_to(2.0))
        assert_that(self.reactor.getDelayedCalls(), empty())

    def test_stop_accepts_only_exit_status_zero(self) -> None:
        process = self.started("flip")
        stopping = self.stop("flip")
        process.end(ProcessDone(0))
        self.successResultOf(stopping)
        process = self.started("flip1")
        stopping = self.stop("flip1")
        process.end(ProcessTerminated(exitCode=1))
        assert_that(self.reason(stopping), contains_string("flip1 did not stop cleanly: exit"))

    def test_node_that_stops_too_slowly_is_killed_and_reported(self) -> None:
        process = self.started("flip")
        stopping = self.stop("flip")
        self.reactor.advance(STOP_LIMIT + 1)
        assert_that(self.reason(stopping), contains_string("flip did not exit within 10 s"))
        assert_that(process.ended, is_(True))

    def test_unexpected_exit_fails_the_observation(self) -> None:
        self.started("flip").end(ProcessTerminated(exitCode=1))
        observing = Deferred.fromCoroutine(self.cluster.observe())
        message = self.reason(observing)
        assert_that(message, contains_string("flip exited unexpectedly (exit status 1)"))

    def test_killed_node_has_no_status_and_its_death_is_recorded(self) -> None:
        for id in IDS:
            self.started(id)
        self.cluster.kill("flip1")
        seen = self.successResultOf(Deferred.fromCoroutine(self.cluster.observe()))
        answered = {id: status is not None for id, status in seen.statuses.items()}
        assert_that(answered, equal_to({"flip": True, "flip1": False, "flip2": True}))
        assert_that([len(self.cluster.deaths[id]) for id in IDS], equal_to([0, 1, 0]))

    def test_close_kills_all_remaining_nodes(self) -> None:
        for id in IDS:
            self.started(id)
        self.cluster.kill("flip")
        self.successResultOf(Deferred.fromCoroutine(self.cluster.close()))
        assert_that([process.ended for process in self.reactor.processes], equal_to([True] * 3))


class EnvironmentTests(SynchronousTestCase):
    """`environment`."""

    def test_nodes_import_the_flip_that_runs_the_demo(self) -> None:
        home = str(Path(flip.__file__).resolve().parent.parent)
        assert_that(environment({})["PYTHONPATH"], equal_to(home))
        places = environment({"PYTHONPATH": os.pathsep.join((".", "", "/a"))})["PYTHONPATH"]
        assert_that(places.split(os.pathsep)[:2], equal_to([os.getcwd(), "/a"]))

    def test_installed_flip_is_not_added_to_pythonpath(self) -> None:
        """site-packages on PYTHONPATH would shadow the standard library."""
        home = str(Path(flip.__file__).resolve().parent.parent)
        self.patch(site, "getsitepackages", lambda: [home])
        assert_that(environment({"HOME": "/h"}), equal_to({"HOME": "/h", VARIABLE: ""}))

    def test_flip_variables_are_not_passed_to_the_nodes(self) -> None:
        assert_that(environment({"FLIP_ID": "x"}).get("FLIP_ID"), equal_to(None))

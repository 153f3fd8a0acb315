"""One contender in one scenario: a lab with proxies and clients, and its verified moves."""

from __future__ import annotations

import json
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, cast

from benchmarks.failover.draining import backend
from benchmarks.failover.draining.contenders import CONTENDERS, Movable
from benchmarks.failover.draining.proxies import PROXIES, write_certificate
from benchmarks.failover.draining.results import InvalidTrial, Outcome, Scenario, Tally, Traffic
from benchmarks.failover.draining.schedule import HOLD, SETTLE, Move, drain_time, rounds
from benchmarks.failover.lab import POLL, STABLE_FOR, START_LIMIT, Lab
from benchmarks.failover.network import INTERFACE
from tests.real.network.namespaces import Host

MOVE_LIMIT = 20.0  # seconds


class Trial:
    """A trial, which runs once.

    :param directory: gets the configurations and logs.
    :param cancelled: ends the trial early when it is set.
    :param capture: also write the packets of each host to the directory.
    """

    def __init__(
        self,
        contender: str,
        scenario: Scenario,
        directory: Path,
        cancelled: threading.Event,
        *,
        capture: bool = False,
    ) -> None:
        self._scenario = scenario
        self._directory = directory
        self._cancelled = cancelled
        self._capture = capture
        self._lab = Lab(CONTENDERS[contender], directory, scenario.vips)
        self._program = cast(Movable, self._lab.program)
        self._outcome = Outcome()
        self._load: subprocess.Popen[str]

    def run(self) -> Outcome:
        """Build the lab, make the moves, and remove the lab."""
        outcome = self._outcome
        with self._lab:
            try:
                self._start()
                try:
                    for moves in rounds(self._scenario.moves):
                        self._play(moves)
                finally:  # the failures may explain why a trial is invalid
                    tallies = self._ask("finish")
                    outcome.tallies = {traffic: Tally(**tallies[traffic]) for traffic in Traffic}
            except InvalidTrial as error:
                outcome.invalid = str(error)
        failures = "".join(f"{failure}\n" for failure in sorted(outcome.total().failures))
        (self._directory / "failures.log").write_text(failures)
        return outcome

    def _start(self) -> None:
        network = self._lab.network
        certificate = self._directory / "site.pem"
        write_certificate(certificate)
        for node, host in enumerate(network.nodes):
            self._start_proxy(host, self._program.name(node), certificate)
            self._start_capture(host, self._program.name(node))
        self._start_capture(network.client, "client")
        for node in range(len(network.nodes)):
            self._program.start(node)
        self._await_owner(0, START_LIMIT)
        self._await(self._program.is_ready, "the nodes are not ready", START_LIMIT)
        self._sleep(STABLE_FOR)
        self._load = self._lab.instrument(
            network.client, "draining.load", network.client.address, *self._lab.addresses
        )
        self._sleep(STABLE_FOR)

    def _start_proxy(self, host: Host, name: str, certificate: Path) -> None:
        proxy = PROXIES[self._scenario.proxy]
        file = self._directory / f"{name}.proxy"
        server = f"{self._lab.network.client.address}:{backend.PORT}"
        proxy.configure(file, self._lab.addresses, server, certificate)
        host.run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind")
        _spawn(host, proxy.command, file)
        self._await(
            lambda: ":443 " in host.run("ss", "-Hltn").stdout,
            f"the proxy does not listen: see {file.name}.log",
            MOVE_LIMIT,
        )

    def _start_capture(self, host: Host, name: str) -> None:
        if self._capture:
            command = ("tcpdump", "-i", INTERFACE, "-U", "-s", "128", "-Z", "root", "-w")
            _spawn(host, command, self._directory / f"{name}.pcap")

    def _play(self, moves: Sequence[Move]) -> None:
        earlier_events = len(self._lab.events)
        for move in moves:
            self._move(move)
            self._sleep(SETTLE)
        self._sleep(HOLD - SETTLE)
        self._ask("release")
        held = time.monotonic() - self._lab.events[earlier_events].at
        limit = drain_time(self._scenario.vips)
        if held >= limit:
            raise InvalidTrial(
                f"the moves were so slow that downloads were held for {held:.1f} s after the first,"
                " which exceeds the drain time; on a busy machine, lower --parallel"
            )
        self._sleep(limit - HOLD + SETTLE)
        acquired = sum(event.present for event in self._lab.events[earlier_events:])
        planned = len(moves) * self._scenario.vips
        if acquired != planned:
            raise InvalidTrial(f"the nodes acquired {acquired} VIPs instead of {planned}")

    def _move(self, move: Move) -> None:
        source = self._program.name(move.source)
        if missing := self._ask(f"hold {source}"):
            raise InvalidTrial(f"{missing} downloads and long polls did not open through {source}")
        self._await_owner(move.source, 0)
        earlier_events = len(self._lab.events)
        began = datetime.now()
        self._program.move(move)
        self._await_owner(move.target, MOVE_LIMIT)
        changes = [event.at for event in self._lab.events[earlier_events:]]
        self._outcome.moves.append(max(changes) - min(changes))
        route = f"from {source} to {self._program.name(move.target)}"
        with (self._directory / "moves.log").open("a") as log:
            print(f"{began:%T.%f} to {datetime.now():%T.%f}, {move.command} {route}", file=log)

    def _ask(self, command: str) -> Any:
        assert self._load.stdout is not None
        if self._load.poll() is None:
            print(command, file=self._load.stdin, flush=True)
        if reply := self._load.stdout.readline():
            return json.loads(reply)
        raise InvalidTrial("the clients' process exited: see its traceback")

    def _await_owner(self, node: int, limit: float) -> None:
        self._await(
            lambda: all(owners == {node} for owners in self._lab.owners().values()),
            f"{self._program.name(node)} is not the only owner of all VIPs",
            limit,
        )

    def _await(self, condition: Callable[[], bool], problem: str, limit: float) -> None:
        deadline = time.monotonic() + limit
        while not condition():
            if time.monotonic() >= deadline:
                raise InvalidTrial(problem)
            self._sleep(POLL)

    def _sleep(self, seconds: float) -> None:
        if self._cancelled.wait(seconds):
            raise InvalidTrial("interrupted")
        if failed := self._program.failed():
            raise InvalidTrial(failed)


def _spawn(host: Host, command: Sequence[str], file: Path) -> None:
    """Start a command whose last argument is a file, and log its output beside that file."""
    with Path(f"{file}.log").open("w") as log:
        host.popen(*command, str(file), stdout=log, stderr=log)

"""One trial of a program under a partial fault; several run at once, each in a thread."""

from __future__ import annotations

import json
import random
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import CancelledError
from contextlib import ExitStack
from dataclasses import asdict
from itertools import chain
from pathlib import Path

from benchmarks.failover.grid import MAX_STALL, QUEUES, dropped_frames
from benchmarks.failover.lab import START_LIMIT, Lab
from benchmarks.failover.measures import Window, measure, within
from benchmarks.failover.partial.fault import OWNER, require
from benchmarks.failover.partial.measures import (
    OK,
    HealthSample,
    Result,
    health_changes,
    outage,
    stale_ok,
)
from benchmarks.failover.partial.network import VIPS, TwoLans
from benchmarks.failover.partial.programs import PROGRAMS, node_file
from benchmarks.failover.partial.scenarios import Scenario
from flip.control import client

DURATION = 60.0  # seconds of a fault; longer than the limit for health
RECOVERY = 15.0  # seconds that are measured after it
AROUND_CRASH = 10.0  # seconds of a fault before a crash, and after it
SAMPLE_LIMIT = 10.0  # seconds between answers of `flip health`, which waits 5 s for a hung node

_starting = threading.Semaphore(2)  # more labs that start at once would slow down the others


class PartialTrial:
    """A lab with one program and one fault.

    :param cancelled: ends the trial early, with `CancelledError`.
    """

    def __init__(
        self,
        program: str,
        scenario: Scenario,
        nodes: int,
        directory: Path,
        cancelled: threading.Event,
    ) -> None:
        self._lab = Lab(
            PROGRAMS[program], directory, len(VIPS), nodes, period=scenario.period, network=TwoLans
        )
        self._scenario = scenario
        self._fault = scenario.fault(self._lab)
        self._cancelled = cancelled
        self._health: dict[int, list[HealthSample]] = {}
        if program == "flip":
            self._health = {node: [] for node in range(nodes)}

    def perform(self) -> Result:
        """Run the trial.

        :raises InvalidTrial: the fault was not in effect, or the host disturbed the trial.
        :raises NotStable: the program did not give each VIP one owner.
        """
        with ExitStack() as cleanup:
            with _starting:
                self._sleep(0)
                cleanup.enter_context(self._lab)
                self._fault.install(cleanup)
                self._lab.start()
            self._settle()
            owners = self._lab.owners()
            dropped = dropped_frames(QUEUES.read_text())
            window, proof = self._inject()
            require(dropped_frames(QUEUES.read_text()) == dropped, "the host dropped frames")
            return self._measure(window, owners, proof)

    def _settle(self) -> None:
        lab = self._lab
        for node in self._health:
            socket = node_file(lab.program, node, ".sock")
            monitor = lab.instrument(lab.network.client, "partial.health", str(socket))
            threading.Thread(target=self._record_health, args=(node, monitor), daemon=True).start()
        self._await(self._is_settled, "the first node did not keep the VIPs")
        self._await(self._is_healthy, "health was not OK before the fault")
        if self._health:
            self._await(self._is_verified, "no peer verified the VIPs")
        self._fault.prepare()
        self._sleep(random.random())

    def _is_settled(self) -> bool:
        quiet = time.monotonic() - self._lab.events[-1].at
        placed = all(nodes == {OWNER} for nodes in self._lab.owners().values())
        return placed and quiet >= self._scenario.settle

    def _is_healthy(self) -> bool:
        return all(samples and samples[-1].status == OK for samples in self._health.values())

    def _is_verified(self) -> bool:
        verified: set[str] = set()
        for node in set(chain(*self._lab.owners().values())):
            status = client.request(node_file(self._lab.program, node, ".sock"), "status")
            for system in status["systems"].values():
                for point in system["addresses"].values():
                    verified.update(point.get("verified", ()))
        return len(verified) == len(VIPS)

    def _inject(self) -> tuple[Window, str]:
        begin = time.monotonic()
        self._fault.begin()
        if self._scenario.crash:
            self._sleep(AROUND_CRASH)
            self._lab.power_off(OWNER)
            self._sleep(AROUND_CRASH)
        else:
            self._sleep(DURATION)
        proof = self._fault.prove()
        self._fault.end()
        over = time.monotonic()
        self._sleep(RECOVERY)
        return Window(begin, over, time.monotonic()), proof

    def _measure(self, window: Window, owners: dict[str, set[int]], proof: str) -> Result:
        lab = self._lab
        silences = lab.finish()
        samples: list[HealthSample] = []
        for node, answers in self._health.items():
            require(answers[-1].at > window.end - SAMPLE_LIMIT, "a health monitor has stopped")
            if node not in lab.died:
                samples += [answer for answer in answers if window.begin <= answer.at <= window.end]
        timeline = {
            "window": asdict(window),
            "events": lab.events,
            "silences": silences,
            "health": sorted(samples),
        }
        (lab.program.directory / "timeline.json").write_text(json.dumps(timeline))
        stall = lab.blurred(window.begin, window.end)
        require(stall <= MAX_STALL, f"the host stalled for {stall:.1f} s")
        events = within(lab.events, window, lab.died, owners)
        return Result(
            outage=max(outage(silences[vip], window.begin, window.over) for vip in owners),
            outage_after=max(outage(silences[vip], window.over, window.end) for vip in owners),
            two_owners=measure(window, events, silences, owners, lab.addresses, 0).two.worst,
            stale_ok=stale_ok(chain(*silences.values()), samples),
            health=health_changes(samples, window.begin),
            proof=proof,
        )

    def _record_health(self, node: int, monitor: subprocess.Popen[str]) -> None:
        assert monitor.stdout is not None
        for line in monitor.stdout:
            at, status, message = line.rstrip().split(" ", 2)
            self._health[node].append(HealthSample(float(at), node, int(status), message))

    def _await(self, condition: Callable[[], bool], problem: str) -> None:
        deadline = time.monotonic() + self._scenario.settle + START_LIMIT
        while not condition():
            latest = [samples[-1].message for samples in self._health.values() if samples]
            require(time.monotonic() < deadline, "\n    ".join([problem, *latest]))
            self._sleep(0.5)

    def _sleep(self, seconds: float) -> None:
        if self._cancelled.wait(seconds):
            raise CancelledError

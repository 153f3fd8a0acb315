"""A *site* is a cluster with one VIP and a checked service, and the receivers of its alerts."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

from benchmarks.alerts.receivers import Inboxes, Receivers, alert_setting
from benchmarks.failover import service
from benchmarks.failover.flip_program import ROOT, Flip, provider_system
from benchmarks.failover.lab import START_LIMIT, Lab, NotStable
from benchmarks.failover.partial.programs import CLI
from flip.control.client import request
from flip.errors import ControlUnavailable
from flip.monitoring.assessment.status_types import read
from tests.support.waiting import SELDOM, wait_until

CLUSTERS = ("three", "pair", "exclusive")
OWNER, STANDBY = 0, 1  # nodes
POLL = 0.5  # seconds


class AlertingFlip(Flip):
    """flip with `alert`. The lab's client has the receivers, and is the witness of a pair."""

    one_owner = True

    def configuration(self) -> dict[str, Any]:
        configuration = super().configuration()
        configuration["alert"] = alert_setting(self.network.client)
        if len(self.network.nodes) == 2:
            configuration["witness"] = {"ping": [self.network.client.address]}
        return configuration


class Site:
    """The actions of a case.

    :param interrupted: ends every wait with `NotStable`.
    :ivar began: the Unix time at which the case began.
    """

    def __init__(self, lab: Lab, interrupted: Event) -> None:
        self.lab = lab
        self.nodes = range(len(lab.network.nodes))
        self.receivers = Receivers(lab.network.client, lab.program.directory)
        self.began = time.time()
        self._interrupted = interrupted
        self._services: dict[int, subprocess.Popen[str]] = {}

    def inboxes(self) -> Inboxes:
        """Return the messages so far; one from before the case has a negative delay."""
        return self.receivers.inboxes(self.began)

    def start_service(self, node: int) -> None:
        """Start the checked service on a node, and wait until it listens."""
        host = self.lab.program.host(node)
        never = str(self.lab.program.directory / "broken")
        self._services[node] = self.lab.instrument(host, "service", "serve", str(node), never)
        wait_until(
            lambda: f":{service.PORT} " in host.run("ss", "-ltn").stdout,
            "the service listens",
            interval=SELDOM,
        )

    def kill_service(self, node: int) -> None:
        """Kill the checked service on a node."""
        self._services[node].kill()
        self._services[node].wait()

    def flip(self, *words: str) -> None:
        """Run a command on the default owner.

        :raises subprocess.CalledProcessError: it failed.
        """
        socket = f"--socket={self._socket(OWNER)}"
        self.lab.program.host(OWNER).run(sys.executable, "-c", CLI, *words, socket, cwd=ROOT)

    def sleep(self, seconds: float) -> None:
        """Let time pass.

        :raises NotStable: a daemon has exited, or the run is interrupted.
        """
        if self._interrupted.wait(seconds):
            raise NotStable("interrupted")
        if failed := self.lab.program.failed():
            raise NotStable(failed)

    def wait(self, condition: Callable[[], bool], limit: float) -> bool:
        """Return whether a condition comes true within `limit` seconds."""
        deadline = time.monotonic() + limit
        while not condition():
            if time.monotonic() > deadline:
                return False
            self.sleep(POLL)
        return True

    def await_health(self) -> None:
        """Wait until no node reports a problem.

        :raises NotStable: one still does.
        """
        if not self.wait(lambda: not self._problems(), START_LIMIT):
            raise NotStable(f"not healthy: {self._problems()}")

    def _problems(self) -> list[object]:
        try:
            statuses = [read(request(self._socket(node), "status")) for node in self.nodes]
        except ControlUnavailable as error:
            return [error]
        return [problem for status in statuses for problem in status["troubles"]]

    def _socket(self, node: int) -> Path:
        return self.lab.program.directory / f"{self.lab.program.name(node)}.sock"


@contextmanager
def running_site(cluster: str, directory: Path, interrupted: Event) -> Iterator[Site]:
    """Provide a new, healthy site with one of the `CLUSTERS`."""
    system = provider_system(kernel_lease=3000)
    if cluster == "exclusive":
        system = {**provider_system(), "exclusive": True}
    system["check"] = {"http": f"http://127.0.0.1:{service.PORT}/"}
    nodes = 2 if cluster == "pair" else 3
    with Lab(partial(AlertingFlip, system=system), directory, 1, nodes) as lab:
        site = Site(lab, interrupted)
        site.receivers.start()
        for node in site.nodes:
            site.start_service(node)
        for node in site.nodes:
            lab.program.start(node)
        if not site.wait(lambda: [*lab.owners().values()] == [{OWNER}], START_LIMIT):
            raise NotStable(lab.describe())
        site.await_health()
        yield site

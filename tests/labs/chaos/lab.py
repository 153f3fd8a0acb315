"""The hosts, network and observers of one round, and the ways to wait for them."""

from __future__ import annotations

import base64
import json
import os
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from multiprocessing import Event
from pathlib import Path
from random import Random

from tests.labs.chaos.clusters import CLIENT, FENCED_LEASE, WITNESS, Cluster, Kind, configuration
from tests.labs.chaos.expectations import deadline, is_contested, is_out, running
from tests.labs.chaos.machine import Machine
from tests.labs.chaos.observers import NoVerdict, Observers
from tests.labs.chaos.switch import Switch
from tests.labs.chaos.timeline import Verb, between, concerning
from tests.real.network.namespaces import Host, Lan
from tests.support.launcher import Process

POLL = 0.25  # seconds, like the following
STEADY = 3.0  # for which all must be well before a round goes on
PATIENCE = 240.0  # far beyond every bound

interrupted = Event()  # shared by all labs of a campaign


@dataclass
class Lab:
    """Everything that a story acts on.

    :ivar steps: the faults and commands so far, each with its host.
    :ivar commands: the process of each command, by its number and name.
    """

    cluster: Cluster
    directory: Path
    random: Random
    observers: Observers
    hosts: Mapping[str, Host]
    switch: Switch
    machines: Mapping[str, Machine]
    steps: list[tuple[str, str]] = field(default_factory=list)
    commands: dict[str, Process] = field(default_factory=dict)

    def members(self) -> list[str]:
        """Return the hosts that have a working daemon, and that the operator has not removed."""
        state = self.observers.state()
        return sorted(running(state) - state.hosts(Verb.REMOVED))

    def peers(self, host: str) -> list[str]:
        return [peer for peer in self.members() if peer != host]

    def owners(self) -> list[str]:
        """Return the members that hold the cluster's first resource."""
        holders = self.observers.state().hosts(Verb.HOLDS, self.cluster.resources[0].name)
        return sorted(holders.intersection(self.members()))

    def do(self, step: Step, host: str) -> None:
        """Inject a fault, or start a command."""
        step(self, host)
        self.steps.append((step.__name__, host))

    def start(self, *hosts: str) -> None:
        for host in hosts:
            self.machines[host].start()
        for host in hosts:
            self.machines[host].await_start()

    def pause(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self.wait(lambda: time.monotonic() >= end, "the end of a pause")

    def wait(self, condition: Callable[[], object], what: str) -> None:
        """Wait for a condition, and meanwhile record the processes that exit."""
        limit = time.monotonic() + PATIENCE
        while not condition():
            if interrupted.is_set():
                raise KeyboardInterrupt
            if time.monotonic() > limit:
                raise NoVerdict(f"waited {PATIENCE:.0f} s for {what}")
            time.sleep(POLL)
            self.observers.check()
            self._note_exits()

    def await_outcome(self, quiet: float | None = None) -> None:
        """Wait until each resource is steadily as promised, or has clearly missed its deadline.

        :param quiet: the least seconds since the last disturbance; by default, enough for an owner
            to lose its lease.
        """
        if quiet is None:
            quiet = FENCED_LEASE + STEADY if self.cluster.kind is Kind.FENCED else 10.0
        self.wait(lambda: self._is_decided(quiet), "a steady state")

    def _is_decided(self, quiet: float) -> bool:
        now = time.monotonic()
        recent = between(self.observers.timeline(), now - STEADY, now)
        latest = recent[-1]
        if now < latest.disturbed + quiet or latest.hosts(Verb.STOPPING):
            return False
        for resource in self.cluster.resources:
            states = concerning(recent, resource.name)
            wrong = [is_out(state, resource) or is_contested(state, resource) for state in states]
            has_failed = all(wrong) and now > deadline(latest, resource)
            if any(wrong) and not has_failed:
                return False
        return True

    def _note_exits(self) -> None:
        # Read in this order, so that a reset in between does not look like an exit.
        exited = {name for name, machine in self.machines.items() if not machine.has_daemon}
        state = self.observers.state()
        for host in exited & running(state):
            self.observers.begin(host, Verb.EXITED)
            self.observers.begin(host, Verb.DOWN)
        for host in exited & state.hosts(Verb.LEAVING) - state.hosts(Verb.DOWN):
            self.observers.begin(host, Verb.DOWN)
        if state.hosts(Verb.HALTING):
            for host in exited & state.hosts(Verb.LEAVING) - state.hosts(Verb.OFF):
                self.machines[host].power_off()
        for name, process in self.commands.items():
            if state.hosts(Verb.RUNS, name) and not process.running:
                self.observers.end(Verb.RUNS, target=name)


Step = Callable[[Lab, str], None]


@contextmanager
def open_lab(
    cluster: Cluster, directory: Path, code: Mapping[str, Path], random: Random
) -> Iterator[Lab]:
    """Build a lab whose daemons are not started yet, and remove all but its files afterwards.

    :param code: by host, the directory from which it imports flip.
    """
    names = [*cluster.hosts, WITNESS, CLIENT]
    with Lan(len(names), alone=False) as lan, ExitStack() as cleanup:
        hosts = dict(zip(names, lan.hosts, strict=True))
        _write_configuration(cluster, directory, hosts)
        switch = Switch(lan)
        switch.prepare()
        observers = Observers(cluster, directory)
        observers.start(hosts)
        machines = {}
        for name in cluster.hosts:
            machines[name] = Machine(name, hosts[name], directory, code[name], switch, observers)
            cleanup.callback(machines[name].close)
            if cluster.kind is Kind.FENCED:
                machines[name].add_watchdog_device()
        cleanup.callback(observers.save)
        yield Lab(cluster, directory, random, observers, hosts, switch, machines)


def _write_configuration(cluster: Cluster, directory: Path, hosts: Mapping[str, Host]) -> None:
    addresses = {name: host.address for name, host in hosts.items()}
    (directory / "flip.json").write_text(json.dumps(configuration(cluster, addresses), indent=2))
    (directory / "key").touch(0o600)
    (directory / "key").write_bytes(base64.b64encode(os.urandom(32)))

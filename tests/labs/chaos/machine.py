"""One host of the lab: its power, its daemon and its watchdog device."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import threading
from contextlib import suppress
from pathlib import Path

from flip.base.volatile import VolatileFile
from tests.labs.chaos.clusters import CLIENT
from tests.labs.chaos.observers import NoVerdict, Observers
from tests.labs.chaos.switch import Switch
from tests.labs.chaos.timeline import Verb
from tests.labs.watchdog.stand_in import StandIn
from tests.real.network.namespaces import Host
from tests.support.launcher import BIN, Process, node_command
from tests.support.waiting import wait_until

GOSSIP_PORT = 2200


class Machine:
    """A host, which records in the timeline what is done to it.

    :param code: the directory from which it imports flip.
    :ivar file: the configuration with which its daemon starts.
    """

    def __init__(
        self,
        name: str,
        host: Host,
        directory: Path,
        code: Path,
        switch: Switch,
        observers: Observers,
    ) -> None:
        self.name = name
        self.file = directory / "flip.json"
        self._host = host
        self._directory = directory
        self._switch = switch
        self._observers = observers
        self._environ = {"PYTHONPATH": str(code)}
        self._daemon: Process | None = None
        self._device: StandIn | None = None
        self._power = threading.RLock()  # the device resets the host from a thread

    @property
    def has_daemon(self) -> bool:
        """True if the daemon's process exists, even if it is frozen."""
        return self._daemon is not None and self._daemon.running

    def add_watchdog_device(self) -> None:
        self._device = StandIn(self._directory / f"watchdog-{self.name}", self._reset)
        self._environ |= self._device.environment

    def flip(self, log: Path, *words: str) -> Process:
        """Start a command of flip for this host's node."""
        socket = self._directory / f"{self.name}.sock"
        command = self._host.command(str(BIN / "flip"), *words, "--socket", str(socket))
        return Process(command, log, environ=self._environ)

    def start(self) -> None:
        """Power the host on, and start or thaw its daemon, as far as necessary."""
        with self._power:
            state = self._observers.state()
            if state.has(self.name, Verb.OFF):
                is_unplugged = state.has(self.name, Verb.CUT, CLIENT)
                self._switch.plug(self._host, not is_unplugged)
                self._observers.end(Verb.OFF, Verb.RESET, host=self.name)
            self._observers.begin(self.name, Verb.WAKING)
            if self.has_daemon:
                self._signal_all(signal.SIGCONT)
            else:
                command = self._host.command(*node_command(self.file, self.name))
                log = self._directory / f"{self.name}.log"
                self._daemon = Process(command, log, environ=self._environ)
                self._observers.watch_daemon(self.name, self._daemon.pid)

    def await_start(self) -> None:
        """Wait until the daemon has opened its port, or has failed to."""
        wait_until(
            lambda: not self.has_daemon or self._listens(), f"{self.name} listens", interval=0.1
        )
        with self._power:
            if not self._observers.state().has(self.name, Verb.OFF):
                self._observers.end(Verb.DOWN, Verb.LEAVING, Verb.UNGUARDED, host=self.name)
            self._observers.end(Verb.WAKING, host=self.name)

    def signal_daemon(self, number: signal.Signals) -> None:
        """Kill, freeze or stop the daemon."""
        if self._daemon is None or not self._daemon.running:
            raise NoVerdict(f"{self.name} has no daemon to get {number.name}")
        self._observers.begin(self.name, Verb.LEAVING if number == signal.SIGTERM else Verb.DOWN)
        self._daemon.send(number)
        if number == signal.SIGKILL:
            self._daemon.wait(1)

    def freeze(self) -> None:
        """Freeze all processes, so that only the watchdog device can end a service."""
        self.signal_daemon(signal.SIGSTOP)
        self._signal_all(signal.SIGSTOP)
        self._observers.begin(self.name, Verb.UNGUARDED)

    def power_off(self) -> None:
        """End all processes, services and VIPs. Only the disk remains."""
        with self._power:
            self._observers.begin(self.name, Verb.DOWN)
            self._observers.begin(self.name, Verb.OFF)
            self._signal_all(signal.SIGSTOP)  # so that none reacts to the death of another
            self._observers.end(Verb.HOLDS, Verb.SERVES, Verb.STOPPING, host=self.name)
            self._switch.plug(self._host, False)
            self._switch.forget(self._host)
            self._erase_memory()
            if self._device is not None:
                self._device.power_off()

    def close(self) -> None:
        if self._device is not None:
            self._device.close()
        self._erase_memory()

    def _reset(self) -> None:
        with self._power:
            if not self._observers.state().has(self.name, Verb.OFF):
                self._observers.begin(self.name, Verb.RESET)
                self.power_off()

    def _erase_memory(self) -> None:
        wait_until(lambda: not self._signal_all(signal.SIGKILL), f"{self.name} has no process")
        if self._daemon is not None:
            self._daemon.close()
        for kind in ("slow", "running"):  # see service.sh
            for marker in self._directory.glob(f"{self.name}.{kind}-*"):
                marker.unlink()
        *in_memory, _ = VolatileFile(self._directory / f"state-{self.name}/any").for_reading()
        for record in in_memory:
            shutil.rmtree(Path(record).parent)

    def _signal_all(self, number: signal.Signals) -> bool:
        """Signal the processes in the host's namespace, and return whether there were any."""
        listing = subprocess.check_output(["ip", "netns", "pids", self._host.namespace])
        observers = {process.pid for process in self._observers.processes.values()}
        pids = set(map(int, listing.split())) - observers
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return bool(pids)

    def _listens(self) -> bool:
        sockets = Path(f"/proc/{self._observer_pid}/net/udp").read_text()
        return f":{GOSSIP_PORT:04X} " in sockets

    @property
    def _observer_pid(self) -> int:
        return self._observers.processes[f"{self.name}.addresses"].pid

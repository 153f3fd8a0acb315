"""Runs twistd, and appends the long steps of its event loop to a file, as lines of JSON.

A step lasts from one poll of the sockets to the next, and is measured in the CPU time of the event
loop's thread. A garbage collection in any other thread stops the event loop too, so it also counts
as a step. The file also gets the name of each control command, which shows what has been measured.

This script runs with any build of flip that is on `PYTHONPATH`.
"""

from __future__ import annotations

import gc
import json
import os
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import Any

from twisted.internet.epollreactor import EPollReactor
from twisted.scripts import twistd

from flip.control.server import ControlFactory

SHORTEST = 0.001  # seconds; shorter steps are not recorded
SAMPLE_INTERVAL = 0.002  # seconds


class StackSampler:
    """Attributes the CPU time of the main thread to the stacks of flip's functions."""

    def __init__(self) -> None:
        self._thread = threading.get_ident()
        self._clock = time.pthread_getcpuclockid(self._thread)
        self._seconds: defaultdict[str, float] = defaultdict(float)
        threading.Thread(target=self._run, daemon=True).start()

    def take(self) -> dict[str, float]:
        """Return the seconds for each stack since the last call."""
        seconds, self._seconds = self._seconds, defaultdict(float)
        return dict(seconds)

    def _run(self) -> None:
        before = time.clock_gettime(self._clock)
        while True:
            time.sleep(SAMPLE_INTERVAL)
            now = time.clock_gettime(self._clock)
            if now > before:
                self._seconds[self._stack()] += now - before
            before = now

    def _stack(self) -> str:
        names = []
        frame: FrameType | None = sys._current_frames()[self._thread]
        while frame is not None:
            if "/flip/" in frame.f_code.co_filename:
                names.append(f"{Path(frame.f_code.co_filename).stem}.{frame.f_code.co_name}")
            frame = frame.f_back
        return " ".join(reversed(names))


class Recorder:
    """Writes the records of one process."""

    def __init__(self, path: str, sampler: StackSampler | None) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        self._sampler = sampler
        self._step_began: float | None = None  # None during the start
        self._collection_began = 0.0
        self._collecting = 0.0  # seconds in this step

    def polling(self) -> None:
        """End a step, and begin the next."""
        stacks = {} if self._sampler is None else self._sampler.take()
        if self._step_began is not None:
            self._step(time.thread_time() - self._step_began, self._collecting, stacks)
        self._collecting = 0.0
        self._step_began = time.thread_time()

    def collection(self, phase: str, details: object) -> None:
        """Time a garbage collection."""
        if phase == "start":
            self._collection_began = time.thread_time()
            return
        seconds = time.thread_time() - self._collection_began
        if threading.current_thread() is threading.main_thread():
            self._collecting += seconds
        else:
            self._step(seconds, seconds, {})

    def command(self, factory: ControlFactory, line: bytes) -> None:
        """Note a request, which flip's client begins with the name of the command."""
        self._write({"command": line.split(b'"', 4)[3].decode()})

    def _step(self, seconds: float, collecting: float, stacks: dict[str, float]) -> None:
        if seconds >= SHORTEST:
            self._write({"seconds": seconds, "collecting": collecting, "stacks": stacks})

    def _write(self, record: dict[str, Any]) -> None:
        os.write(self._file, json.dumps(record).encode() + b"\n")


def precede(owner: type, name: str, observer: Callable[..., None]) -> None:
    """Call `observer` with the arguments of each call of a method, before the method."""
    method = getattr(owner, name)

    def observed(*args: Any) -> Any:
        observer(*args)
        return method(*args)

    setattr(owner, name, observed)


def main() -> None:
    """Install the instruments, and run twistd with this command line."""
    sampler = StackSampler() if os.environ["STEPS_EXPLAIN"] else None
    recorder = Recorder(os.environ["STEPS_FILE"], sampler)
    precede(EPollReactor, "doIteration", lambda reactor, timeout: recorder.polling())
    precede(ControlFactory, "run", recorder.command)
    gc.callbacks.append(recorder.collection)
    twistd.run()


if __name__ == "__main__":
    main()

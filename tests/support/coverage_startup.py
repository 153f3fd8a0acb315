"""Starts coverage.py in a process.

`make coverage` has its own virtual environment, in which a .pth file imports this module into every
process. That also reaches a node whose environment variables a test has replaced. Python skips .pth
files under -S, so the lease watchdog gets this file as its script, before its real arguments.

Tests end most nodes and watchdogs with SIGKILL, so those save their data from their event loops.
"""

import os
import runpy
import selectors
import subprocess
import sys
import time
from pathlib import Path

SCRIPT = Path(__file__).resolve()
ROOT = SCRIPT.parents[2]
WATCHDOG = ROOT / "flip" / "guard"
DATA = ROOT / "build" / "coverage" / "data"
PACKAGES = DATA.with_name("packages")  # the directories to measure
NODE_SAVE_INTERVAL = 0.5  # seconds


def start():
    """Start a measurement that is saved at exit, and return it."""
    import coverage

    measurement = coverage.Coverage(
        data_file=DATA / "run",
        data_suffix=True,
        auto_data=True,
        branch=True,
        config_file=False,
        include=[f"{ROOT / package}/*" for package in PACKAGES.read_text().split()],
    )
    measurement.set_option("run:disable_warnings", ["no-data-collected"])
    measurement.start()
    return measurement


def saving_before(wait, measurement, interval=0.0):
    """Wrap the method in which an event loop waits, to save at most every `interval` seconds."""
    due = 0.0

    def save_and_wait(*args, **kwargs):
        nonlocal due
        if time.monotonic() >= due:
            measurement.save()
            due = time.monotonic() + interval
        return wait(*args, **kwargs)

    return save_and_wait


def measuring_watchdogs(spawn):
    """Wrap a function whose second argument is a command, to put this file before a watchdog."""

    def spawn_measured(first, args, *rest, **options):
        words = [os.fsdecode(word) for word in args] if isinstance(args, list) else []
        if str(WATCHDOG) in words:
            index = words.index(str(WATCHDOG))
            args = [*args[:index], SCRIPT, *args[index:]]
        return spawn(first, args, *rest, **options)

    return spawn_measured


def measure_process():
    """Measure this process, and the watchdogs that it starts."""
    measurement = start()
    os.execve = measuring_watchdogs(os.execve)
    subprocess.Popen.__init__ = measuring_watchdogs(subprocess.Popen.__init__)
    if any(Path(word).name in ("twist", "twistd") for word in sys.orig_argv):
        from twisted.internet.epollreactor import EPollReactor

        EPollReactor.doIteration = saving_before(
            EPollReactor.doIteration, measurement, NODE_SAVE_INTERVAL
        )


def run_watchdog():
    """Run the watchdog that the arguments describe, and measure it."""
    environment = Path(sys.executable).parents[1]
    sys.path.extend(map(str, environment.glob("lib/*/site-packages")))
    selector = selectors.DefaultSelector
    selector.select = saving_before(selector.select, start())
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    run_watchdog()
elif __name__ == "coverage_startup" and os.access(DATA, os.W_OK):  # only during a run
    measure_process()

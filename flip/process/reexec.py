"""Replaces this process with a new run of its own command line, keeping the process ID."""

from __future__ import annotations

import atexit
import os
import signal
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from threading import Thread

from flip.process import realtime

STATE = "FLIP_RESTART"  # carries state to the next run; it is set, but empty, if there is none
# Blocked until the next run has installed its handlers, because by default they would kill it.
DEFERRED = {signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR1}
# The Python that runs this process. `sys.executable` may be a link, which the package points at the
# Python of whichever version is installed. Every node imports this module when it starts.
INTERPRETER = os.path.realpath(sys.executable)


def inherited_state() -> str | None:
    """Return the previous run's state, or None after an ordinary start.

    The variable is removed from the environment, so call this before anything copies that.
    """
    return os.environ.pop(STATE, None)


def keep_signals_across_forks() -> None:
    """Pass deferred signals on when twistd daemonizes, because a child inherits none."""
    pending: set[int] = set()

    def collect() -> None:
        pending.clear()
        pending.update(signal.sigpending() & DEFERRED)

    def repeat() -> None:
        for number in pending:
            os.kill(os.getpid(), number)

    os.register_at_fork(before=collect, after_in_child=repeat)


def start_daemon_thread(work: Callable[[], object], name: str) -> Thread:
    """Start a thread that may outlive the reactor.

    It blocks the `DEFERRED` signals, because one that it took just before the `exec` would be lost.
    """
    thread = Thread(target=work, name=name, daemon=True)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, DEFERRED)
    try:
        thread.start()
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
    return thread


def accept_signals() -> None:
    """Deliver the signals that arrived while the process was being replaced."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, DEFERRED)


def set_inheritable(descriptors: Iterable[int], inheritable: bool) -> None:
    """Pass file descriptors to the next run, or keep the inherited ones from child processes."""
    for descriptor in descriptors:
        with suppress(OSError):  # a wrapper around the interpreter has closed it
            os.set_inheritable(descriptor, inheritable)


def replace_at_exit(environment: Mapping[str, str], state: Callable[[], str | None]) -> None:
    """Execute the original command line when the interpreter exits.

    :param state: returns the state for the next run, or None to exit after all.
    """

    def replace() -> None:
        _defer_signals()
        next_state = state()
        if next_state is None:
            return
        with suppress(OSError):  # loading the new version must not starve the host
            realtime.leave()
        variables = {**environment, **_early_fallback(environment), STATE: next_state}
        try:
            os.execve(sys.executable, sys.orig_argv, variables)
        except OSError as error:
            print(f"cannot execute {sys.executable}: {error}", file=sys.stderr, flush=True)
            os._exit(1)  # a failure, so that the supervisor starts the node again

    atexit.register(replace)


def _defer_signals() -> None:
    """Keep the `DEFERRED` signals pending in this thread, which alone survives the `exec`.

    A different thread can still take one, even after it has been joined, because the kernel ends it
    a little later. Python then runs the handler in this thread, which raises the signal again.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, DEFERRED)
    for number in DEFERRED:
        if callable(signal.getsignal(number)):  # an ignored signal must stay ignored
            signal.signal(number, lambda number, frame: signal.raise_signal(number))


def _early_fallback(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that make Python load `early_fallback`; none if it would not.

    Its `sitecustomize` module releases the resources if the next run exits before it reaches flip.
    """
    directory = os.path.realpath(os.path.join(os.path.dirname(__file__), "early_fallback"))
    ignored = sys.flags.ignore_environment or sys.flags.no_site or os.pathsep in directory
    if ignored:
        return {}
    entries = directory, environment.get("PYTHONPATH")
    return {"PYTHONPATH": os.pathsep.join(filter(None, entries))}


class Fallback:
    """Executes a different command if the interpreter exits before this run has started.

    :ivar arguments: those of the Python interpreter; None if there is nothing to execute.
    :ivar status: the exit status that the command receives as its last argument.
    """

    def __init__(self) -> None:
        self.arguments: Sequence[str] | None = None
        self.status = 1
        atexit.register(self._execute)

    def started(self) -> None:
        """Exit as usual from now on."""
        atexit.unregister(self._execute)

    def _execute(self) -> None:
        if self.arguments is not None:
            with suppress(OSError):
                realtime.leave()
            os.execv(sys.executable, [sys.executable, *self.arguments, str(self.status)])

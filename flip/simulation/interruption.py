"""Ctrl-C handling that stops a simulation even if a node swallows the exception."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

from flip.simulation.world import World


@contextmanager
def interruptible(world: World) -> Iterator[None]:
    """Make SIGINT raise `KeyboardInterrupt` immediately, or at the latest after the current step.

    Twisted turns any exception in a callback, including this one, into a failed `Deferred`, so the
    run would otherwise continue. This has no effect outside the main thread or if a different
    SIGINT handler is installed.
    """
    if (
        threading.current_thread() is not threading.main_thread()
        or signal.getsignal(signal.SIGINT) is not signal.default_int_handler
    ):
        yield
        return

    def interrupt(number: int, frame: FrameType | None) -> None:
        world.broken = KeyboardInterrupt()
        raise world.broken

    def report_unraisable(unraisable: sys.UnraisableHookArgs) -> None:
        if not isinstance(unraisable.exc_value, KeyboardInterrupt):  # the world re-raises it
            hook(unraisable)

    hook, sys.unraisablehook = sys.unraisablehook, report_unraisable
    signal.signal(signal.SIGINT, interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, signal.default_int_handler)
        sys.unraisablehook = hook

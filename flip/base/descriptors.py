"""Safe closing of the file descriptors that flip registers with the reactor."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def free(reactor: Any, reader: Any, close: Callable[[], object]) -> None:
    """Stop reading a descriptor, and close it after the current event-loop iteration.

    epoll reports events in batches, by descriptor number. If a descriptor is closed before its
    event is dispatched, a new descriptor can reuse the number and receive that stale event, such as
    a hang-up. A healthy hook would then lose the reader of its output.

    :param reactor: provides IReactorFDSet and IReactorTime.
    :param reader: the registered IReadDescriptor.
    """
    reactor.removeReader(reader)
    reactor.callLater(0, close)

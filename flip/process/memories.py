"""What the parts of a node remember across ``flip restart``.

A part that has timers, counters or confirmations describes them in a `Memory`. The restart ticket
carries the encoded memories to the next run, which may be a different version of flip.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, Protocol

import msgspec

from flip.base.log import Logger

Memories = Mapping[str, msgspec.Raw]

_log = Logger()


class Memory(msgspec.Struct, frozen=True, omit_defaults=True):
    """The state of one part. Fields are only ever added, with a default.

    Times are readings of the host's monotonic clock, which continues across the restart. JSON has
    no infinity, so None stands for "never".

    :cvar lasting: whether the memory also applies if the next run adopts nothing, because this run
        handed everything over or the grace period has ended.
    """

    lasting: ClassVar[bool] = False


class Remembering[M: Memory](Protocol):
    """A part whose state survives a restart."""

    def memory(self) -> M:
        """Return the current state. This must also work before the part has started."""

    def resume(self, memory: M) -> None:
        """Take over the previous run's state, just before the part starts.

        The configuration may differ from that of the previous run, and deadlines may have passed.
        """


RememberingObjects = Mapping[str, Remembering[Any]]


def save(parts: RememberingObjects) -> dict[str, msgspec.Raw]:
    """Return the encoded memories of the parts, by name."""
    return {name: msgspec.Raw(msgspec.json.encode(part.memory())) for name, part in parts.items()}


def resume(parts: RememberingObjects, memories: Memories, *, graceful: bool) -> None:
    """Give each part its memory. A part whose memory is missing or unreadable starts afresh.

    :param graceful: whether the peers have waited for this run; see `Memory.lasting`.
    """
    for name, part in parts.items():
        if name not in memories:
            continue
        try:
            # The part's present memory serves only to find the class to decode.
            memory = msgspec.json.decode(memories[name], type=type(part.memory()))
        except msgspec.DecodeError as error:
            _log.warn("cannot resume the previous run's {name}: {error}", name=name, error=error)
        else:
            if graceful or memory.lasting:
                part.resume(memory)

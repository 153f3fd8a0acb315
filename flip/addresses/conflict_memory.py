"""The address conflicts that a node remembers across a graceful restart."""

from __future__ import annotations

from flip.kernel.interface import Address
from flip.process.memories import Memory


class OpenConflict(Memory, frozen=True):
    """A data point for which another host answered the last probe.

    :ivar duplicate: whether this node held it then.
    :ivar owner: its suspected or down owner.
    :ivar announced: when this node last announced it against the other host.
    """

    point: tuple[str, str]
    address: Address
    mac: str
    duplicate: bool = False
    owner: str | None = None
    announced: float | None = None


class ConflictsMemory(Memory, frozen=True):
    """The state of `flip.addresses.conflicts.ConflictDetector`."""

    conflicts: tuple[OpenConflict, ...] = ()

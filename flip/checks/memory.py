"""The health check results that a node remembers across a graceful restart."""

from __future__ import annotations

from flip.process.memories import Memory


class CheckMemory(Memory, frozen=True):
    """The state of one check; see `flip.checks.health.CheckResults`.

    :ivar due: when its next probe starts; None stands for now.
    """

    system: str
    name: str
    fit: bool | None
    since: float
    successes: int
    failures: int
    reason: str
    due: float | None


class ChecksMemory(Memory, frozen=True):
    """The state of all checks."""

    checks: tuple[CheckMemory, ...] = ()

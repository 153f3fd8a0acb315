"""The state that a node passes to its next run in a graceful restart."""

from __future__ import annotations

import msgspec

MARGIN = 2.0  # seconds: lifetimes are rounded down, and the new run needs time to renew them


class MutedVips(msgspec.Struct, frozen=True):
    """The VIPs that a run has left muted (R10).

    :ivar descriptor: the inherited file descriptor that keeps them muted.
    :ivar contested: the IPs that another host has; None stands for all, if they are too many.
    :ivar deaf: the interfaces on which no neighbour answers.
    """

    descriptor: int
    contested: frozenset[str] | None = None
    deaf: frozenset[str] = frozenset()


class RestartTicket(msgspec.Struct, frozen=True):
    """Entitles the next run to adopt the resources that the state database records as held.

    A different version of flip reads it, so fields are only ever added, with a default.

    :ivar deadline: the end of the grace period, on the host's monotonic clock; 0 if the
        previous run has handed everything over.
    :ivar eligible: the systems for which the node was eligible.
    :ivar unsure: the systems with unsure claims. Their records may predate a reboot, so nothing in
        them is adopted.
    :ivar anchors: the anchor address of each system with `shared_lease`.
    :ivar reannounce: whether a re-announcement was still pending.
    :ivar state_hooks_pending: whether a state hook had yet to succeed.
    :ivar penalized: by system, the names of the failing health checks that have a penalty.
    :ivar roles: the role that the notify scripts of each system were last told.
    :ivar muted: the muted VIPs of the address provider; this applies even after the deadline.
    :ivar muted_hooked: those of `ip_up`.
    :ivar memories: the state of the node's parts; see `flip.process.memories`. New state belongs
        here.
    :ivar overflow: an inherited file descriptor with the memories, if they are too large.
    :ivar state_dir: where the previous run has left its state; `id` is its node ID.
    """

    deadline: float
    eligible: frozenset[str] = frozenset()
    unsure: frozenset[str] = frozenset()
    anchors: dict[str, str] = {}
    reannounce: bool = False
    state_hooks_pending: bool = False
    penalized: dict[str, frozenset[str]] = {}
    roles: dict[str, str] = {}
    muted: MutedVips | None = None
    muted_hooked: MutedVips | None = None
    memories: dict[str, msgspec.Raw] = {}
    overflow: int | None = None
    state_dir: str = ""
    id: str = ""

    @property
    def keeps(self) -> bool:
        """True if the previous run has left its resources active."""
        return self.deadline > 0

    @property
    def descriptors(self) -> list[int]:
        """The file descriptors of the muted VIPs, which the next run inherits."""
        return [muted.descriptor for muted in (self.muted, self.muted_hooked) if muted is not None]

    def valid(self, now: float) -> bool:
        """Return whether the peers still wait for this node, and its addresses have not expired."""
        return now < self.deadline - MARGIN

    def as_of(self, now: float) -> RestartTicket:
        """Return this ticket or, if it has expired, one with only what outlasts the deadline."""
        if self.valid(now):
            return self
        return RestartTicket(deadline=0.0, muted=self.muted, memories=self.memories)

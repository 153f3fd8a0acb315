"""The resources that this node holds, for components that report them to external programs."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from flip.base.observers import call_each

Resource = tuple[str, str]  # a system, and a member of one of its data points
OwnershipObserver = Callable[[str, Sequence[str]], None]


class LocalOwnership:
    """A resource is held from the success of `alive` until it is released or its lease expires.

    Resources are tracked by member because a reconfiguration can regroup them.

    :ivar held: the data point of each resource that is held.
    """

    def __init__(self) -> None:
        self.held: dict[Resource, str] = {}
        self._observers: list[OwnershipObserver] = []

    def subscribe(self, observer: OwnershipObserver) -> None:
        """Call `observer` with a system and the members that were acquired, announced or lost.

        The observer runs in the middle of a failover, so it must defer any real work.
        """
        self._observers.append(observer)

    def acquired(self, system: str, datum: str, members: Sequence[str]) -> None:
        """Record that `alive` succeeded, possibly as a re-announcement."""
        self.adopted(system, datum, members)
        call_each(self._observers, system, members)

    def adopted(self, system: str, datum: str, members: Sequence[str]) -> None:
        """Record a held data point without notifying the observers."""
        for member in members:
            self.held[system, member] = datum

    def lost(self, system: str, datum: str, members: Sequence[str]) -> None:
        """Record that a data point is not held; members that moved to another one stay."""
        lost = [member for member in members if self.held.get((system, member), datum) == datum]
        for member in lost:
            self.held.pop((system, member), None)
        call_each(self._observers, system, lost)

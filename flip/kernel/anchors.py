"""Which addresses are tied to which anchor, so that they have one lifetime: the anchor's.

To Linux an IPv4 address whose peer is another address of its interface is a secondary of that one,
and goes with it. With another peer, or none, it is another address; flip has both for the moment in
which one takes the other's place.
"""

from __future__ import annotations

from collections.abc import Set

Anchors = tuple[str | None, ...]  # None: it has a lifetime of its own
UNTIED: Anchors = (None,)


class AnchorIndex:
    """The anchors of addresses, by the number of their interface and their IP address.

    :ivar broken: anchors that an address has outlived, or came before: it would not go along.
    :ivar retiring: anchors that an address has left, to be removed if it was their last one.
    """

    def __init__(self) -> None:
        self.broken: set[str] = set()
        self.retiring: set[tuple[int, str]] = set()
        self._anchors: dict[tuple[int, str], Anchors] = {}

    def __bool__(self) -> bool:
        return bool(self._anchors)

    def of(self, number: int, ip: str) -> Anchors:
        """With which anchors an address is there, if it is."""
        return self._anchors.get((number, ip), UNTIED)

    def tied_to(self, number: int, anchors: Set[str]) -> list[str]:
        """Return the addresses on an interface that depend on one of these anchors."""
        return [
            ip
            for (where, ip), own in self._anchors.items()
            if where == number and not anchors.isdisjoint(own)
        ]

    def note(self, number: int, ip: str, anchors: Anchors) -> None:
        """It is there with these, and no others."""
        for anchor in self._anchors.get((number, ip), ()):
            if anchor is not None and anchor not in anchors:
                self.retiring.add((number, anchor))
        if any(anchors):
            self._anchors[number, ip] = anchors
        else:
            self._anchors.pop((number, ip), None)

    def clear(self) -> None:
        """Forget all addresses."""
        self._anchors.clear()

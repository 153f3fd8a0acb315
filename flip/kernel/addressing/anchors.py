"""Index of the addresses that share the valid lifetime of an anchor address.

Linux treats an IPv4 address whose peer is another address on the same interface as a secondary of
that address, and deletes it together with the primary. The same IP with a different peer, or with
none, is a separate address to the kernel. Both exist briefly while flip replaces one with the
other.
"""

from __future__ import annotations

from collections.abc import Set

Anchors = tuple[str | None, ...]  # None: the address has its own lifetime
UNTIED: Anchors = (None,)


class AnchorIndex:
    """The anchors of each address, keyed by interface index and IP address.

    :ivar broken: anchors with an address that outlived them or was added before them. Such an
        address would not expire with its anchor.
    :ivar retiring: anchors that an address has left. Each is removed unless it is still in use.
    """

    def __init__(self) -> None:
        self.broken: set[str] = set()
        self.retiring: set[tuple[int, str]] = set()
        self._anchors: dict[tuple[int, str], Anchors] = {}

    def __bool__(self) -> bool:
        return bool(self._anchors)

    def of(self, number: int, ip: str) -> Anchors:
        """Return the anchors of an address, or `UNTIED` if none are recorded."""
        return self._anchors.get((number, ip), UNTIED)

    def tied_to(self, number: int, anchors: Set[str]) -> list[str]:
        """Return the addresses on an interface that depend on one of these anchors."""
        return [
            ip
            for (where, ip), own in self._anchors.items()
            if where == number and not anchors.isdisjoint(own)
        ]

    def note(self, number: int, ip: str, anchors: Anchors) -> None:
        """Replace the anchors of an address, and mark the dropped ones as retiring."""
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

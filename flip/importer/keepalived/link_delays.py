"""Reading of `interface_up_down_delays`, which becomes the debounce of link checks."""

from __future__ import annotations

from dataclasses import dataclass, replace

from flip.importer.keepalived.ledger import Block, Ledger
from flip.importer.syntax import Directive

LONGEST = 255  # seconds


@dataclass(frozen=True, slots=True)
class LinkDelay:
    """The seconds for which keepalived ignores that an interface has gone down, or come up."""

    directive: Directive
    down: float
    up: float

    def limited(self, interval: float, missed: int) -> LinkDelay:
        """Shorten it as for an instance's own interface, to end before a backup takes over."""
        limit = (missed - 1) * interval
        down, up = (
            it if it < limit else max(limit - interval / 256, 0) for it in (self.down, self.up)
        )
        return replace(self, down=down, up=up)


def read(ledger: Ledger, top: Block) -> dict[str, LinkDelay]:
    """Take the delays, by interface. A missing up delay is 0, despite keepalived's manual."""
    delays = {}
    for item in top.items("interface_up_down_delays"):
        ledger.not_needed(item, "nothing tracks this interface")
        numbers = [ledger.number(item, it, 0, LONGEST, whole=False) or 0 for it in item.words[1:3]]
        if any(numbers):
            delays[item.keyword] = LinkDelay(item, numbers[0], sum(numbers[1:]))
    return delays

"""Reads `interface_up_down_delays`, which becomes `fall_after` and `rise_after` of link checks."""

from __future__ import annotations

from dataclasses import dataclass, replace

from flip.migration.importer.keepalived.ledger import Block, Ledger
from flip.migration.importer.syntax import Directive

LONGEST = 255  # the most seconds that a link's up or down delay may have
_PRIORITY_STEPS = 256  # VRRP staggers takeovers by 1/256 of the interval for each priority


@dataclass(frozen=True, slots=True)
class LinkDelay:
    """The seconds for which keepalived ignores that an interface has gone down, or come up."""

    directive: Directive
    down: float
    up: float

    def limited(self, interval: float, missed: int) -> LinkDelay:
        """Return the delays as keepalived shortens them for an instance's own interface.

        They must end before a backup takes over.

        :param interval: the seconds between the instance's advertisements.
        :param missed: the number of missed advertisements after which a backup takes over.
        """
        limit = (missed - 1) * interval
        shortened = max(limit - interval / _PRIORITY_STEPS, 0)
        down = self.down if self.down < limit else shortened
        up = self.up if self.up < limit else shortened
        return replace(self, down=down, up=up)


def read(ledger: Ledger, top: Block) -> dict[str, LinkDelay]:
    """Take the delays, by interface. A missing up delay is 0, despite keepalived's manual."""
    delays = {}
    for entry in top.items("interface_up_down_delays"):
        # Only a default: the ledger replaces it if a link check later converts the entry.
        ledger.not_needed(entry, "nothing tracks this interface")
        interface, *values = entry.words  # INTERFACE DOWN [UP]
        seconds = [
            ledger.number(entry, word, least=0, most=LONGEST, whole=False) or 0
            for word in values[:2]
        ]
        if any(seconds):
            up = seconds[1] if len(seconds) > 1 else 0
            delays[interface] = LinkDelay(entry, down=seconds[0], up=up)
    return delays

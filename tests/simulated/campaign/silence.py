"""Random replicated services that fall silent, and that boot more slowly than their node."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any

from flip.reconciler.candidacy.role_states import OVERLAP
from tests.simulated.campaign.roles import add_role

WITH_STANDBY = 0.7  # share of the role checks that have the `standby` setting
SILENCES = ("hang-check", "hang-check", "fail-check", "flap-check")
BOOTS = ("fail-check", "hang-check")  # the port is closed, or the service is loading


def add_silent_role(rng: random.Random, system: dict[str, Any]) -> None:
    """Make a system's settings follow a primary, mostly with a check that has three results."""
    add_role(rng, system)
    if rng.random() < WITH_STANDBY:
        system["check"][0]["standby"] = 503  # the role check is first; this is an HTTP status


class SilentService:
    """Draws a sequence of faults for one replicated service.

    An episode moves `now` forward with `_wait`. It notes the time at which a fault begins, and
    once the fault is to end, `_lasted` records it as having lasted from that time until `now`.

    :param holders: the system's servers, in placement order.
    :param lease: the extra seconds that an acquisition may take.
    :ivar now: the time at which the last of `faults` ends.
    """

    def __init__(self, rng: random.Random, holders: Sequence[str], lease: float) -> None:
        self.faults: list[str] = []
        self.now = lease + rng.uniform(4, 7)
        self._rng = rng
        self._holders = holders
        self._lease = lease
        self._primary = holders[0]

    def add_episode(self) -> None:
        """Append one kind of trouble."""
        episodes = (self._overload, self._promotion, self._isolation, self._stale_return)
        (episode,) = self._rng.choices(episodes, weights=(2, 2, 1, 4))
        episode()
        self._wait(1, 4)

    def _overload(self) -> None:
        """Silence the primary, and perhaps a standby."""
        began = self.now
        self._wait(1, 10)
        self._lasted(self._rng.choice(SILENCES), self._primary, began)
        if self._rng.random() < 0.3:
            self._lasted(self._rng.choice(SILENCES), self._standby(), began)

    def _promotion(self) -> None:
        """Replace a silent primary."""
        began = self.now
        self._wait(0.1, 6)
        former = self._promote()
        self._wait(0.5, 6)
        self._maybe_demote(former)
        self._lasted(self._rng.choice(SILENCES), former, began)

    def _isolation(self) -> None:
        """Cut a silent primary off, and perhaps replace it."""
        former = self._primary
        began = self.now
        self._wait(0.1, 5)
        cut = self.now
        self._wait(0.1, 4)
        if self._rng.random() < 0.5:
            self._promote()
        self._wait(1, 6)
        self._lasted("cut", former, cut)
        self._wait(0.1, 3)
        self._lasted("hang-check", former, began)

    def _stale_return(self) -> None:
        """Boot a replaced primary slowly, and let its successor fail before or after that."""
        rng = self._rng
        crashed = self.now
        self._wait(0.1, 2)
        former = self._promote()
        self._wait(5 + self._lease, 8 + self._lease)
        before_boot = self.now
        self._wait(0.1, 5)
        self._lasted("reboot", former, crashed)  # its node is back
        self._wait(0.1, 8)
        self._lasted(rng.choice(BOOTS), former, crashed)  # its service is back
        self._wait(0.1, rng.choice((3, 3, 3, 2 * OVERLAP)))
        after_boot = self.now
        self._wait(4, 8 + self._lease)
        kind = rng.choice(("reboot", *BOOTS))
        self._lasted(kind, self._primary, rng.choice((before_boot, after_boot)))
        self._maybe_demote(former)

    def _wait(self, least: float, most: float) -> None:
        """Advance the time by a random number of seconds."""
        self.now += self._rng.uniform(least, most)

    def _lasted(self, kind: str, id: str, since: float) -> None:
        self.faults.append(f"{kind} {id}@{since:.2f}-{self.now:.2f}")

    def _standby(self) -> str:
        return self._rng.choice([id for id in self._holders if id != self._primary])

    def _promote(self) -> str:
        """Promote a different node; return the former primary."""
        former = self._primary
        self._primary = self._standby()
        self.faults.append(f"promote {self._primary}@{self.now:.2f}")
        return former

    def _maybe_demote(self, id: str) -> None:
        if self._rng.random() < 0.5:
            self.faults.append(f"demote {id}@{self.now:.2f}")

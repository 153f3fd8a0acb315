"""A model of how Linux expires address lifetimes, including its delays.

The rules follow `check_lifetime` in net/ipv4/devinet.c and `addrconf_verify_rtnl` in
net/ipv6/addrconf.c, each of which has its own work queue, and they match measurements. An address
expires up to `EARLY` before its deadline. A check can be postponed by `ROUNDING`, or by `PAUSE`
after the previous one, and then to the next step of the timer wheel.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable
from functools import partial

from flip.config.kernel_expiry import PAUSE, PERIOD, ROUNDING, granularity, scan_delay
from flip.kernel.interface import Address
from flip.simulation.clock import Agenda, Clock
from flip.simulation.distributions import Uniform

EARLY = 0.02  # seconds, ADDRCONF_TIMER_FUZZ_MINUS
QUEUED = Uniform(0.0, 0.005)  # seconds until the work queue runs


def longest_delay(lifetime: float) -> float:
    """Return the maximum seconds that an address outlives a lifetime of this length."""
    return scan_delay(lifetime) + QUEUED.longest


LATEST = longest_delay(1)  # for short lifetimes


class SimulatedLifetimes:
    """The address lifetimes for one IP version on one machine.

    :param end: removes an expired address.
    :param hz: the kernel's tick rate.
    """

    def __init__(
        self,
        agenda: Agenda,
        clock: Clock,
        rng: random.Random,
        end: Callable[[Address], object],
        hz: int = 250,
    ) -> None:
        self._agenda = agenda
        self._clock = clock
        self._rng = rng
        self._end = end
        self._hz = hz
        self._ends: dict[Address, float] = {}  # expiry times on the machine's clock
        self._phase = rng.random()  # offset of the kernel's second boundaries
        self._check_at = math.inf  # the next check on the machine's clock; inf if none is planned
        self._checks = 0  # checks scheduled so far; only the latest is valid

    def begin(self, address: Address, seconds: int | None) -> None:
        """Start an address's lifetime (None means infinite) and trigger an expiry check."""
        self.forget(address)
        if seconds is not None:
            self._ends[address] = self._clock.seconds() + seconds
        self._plan(self._clock.seconds())

    def forget(self, address: Address) -> None:
        """Stop tracking an address, without cancelling the scheduled check."""
        self._ends.pop(address, None)

    def check_if_expired(self) -> None:
        """Trigger an expiry check if a lifetime has ended."""
        now = self._clock.seconds()
        if any(end <= now for end in self._ends.values()):
            self._plan(now)

    def replan(self) -> None:
        """Reschedule the pending check after the machine's clock rate has changed."""
        if self._check_at < math.inf:
            self._schedule()

    def _plan(self, at: float) -> None:
        self._check_at = at + QUEUED.draw(self._rng)
        self._schedule()

    def _schedule(self) -> None:
        self._checks += 1
        self._agenda.at(self._clock.when(self._check_at), partial(self._check, self._checks))

    def _check(self, number: int) -> bool:
        """Expire the addresses that are due and plan the next check; False if superseded."""
        if number != self._checks:
            return False
        self._check_at = math.inf
        now = self._clock.seconds()
        for address, end in list(self._ends.items()):
            if end <= now + EARLY:
                del self._ends[address]
                self._end(address)
        if self._ends and self._check_at == math.inf:
            # The kernel checks at least every `PERIOD`, and waits at least `PAUSE` in between.
            earliest = min(*self._ends.values(), now + PERIOD)
            due = max(self._rounded(earliest), now + PAUSE)
            step = granularity(due - now, self._hz)  # of the timer wheel; `due` is rounded up to it
            self._plan(math.ceil((due - self._phase) / step) * step + self._phase)
        return True

    def _rounded(self, end: float) -> float:
        """Round a time up to the kernel's next whole second, if that is within `ROUNDING`."""
        whole = math.ceil(end - self._phase) + self._phase
        return whole if whole < end + ROUNDING else end

"""Reachability of witnesses: hosts outside the cluster that respond to pings.

Two nodes that lose contact cannot distinguish a crash from a network partition. A witness, such as
the gateway, cannot either, but it shows a node whether its own network works: a node that reaches
nothing must not acquire resources. See docs/guides/two-nodes.md for the limits.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Protocol

from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.membership.repeat import repeating
from flip.config import Config

NEVER = float("-inf")
PAUSE = 0.02  # minimum seconds between rounds of pings, however often one is requested
LOST_PINGS = 20  # in a row, after which one of several witnesses is reported

_log = Logger()


class Witnesses:
    """Pings all witnesses continuously; a reply from any of them is sufficient.

    A reply is dated by the send time of its request, so that replies buffered in the socket during
    a stall do not look fresh.

    :param echo: sends the requests and reports the replies.
    :param addresses: the witnesses' addresses.
    :param interval: seconds between pings to each witness.
    :param timeout: seconds for which an answered ping counts.
    :param changed: called whenever `reached` may have changed.
    :ivar last: the send time of the newest ping that each witness answered.
    """

    def __init__(
        self,
        clock: IReactorTime,
        rng: random.Random,
        echo: Echo,
        addresses: Sequence[str],
        interval: float,
        timeout: float,
        changed: Callable[[], None],
    ) -> None:
        self.addresses = tuple(addresses)
        self.last: dict[str, float] = {}
        self._clock = clock
        self._rng = rng
        self._echo = echo
        self._timeout = timeout
        self._interval = interval
        self._changed = changed
        self._newest = NEVER  # the latest time in `last`
        self._asked = NEVER  # when the witnesses were last pinged
        self._was_reached: bool | None = None  # None: not yet known
        self._started = NEVER
        self._requests: dict[tuple[str, int], float] = {}  # send times, by address and nonce
        self._missed: dict[str, int] = {}  # regular pings since the last reply, if there was one
        self._timers = Timers(clock)
        self._loop = repeating(clock, self._round, "the witness check")

    @classmethod
    def of(
        cls,
        config: Config,
        clock: IReactorTime,
        rng: random.Random,
        echo: Echo | None,
        changed: Callable[[], None],
    ) -> Witnesses | None:
        """Create an instance from a configuration; return None without witnesses or `echo`."""
        settings = config.witness
        if settings is None or echo is None:
            return None
        return cls(
            clock, rng, echo, settings.addresses, settings.interval, settings.timeout, changed
        )

    def inherit(self, former: Witnesses) -> None:
        """Keep the replies of the addresses that an earlier configuration had too."""
        self.last = {
            address: former.last[address] for address in self.addresses if address in former.last
        }
        self._newest = max(self.last.values(), default=NEVER)
        self._missed = {address: former._missed[address] for address in self.last}

    def answering(self) -> list[str]:
        """Return the addresses that answered a ping sent within the timeout."""
        oldest = self._clock.seconds() - self._timeout
        return [address for address, sent in self.last.items() if sent >= oldest]

    def start(self) -> None:
        """Start pinging the witnesses."""
        self._started = self._clock.seconds()
        self._echo.start(self._answered)
        self._loop.start(self._interval)

    def stop(self) -> None:
        """Stop pinging the witnesses."""
        if self._loop.running:
            self._loop.stop()
            self._timers.clear()
            self._echo.stop()

    @property
    def trouble(self) -> str | None:
        """The known errors that prevent replies, or None."""
        return self._echo.trouble

    @property
    def missing(self) -> bool:
        """True if all witnesses are known to be unreachable."""
        return self._was_reached is False

    def assume_missing(self) -> None:
        """Report the witnesses as missing until one replies, as the previous run did."""
        self._was_reached = False

    def reached(self, since: float = NEVER) -> bool:
        """Return whether a witness answered a ping sent since `since` and within the timeout."""
        return self._newest >= max(since, self._clock.seconds() - self._timeout)

    def ask(self) -> None:
        """Ping all witnesses now, unless they were pinged less than `PAUSE` ago."""
        now = self._clock.seconds()
        if not self._loop.running or now - self._asked < PAUSE:
            return
        self._asked = now
        oldest = now - self._timeout
        # Requests are in send order, so the expired ones come first.
        while self._requests:
            request = next(iter(self._requests))
            if self._requests[request] > oldest:
                break
            del self._requests[request]
        for address in self.addresses:
            nonce = self._rng.getrandbits(64)
            self._requests[address, nonce] = now
            self._echo.ask(address, nonce)

    def _round(self) -> None:
        now = self._clock.seconds()
        self._count_misses()
        self.ask()
        self._update()
        # With a timeout of two intervals, the next round would be too late to replace a lost ping.
        halfway = self._interval / 2
        expires_soon = self._newest + self._timeout < now + self._interval + halfway
        if self.reached() and expires_soon:
            # `ask` skips this round's ping if it has sent one within `PAUSE`, so that one counts.
            self._timers.start(halfway, self._retry, now - PAUSE)

    def _retry(self, since: float) -> None:
        """Ping again, unless a ping sent since `since` has been answered."""
        if not self.reached(since):
            self.ask()

    def _count_misses(self) -> None:
        """Count this round's pings as missed until they are answered; report a silent witness."""
        for address, missed in self._missed.items():
            self._missed[address] = missed + 1
            if missed == LOST_PINGS and not self.missing:  # `_update` reports the loss of all
                _log.warn(
                    "witness {address} has stopped responding; check it, or remove it from"
                    " 'witness'",
                    address=address,
                )

    def _answered(self, address: str, nonce: int) -> None:
        sent = self._requests.pop((address, nonce), None)
        if sent is None:
            return  # expired or unsolicited
        if self._missed.get(address, 0) > LOST_PINGS and not self.missing:
            _log.info("witness {address} is reachable", address=address)
        self._missed[address] = 0
        self.last[address] = max(sent, self.last.get(address, sent))
        self._newest = max(sent, self._newest)
        self._update()

    def _update(self) -> None:
        """Log and report a change in whether any witness is reachable."""
        reached = self.reached()
        early = self._clock.seconds() - self._started < self._timeout
        if reached is self._was_reached:
            return
        if not reached and self._was_reached is None and early:
            return  # the first pings may still be answered
        self._was_reached = reached
        if reached:
            latest = max(self.last, key=self.last.__getitem__)
            _log.info("witness {address} is reachable", address=latest)
        else:
            _log.info(  # the alarm follows
                "no witness has responded for {timeout:g} s ({trouble})",
                timeout=self._timeout,
                trouble=self.trouble or "no error reported",
            )
        self._changed()


Answered = Callable[[str, int], None]


class Echo(Protocol):
    """A transport for echo requests; `flip.cluster.membership.ping.Pinger` implements it with ICMP.

    A reply counts only if it comes from the pinged address and carries the request's nonce. Packets
    may be lost, and the transport never retries.
    """

    def start(self, answered: Answered) -> None:
        """Start listening; `answered` is called with the address and nonce of each reply."""

    def ask(self, address: str, nonce: int) -> None:
        """Send one echo request with a 64-bit nonce; network errors are never raised."""

    def stop(self) -> None:
        """Stop listening and sending."""

    @property
    def trouble(self) -> str | None:
        """The known errors that prevent requests or replies, or None."""

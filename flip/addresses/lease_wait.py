"""`wait_for_lease`: what a server that is down may still have, because its kernel does not know.

A daemon that was killed renews nothing. Its kernel serves its addresses until their lifetimes
end; who took them before would be the second to have them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.addresses.lifetimes import LATENESS
from flip.config import Config, System
from flip.config.address_settings import sweep
from flip.membership.roster import Change, Roster, State


class LeaseWait:
    """Knows until when the addresses of servers that are down must be left alone.

    :param systems: by name, those with this provider.
    :param mark: called with a system of which something may be taken from now on.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        roster: Roster,
        systems: Mapping[str, System],
        mark: Callable[[str], None],
    ) -> None:
        self._clock = clock
        self._roster = roster
        self._mark = mark
        self._down: dict[str, float] = {}  # from when its lease counts
        self._calls: dict[tuple[str, str], IDelayedCall] = {}
        self.switch(config, systems)

    def switch(self, config: Config, systems: Mapping[str, System]) -> None:
        """Go by another configuration."""
        self._waits: dict[str, float] = {}
        for name, system in systems.items():
            addressing = system.addressing
            if addressing is not None and addressing.wait_for_lease:
                self._waits[name] = addressing.kernel_lease + LATENESS
        self._servers = {name: frozenset(config.servers_of(name)) for name in self._waits}
        for member, name in list(self._calls):
            if member not in self._servers.get(name, ()):
                self._calls.pop((member, name)).cancel()
        self._down = {id: since for id, since in self._down.items() if id in self._roster}

    def learn(self, change: Change) -> None:
        """Another member changed.

        One that left let go of everything first. Of one that was down when this node came to
        know of it nobody says since when.
        """
        member = change.member
        if change.state is not State.DOWN:
            self._forget(member)
        elif member not in self._down and member != self._roster.me:
            removing = sweep(sum(len((change.claims or {}).get(name, ())) for name in self._waits))
            self._down[member] = self._clock.seconds() + removing
            for name, wait in self._waits.items():
                if member in self._servers[name]:
                    key = member, name
                    self._calls[key] = self._clock.callLater(removing + wait, self._over, *key)

    def concerns(self, system: str) -> bool:
        """Whether any data point of a system may have to wait."""
        return bool(self._down) and system in self._waits

    def obstacle(self, system: str, datum: str) -> str | None:
        """Why a data point must not be taken yet."""
        wait = self._waits.get(system)
        if wait is None:
            return None
        for member, since in self._down.items():
            left = since + wait - self._clock.seconds()
            if (
                left > 0
                and member in self._servers[system]
                and self._may_have(member, system, datum)
            ):
                return (
                    f"{member} is down, and its kernel may keep the address for"
                    f" {left:.1f} s more (wait_for_lease)"
                )
        return None

    def stop(self) -> None:
        """Cancel all timers."""
        for call in self._calls.values():
            call.cancel()
        self._calls.clear()

    def _may_have(self, member: str, system: str, datum: str) -> bool:
        claims = self._roster[member].claims
        return claims is None or datum in claims.get(system, {})

    def _over(self, member: str, system: str) -> None:
        del self._calls[member, system]
        self._mark(system)

    def _forget(self, member: str) -> None:
        self._down.pop(member, None)
        for key in [key for key in self._calls if key[0] == member]:
            self._calls.pop(key).cancel()

"""Routes, policy routing rules, and the interface for changing them in the kernel."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from ipaddress import ip_address
from typing import TYPE_CHECKING, NamedTuple, Protocol

from flip.errors import AddressError

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

MAIN = 254  # RT_TABLE_MAIN
ANYWHERE = {4: "0.0.0.0/0", 6: "::/0"}


class Route(NamedTuple):
    """A route, with the field names of `ip route`."""

    to: str
    dev: str
    via: str | None = None
    src: str | None = None
    table: int = MAIN
    metric: int = 0
    onlink: bool = False

    @property
    def version(self) -> int:
        """The IP version, 4 or 6."""
        return 6 if ":" in self.to else 4

    def normalized(self) -> Route:
        """Return the route as the kernel lists it: no zone, and no gateway of all zeros."""
        via = self.via and self.via.partition("%")[0]
        return self._replace(via=None if via and ip_address(via).is_unspecified else via)

    def __str__(self) -> str:
        via = f" via {self.via}" if self.via else ""
        src = f" src {self.src}" if self.src else ""
        table = f" table {self.table}" if self.table != MAIN else ""
        return f"route {self.to}{via} dev {self.dev}{src}{table}"


class Rule(NamedTuple):
    """A rule, with the field names of `ip rule` (`source` is "from"); `source` or `to` is set."""

    source: str | None
    to: str | None
    table: int
    priority: int

    @property
    def version(self) -> int:
        """The IP version, 4 or 6."""
        return 6 if ":" in (self.source or self.to or "") else 4

    def normalized(self) -> Rule:
        """Return the form in which rules are compared: always a source, and no `to` of /0."""
        anywhere = ANYWHERE[self.version]
        return self._replace(
            source=self.source or anywhere, to=None if self.to == anywhere else self.to
        )

    def __str__(self) -> str:
        to = f" to {self.to}" if self.to else ""
        return f"rule from {self.source or 'all'}{to} table {self.table}"


Entry = Route | Rule


class Reroute(NamedTuple):
    """One change: add a route or rule, or delete it.

    :ivar there: True to add, False to delete.
    :ivar last: add it behind the entries of the same metric or priority; rules always are.
    """

    what: Entry
    there: bool
    last: bool = False


class RoutingState(NamedTuple):
    """A snapshot of the kernel's routing.

    :ivar installed: the routes and rules with flip's mark, normalized, in the kernel's order.
    :ivar contested: the queried routes whose table has a route of metric 0 to their destination.
    :ivar suppresses_prefixes: whether a rule has `suppress_prefixlength`, as that of wg-quick does.
        A route to half of the destination would bypass that rule, and with it the VPN.
    """

    installed: Sequence[Entry] = ()
    contested: Collection[Route] = ()
    suppresses_prefixes: bool = False


class Routing(Protocol):
    """Reads and changes this host's routes and rules."""

    def read(self, routes: Sequence[Route]) -> Deferred[RoutingState]:
        """Read the state, and test which of these IPv4 routes are contested.

        Fails with `AddressError` if the kernel does not answer.
        """

    def change(self, changes: Sequence[Reroute]) -> Deferred[list[bool | AddressError]]:
        """Apply changes in order; fire with whether each changed anything, or with its error."""

    def close(self) -> None:
        """Stop receiving notifications; routes and rules stay in place."""

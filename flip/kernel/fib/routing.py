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
UNIVERSE = 0  # RT_SCOPE_UNIVERSE, the default scope of a route with a gateway
LINK = 253  # RT_SCOPE_LINK, that of an IPv4 route without one
FORWARDS = "unicast"  # the kind of route or rule that does not discard packets
WHOLE_MARK = 0xFFFFFFFF  # the mask that compares all bits of a mark


class Route(NamedTuple):
    """A route, with the field names of `ip route`.

    :ivar kind: `FORWARDS`, or "blackhole", "unreachable" or "prohibit", which have no `dev`.
    :ivar scope: None for the default.
    :ivar mtu: 0 for that of the interface.
    """

    to: str
    dev: str | None
    via: str | None = None
    src: str | None = None
    table: int = MAIN
    metric: int = 0
    onlink: bool = False
    kind: str = FORWARDS
    scope: int | None = None
    mtu: int = 0
    mtu_locked: bool = False

    @property
    def version(self) -> int:
        """The IP version, 4 or 6."""
        return 6 if ":" in self.to else 4

    @property
    def default_scope(self) -> int:
        """The scope that `ip route` would choose."""
        return LINK if self.version == 4 and self.kind == FORWARDS and not self.via else UNIVERSE

    def normalized(self) -> Route:
        """Return the form in which routes are compared.

        It has no zone, no gateway of all zeros, and no scope that is the default or, in IPv6,
        that Linux ignores.
        """
        via = self.via and self.via.partition("%")[0]
        route = self._replace(via=None if via and ip_address(via).is_unspecified else via)
        if route.version == 6 or route.scope == route.default_scope:
            return route._replace(scope=None)
        return route

    def __str__(self) -> str:
        kind = "" if self.kind == FORWARDS else f" {self.kind}"
        table = None if self.table == MAIN else self.table
        rest = _words(via=self.via, dev=self.dev, src=self.src, table=table, mtu=self.mtu)
        return f"route{kind} {self.to}{rest}"


class Rule(NamedTuple):
    """A rule, with the field names of `ip rule` (`source` is "from"); `source` or `to` is set.

    :ivar kind: as in `Route`; a rule that discards packets has table 0.
    :ivar fwmask: the bits of `fwmark` to compare; 0 if the rule does not select by mark.
    """

    source: str | None
    to: str | None
    table: int
    priority: int
    kind: str = FORWARDS
    fwmark: int = 0
    fwmask: int = 0
    iif: str | None = None
    oif: str | None = None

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
        mask = "" if self.fwmask == WHOLE_MARK else f"/{self.fwmask:#x}"
        mark = f"{self.fwmark:#x}{mask}" if self.fwmask else None
        selectors = _words(to=self.to, fwmark=mark, iif=self.iif, oif=self.oif)
        action = f"table {self.table}" if self.kind == FORWARDS else self.kind
        return f"rule from {self.source or 'all'}{selectors} {action}"


def _words(**attributes: object) -> str:
    return "".join(f" {word} {value}" for word, value in attributes.items() if value)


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

    def table_number(self, name: str) -> int | None:
        """Return the number that this host gives a table name at present, or None."""

    def close(self) -> None:
        """Stop receiving notifications; routes and rules stay in place."""

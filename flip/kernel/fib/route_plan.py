"""Computes the changes that turn the installed routes and rules into the wanted ones.

Linux evaluates the entries of one `slot` in list order. It can insert a route at either end of the
list, and a rule only at the back. A deletion removes the first match, and treats an omitted
attribute as a wildcard, so it can hit an entry in front of the intended one.

Each change is a `Reroute`: `there=True` adds an entry, at the back if `last`, and False deletes it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from functools import lru_cache
from ipaddress import ip_network
from itertools import product, takewhile
from typing import Any

from flip.kernel.fib.routing import ANYWHERE, Entry, Reroute, Route, RoutingState, Rule

FREE_METRIC = 1  # leaves metric 0 to the host, whose `ip route add` fails if it is taken
HALF_METRIC = 65535  # a host route to exactly one half is more specific, and should still win


def installed_as(entry: Entry, state: RoutingState) -> tuple[Entry, ...]:
    """Return the kernel entries that put a configured entry into effect.

    An IPv4 route without a metric has to override the host's route of metric 0 without blocking
    it. Routes to both halves of the destination do that, because the longer prefix wins. If the
    halves cannot be used (see `RoutingState`), the route goes in front of the host's at metric 0.
    Neither is needed unless the host has such a route (`RoutingState.contested`).

    A configured IPv6 route always has a metric, and so is installed as it is.
    """
    if isinstance(entry, Rule) or entry.metric:
        return (entry,)
    at_free_metric = entry._replace(metric=FREE_METRIC)
    if entry not in state.contested:
        return (at_free_metric,)
    halves = () if state.suppresses_prefixes else _halves(entry)
    return (at_free_metric, *halves) if halves else (entry,)


def identity(entry: Entry) -> Entry:
    """Return the form by which flip recognizes an installed entry as its own.

    It omits a route's MTU, which Linux rewrites in IPv6 when the interface's MTU changes.
    """
    if isinstance(entry, Route) and entry.mtu:
        return entry._replace(mtu=0, mtu_locked=False)
    return entry


def variants(entry: Entry) -> tuple[Entry, ...]:
    """Return the `identity` of every kernel entry that can stem from a configured entry."""
    entry = identity(entry)
    if isinstance(entry, Route) and entry.version == 6:
        return entry, entry._replace(src=None)  # Linux clears the source with its address
    if isinstance(entry, Rule) or entry.metric:
        return (entry,)
    return entry, entry._replace(metric=FREE_METRIC), *_halves(entry)


def plan_changes(installed: Iterable[Entry], wanted: Iterable[Entry]) -> list[Reroute]:
    """Return the changes to make, in order. Both arguments are in order of precedence."""
    before = _by_slot(installed)
    after = _by_slot(wanted)
    changes: list[Reroute] = []
    for key in sorted(after, key=lambda key: _stage(after[key][0])):
        entries = after[key]
        arrange = _arrange_rules if isinstance(entries[0], Rule) else _arrange_routes
        changes += arrange(before.pop(key, []), entries)
    for unwanted in before.values():
        changes += [Reroute(entry, there=False) for entry in unwanted]
    return changes


def slot(entry: Entry) -> Hashable:
    """Return a key that entries share if only their order decides between them."""
    if isinstance(entry, Rule):
        return entry.version, entry.priority
    return entry.to, entry.table, entry.metric


@lru_cache(maxsize=4096)
def _halves(route: Route) -> tuple[Route, ...]:
    halves = () if route.to.endswith("/32") else ip_network(route.to).subnets()
    return tuple(route._replace(to=str(half), metric=HALF_METRIC) for half in halves)


def _by_slot(entries: Iterable[Entry]) -> dict[Hashable, list[Entry]]:
    slots = defaultdict(list)
    for entry in entries:
        slots[slot(entry)].append(entry)
    return slots


def _stage(entry: Entry) -> int:
    """Sort direct routes before the gateways they reach, and routes before rules."""
    if isinstance(entry, Rule):
        return 2
    return 0 if entry.via is None else 1


def _arrange_rules(installed: list[Entry], wanted: list[Entry]) -> list[Reroute]:
    """Append before deleting: Linux allows duplicate rules, so a rule that moves has no gap."""
    kept, surplus = _keep(installed, wanted)
    added = [Reroute(rule, there=True, last=True) for rule in wanted[kept:]]
    return added + [Reroute(rule, there=False) for rule in surplus]


def _arrange_routes(installed: list[Entry], wanted: list[Entry]) -> list[Reroute]:
    """Keep the foremost route that stays, and insert the others before and behind it.

    For example, from [B, X, C] to [A, B, C, D]: B and C stay, X is deleted, A is inserted at the
    front, and D at the back.
    """
    present = set(installed)
    # The position in `wanted` of the foremost route that is installed already.
    first = next((position for position, route in enumerate(wanted) if route in present), 0)
    kept, surplus = _keep(installed, wanted[first:])
    front = wanted[:first]
    back = wanted[first + kept :]
    # At metric 0 the host has a route too, and an appended one would end up behind it.
    appends_at_metric_0 = any(isinstance(route, Route) and not route.metric for route in back)
    if not kept or appends_at_metric_0:  # rebuild the whole slot from the front
        surplus = installed
        front = wanted
        back = []
    return [  # each insertion at the front goes before the previous one, hence `reversed`
        *(Reroute(route, there=False) for route in surplus),
        *(Reroute(route, there=True) for route in reversed(front)),
        *(Reroute(route, there=True, last=True) for route in back),
    ]


def _keep(installed: Sequence[Entry], wanted: Sequence[Entry]) -> tuple[int, list[Entry]]:
    """Return how many leading wanted entries can stay in place, and which entries to delete.

    From [A, X, B] to [A, B, C], two stay and X is deleted. If the request that deletes X matches A
    too, it would hit A instead. A must then go as well, and so must B, to stay behind A.
    """
    places: list[int] = []  # the positions in `installed` of the entries that stay
    for position, entry in enumerate(installed):
        if len(places) < len(wanted) and entry == wanted[len(places)]:
            places.append(position)
    # An entry that a deletion would hit must go too, which can endanger further ones.
    while True:
        surplus = sorted(set(range(len(installed))).difference(places))
        safe = _undisturbed(installed, places, surplus)
        if safe == places:
            return len(places), [installed[position] for position in surplus]
        places = safe


def _undisturbed(installed: Sequence[Entry], places: list[int], surplus: list[int]) -> list[int]:
    """Return the leading places that no deletion of a surplus entry would hit by mistake."""
    # The hindmost position from which each entry is deleted; rules can have duplicates.
    last_deleted = {installed[position]: position for position in surplus}

    def is_safe(position: int) -> bool:
        """Return whether no entry behind this one is deleted by a request that matches it too."""
        return not any(
            entry in last_deleted and last_deleted[entry] > position
            for entry in _matched_by(installed[position])
        )

    return list(takewhile(is_safe, places)) if surplus else places


def _matched_by(entry: Entry) -> list[Entry]:
    """Return the entries whose deletion also matches this one."""
    omitted: dict[str, Any]
    if isinstance(entry, Rule):
        omitted = {"source": ANYWHERE[entry.version], "to": None, "iif": None, "oif": None}
        omitted |= {"fwmark": 0, "fwmask": 0}
    else:
        omitted = {"via": None, "src": None, "mtu": 0, "mtu_locked": False}
        omitted["onlink"] = not entry.onlink  # a deletion ignores it
    # Such an entry has, in each field, either the same value or the one that acts as a wildcard.
    choices = [{value, omitted.get(field, value)} for field, value in entry._asdict().items()]
    return [type(entry)(*values) for values in product(*choices)]

"""Installs routes and rules while their addresses are on this host, and removes them afterwards.

Each pass reads the kernel's state and corrects the difference, so the result does not depend on
history. Clusters on one host share flip's mark, so only entries of this node's current or earlier
configurations are ever deleted.

Routes and rules are both entries of the kernel's tables. An entry is wanted while one of its
*spots*, the interface and IP of a VIP, is on this host. Its *forms* are the entries that the kernel
lists once it is installed.

For example, an IPv4 route to 0.0.0.0/0 without a metric has to override the host's default route,
and its forms may then be routes to 0.0.0.0/1 and 128.0.0.0/1. Three functions relate the two:

- `installed_as` returns the forms that a configured entry needs in the kernel's present state.
- `variants` returns all forms that it could ever have. Only those are ever deleted.
- `identity` removes from a listed entry what Linux may rewrite, for comparison with the variants.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from errno import EEXIST

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.addresses.neighbours.virtual_macs import macvlan_to
from flip.base.abbreviation import few
from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.config import System
from flip.config.sections.routes import former, no_table
from flip.config.values import RouteOrRule
from flip.errors import AddressError
from flip.kernel.fib.route_plan import identity, installed_as, plan_changes, variants
from flip.kernel.fib.routing import Entry, Reroute, Route, Routing, RoutingState, Rule
from flip.kernel.interface import Address, Assigned, Kernel, Link, is_macvlan, parent_of

CHECK_INTERVAL = 10.0  # seconds between checks, because Linux does not report every change
PASSES = 3  # corrections in a row before an entry counts as failed
CHECK_DELAY = 0.1  # seconds to wait before a check, in case an address is being re-added
RETRY = 1.0  # seconds before a failed change is retried
PAUSE = 1.0  # minimum seconds between two repairs
EVENT_INTERVAL = 60.0  # minimum seconds between two repair events

_log = Logger()
Spot = tuple[str, str]  # an interface name and an IP address on it
_Hop = tuple[str, str]  # the device and the gateway of a route


class Routes:
    """Reconciles routes and rules; a `flip.kernel.interface.AddressObserver` once it has any.

    :param systems: the systems that use this provider, by name.
    :param configs: the JSON configs of the data points that the previous run held, from the
        journal.
    :param note: records an event for operators, given its kind and message.
    :param alarm: called with a description of the failing entries, or None when there are none.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        configs: Iterable[str],
        *,
        note: Callable[[EventKind, str], None],
        alarm: Callable[[str | None], None],
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._note = note
        self._alarm = alarm
        # What the present and the previous run's configurations declare.
        self._configured: list[RouteOrRule] = []
        self._former = [declared for config in configs for declared in former(config)]
        # What `_index` needs to turn those into entries, and its results.
        self._tables: dict[str, int] = {}  # the last number that each name had on this host
        self._macvlans: dict[_Hop, str] = {}  # replaces the device of these routes
        self._spots: dict[Entry, frozenset[Spot]] = {}  # in order of precedence
        self._owned: set[Entry] = set()  # the entries that this node may delete; it only grows
        # What the last pass has found.
        self._state = RoutingState()
        self._verified: set[Entry] = set()  # kernel entries that were in effect at the last check
        self._refused: dict[Entry, Entry] = {}  # kernel entries, each with its configured entry
        # What schedules the next pass.
        self._changed: set[Spot | str] = set()  # addresses and interfaces, since the last check
        self._routing: Routing | None = None
        self._timers = Timers(clock)
        self._observing = False
        self._reconciling = False
        self._due = False  # a pass is needed at once
        self._recheck_at = math.inf  # when to check again, in seconds
        # When a removed entry was last found, and when that was last reported as an event.
        self._repaired = self._noted = clock.seconds() - EVENT_INTERVAL
        self.switch(systems)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration; the caller must call `evaluate` afterwards."""
        self._configured = [
            declared
            for _, system in sorted(systems.items())
            if system.addressing is not None
            for declared in system.addressing.routes_and_rules
        ]
        self._index()

    def _index(self) -> None:
        """Translate the configured entries whose table is known into the kernel's terms."""
        spots: dict[Entry, frozenset[Spot]] = {}
        for declared in (*self._configured, *self._former):
            if (entry := _entry(declared, self._tables, self._macvlans)) is not None:
                self._owned.update(variants(entry))
                if declared.addresses:  # otherwise it is never wanted, and is only deleted
                    earlier = spots.get(entry)
                    spots[entry] = earlier | declared.addresses if earlier else declared.addresses
        # The first rule wins, but the last route, as with `ip rule add` and `ip route prepend`.
        routes = [entry for entry in reversed(spots) if isinstance(entry, Route)]
        routes.sort(key=lambda route: route.metric)
        rules = [entry for entry in spots if isinstance(entry, Rule)]
        entries: list[Entry] = [*routes, *rules]
        self._spots = {entry: spots[entry] for entry in entries}

    def evaluate(self) -> None:
        """Schedule a reconciliation pass; call only once the kernel is available."""
        if self._has_entries():
            if not self._observing:
                self._observing = True
                self._kernel.observe(self)
            self._due = True
            self._schedule_pass()

    def _has_entries(self) -> bool:
        return not self._timers.stopped and bool(self._owned or self._configured or self._former)

    def stop(self) -> None:
        """Stop reconciling; entries whose address is still present stay installed."""
        if self._routing is not None:
            # A node that has released everything may exit before the removals are reported.
            installed = self._installed()
            wanted = self._forms(self._wanted())
            kept = (entry for entry in installed if entry in wanted)
            self._routing.change(plan_changes(installed, kept))
            self._routing.close()
        self._timers.stop()

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Schedule a pass to install the address's routes and rules."""
        self._follow((address.interface, address.ip))

    def vanished(self, address: Address) -> None:
        """Schedule a pass; Linux itself deletes some routes, and clears the source of others."""
        self._follow((address.interface, address.ip))

    def link_changed(self, name: str, link: Link | None) -> None:
        """Schedule a pass, because Linux deletes the routes of an interface that is set down."""
        self._follow(name)

    def _follow(self, changed: Spot | str) -> None:
        if self._has_entries():
            self._changed.add(changed)
            self._due = True
            self._schedule_pass()

    def _routing_changed(self) -> None:
        """Schedule a check, because a change of the kernel's routes may affect flip's entries."""
        if self._verified or self._reconciling:
            soon = max(self._clock.seconds() + CHECK_DELAY, self._repaired + PAUSE)
            self._recheck_at = min(self._recheck_at, soon)
            self._schedule_pass()

    def _schedule_pass(self) -> None:
        """Set the timer for the next pass, if one is due."""
        if not self._reconciling:
            self._timers.by(self._clock.seconds() if self._due else self._recheck_at, self._begin)

    def _begin(self) -> None:
        self._reconciling = True
        Deferred.fromCoroutine(self._run_pass()).addErrback(
            lambda failure: _log.failure("unexpected error while reconciling routes", failure)
        )

    async def _run_pass(self) -> None:
        self._due = False
        self._recheck_at = math.inf
        try:
            self._routing = self._routing or self._kernel.routing(self._routing_changed)
            self._resolve_macvlans()
            failures = self._resolve_tables(self._routing) + await self._reconcile(self._routing)
        except AddressError as error:
            failures = [f"routes and rules ({error.details})"]
        finally:
            self._reconciling = False
        if self._timers.stopped:
            return
        self._alarm(f"cannot apply {few(failures)}" if failures else None)
        if failures or self._verified:
            again = self._clock.seconds() + (RETRY if failures else CHECK_INTERVAL)
            self._recheck_at = min(self._recheck_at, again)
        self._schedule_pass()

    def _resolve_macvlans(self) -> None:
        """Move routes to a macvlan while its parent has no source address for them."""
        hops = {_hop(declared) for declared in self._configured}
        macvlans = {
            (dev, via): name
            for dev, via in hops
            if dev and (name := macvlan_to(via, dev, self._kernel))
        }
        if macvlans != self._macvlans:
            self._macvlans = macvlans
            self._index()

    def _resolve_tables(self, routing: Routing) -> list[str]:
        """Look up the table names, and return a failure for each unknown one.

        A name that is no longer defined keeps its number, so that working entries stay.
        """
        configured = _table_names(self._configured)
        names = sorted(configured | _table_names(self._former))
        numbers = {name: number for name in names if (number := routing.table_number(name))}
        if not numbers.items() <= self._tables.items():
            self._tables |= numbers
            self._index()
        return [
            f"routes and rules: {no_table(name)}" for name in sorted(configured - numbers.keys())
        ]

    async def _reconcile(self, routing: Routing) -> list[str]:
        """Correct the kernel's state and verify it; return the failures, each with its reason."""
        wanted = self._wanted()
        links = self._kernel.links()
        routes = [entry for entry in wanted if isinstance(entry, Route)]
        # Without its interface, the kernel would select a different one.
        failed: dict[Entry, str] = {
            route: "there is no such interface"
            for route in routes
            if route.dev is not None and route.dev not in links
        }
        await self._retry_refused(routing, wanted, failed)
        if not await self._converge(routing, wanted, routes, failed):
            return []  # stopped
        self._fail_unusable_links(routes, failed)
        _fail_missing_rule_interfaces(wanted, links, failed)
        released = set(wanted).difference(self._wanted()) if failed else ()  # during this pass
        return [
            f"the {entry}: {reason}" for entry, reason in failed.items() if entry not in released
        ]

    async def _converge(
        self,
        routing: Routing,
        wanted: Sequence[Entry],
        routes: Sequence[Route],
        failed: dict[Entry, str],
    ) -> bool:
        """Read and correct the kernel's state up to `PASSES` times; return False after `stop`.

        :param routes: the routes among `wanted`.
        :param failed: the entries to leave out, with the reason; new failures are added.
        """
        for passes_left in range(PASSES, -1, -1):
            # Only the forms of a route without a metric depend on the host's own routes.
            self._state = await routing.read([route for route in routes if not route.metric])
            if self._timers.stopped:
                return False
            installed = self._installed()
            forms = self._forms(wanted)
            self._detect_removals(forms)
            usable = (form for form in forms if forms[form] not in failed)
            changes = plan_changes(installed, usable)
            if not changes or not passes_left:  # the last read only verifies
                break
            results = await routing.change(changes)
            self._record_refusals(changes, results, forms, failed)
        for change in changes:  # those that the last read still calls for
            failed.setdefault(_subject(change, forms), "the change does not persist")
        self._verified = forms.keys() & installed
        return True

    def _record_refusals(
        self,
        changes: Sequence[Reroute],
        results: Sequence[bool | AddressError],
        forms: Mapping[Entry, Entry],
        failed: dict[Entry, str],
    ) -> None:
        """Add refused changes to `failed`, and keep the additions for `_retry_refused`."""
        for change, result in zip(changes, results, strict=True):
            if isinstance(result, AddressError):
                failed[_subject(change, forms)] = result.details
                if change.there:  # an addition
                    self._refused[change.what] = forms[change.what]

    async def _retry_refused(
        self, routing: Routing, wanted: Iterable[Entry], failed: dict[Entry, str]
    ) -> None:
        """Try refused entries alone, so that working ones are not rearranged at every retry."""
        due = set(wanted).difference(failed)
        refused = self._refused
        self._refused = {}
        changes = [Reroute(form, there=True) for form, entry in refused.items() if entry in due]
        for change, result in zip(changes, await routing.change(changes), strict=True):
            if isinstance(result, AddressError) and result.errno != EEXIST:
                entry = refused[change.what]
                self._refused[change.what] = entry
                failed[entry] = result.details

    def _wanted(self) -> list[Entry]:
        """Return the configured entries that have one of their addresses on this host."""
        links = self._kernel.links()
        parents = {name: parent_of(name, links) for name in filter(is_macvlan, links)}
        here = {(parents.get(name, name), ip) for name, ip, _ in self._kernel.addresses()}
        return [entry for entry, spots in self._spots.items() if not spots.isdisjoint(here)]

    def _installed(self) -> list[Entry]:
        return [entry for entry in self._state.installed if identity(entry) in self._owned]

    def _forms(self, entries: Iterable[Entry]) -> dict[Entry, Entry]:
        """Map each required kernel entry to the configured entry that it implements."""
        return {form: entry for entry in entries for form in installed_as(entry, self._state)}

    def _fail_unusable_links(self, routes: Iterable[Route], failed: dict[Entry, str]) -> None:
        """Fail routes whose link is down; without a carrier they are installed but do not work."""
        for route in routes:
            link = self._kernel.links().get(route.dev or "")
            if link is None:
                continue
            if link.port:
                failed[route] = f"{link.name} is a {link.port} port"
            elif not link.up and any(name == link.name for name, _ in self._spots.get(route, ())):
                failed.pop(route, None)  # the node hands the addresses over, and reports that
            elif not link.up:
                failed[route] = f"the link of {link.name} is down"

    def _detect_removals(self, forms: Mapping[Entry, Entry]) -> None:
        """Report entries that disappeared although their address and interface did not change.

        This consumes `_changed` and `_verified`, so that each removal is judged once.
        """
        changed = self._changed
        self._changed = set()
        missing = self._verified.difference(self._state.installed)
        self._verified = set()
        changed_spots = (spot for spot in changed if isinstance(spot, tuple))
        changed_ips = {ip for _, ip in changed_spots}

        def is_side_effect(entry: Entry) -> bool:
            """Return whether Linux may have deleted an entry along with an address or a link."""
            if isinstance(entry, Rule):
                return False
            vips = (ip for _, ip in self._spots.get(entry, ()))
            return (
                entry.dev in changed or entry.src in changed_ips or not changed_ips.isdisjoint(vips)
            )

        gone = dict.fromkeys(forms[form] for form in forms if form in missing)
        removed = [entry for entry in gone if not is_side_effect(entry)]
        if removed:
            self._report(removed)

    def _report(self, repaired: Sequence[Entry]) -> None:
        now = self._repaired = self._clock.seconds()
        if now - self._noted >= EVENT_INTERVAL:
            self._noted = now
            self._note(
                "route-removed",
                f"another process removed the {few(repaired)}; restoring (reported at most once"
                f" every {EVENT_INTERVAL:.0f} s)",
            )


def _subject(change: Reroute, forms: Mapping[Entry, Entry]) -> Entry:
    """Return the configured entry that a change is for, or else the kernel entry itself."""
    return forms.get(change.what, change.what)


def _fail_missing_rule_interfaces(
    wanted: Iterable[Entry], links: Mapping[str, Link], failed: dict[Entry, str]
) -> None:
    """Fail rules that name a missing interface; Linux accepts them, and waits for it to appear."""
    for entry in wanted:
        if isinstance(entry, Rule):
            for name in (entry.iif, entry.oif):
                if name and name not in links:
                    failed.setdefault(entry, f"there is no interface {name}")


def _table_names(routes_and_rules: Iterable[RouteOrRule]) -> set[str]:
    """Return the tables that are given by name instead of by number."""
    tables = (declared.words["table"] for declared in routes_and_rules)
    return {table for table in tables if isinstance(table, str)}


def _hop(declared: RouteOrRule) -> _Hop:
    """Return the device and the gateway of a route, or else "" and the unspecified address."""
    words = declared.words
    unspecified = "::" if ":" in str(words.get("to")) else "0.0.0.0"
    device = words.get("dev") or ""
    gateway = words.get("via") or unspecified
    return device, gateway


def _entry(
    declared: RouteOrRule, tables: Mapping[str, int], macvlans: Mapping[_Hop, str]
) -> Entry | None:
    """Return the entry for a declared route or rule, or None if its table name is unknown."""
    words = dict(declared.words)
    words["table"] = tables.get(words["table"], words["table"])
    if isinstance(words["table"], str):
        return None
    if _hop(declared) in macvlans:
        words["dev"] = macvlans[_hop(declared)]
    if declared.setting == "routes":
        return Route(**words).normalized()
    return Rule(words.pop("from", None), words.pop("to", None), **words).normalized()

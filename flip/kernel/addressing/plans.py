"""Translates an address change into netlink requests, based on the current address table.

Most changes need one request. The others work around these properties of Linux:

- Deleting a primary IPv4 address deletes the rest of its subnet; see `_promoting`.
- An address's scope, position and anchor cannot be changed in place; see `_replacing`.
- IPv6 addresses share the route to their subnet; see `flip.kernel.addressing.subnet_routes`.
- An IPv6 prefix must not get a VIP's lifetime; see `flip.kernel.addressing.narrowing`.

An interface's `number` is its index. For anchors, see `flip.kernel.addressing.table.AnchorIndex`.

Planning is not pure. It records in the table which addresses are flip's, and what it has planned
for routes and for promote_secondaries, so a plan is meant to be sent.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import cache, partial
from typing import NamedTuple

from flip.kernel.addressing.order import is_draining_copy
from flip.kernel.addressing.scope import answers_for_host, promotes
from flip.kernel.addressing.subnet_routes import Surrounding
from flip.kernel.addressing.table import Table
from flip.kernel.capabilities import no_interface, other_prefix, too_late
from flip.kernel.interface import AddAddress, Address, RemoveAddress
from flip.kernel.netlink.rtnetlink import (
    HOST,
    UNIVERSE,
    Request,
    RequestResult,
    delete_address,
    new_address,
    promote_secondaries,
    twin,
)

SUCCESS = RequestResult(0)


class Plan(NamedTuple):
    """The requests, possibly none, that make one change on the interface with index `number`.

    :ivar requests: the preparations, the main request, and then the cleanup.
    :ivar after: how many cleanup requests follow the main request.
    :ivar anchor: the anchor that the address is tied to afterwards.
    :ivar anchoring: the request that sets the anchor's lifetime. It is sent first in the same
        batch, once for all addresses that share the anchor.
    :ivar scope: the scope of the added address and of its anchor.
    """

    change: AddAddress | RemoveAddress
    number: int
    requests: list[Request]
    after: int = 0
    anchor: str | None = None
    anchoring: tuple[Request, ...] = ()
    scope: int = UNIVERSE

    def ended(self, results: Sequence[RequestResult]) -> RequestResult:
        """Return the main request's result; a failed preparation matters only if that fails."""
        if not results:
            return SUCCESS
        return results[-1 - self.after]


def planner(table: Table) -> Callable[[AddAddress | RemoveAddress], Plan]:
    """Return `plan` bound to a table for one batch, reading each interface's sysctls once."""
    answers = cache(answers_for_host)
    promoting = cache(promotes)
    return partial(plan, table=table, answers=answers, promoting=promoting, batch=set())


def plan(
    change: AddAddress | RemoveAddress,
    table: Table,
    answers: Callable[[str], bool],
    promoting: Callable[[str], bool] = promotes,
    batch: set[Hashable] | None = None,
) -> Plan:
    """Return the plan for a change.

    :param answers: returns whether the named interface answers ARP for addresses of scope "host".
    :param promoting: returns whether the named interface has promote_secondaries on.
    :param batch: what the earlier plans of the same batch do, which the table does not show yet.
        `_promoting` adds interface indexes to it, and `subnet_routes` pairs of subnet and IP.
    :raises AddressError: the change is impossible, or its deadline is too close.
    """
    numbers = _numbers(change, table)
    batch = set() if batch is None else batch
    if not isinstance(change, AddAddress):
        return _plan_removal(change, numbers, table, promoting, batch)
    address = change.address
    if not numbers:
        raise no_interface(address, table.links)
    (number,) = numbers  # only a removal can have two
    addition = _plan_add(change, number, table, answers=answers, promoting=promoting, batch=batch)
    routes = routing(address, change.valid, table, batch)
    promotion = _promoting(address, number, table, promoting, batch)
    return addition._replace(
        requests=[*promotion, *routes.before, *addition.requests, *routes.after],
        after=addition.after + len(routes.after),
    )


def _plan_removal(
    change: RemoveAddress,
    numbers: Sequence[int],
    table: Table,
    promoting: Callable[[str], bool],
    batch: set[Hashable],
) -> Plan:
    """Plan the deletion of an address from each of these interfaces; the last is the main one."""
    if not numbers:  # the interface is gone, and the address with it
        return Plan(change, number=0, requests=[])
    address = change.address
    requests: list[Request] = []
    cleanups = 0  # how many requests follow the latest deletion
    for number in numbers:
        requests += _promoting(address, number, table, promoting, batch)
        routes = _unrouting(address, number, table, batch)
        requests += [*routes.before, *_deleting(address, number, table), *routes.after]
        cleanups = len(routes.after)
    return Plan(change, numbers[-1], requests, after=cleanups)


def routing(address: Address, valid: int | None, table: Table, batch: set[Hashable]) -> Surrounding:
    """Return the requests that must surround each one that sets the lifetime of an address."""
    link = table.links[address.interface]
    borrow = table.order.supervised
    return table.subnet_routes.adding(address, link, valid, batch, borrow=borrow)


def _unrouting(address: Address, number: int, table: Table, batch: set[Hashable]) -> Surrounding:
    """Return the requests that must surround the deletion of an address."""
    link = table.links.get(table.name(number) or "")
    if link is None:
        return Surrounding([], [])
    return table.subnet_routes.removing(address, link, batch)


def misplaced(table: Table) -> Iterator[Address]:
    """Yield the addresses that an `AddAddress` would correct.

    See `flip.kernel.addressing.order` and `flip.kernel.addressing.subnet_routes`.
    """
    for number, ip, prefix in table.subnet_routes.unrouted():
        yield Address(table.name(number) or "", ip, prefix)
    for link in table.links.values():
        for ip in table.order.sources.misjudged(link.number):
            yield Address(link.name, ip, 128)
        for ip in _misplaced_ipv4(table, link.number, link.name):
            yield Address(link.name, ip, 32)


def _misplaced_ipv4(table: Table, number: int, name: str) -> list[str]:
    """Return an interface's /32s with the wrong scope or position, and those anchored to them."""
    order = table.order
    claimed = order.claimed(number)
    if not claimed:
        return []
    scope = order.scope(number, hideable=answers_for_host(name))
    ips = {ip for ip in claimed if order.is_misplaced(number, ip, scope)}
    if not ips:
        return []
    return [*ips, *table.anchor_index.anchored_to(number, ips)]


def _numbers(change: AddAddress | RemoveAddress, table: Table) -> list[int]:
    """Return the interface indexes for a change; a removal also follows a renamed interface."""
    link = table.links.get(change.address.interface)
    by_name = link.number if link is not None else None
    moved = table.moved.get(change.address) if isinstance(change, RemoveAddress) else None
    return [number for number in dict.fromkeys((moved, by_name)) if number is not None]


def _plan_add(
    change: AddAddress,
    number: int,
    table: Table,
    answers: Callable[[str], bool],
    promoting: Callable[[str], bool],
    batch: set[Hashable],
) -> Plan:
    """Plan an addition, without the requests for routes and for promote_secondaries.

    Only single addresses need a decision: an IPv4 /32 on its scope and anchor (see `order`), and an
    IPv6 /128 on whether it may be a source (see `sources`).
    """
    address = change.address
    existing = table.other_prefix(address)
    if existing and not table.addresses[existing].marked:  # not flip's, so it must stay
        raise other_prefix(address, existing)
    if change.valid == 0 and change.by is not None:  # its deadline has capped the lifetime at 0
        raise too_late(address)
    scope = UNIVERSE
    anchor = None
    is_source = False
    if is_draining_copy(change):
        scope = HOST
    elif address.version == 4 and address.prefix == 32:
        hideable = answers(address.interface)
        table.order.claim(number, address.ip)
        scope = table.order.scope(number, hideable)
        # An anchor only serves a finite lifetime, and needs ARP answers for scope "host". With
        # promote_secondaries, the address would outlive its anchor.
        if change.anchor and change.valid and hideable and not promoting(address.interface):
            anchor = _usable_anchor(change.anchor, number, scope, table)
    elif address.prefix == 128:
        table.order.sources.claim(number, address.ip)
        is_source = table.order.sources.prefers(number, address.ip)
    valid = None if anchor else change.valid  # an anchored address expires with its anchor
    present = table.addresses.get(address)
    # Before `choose`, which changes what a deletion names.
    deletions = _deleting(existing or address, number, table) if address.version == 6 else []
    must_narrow = table.narrowed.must_replace(change, number, present)
    narrowed = table.narrowed.choose(change, number, is_new=present is None or must_narrow)
    add = new_address(
        address,
        number,
        valid,
        change.label,
        scope=scope,
        marked=change.marked,
        anchor=anchor,
        source=is_source,
        narrowed=narrowed,
    )
    if existing:  # from an earlier configuration; an interface can have an IPv6 address only once
        before_deletion, after_deletion = _unrouting(existing, number, table, batch)
        return Plan(change, number, [*before_deletion, *deletions, *after_deletion, add])
    if must_narrow:
        return Plan(change, number, [*deletions, add])
    addition = _replacing(change, number, table, add=add, anchor=anchor, scope=scope)
    if anchor is None:
        return addition
    anchoring = new_address(address._replace(ip=anchor), number, change.valid, change.label, scope)
    return addition._replace(anchor=anchor, anchoring=(anchoring,))


def _usable_anchor(anchor: str, number: int, scope: int, table: Table) -> str | None:
    """Return the anchor, or None if addresses need lifetimes of their own for now.

    Replacing a misplaced anchor would delete its addresses, so they leave it first. Linux never
    selects an anchored address as a source, but the anchor.
    """
    table.order.claim(number, anchor)
    if table.order.sources.needs_vip(number, 4):
        return None
    if anchor in table.anchor_index.broken or table.order.is_misplaced(number, anchor, scope):
        return None
    return anchor


def _replacing(
    change: AddAddress, number: int, table: Table, add: Request, anchor: str | None, scope: int
) -> Plan:
    """Return a plan with `add` as its main request, and those that replace the present address.

    In the usual case, there is nothing to replace, and `add` stands alone.
    """
    address = change.address
    assigned = table.addresses.get(address)
    if assigned and (not assigned.serving or address in table.not_receiving):
        # Duplicate address detection is running or has failed, or the address stopped receiving for
        # a removal that then failed. It only answers again if it is deleted and re-added.
        return Plan(change, number, [*_deleting(address, number, table), add], scope=scope)
    old_anchors = [
        old for old in table.anchors(number, address.ip, address.prefix) if old != anchor
    ]
    # None stands for the address without an anchor, but `Table.anchors` also gives it for an absent
    # address, which needs no deletion.
    is_absent = assigned is None and not any(old_anchors)
    if old_anchors and not is_absent:
        # To Linux, the same IP with a different anchor is a separate address, so add it first.
        deletions = [delete_address(address, number, old) for old in old_anchors]
        return Plan(change, number, [add, *deletions], after=len(deletions), scope=scope)
    is_primary_single = anchor is None and address.prefix == 32
    if is_primary_single and table.order.is_misplaced(number, address.ip, scope):
        # A /31 copy keeps the IP answering while the /32 is deleted and added again.
        add_twin, delete_twin = twin(address, number, change.marked)
        requests = [add_twin, delete_address(address, number), add, delete_twin]
        return Plan(change, number, requests, after=1, scope=scope)
    return Plan(change, number, [add], scope=scope)


def _deleting(address: Address, number: int, table: Table) -> list[Request]:
    """Return the requests that delete an address, one for each anchor that it has."""
    if address.prefix < 128 and table.narrowed.has(number, address.ip):
        # The first is for an address whose narrowing was planned, but has failed.
        return [
            delete_address(address, number),
            delete_address(address._replace(prefix=128), number),
        ]
    anchors = table.anchors(number, address.ip, address.prefix)
    return [delete_address(address, number, anchor) for anchor in anchors]


def _promoting(
    address: Address,
    number: int,
    table: Table,
    promoting: Callable[[str], bool],
    batch: set[Hashable],
) -> list[Request]:
    """Return a request to keep secondaries, such as the host's address, when their primary goes.

    It turns promote_secondaries on, at most once per batch and interface, and only for an IPv4
    address with a subnet. Both the table and the sysctl must show that it is on already, because
    Linux sends no notification when the sysctl is written.
    """
    if address.version == 6 or address.prefix == 32 or number in batch:
        return []
    batch.add(number)
    if number not in table.unpromoted and promoting(table.name(number) or ""):
        return []
    table.unpromoted.discard(number)
    return [promote_secondaries(number)]

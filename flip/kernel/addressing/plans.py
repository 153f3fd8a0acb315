"""Translates an address change into netlink requests, based on the current address table."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import cache, partial
from typing import NamedTuple

from flip.kernel.addressing.scope import answers_for_host, promotes
from flip.kernel.addressing.subnet_routes import Surrounding
from flip.kernel.addressing.table import Table
from flip.kernel.capabilities import no_interface, other_prefix, too_late
from flip.kernel.interface import AddAddress, Address, RemoveAddress
from flip.kernel.netlink.rtnetlink import (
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
        return [SUCCESS, *results][-1 - self.after]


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

    :param answers: `flip.kernel.addressing.scope.answers_for_host`.
    :param batch: what the earlier plans of the same batch do, which the table does not show yet.
    :raises AddressError: the change is impossible, or its deadline is too close.
    """
    address = change.address
    numbers = _numbers(change, table)
    batch = set() if batch is None else batch
    if isinstance(change, AddAddress):
        if not numbers:
            raise no_interface(address, table.links)
        made = _plan_add(change, numbers[-1], table, answers, promoting, batch)
        before, after = routing(address, change.valid, table, batch)
        requests = [*_promoting(address, made.number, table, promoting, batch), *before]
        return made._replace(
            requests=[*requests, *made.requests, *after], after=made.after + len(after)
        )
    requests = []
    after = []
    for number in numbers:
        requests += _promoting(address, number, table, promoting, batch)
        before, after = _unrouting(address, number, table, batch)
        requests += [*before, *_deleting(address, number, table), *after]
    return Plan(change, numbers[-1] if numbers else 0, requests, len(after))


def routing(address: Address, valid: int | None, table: Table, batch: set[Hashable]) -> Surrounding:
    """Return the requests that must surround each one that sets the lifetime of an address."""
    link = table.links[address.interface]
    borrow = table.order.supervised
    return table.subnet_routes.adding(address, link, valid, batch, borrow=borrow)


def _unrouting(address: Address, number: int, table: Table, batch: set[Hashable]) -> Surrounding:
    link = table.links.get(table.name(number) or "")
    return (
        Surrounding([], []) if link is None else table.subnet_routes.removing(address, link, batch)
    )


def misplaced(table: Table) -> Iterator[Address]:
    """Yield the addresses that an `AddAddress` would correct.

    See `flip.kernel.addressing.order` and `flip.kernel.addressing.subnet_routes`.
    """
    for number, ip, prefix in table.subnet_routes.unrouted():
        yield Address(table.name(number) or "", ip, prefix)
    order = table.order
    for link in table.links.values():
        yield from (Address(link.name, ip, 128) for ip in order.sources.misjudged(link.number))
        if claimed := order.claimed(link.number):
            scope = order.scope(link.number, answers_for_host(link.name))
            if ips := {ip for ip in claimed if order.is_misplaced(link.number, ip, scope)}:
                for ip in (*ips, *table.anchor_index.anchored_to(link.number, ips)):
                    yield Address(link.name, ip, 32)


def _numbers(change: AddAddress | RemoveAddress, table: Table) -> list[int]:
    """Return the interface indexes for a change; a removal also follows a renamed interface."""
    link = table.links.get(change.address.interface)
    here = link.number if link is not None else None
    moved = table.moved.get(change.address) if isinstance(change, RemoveAddress) else None
    return [number for number in dict.fromkeys((moved, here)) if number is not None]


def _plan_add(
    change: AddAddress,
    number: int,
    table: Table,
    answers: Callable[[str], bool],
    promoting: Callable[[str], bool],
    batch: set[Hashable],
) -> Plan:
    address = change.address
    existing = table.other_prefix(address)
    if existing and not table.addresses[existing].marked:
        raise other_prefix(address, existing)
    if change.valid == 0 and change.by is not None:
        raise too_late(address)
    scope = UNIVERSE
    anchor = None
    source = False
    if address.version == 4 and address.prefix == 32:
        hideable = answers(address.interface)
        table.order.claim(number, address.ip)
        scope = table.order.scope(number, hideable)
        if change.anchor and change.valid and hideable and not promoting(address.interface):
            anchor = _usable_anchor(change.anchor, number, scope, table)
    elif address.prefix == 128:
        table.order.sources.claim(number, address.ip)
        source = table.order.sources.prefers(number, address.ip)
    valid = None if anchor else change.valid
    add = new_address(address, number, valid, change.label, scope, change.marked, anchor, source)
    if existing:  # from an earlier configuration; an interface can have an IPv6 address only once
        first, then = _unrouting(existing, number, table, batch)
        return Plan(change, number, [*first, delete_address(existing, number), *then, add])
    requests, after = _replacing(change, number, table, add, anchor, scope)
    if anchor is None:
        return Plan(change, number, requests, after, scope=scope)
    anchoring = new_address(address._replace(ip=anchor), number, change.valid, change.label, scope)
    return Plan(change, number, requests, after, anchor, (anchoring,), scope)


def _usable_anchor(anchor: str, number: int, scope: int, table: Table) -> str | None:
    """Return the anchor, or None if addresses need lifetimes of their own for now.

    Replacing a misplaced anchor would delete its addresses, so they leave it first. Linux never
    selects an anchored address as a source, but the anchor.
    """
    table.order.claim(number, anchor)
    if table.order.sources.needs_vip(number, 4):
        return None
    unusable = anchor in table.anchor_index.broken or table.order.is_misplaced(
        number, anchor, scope
    )
    return None if unusable else anchor


def _replacing(
    change: AddAddress, number: int, table: Table, add: Request, anchor: str | None, scope: int
) -> tuple[list[Request], int]:
    """Return `add` with the requests that replace the present address, and how many follow it."""
    address = change.address
    assigned = table.addresses.get(address)
    if assigned and (not assigned.serving or address in table.not_receiving):
        # Duplicate address detection is running or has failed, or the address stopped receiving for
        # a removal that then failed. It only answers again if it is deleted and re-added.
        return [*_deleting(address, number, table), add], 0
    others = [one for one in table.anchors(number, address.ip, address.prefix) if one != anchor]
    if others and (assigned or any(others)):
        return [add, *(delete_address(address, number, one) for one in others)], len(others)
    if (
        anchor is None
        and address.prefix == 32
        and table.order.is_misplaced(number, address.ip, scope)
    ):
        begin, end = twin(address, number, change.marked)
        return [begin, delete_address(address, number), add, end], 1
    return [add], 0


def _deleting(address: Address, number: int, table: Table) -> list[Request]:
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

    The table alone does not tell, because Linux sends no notification when the sysctl is written.
    """
    if address.version == 6 or address.prefix == 32 or number in batch:
        return []
    batch.add(number)
    if number not in table.unpromoted and promoting(table.name(number) or ""):
        return []
    table.unpromoted.discard(number)
    return [promote_secondaries(number)]

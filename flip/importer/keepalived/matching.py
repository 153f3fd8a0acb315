"""Matching of the instances in the nodes' files to each other, and their grouping into systems."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address

from flip.importer.keepalived.ledger import Ledger, quoted
from flip.importer.keepalived.reading import Group, Instance, NodeFile
from flip.importer.keepalived.trackers import Tracker
from flip.importer.syntax import Directive

Router = dict[NodeFile, Instance]  # a virtual router: the instances that elect one master


@dataclass(frozen=True, slots=True)
class SystemPlan:
    """An instance, or the instances of a sync group, that will be one system.

    :ivar instances: those of each node that has a file, by node ID. Equal positions belong to
        the same virtual router.
    :ivar assumed: the nodes without a file. They get the settings of the first one that has one.
    :ivar addresses: the address of every node, by ID.
    """

    name: str
    instances: Mapping[str, tuple[Instance, ...]]
    assumed: tuple[str, ...]
    addresses: Mapping[str, str]

    @property
    def everywhere(self) -> dict[str, tuple[Instance, ...]]:
        """The instances of every node of the system, including those without a file."""
        return {**self.instances, **dict.fromkeys(self.assumed, self.model)}

    @property
    def model(self) -> tuple[Instance, ...]:
        """The instances of the first node that has a file."""
        return next(iter(self.instances.values()))

    @property
    def causes(self) -> tuple[Directive, ...]:
        """The lines that stand for the system in the report."""
        return tuple((own[0].group or own[0]).directive for own in self.instances.values())

    def owners(self, node: str) -> tuple[Instance | Group, ...]:
        """Return a node's instances, followed by their sync group if they have one."""
        own = self.everywhere[node]
        return (*own, own[0].group) if own[0].group else own

    def watched(self, node: str) -> set[str]:
        """Return the interfaces of a node's addresses whose failure means FAULT."""
        addresses = [it for one in self.everywhere[node] for it in one.addresses.values()]
        fatal = {
            it.check.get("link") for it in self.trackers(node) if not (it.weight or it.reverse)
        }
        return {one.interface for one in addresses if one.tracked or one.interface in fatal}

    def trackers(self, node: str) -> Iterator[Tracker]:
        """Yield all that a node tracks for the system."""
        for owner in self.owners(node):
            yield from owner.trackers


def routers(ledger: Ledger, files: Sequence[NodeFile]) -> list[Router]:
    """Match instances by their addresses and `virtual_router_id`; their names mean nothing."""
    found: list[Router] = []
    by_address: dict[str, Router] = {}
    for file in files:
        unmatched = []
        for instance in file.instances:
            keys = _keys(instance)
            shared = next((key for key in keys if key in by_address), None)
            if shared is None:
                unmatched.append({file: instance})
                by_address |= dict.fromkeys(keys, unmatched[-1])
            elif twin := by_address[shared].get(file):
                ledger.refuse(
                    keys[shared].location,
                    f"{shared} is also in the instance at {twin.directive.location}; remove one",
                )
            else:
                _add(ledger, by_address[shared], file, instance)
        for router in unmatched:
            instance = router[file]
            same = (one for one in found if file not in one and _is_same(first(one), instance))
            if other := next(same, None):
                _add(ledger, other, file, instance)
            else:
                found.append(router)
    return found


def _keys(instance: Instance) -> dict[str, Directive]:
    """Return the line of each address. A link-local one is a different address on each link."""
    addresses = sorted(instance.addresses.values(), key=lambda it: ip_address(it.ip).is_link_local)
    return {
        f"{it.ip}%{it.interface}" if ip_address(it.ip).is_link_local else it.ip: it.directive
        for it in addresses
    }


def first(router: Router) -> Instance:
    """Return the instance of a router in the first file that has it."""
    return next(iter(router.values()))


def _is_same(one: Instance, other: Instance) -> bool:
    """Return whether two instances receive each other's advertisements."""
    segments = [
        (it.link.router, it.link.interface, ":" in next(iter(it.addresses), ""))
        for it in (one, other)
    ]
    # Nodes can have different names for the link of the same link-local addresses.
    alike = one.link.router == other.link.router and one.addresses.keys() == other.addresses.keys()
    return segments[0] == segments[1] or (alike and bool(one.addresses))


def _add(ledger: Ledger, router: Router, file: NodeFile, instance: Instance) -> None:
    other = first(router)
    router[file] = instance
    if instance.link.router != other.link.router:
        ledger.disagree(
            instance.directive,
            other.directive,
            f"the virtual_router_id of their addresses ({instance.link.router} and"
            f" {other.link.router}), so both nodes are master",
        )
    if instance.election.dialect != other.election.dialect:
        ledger.difference(
            "number of owners",
            "These instances differ in version, advert_int, auth_type, auth_pass, multicast group"
            " or use of unicast, so in keepalived they miss each other's advertisements, and both"
            " nodes are master. In flip, one node has the addresses.",
            other.directive,
            instance.directive,
        )
    for having, lacking in ((instance, other), (other, instance)):
        for ip, address in having.addresses.items():
            if ip not in lacking.addresses:
                what = f"{ip}, which that instance lacks"
                ledger.disagree(address.directive, lacking.directive, what)


def systems(ledger: Ledger, found: Sequence[Router]) -> list[list[Router]]:
    """Group the routers that move together: those of a sync group, and each other one alone."""
    together: dict[object, list[Router]] = {}
    for router in found:
        together.setdefault(first(router).group or first(router), []).append(router)
    seen: dict[object, Instance] = {}
    for members in together.values():
        leader = members[0]
        for router in members:
            for file, instance in router.items():
                reference = first(leader)
                regrouped = seen.setdefault(instance.group or instance, reference) is not reference
                apart = router.keys() != leader.keys() or (
                    len(members) > 1
                    and not (instance.group and instance.group is leader[file].group)
                )
                if regrouped or apart:
                    other = first(router) if instance is not first(router) else reference
                    what = f"the sync group of {quoted(instance.name)}"
                    ledger.disagree(instance.directive, other.directive, what)
    return [*together.values()]

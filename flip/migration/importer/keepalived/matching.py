"""Matches the instances in the nodes' files to each other, and groups them into systems.

In VRRP, a virtual router is the set of instances, one on each node, that elect a master among
themselves. `conversion` calls `routers` and then `systems`, and describes each resulting group of
routers with a `SystemPlan`, from which the other modules build the system.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address

from flip.migration.importer.keepalived.instances import Group, Instance, NodeFile
from flip.migration.importer.keepalived.ledger import Ledger, quoted
from flip.migration.importer.keepalived.resources import VirtualAddress
from flip.migration.importer.keepalived.trackers import Tracker
from flip.migration.importer.syntax import Directive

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
        leaders = (instances[0] for instances in self.instances.values())
        return tuple((leader.group or leader).directive for leader in leaders)

    def owners(self, node: str) -> tuple[Instance | Group, ...]:
        """Return a node's instances, followed by their sync group if they have one.

        These own trackers and notify scripts. The name does not refer to the owner of a VIP.
        """
        instances = self.everywhere[node]
        group = instances[0].group
        return (*instances, group) if group else instances

    def vips(self, node: str) -> Iterator[VirtualAddress]:
        """Yield the addresses of all of a node's instances."""
        for instance in self.everywhere[node]:
            yield from instance.addresses.values()

    def watched(self, node: str) -> set[str]:
        """Return the interfaces of a node's addresses whose failure means FAULT."""
        # The interfaces in `track_interface` without a weight; other trackers give None.
        fatal = {
            tracker.check.get("link")
            for tracker in self.trackers(node)
            if not (tracker.weight or tracker.reverse)
        }
        return {vip.interface for vip in self.vips(node) if vip.tracked or vip.interface in fatal}

    def trackers(self, node: str) -> Iterator[Tracker]:
        """Yield all that a node tracks for the system."""
        for owner in self.owners(node):
            yield from owner.trackers


def routers(ledger: Ledger, files: Sequence[NodeFile]) -> list[Router]:
    """Match instances by their addresses and `virtual_router_id`; their names mean nothing."""
    matched: list[Router] = []
    by_address: dict[str, Router] = {}  # by the keys of `_keys`
    for file in files:
        for router in _join_by_address(ledger, file, by_address):
            instance = router[file]
            if counterpart := _advertising_to(instance, file, matched):
                # The provisional router is dropped, so its addresses must lead to this one.
                _add(ledger, counterpart, file, instance)
                by_address |= dict.fromkeys(_keys(instance), counterpart)
            else:
                matched.append(router)
    return matched


def _join_by_address(ledger: Ledger, file: NodeFile, by_address: dict[str, Router]) -> list[Router]:
    """Add each instance of a file to the router with which it shares an address.

    Return a provisional router for each other instance. These enter `by_address` at once, so that
    an address in two instances of the file is refused.
    """
    provisional: list[Router] = []
    for instance in file.instances:
        keys = _keys(instance)
        shared = next((key for key in keys if key in by_address), None)
        if shared is None:
            router = {file: instance}
            provisional.append(router)
            by_address |= dict.fromkeys(keys, router)
        elif twin := by_address[shared].get(file):
            ledger.refuse(
                keys[shared].location,
                f"{shared} is also in the instance at {twin.directive.location}; remove one",
            )
        else:
            _add(ledger, by_address[shared], file, instance)
    return provisional


def _advertising_to(instance: Instance, file: NodeFile, matched: Sequence[Router]) -> Router | None:
    """Return the first router of other files whose advertisements an instance receives."""
    for router in matched:
        if file not in router and _is_same(first(router), instance):
            return router
    return None


def _keys(instance: Instance) -> dict[str, Directive]:
    """Return the line of each address. A link-local one is a different address on each link."""
    lines = {}
    link_local_lines = {}
    for address in instance.addresses.values():
        if ip_address(address.ip).is_link_local:
            link_local_lines[f"{address.ip}%{address.interface}"] = address.directive
        else:
            lines[address.ip] = address.directive
    return lines | link_local_lines  # the more reliable keys come first


def first(router: Router) -> Instance:
    """Return the instance of a router in the first file that has it."""
    return next(iter(router.values()))


def _is_same(ours: Instance, theirs: Instance) -> bool:
    """Return whether two instances receive each other's advertisements."""
    if ours.link.router != theirs.link.router:
        return False
    if ours.link.interface == theirs.link.interface and _is_ipv6(ours) == _is_ipv6(theirs):
        return True
    # Nodes can have different names for the link of the same link-local addresses.
    return bool(ours.addresses) and ours.addresses.keys() == theirs.addresses.keys()


def _is_ipv6(instance: Instance) -> bool:
    first_ip = next(iter(instance.addresses), "")
    return ":" in first_ip


def _add(ledger: Ledger, router: Router, file: NodeFile, instance: Instance) -> None:
    """Add an instance to a router, and refuse or report how it differs from the first one."""
    reference = first(router)
    router[file] = instance
    if instance.link.router != reference.link.router:
        ledger.disagree(
            instance.directive,
            reference.directive,
            f"the virtual_router_id of their addresses ({instance.link.router} and"
            f" {reference.link.router}), so both nodes are master",
        )
    if instance.election.dialect != reference.election.dialect:
        ledger.difference(
            "number of owners",
            "These instances differ in version, advert_int, auth_type, auth_pass, multicast group"
            " or use of unicast, so in keepalived they miss each other's advertisements, and both"
            " nodes are master. In flip, one node has the addresses.",
            reference.directive,
            instance.directive,
        )
    for having, lacking in ((instance, reference), (reference, instance)):
        for ip, address in having.addresses.items():
            if ip not in lacking.addresses:
                subject = f"{ip}, which that instance lacks"
                ledger.disagree(address.directive, lacking.directive, subject)


def systems(ledger: Ledger, found: Sequence[Router]) -> list[list[Router]]:
    """Group the routers that move together: those of a sync group, and each other one alone."""
    together: dict[object, list[Router]] = {}
    for router in found:
        instance = first(router)
        # Groups and instances are compared by identity, so equal ones remain separate keys.
        together.setdefault(instance.group or instance, []).append(router)
    _refuse_different_groups(ledger, together.values())
    return [*together.values()]


def _refuse_different_groups(ledger: Ledger, groups: Iterable[Sequence[Router]]) -> None:
    """Refuse the instances that their node groups differently than the first node does.

    A node may neither put instances of two systems into one sync group, nor separate or lack some
    instances of one system.
    """
    # The system of each sync group or lone instance, identified by the system's first instance.
    system_of: dict[object, Instance] = {}
    for members in groups:
        leader = members[0]
        reference = first(leader)
        for router in members:
            for file, instance in router.items():
                earlier_reference = system_of.setdefault(instance.group or instance, reference)
                joins_two_systems = earlier_reference is not reference
                # It must be on the same nodes as the first router, and in its group on each.
                moves_with_leader = router.keys() == leader.keys() and (
                    len(members) == 1 or _share_group(instance, leader[file])
                )
                if joins_two_systems or not moves_with_leader:
                    counterpart = reference if instance is first(router) else first(router)
                    subject = f"the sync group of {quoted(instance.name)}"
                    ledger.disagree(instance.directive, counterpart.directive, subject)


def _share_group(instance: Instance, leader: Instance) -> bool:
    return instance.group is not None and instance.group is leader.group

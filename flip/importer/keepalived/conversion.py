"""Conversion of the keepalived files of one node or of all nodes to a flip cluster."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

from flip.importer import syntax
from flip.importer.keepalived import health, matching, reading, script_timing, units
from flip.importer.keepalived.addressing import add_addresses
from flip.importer.keepalived.election import Ranking
from flip.importer.keepalived.ledger import Ledger
from flip.importer.keepalived.matching import Router, SystemPlan
from flip.importer.keepalived.nodes import MAX_NODES, Nodes
from flip.importer.keepalived.reading import Election, NodeFile
from flip.importer.keepalived.scripts import ScriptConversion
from flip.importer.keepalived.units import Service
from flip.importer.model import (
    COMMON_DIFFERENCES,
    Conversion,
    ImportedSystem,
    ImportOptions,
    unique_name,
)
from flip.importer.source import ImportRefused, Location, Obstacle

DEFAULT_TIMING = {"gossip_interval": 1000, "ping_timeout": 1500}  # flip's, and advert_int 1
FASTEST_TIMING = {"gossip_interval": 100, "ping_timeout": 300}  # reliable on a quiet LAN
SHORTEST_LEASE = 3  # seconds


def convert(paths: Sequence[str], options: ImportOptions) -> Conversion:
    """Convert keepalived files: one for each node, one for all nodes, or that of a single node.

    :raises ImportRefused: with every mistake in the files and every missing flag.
    """
    return _convert(paths, options, len(options.nodes))


def _convert(paths: Sequence[str], options: ImportOptions, count: int) -> Conversion:
    """Convert the files for at least `count` nodes."""
    ledger = Ledger()
    on_node = options.here is not None
    files = [reading.read(ledger, *parsed, on_node=on_node) for parsed in _parse(paths, count)]
    if not any(instance.addresses for file in files for instance in file.instances):
        ledger.stop_if_refused()
        raise ImportRefused(map(_nothing_to_import, files))
    routers = matching.routers(ledger, files)
    groups = matching.systems(ledger, routers)
    nodes = Nodes(ledger, files, routers, options)
    ledger.stop_if_refused()
    if files[0].host and len(nodes.addresses) > len(files):  # the unicast peers revealed more
        return _convert(paths, options, len(nodes.addresses))
    conversion = Conversion("keepalived", nodes.addresses)
    elections = [instance.election for file in files for instance in file.instances]
    lease = _add_timing(ledger, conversion, elections)
    if realtime := max(file.realtime for file in files):
        conversion.settings["realtime"] = realtime
    plans: dict[str, SystemPlan] = {}
    for group in groups:
        plan = _plan(group, nodes, plans)
        if any(instance.addresses for instance in plan.model):
            plans[plan.name] = plan
        else:
            _leave_out(ledger, plan)
    scripts = ScriptConversion(ledger, options)
    services = units.exclusive(map(units.service, plans.values()))
    for plan, service in zip(plans.values(), services, strict=True):
        system, tracked = _system(ledger, plan, lease, service if options.units else None)
        conversion.systems[plan.name] = system
        conversion.programs += scripts.add(plan, system, tracked, service)
    ledger.stop_if_refused()
    _describe_cluster(ledger, len(nodes.addresses) + len(options.arbiters))
    conversion.entries = ledger.entries
    conversion.actions = ledger.actions
    conversion.differences = ledger.differences
    return conversion


def _parse(paths: Sequence[str], count: int) -> list[tuple[str, str | None, syntax.KeepalivedFile]]:
    """Parse each file, and a file with `@ID` lines once for each of at least `count` hosts."""
    found: list[tuple[str, str | None, syntax.KeepalivedFile]] = []
    obstacles: list[Obstacle] = []
    for path in paths:
        try:
            hosts: list[str | None] = [*syntax.host_ids(path)]
            if hosts and len(paths) > 1:
                problem = "has @ lines, so it describes all nodes; import it alone"
                raise ImportRefused.at(Location(path), problem)
            if max(len(hosts), len(paths), count) > MAX_NODES:
                raise ImportRefused.at(None, f"the files describe more than {MAX_NODES} nodes")
            # None is a host that no line names.
            hosts += [None] * (max(2, count) - len(hosts) if hosts else 1)
            found += ((path, host, syntax.parse(path, host)) for host in hosts)
        except ImportRefused as error:
            obstacles += error.obstacles
    readers: dict[str, str] = {}
    for path, _, parsed in found:
        for file in parsed.files:
            if (other := readers.setdefault(file, path)) != path:
                problem = (
                    f"reads {file}, and so does {other}, but each host has its own; copy each"
                    " host's /etc/keepalived to a separate directory"
                )
                obstacles.append(Obstacle(Location(path), problem))
    if obstacles:
        raise ImportRefused(obstacles)
    return found


_WITHOUT_ADDRESS = (
    'If scripts move the resource, write a system with them as its "alive" and "down" hooks; see'
    " docs/guides/hooks.md"
)


def _nothing_to_import(file: NodeFile) -> Obstacle:
    if not file.instances:
        problem = "has no vrrp_instance, so there is nothing to import; flip does not manage LVS"
        return Obstacle(Location(file.path), problem)
    problem = "no instance has a virtual_ipaddress, so there is nothing to import"
    return Obstacle(file.instances[0].directive.location, f"{problem}. {_WITHOUT_ADDRESS}")


def _leave_out(ledger: Ledger, plan: SystemPlan) -> None:
    """Account for instances without an address."""
    for node in plan.instances:
        for owner in plan.owners(node):
            ledger.unsupported(owner.directive, f"This has no address. {_WITHOUT_ADDRESS}.")
            for tracker in owner.trackers:
                ledger.unsupported(tracker.directive, "")
            for command in owner.commands.values():
                ledger.unsupported(command.directive, "")


def _add_timing(ledger: Ledger, conversion: Conversion, elections: Sequence[Election]) -> int:
    """Match the failure detector to the fastest instance, and return the kernel lease in ms."""
    fastest = min(elections, key=lambda one: one.interval * one.missed)
    silence = fastest.interval * fastest.missed
    wanted = {"gossip_interval": fastest.interval, "ping_timeout": silence / 2}
    timing = {name: max(round(wanted[name] * 1000), FASTEST_TIMING[name]) for name in wanted}
    if timing != DEFAULT_TIMING:
        conversion.settings |= timing
        conversion.comments["gossip_interval"] = f"From advert_int {fastest.interval:g}."
    interval, timeout = (value / 1000 for value in timing.values())
    slowest = max(one.interval * (one.missed + 1) for one in elections)
    lease = max(SHORTEST_LEASE, math.ceil(2 * timeout))
    ledger.difference(
        "failover time",
        f"flip detects a crash in {timeout:g} to {timeout + interval:g} s for all systems;"
        f" keepalived took {silence - fastest.interval:g} to {slowest:g} s. If flip is killed or"
        f" stalls, the kernel removes its addresses within {lease} s.",
    )
    return lease * 1000


def _plan(routers: Sequence[Router], nodes: Nodes, taken: Mapping[str, SystemPlan]) -> SystemPlan:
    leader = matching.first(routers[0])
    return SystemPlan(
        unique_name((leader.group or leader).name, taken),
        {nodes.ids[file]: tuple(router[file] for router in routers) for file in routers[0]},
        tuple(id for id in nodes.addresses if id not in nodes.ids.values()),
        nodes.addresses,
    )


def _system(
    ledger: Ledger, plan: SystemPlan, lease: int, service: Service | None
) -> tuple[ImportedSystem, dict[str, health.Tracked]]:
    """Return a system without its notify scripts, and the trackers of each of its checks."""
    tracked = health.tracked(ledger, plan, service)
    weights = {name: one for name, one in tracked.items() if any(it.weight for it in one.values())}
    ranking = Ranking(ledger, plan, weights)
    settings: dict[str, Any] = {
        "provider": "address",
        "type": "failover",
        "order": ranking.order,
        "config": {},
    }
    system = ImportedSystem(settings, tuple(plan.everywhere), origin=plan.causes[0].location)
    places = " and ".join(dict.fromkeys(str(one.location) for one in plan.causes))
    system.comments[()] = f"From {plan.causes[0].keyword} at {places}."
    system.comments["order",] = _order_comment(plan, ranking)
    add_addresses(ledger, plan, system)
    settings["config"]["kernel_lease"] = lease
    if service:
        settings["units"] = [*service.units]
        system.comments["units",] = (
            "Started before the VIPs. After an edit, run 'flip allow' as root."
        )
        if len(settings["data"]) > 1:
            settings["data"] = [settings["data"]]
    if (failback := ranking.failback()) != "auto":
        settings["failback"] = failback
        system.comments["failback",] = (
            "A node that returns stays a standby until 'flip undrain', or until the owner fails."
            if failback == "manual"
            else "From preempt_delay, in milliseconds."
        )
    checks = health.checks(ledger, plan, tracked, ranking)
    if checks:
        settings["check"] = [*checks.values()]
    for name, check in checks.items():
        script_timing.report(ledger, check, tracked[name].values())
    penalized = [check for check in checks.values() if "penalty" in check]
    if penalized:
        system.comments["check",] = 'A failed check with a "penalty" only demotes the node.'
        ledger.difference(
            "short failures",
            'flip moves the addresses as soon as a check with a "penalty" fails. keepalived\'s'
            " backups first waited for three advertisements, so a short failure moved nothing. To"
            ' ride one out, raise the check\'s "fall", or "fall_after" for a link.',
            *(it.directive for check in penalized for it in tracked[check["name"]].values()),
        )
    if len(penalized) < len(checks) or _has_partial_faults(plan):
        settings["all_unfit"] = "release"
        system.comments["all_unfit",] = (
            'As in keepalived, no node serves while all are unhealthy; "stay" keeps serving.'
        )
    for node in plan.everywhere:
        for owner in plan.owners(node):
            ledger.converted(owner.directive, f"system {plan.name}")
    _ask_for_confirmation(ledger, plan, ranking)
    return system, {name: tracked[name] for name in checks}


def _has_partial_faults(plan: SystemPlan) -> bool:
    """Return whether a node that loses a watched link still has addresses on a working one."""
    return any(
        plan.watched(node)
        and len({it.interface for one in own for it in one.addresses.values()}) > 1
        for node, own in plan.everywhere.items()
    )


def _order_comment(plan: SystemPlan, ranking: Ranking) -> str:
    priorities = ", ".join(
        f"{node} {ranking.priority(node) if node in plan.instances else 'unknown'}"
        for node in ranking.order
    )
    return f"The first healthy node serves. keepalived's priorities, if healthy: {priorities}."


def _ask_for_confirmation(ledger: Ledger, plan: SystemPlan, ranking: Ranking) -> None:
    if plan.assumed:
        ledger.action(
            "confirm the order",
            f"No file gives the priority of {', '.join(plan.assumed)}. The order"
            f" {', '.join(ranking.order)} is a guess from the state and priority here, and all"
            " nodes get these interfaces, checks and scripts. To be sure, import the files of all"
            " nodes.",
            *plan.causes,
        )
    elif absent := [node for node in plan.addresses if node not in plan.instances]:
        ledger.action(
            "confirm the servers",
            f"The file of {', '.join(absent)} lacks this instance, so only"
            f" {', '.join(ranking.order)} can hold its addresses.",
            *plan.causes,
        )


def _describe_cluster(ledger: Ledger, count: int) -> None:
    """Add the notes that apply to every cluster of `count` nodes."""
    needed = "its peer or the witness" if count == 2 else f"{count // 2} of the other nodes"
    ledger.difference(
        "quorum",
        f"A node acquires addresses only while it reaches {needed}. keepalived becomes master"
        " whenever it hears no other.",
    )
    ledger.differences += COMMON_DIFFERENCES
    ledger.action(
        "firewall",
        "flip does not use VRRP, and cannot form a cluster with keepalived or a router. Allow its"
        " port, for UDP and TCP, between the nodes.",
    )

"""Converts the keepalived files of one node, or of all nodes, to a flip cluster.

`flip import` calls `convert`. It reads each file, matches the instances of the nodes into virtual
routers, and makes one failover system of each sync group and of each router outside a group.
Mistakes are collected in the ledger, so that the operator sees as many as possible at once.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from flip.config.settings import gossip_interval
from flip.migration.importer import syntax
from flip.migration.importer.keepalived import (
    health,
    mail,
    matching,
    reading,
    script_timing,
    units,
    virtual_servers,
)
from flip.migration.importer.keepalived.addressing import add_addresses
from flip.migration.importer.keepalived.election import Ranking
from flip.migration.importer.keepalived.instances import Election, NodeFile
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.matching import Router, SystemPlan
from flip.migration.importer.keepalived.nodes import MAX_NODES, Nodes
from flip.migration.importer.keepalived.scripts import ScriptConversion
from flip.migration.importer.keepalived.units import Service
from flip.migration.importer.model import (
    COMMON_DIFFERENCES,
    Conversion,
    ImportedSystem,
    ImportOptions,
    unique_name,
)
from flip.migration.importer.source import ImportObstacle, ImportRefused, Location

# The result for advert_int 1. It is left to flip's defaults, which are at least as fast.
DEFAULT_TIMING = {"gossip_interval": 1000, "ping_timeout": 1500}
FASTEST_TIMING = {"gossip_interval": 100, "ping_timeout": 300}  # reliable on a quiet LAN

_ParsedFile = tuple[str, str | None, syntax.KeepalivedFile]  # path, `@ID` host and contents


def convert(paths: Sequence[str], options: ImportOptions) -> Conversion:
    """Convert keepalived files: one for each node, one for all nodes, or that of a single node.

    :raises ImportRefused: with every mistake in the files and every missing flag.
    """
    return _convert(paths, options, len(options.nodes))


def _convert(paths: Sequence[str], options: ImportOptions, count: int) -> Conversion:
    """Convert the files for at least `count` nodes."""
    ledger = Ledger()
    on_node = options.here is not None
    files = []
    parsed_files = _parse(paths, count)
    for path, host, parsed in parsed_files:
        files.append(reading.read(ledger, path, host, parsed, on_node=on_node))
        virtual_servers.review(ledger, parsed.directives)
    if not any(instance.addresses for file in files for instance in file.instances):
        ledger.stop_if_refused()
        raise ImportRefused(map(_nothing_to_import, files))
    routers = matching.routers(ledger, files)
    groups = matching.systems(ledger, routers)
    nodes = Nodes(ledger, files, routers, options)
    ledger.stop_if_refused()
    # A file with @ lines is read once for each node, so start again if its peers revealed more.
    # Each round reads it for more nodes, and `_hosts` refuses more than MAX_NODES.
    if files[0].host and len(nodes.addresses) > len(files):
        return _convert(paths, options, len(nodes.addresses))
    conversion = Conversion("keepalived", nodes.addresses)
    elections = [instance.election for file in files for instance in file.instances]
    server_count = len(nodes.addresses) + len(options.arbiters)
    _add_timing(ledger, conversion, elections, server_count)
    if realtime := max(file.realtime for file in files):
        conversion.settings["realtime"] = realtime
    mail.add_alert(ledger, conversion, (parsed.directives for _, _, parsed in parsed_files))
    plans = _plans(ledger, groups, nodes)
    scripts = ScriptConversion(ledger, options)
    # `exclusive` concerns units that several systems share, not flip's exclusive systems.
    services = units.exclusive(map(units.service, plans.values()))
    for plan, service in zip(plans.values(), services, strict=True):
        managed_service = service if options.units else None
        system, tracked = _system(ledger, plan, managed_service)
        conversion.systems[plan.name] = system
        conversion.programs += scripts.add(plan, system, tracked, service)
    ledger.stop_if_refused()
    _share_checks(conversion.systems.values())
    _describe_cluster(ledger, server_count)
    conversion.entries = ledger.entries
    conversion.actions = ledger.actions
    conversion.differences = ledger.differences
    return conversion


def _plans(
    ledger: Ledger, groups: Sequence[Sequence[Router]], nodes: Nodes
) -> dict[str, SystemPlan]:
    """Return a plan for each group of routers that has an address, by system name."""
    plans: dict[str, SystemPlan] = {}
    for group in groups:
        plan = _plan(group, nodes, plans)
        if any(instance.addresses for instance in plan.model):
            plans[plan.name] = plan
        else:
            _leave_out(ledger, plan)
    return plans


def _parse(paths: Sequence[str], count: int) -> list[_ParsedFile]:
    """Parse each file, and a file with `@ID` lines once for each of at least `count` hosts."""
    parsed_files: list[_ParsedFile] = []
    obstacles: list[ImportObstacle] = []
    for path in paths:
        try:
            for host in _hosts(path, len(paths), count):
                parsed_files.append((path, host, syntax.parse(path, host)))
        except ImportRefused as error:
            obstacles += error.obstacles
    obstacles += _shared_includes(parsed_files)
    if obstacles:
        raise ImportRefused(obstacles)
    return parsed_files


def _hosts(path: str, file_count: int, node_count: int) -> list[str | None]:
    """Return the hosts for which to parse a file. None is a host that no `@ID` line names."""
    hosts: list[str | None] = [*syntax.host_ids(path)]
    if hosts and file_count > 1:
        problem = "has @ lines, so it describes all nodes; import it alone"
        raise ImportRefused.at(Location(path), problem)
    if max(len(hosts), file_count, node_count) > MAX_NODES:
        raise ImportRefused.at(None, f"the files describe more than {MAX_NODES} nodes")
    if not hosts:
        return [None]
    while len(hosts) < max(2, node_count):
        hosts.append(None)
    return hosts


def _shared_includes(parsed_files: Sequence[_ParsedFile]) -> Iterator[ImportObstacle]:
    """Yield an obstacle for each file that the configurations of two hosts both read."""
    readers: dict[str, str] = {}
    for path, _, parsed in parsed_files:
        for file in parsed.files:
            first_reader = readers.setdefault(file, path)
            if first_reader != path:
                problem = (
                    f"reads {file}, and so does {first_reader}, but each host has its own; copy"
                    " each host's /etc/keepalived to a separate directory"
                )
                yield ImportObstacle(Location(path), problem)


_WITHOUT_ADDRESS = (
    'If a script moves an address through a cloud\'s API, replace it with the setting "cloud", as'
    " 'flip init --cloud' does; see docs/guides/cloud.md. If scripts move a different resource,"
    ' write a system with them as its "alive" and "down" hooks; see docs/guides/hooks.md'
)


def _nothing_to_import(file: NodeFile) -> ImportObstacle:
    if not file.instances:
        problem = "has no vrrp_instance, so there is nothing to import; flip does not manage LVS"
        return ImportObstacle(Location(file.path), problem)
    problem = "no instance has a virtual_ipaddress, so there is nothing to import"
    return ImportObstacle(file.instances[0].directive.location, f"{problem}. {_WITHOUT_ADDRESS}")


def _leave_out(ledger: Ledger, plan: SystemPlan) -> None:
    """Account for instances without an address."""
    for node in plan.instances:
        for owner in plan.owners(node):
            ledger.unsupported(owner.directive, f"This has no address. {_WITHOUT_ADDRESS}.")
            for tracker in owner.trackers:
                ledger.unsupported(tracker.directive, "")
            for command in owner.commands.values():
                ledger.unsupported(command.directive, "")


def _add_timing(
    ledger: Ledger, conversion: Conversion, elections: Sequence[Election], server_count: int
) -> None:
    """Match the failure detector to the fastest instance."""
    fastest = min(elections, key=lambda election: election.interval * election.missed)
    silence = fastest.interval * fastest.missed  # seconds after which a backup takes over
    wanted = {"gossip_interval": fastest.interval, "ping_timeout": silence / 2}
    timing = {name: max(round(wanted[name] * 1000), FASTEST_TIMING[name]) for name in wanted}
    if timing != DEFAULT_TIMING:
        conversion.settings |= timing
        conversion.comments["gossip_interval"] = f"From advert_int {fastest.interval:g}."
    interval = gossip_interval(conversion.settings, server_count) / 1000
    timeout = timing["ping_timeout"] / 1000
    # VRRP adds a skew of up to one interval, which depends on the priority.
    slowest = max(election.interval * (election.missed + 1) for election in elections)
    ledger.difference(
        "failover time",
        f"flip detects a crash in {timeout:g} to {timeout + interval:g} s for all systems;"
        f" keepalived took {silence - fastest.interval:g} to {slowest:g} s. If flip is killed or"
        " stalls, the kernel normally removes its addresses within seconds.",
    )


def _plan(routers: Sequence[Router], nodes: Nodes, taken: Mapping[str, SystemPlan]) -> SystemPlan:
    """Return the plan of routers that move together. All of them are in the same files."""
    leader = matching.first(routers[0])
    name = unique_name((leader.group or leader).name, taken)
    files = routers[0].keys()
    instances = {nodes.ids[file]: tuple(router[file] for router in routers) for file in files}
    without_file = tuple(id for id in nodes.addresses if id not in nodes.ids.values())
    return SystemPlan(name, instances, without_file, nodes.addresses)


def _system(
    ledger: Ledger, plan: SystemPlan, service: Service | None
) -> tuple[ImportedSystem, dict[str, health.Tracked]]:
    """Return a system without its notify scripts, and the trackers of each of its checks.

    The trackers are keyed by the name of the check, and then by node. Those that result in no check
    are omitted.
    """
    tracked = health.tracked(ledger, plan, service)
    weights = {
        name: by_node
        for name, by_node in tracked.items()
        if any(tracker.weight for tracker in by_node.values())
    }
    ranking = Ranking(ledger, plan, weights)
    settings: dict[str, Any] = {
        "provider": "address",
        "type": "failover",
        "order": ranking.order,
        "config": {},
    }
    system = ImportedSystem(settings, tuple(plan.everywhere), origin=plan.causes[0].location)
    places = " and ".join(dict.fromkeys(str(cause.location) for cause in plan.causes))
    # A comment is keyed by the path of its setting; () is the system itself.
    system.comments[()] = f"From {plan.causes[0].keyword} at {places}."
    system.comments[("order",)] = _order_comment(plan, ranking)
    add_addresses(ledger, plan, system)
    if service:
        _add_units(system, service)
    _add_failback(system, ranking)
    checks = health.checks(ledger, plan, tracked, ranking)
    _add_checks(ledger, plan, system, checks, tracked)
    for node in plan.everywhere:
        for owner in plan.owners(node):
            ledger.converted(owner.directive, f"system {plan.name}")
    _ask_for_confirmation(ledger, plan, ranking)
    return system, {name: tracked[name] for name in checks}


def _add_units(system: ImportedSystem, service: Service) -> None:
    """Add the units, and make the addresses one group, so that they stay with the units."""
    settings = system.settings
    settings["units"] = [*service.units]
    settings["vip_first"] = True  # keepalived notifies after it has added the VIPs
    system.comments[("units",)] = "Started after the VIPs. After an edit, run 'flip allow' as root."
    if len(settings["data"]) > 1:
        settings["data"] = [settings["data"]]


def _add_failback(system: ImportedSystem, ranking: Ranking) -> None:
    failback = ranking.failback()
    if failback == "auto":  # the default
        return
    system.settings["failback"] = failback
    system.comments[("failback",)] = (
        "A node that returns stays a standby until 'flip undrain', or until the owner fails."
        if failback == "manual"
        else "From preempt_delay, in milliseconds."
    )


def _add_checks(
    ledger: Ledger,
    plan: SystemPlan,
    system: ImportedSystem,
    checks: Mapping[str, dict[str, Any]],
    tracked: Mapping[str, health.Tracked],
) -> None:
    """Add the checks and `all_unfit` to a system, and report how their timing differs."""
    settings = system.settings
    if checks:
        settings["check"] = [*checks.values()]
    for name, check in checks.items():
        script_timing.report(ledger, check, tracked[name].values())
    penalized = [check for check in checks.values() if "penalty" in check]
    if penalized:
        system.comments[("check",)] = 'A failed check with a "penalty" only demotes the node.'
        ledger.difference(
            "short failures",
            'flip moves the addresses as soon as a check with a "penalty" fails. keepalived\'s'
            " backups first waited for three advertisements, so a short failure moved nothing. To"
            ' ride one out, raise the check\'s "fall", or "fall_after" for a link.',
            *(
                tracker.directive
                for check in penalized
                for tracker in tracked[check["name"]].values()
            ),
        )
    has_fatal_check = len(penalized) < len(checks)
    if has_fatal_check or _has_partial_faults(plan):
        settings["all_unfit"] = "release"
        system.comments[("all_unfit",)] = (
            'As in keepalived, no node serves while all are unhealthy; "stay" keeps serving.'
        )


def _share_checks(systems: Iterable[ImportedSystem]) -> None:
    """Let a tracker that several systems use run only once, as it does in keepalived."""
    by_tracker: dict[str, list[dict[str, Any]]] = {}
    for system in systems:
        for check in system.settings.get("check", ()):
            if "link" not in check:
                by_tracker.setdefault(check["name"], []).append(check)
    for checks in by_tracker.values():
        if len(checks) > 1:
            for check in checks:
                check["shared"] = True


def _has_partial_faults(plan: SystemPlan) -> bool:
    """Return whether a node that loses a watched link still has addresses on a working one."""
    for node in plan.everywhere:
        interfaces = {address.interface for address in plan.vips(node)}
        if plan.watched(node) and len(interfaces) > 1:
            return True
    return False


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

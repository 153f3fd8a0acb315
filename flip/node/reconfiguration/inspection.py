"""Checks of a new configuration against this host. The functions may block."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from typing import Any, NamedTuple

from flip.addresses.diagnosis.draining_obstacles import draining_obstacles, draining_warnings
from flip.addresses.diagnosis.links import interfaces, is_unwatched
from flip.addresses.vips.detection import (
    detect,
    routed_vips,
    vips_of,
    with_interfaces,
    without_interface,
)
from flip.addresses.vips.managed import assignment
from flip.base.abbreviation import few
from flip.cluster.consensus.host import HostAccess
from flip.cluster.consensus.revision import Revision
from flip.cluster.consensus.unsafe_setups import introduced, is_shared, unsafe_setups
from flip.config import Check, Config, System
from flip.config.locations import ValidationIssue, shown
from flip.config.resources import sets_addresses, system_origins
from flip.config.sections.alert import URL_RULES
from flip.config.sections.routes import unknown_sources, unknown_tables
from flip.config.sections.secret_files import Rule, secrets_of
from flip.config.sections.webhook_formats import format_problem, url_faults
from flip.config.unsafe import without_repeats
from flip.config.validation.unsafe_rules import issue_of
from flip.errors import DeliveryFailed, HookFailed, SystemdUnavailable
from flip.kernel.interface import AddAddress
from flip.reconciler.local.acquisitions import as_json, outdated
from flip.units.findings import Survey

UNDETECTED = "/"  # stands for an interface that is not known; no real one has this name
MISSING = "does not exist"
DOWN = "is down"  # a result of `HostAccess.interfaces`

Detected = Mapping[str, tuple[System, str | None]]  # see `detected_systems`


def connectivity(host: HostAccess, before: Config, after: Config) -> list[str]:
    """Return the reasons why this node and its peers could not reach each other."""
    issues = [*_listening(host, before, after)]
    for id, server in after.servers.items():
        old = before.servers.get(id)
        if id == after.id or old is None or old.ip == server.ip:
            continue
        error = host.route_error(server.ip)
        if ip_address(server.ip).is_loopback and not ip_address(after.me.ip).is_loopback:
            error = "a loopback address"
        if error is not None:
            message = f"this host cannot send to {server.ip} ({error})"
            issues.append(ValidationIssue(("servers", id, "ip"), message))
    return [str(issue.problem) for issue in issues]


def blocked_replacement(revision: Revision) -> list[str]:
    """Return why the new server of a pair could never join, if it has the old one's address.

    The old one leaves only after that join, and if it is stopped, no majority can record the join.
    """
    if not len(revision.members) == len(revision.wanted) == 2:
        return []
    leaving = {(server["ip"], server["port"]): id for id, server in revision.leaving.items()}
    reasons = []
    for id, server in revision.wanted.items():
        former = leaving.get((server["ip"], server["port"]))
        if former is not None and id not in revision.members:
            message = (
                f"has the address of {former}, which a pair cannot replace in one change. Run"
                f" 'flip server remove {former}', wait until it has left, and apply this file again"
            )
            reasons.append(str(ValidationIssue(("servers", id), message).problem))
    return reasons


def _listening(host: HostAccess, before: Config, after: Config) -> Iterator[ValidationIssue]:
    """Yield the reason why this node could not listen at its new address or port, if any."""
    old = before.me
    new = after.me
    # Behind NAT the host never had the address, so nothing can be concluded from it.
    if new.ip != old.ip and host.has_address(old.ip) and not host.has_address(new.ip):
        message = f"this host does not have the address {new.ip}; assign it first"
        yield ValidationIssue(("servers", after.id, "ip"), message)
        return
    if new.ip != old.ip and (reason := unreachable_bind(after, host.has_address)):
        yield ValidationIssue(("bind",), f"{reason}; first delete it from its file, and reload")
        return
    was = before.bind or old.ip
    will_be = after.bind or new.ip
    # On the same port, a test could fail on the socket that this node still has open: if the
    # address is the same, or if `bind` changes, because either one may be the wildcard address.
    collides_with_itself = new.port == old.port and (was == will_be or before.bind != after.bind)
    error = None if collides_with_itself else host.bind_error(will_be, new.port)
    if error is not None:
        message = f"cannot listen on {will_be}, port {new.port} ({error})"
        yield ValidationIssue(("servers", after.id), message)
    elif after.bind != before.bind and (reason := unreachable_bind(after, host.has_address)):
        yield ValidationIssue(("bind",), reason)


def unreachable_bind(config: Config, has_address: Callable[[str], bool]) -> str | None:
    """Return why the peers could not reach a node at its `bind` address, or None."""
    advertised = ip_address(config.me.ip)
    bind = ip_address(config.bind or config.me.ip)
    if bind.is_unspecified or bind == advertised:
        return None
    # Unless the host has the advertised address, NAT may forward it, but not to a loopback address.
    only_loopback = bind.is_loopback and not advertised.is_loopback
    if has_address(config.me.ip) or only_loopback:
        return f"peers send to {advertised}, so they could not reach this node on {bind}"
    return None


def unusable_routes(host: HostAccess, before: Config, after: Config) -> list[str]:
    """Return the table names and source addresses that a change needs and this host lacks."""

    def issues(config: Config) -> list[ValidationIssue]:
        return [*unknown_tables(config, host.has_table), *unknown_sources(config, host.has_address)]

    # An existing problem has its alarm, and must not block unrelated changes.
    existing = {issue.message for issue in issues(before)}
    return [str(issue.problem) for issue in issues(after) if issue.message not in existing]


def unusable_alerts(
    host: HostAccess, before: Config, after: Config, apprise: Rule
) -> list[ValidationIssue]:
    """Return why this host could not use the URLs and secrets that a change adds to `alert`."""
    if before.joining:  # it is no change of the cluster's settings
        return []
    # An existing problem has its warning, and must not block unrelated changes.
    existing = {(path[1], value) for path, value in secrets_of(before.alert).items()}
    issues: list[ValidationIssue] = []
    for path, value in secrets_of(after.alert).items():
        if (path[1], value) in existing:
            continue
        try:
            text = value if isinstance(value, str) else host.secret(value)
        except DeliveryFailed as error:
            issues.append(ValidationIssue(path, error.details))
            continue
        if text is None or path[1] not in URL_RULES:
            continue
        faults = [*url_faults(path, value, text, apprise)]
        if not faults and path[1] == "webhook" and (problem := format_problem(text.strip())):
            faults = [ValidationIssue(path, problem)]
        issues += faults
    return issues


def with_units(config: Config) -> list[System]:
    """Return this node's systems that have units."""
    return [config.systems[name] for name in config.me.systems if config.systems[name].units]


def survey_units(host: HostAccess, systems: Sequence[System]) -> Survey:
    """Survey the units of some systems, including this process's permissions for them."""
    with_permissions = True
    return host.units(systems, with_permissions) if systems else Survey()


def unusable_units(host: HostAccess, before: Config, after: Config) -> list[str]:
    """Return why this host cannot run the units that a change gives to its node."""
    old = with_units(before)
    new = with_units(after)
    old_units = {unit for system in old for unit in system.units}
    new_units = {unit for system in new for unit in system.units}
    has_lost_mount = any(unit.endswith(".mount") for unit in old_units - new_units)
    if new_units <= old_units and not has_lost_mount:  # a guard refuses a mount that is not listed
        return []
    faults = survey_units(host, new).faults
    # An existing problem has its alarm, and must not block unrelated changes.
    existing = survey_units(host, old).faults if old_units.intersection(faults) else {}
    survey = Survey({unit: fault for unit, fault in faults.items() if unit not in existing})
    return [
        str(ValidationIssue(("cluster", "system", system.name, "units"), str(fault)).problem)
        for system in new
        for fault in survey.faults_of(system)
    ]


def unsafe_fences(host: HostAccess, before: Config, after: Config) -> list[ValidationIssue]:
    """Return the new or changed leases that are too short for this host's watchdog device.

    They are those of systems with the `fence` setting; a revision's lease barriers are unrelated.
    """
    short = host.short_leases(after) if after.fenced_leases else {}
    if not short:
        return []
    # An existing problem has its alarm, and must not block unrelated changes.
    existing = before.fenced_leases if before.watchdog_device == after.watchdog_device else {}
    origins = system_origins(before.systems, after.systems)

    def is_unchanged(name: str) -> bool:
        former_leases = [existing.get(former) for former in (name, *origins[name])]
        return after.fenced_leases[name] in former_leases

    return [
        ValidationIssue(("cluster", "system", name, "lease"), f"too short, because {reason}")
        for name, reason in short.items()
        if not is_unchanged(name)
    ]


def new_unsafe_setups(host: HostAccess, before: Config, after: Config) -> list[ValidationIssue]:
    """Return the unsafe set-ups that a change introduces, as far as this host shows them."""
    # A silent systemd must not block a change that leaves the units as they are.
    changed = [
        system.name
        for system in with_units(after)
        if system.name not in before.me.systems
        or system != before.systems[system.name]
        or is_shared(system.name, after) > is_shared(system.name, before)
    ]
    try:
        setups = introduced(host, before, after, unsafe_setups(host, after, changed))
    except SystemdUnavailable as error:
        return [ValidationIssue(("cluster",), f"the units cannot be examined: {error.details}")]
    return [issue_of(setup) for setup in without_repeats(setups)]


def new_unit_hazards(host: HostAccess, before: Config, after: Config) -> list[tuple[str, str]]:
    """Return the warnings about units that a change brings to this host, each with its system."""
    old = with_units(before)
    new = with_units(after)
    hazards = host.unit_hazards(new) if new and new != old else []
    existing = {text for _, text in host.unit_hazards(old)} if old and hazards else ()
    return [(name, text) for name, text in hazards if text not in existing]


def new_draining_hazards(
    host: HostAccess,
    before: Config,
    after: Config,
    old: Mapping[str, System],
    new: Mapping[str, System],
) -> Iterator[tuple[str, str]]:
    """Yield each system that gets VIPs which could not drain on this host, with a warning.

    :param old: this node's systems in `before`, with the interfaces that the host detects.
    :param new: the same for `after`.
    """
    obstacles = list(draining_obstacles(host.draining_snapshot, after, new.values()))
    former = draining_obstacles(host.draining_snapshot, before, old.values()) if obstacles else ()
    existing = {(obstacle.ip, obstacle.reason) for obstacle in former}
    return draining_warnings(
        obstacle for obstacle in obstacles if (obstacle.ip, obstacle.reason) not in existing
    )


def vips_outside_subnets(
    host: HostAccess, old: Mapping[str, System], new: Mapping[str, System]
) -> Iterator[tuple[str, str]]:
    """Yield each system that gets its first VIPs outside the host's subnets, with a warning.

    They may be mistyped. A system that has such a VIP already, or has none yet, may be routed.
    In a cloud, they are.

    :param old: this node's systems before a change, with the interfaces that the host detects.
    :param new: the same after the change.
    """
    on_lan = [name for name in new if name in old and not new[name].cloud]
    changed = [name for name in on_lan if new[name].data != old[name].data]
    subnets = host.subnets(()) if any(sets_addresses(new[name]) for name in changed) else None
    if subnets is None:
        return
    for name in changed:
        former = [addition.address for _, addition in additions_of(old[name])]
        links = {(vip.interface, vip.version) for vip in former}
        vips = {addition.address for _, addition in additions_of(new[name])}.difference(former)
        ips = sorted(vip.ip for vip in vips if (vip.interface, vip.version) in links)
        outside = [ip for ip in ips if not subnets.around(ip)]
        if outside and all(subnets.around(vip.ip) for vip in former):
            yield name, f"no subnet contains {few(outside)}; such a VIP works only if it is routed"


class InterfaceFault(NamedTuple):
    """A missing or unusable interface on which data points of a system depend.

    :ivar interface: its name if the configuration has it; peers do not know the detected ones.
    :ivar data: the affected data points.
    :ivar fails: whether acquiring them fails, instead of succeeding without effect.
    :ivar unreachable: whether clients cannot reach them at all.
    :ivar excludes: whether the address provider declares the node unhealthy for it.
    """

    system: str
    interface: str
    reason: str
    data: tuple[str, ...]
    fails: bool = False
    unreachable: bool = False
    excludes: bool = False


def interface_faults(
    host: HostAccess, before: Config, after: Config, detected: Detected
) -> list[InterfaceFault]:
    """Return the problems that this node's systems in `after` have with the host's interfaces.

    :param before: shows which addresses are flip's own, and what `interface` means to other hooks.
    :param detected: the `detected_systems` of `after`.
    """
    links = host.interfaces() if after.me.systems else None
    if links is None:
        return []
    faults = []
    for name, (system, undetected) in detected.items():
        former = before.systems.get(name)
        if undetected is not None:
            data = tuple(without_interface(system))
            faults.append(InterfaceFault(name, "", undetected, data, fails=True, excludes=True))
        # To a hook that sets no addresses, `interface` may mean anything. It counts as a device
        # only if the active configuration has a value that is one.
        names_devices = former is not None and any(link in links for link in interfaces_of(former))
        if sets_addresses(system) or names_devices:
            faults += _link_faults(system, interfaces_of(after.systems[name]), links)
        faults += _route_faults(system, links)
    return [*faults, *rejections(host, before, after, [system for system, _ in detected.values()])]


def _route_faults(system: System, links: Collection[str]) -> Iterator[InterfaceFault]:
    """Yield a fault for each route whose interface the host lacks."""
    if system.addressing is None:
        return
    for route in system.addressing.routes_and_rules:
        device = route.words.get("dev")
        if device and device not in links:
            reason = f"a route's interface {shown(device)} {MISSING}"
            yield InterfaceFault(system.name, "", reason, system.data)


def rejections(
    host: HostAccess, before: Config, after: Config, systems: Iterable[System]
) -> Iterator[InterfaceFault]:
    """Yield the data points with an address that the kernel would reject, or not answer for."""
    additions = [
        (system.name, datum, addition)
        for system in systems
        for datum, addition in additions_of(system)
    ]
    if not additions:
        return
    former = (before.systems[name] for name in before.me.systems)
    # The addresses that flip may have added itself under the active configuration.
    own_ips = {addition.address.ip for system in former for _, addition in additions_of(system)}
    reasons = host.obstacles([addition for _, _, addition in additions], own_ips)
    grouped: dict[tuple[str, str, str], dict[str, None]] = {}  # ordered sets of data points
    for name, datum, addition in additions:
        if reason := reasons.get(addition.address):
            interface = interface_of(after.systems[name].points[datum].config)
            grouped.setdefault((name, interface, reason), {})[datum] = None
    for (name, interface, reason), data in grouped.items():
        yield InterfaceFault(name, interface, reason, tuple(data), fails=True)


def additions_of(system: System) -> Iterator[tuple[str, AddAddress]]:
    """Yield the addresses that a system adds, each with its data point."""
    if not sets_addresses(system):
        return
    texts: dict[int, str] = {}  # by the `id()` of a config, which most data points share
    for point in system.points.values():
        if id(point.config) not in texts:
            config = {**point.config, "interface": interface_of(point.config) or UNDETECTED}
            if not system.provider:
                config["virtual_mac"] = False  # only the provider implements it
            texts[id(point.config)] = as_json(config)
        with suppress(HookFailed):  # the data of the bundled hook are not validated
            addresses = assignment(point.members, texts[id(point.config)])
            for addition in addresses.additions(valid=None, by=None, anchor=None):
                yield point.id, addition


def _link_faults(
    system: System, named: Collection[str], links: Mapping[str, str | None]
) -> Iterator[InterfaceFault]:
    """Yield a fault for each interface of a system that is missing or unusable.

    :param named: the interfaces that the configuration names; the others were detected.
    :param links: the problem of each interface of the host, or None if it has none.
    """
    for name in interfaces_of(system):
        if (problem := links.get(name, MISSING)) is None:
            continue
        points = system.points.values()
        data = tuple(point.id for point in points if interface_of(point.config) == name)
        # Any other problem is that of a port, such as one of a bridge. Its master device still
        # answers for its IPv4 addresses, but not for IPv6.
        dead = problem in (MISSING, DOWN) or name in interfaces(system, version=6)
        tolerated = problem == DOWN and is_unwatched(system, name)
        if data:
            yield InterfaceFault(
                system.name,
                name if name in named else "",
                f"interface {shown(name)} {problem}",
                data,
                fails=problem == MISSING,
                unreachable=dead,
                excludes=dead and not tolerated and system.provider is not None,
            )


def detected_systems(host: HostAccess, config: Config) -> Detected:
    """Return this node's systems with their detected interfaces, each with its problem or None."""
    systems = [config.systems[name] for name in config.me.systems]
    subnets = host.subnets(vips, routed_vips(systems)) if (vips := vips_of(systems)) else None
    if subnets is None:
        return {system.name: (system, None) for system in systems}
    detections = ((system, detect(system, subnets)) for system in systems)
    return {
        system.name: (with_interfaces(system, detection.interfaces), detection.problem)
        for system, detection in detections
    }


def interface_of(config: Mapping[str, Any]) -> str:
    """Return the interface in a data point's `config`; empty if it has none."""
    interface = config.get("interface")
    return interface if isinstance(interface, str) else ""


def interfaces_of(system: System) -> list[str]:
    """Return the interfaces in the `config` of a system and of its data points."""
    configs = (system.config, *(point.config for point in system.special.values()))
    return sorted(filter(None, {*map(interface_of, configs)}))


def untried_checks(before: Config, system: System) -> list[Check]:
    """Return the new checks of a system whose failure everywhere would release its data points.

    Only under `"all_unfit": "release"` can a check do that, so all are new if that setting is.
    """
    former = before.systems.get(system.name)
    tried = former.checks if former is not None and former.all_unfit == "release" else ()
    decisive = system.checks if system.all_unfit == "release" else ()
    return [check for check in decisive if not check.penalty and check not in tried]


def outdated_data(
    before: Config, after: Config, old: Mapping[str, System], new: Mapping[str, System]
) -> dict[str, tuple[str, ...]]:
    """Return, by system, the data points that this node releases because their settings change.

    :param old: this node's systems in `before`, with the interfaces that the host detects.
    :param new: the same for `after`.
    """
    detects_interfaces = any(vips_of(config.systems.values()) for config in (before, after))
    released = {}
    for name, former in old.items():
        data = outdated(before.systems[name], after.systems[name] if name in new else None)
        if name in new and former.provider and new[name].provider and detects_interfaces:
            data |= outdated(former, new[name])  # the address leaves its detected interface
        if data:
            released[name] = tuple(sorted(data))
    return released


def unreleasable_systems(host: HostAccess, before: Config, after: Config) -> frozenset[str]:
    """Return the exclusive systems that change from hooks to the provider, and lack `down` here.

    The lease watchdog releases what the hooks have acquired, and it can only run programs.
    """
    converted = [
        name
        for name in before.me.systems
        if before.systems[name].exclusive and before.systems[name].runs_programs
        if name in after.systems and after.systems[name].provider is not None
    ]
    if not converted:
        return frozenset()
    programs, _ = host.search(before)
    return frozenset(name for name in converted if not programs.hooks[name]["down"].runnable)

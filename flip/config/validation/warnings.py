"""Configuration warnings: settings that are valid but probably mistakes.

Each function in `RULES` examines a valid configuration, and the facts about this host in `Host`.
Those in `FILE_RULES` also need to know what the file spells out, and where. A warning never
prevents a start.
"""

from __future__ import annotations

import math
import os
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from ipaddress import ip_address
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from flip.base.abbreviation import LISTED
from flip.base.advice import sysctl_command
from flip.base.plurals import quantity
from flip.config.changes.disclosure import public_address, public_program
from flip.config.declarations import ONE_OWNER, executable
from flip.config.default_lease import count_by_version, renewal_seconds
from flip.config.hosts import INVALID_HOST, is_address, is_host_name
from flip.config.locations import JsonPath, ValidationIssue, shown
from flip.config.packet_size import needed_packet_size
from flip.config.sections.address_settings import sweep
from flip.config.sections.alert import lacks_tls, relay_mailboxes
from flip.config.sections.checks import host_of
from flip.config.sections.exclusive import hook_timeout_advice
from flip.config.sections.keepalived_notify import programs_of
from flip.config.sections.per_server import local_path
from flip.config.sections.routes import local_entries, outliving
from flip.config.settings import LARGEST_PACKET
from flip.config.validation import (
    container_warnings,
    data_warnings,
    duration_warnings,
    effect_warnings,
    parameter_warnings,
)
from flip.config.validation.partial import PartialDocument
from flip.config.values import Check, Config, Problem, Program, System

SHORT_HOOK = 0.1  # seconds; starting Python alone takes 0.02
RENEWALS = 3  # per lease
BUSY = 0.1  # the fraction of the lease that the renewals may take
SWEEPING = 0.15  # the fraction of an exclusive lease that removing the addresses may take
TESTED_EXCLUSIVE = 100  # exclusive systems per cluster; `make many-systems` measures that many
SHORT_PING = 0.01  # seconds
_PINGS_PER_PROBE = 6  # rule D2 of the failure detector
IN_MEMORY = {"tmpfs", "ramfs"}  # file system types
FIRST_FINAL = 200  # the lowest final (non-informational) HTTP status
NOT_MODIFIED = 304  # returned only for conditional requests

# A component of a path that begins with "~", or contains "$NAME", "${" or a specifier like "%h".
_EXPANDED = re.compile(r"/(?P<what>~[^/]*|[^/]*(\$\w|\$\{|%[a-zA-Z])[^/]*)(/|$)")
_VARIABLE = re.compile(r"\$\{?FLIP_\w+\}?")


@dataclass(frozen=True, slots=True)
class Host:
    """The properties of the local host that the warning rules depend on.

    :ivar interfaces: the names of its network interfaces.
    :ivar encoding: the locale's encoding for file names and program arguments.
    :ivar mounts: the file system type by mount point.
    :ivar promoting: the interfaces with `promote_secondaries` on; "all" applies to every interface.
    :ivar is_known: False if the file is meant for some other host.
    """

    interfaces: Collection[str]
    encoding: str
    mounts: Mapping[str, str]
    promoting: Collection[str] = ()
    is_known: bool = True

    def lacks(self, interface: str) -> bool:
        """Return whether the host is known not to have an interface."""
        return self.is_known and interface not in self.interfaces


ANY_HOST = Host(interfaces=(), encoding="utf-8", mounts={}, is_known=False)

WarningRule = Callable[[Config, Host], Iterator[ValidationIssue]]


def warnings(
    config: Config, host: Host, parts: PartialDocument | None = None
) -> tuple[Problem, ...]:
    """Return the warnings for a configuration, at most `LISTED` per rule plus a count.

    :param parts: the document from which `config` was built; without it, `FILE_RULES` are skipped.
    """
    results = [rule(config, host) for rule in RULES]
    if parts is not None:
        results += (rule(config, parts) for rule in FILE_RULES)
    return tuple(issue.problem for issues in results for issue in abridged(issues))


def abridged(issues: Iterable[ValidationIssue]) -> list[ValidationIssue]:
    """Return the first `LISTED` warnings of one kind, and one that counts the others."""
    remaining = iter(issues)
    reported = [*islice(remaining, LISTED)]
    if left := sum(1 for _ in remaining):
        reported.append(ValidationIssue(reported[-1].path[:-1], f"{left} similar warnings omitted"))
    return reported


def quorum(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of a quorum that allows no failover, or that both sides of a partition can have."""
    count = len(config.servers)
    needed = config.quorum
    if config.joining:
        return  # a join file may not list all servers
    if count == 1:
        yield ValidationIssue(("servers",), "there is only one server, so no failover is possible")
    elif needed == count and not config.witness_counts:
        remedy = "add an arbiter (a third server without systems)"
        if count > 2:
            remedy = f"lower the quorum to {count // 2 + 1}, a majority"
        elif not any(system.exclusive for system in config.systems.values()):
            remedy += " or a witness that both can ping"
        message = f"{needed} of {count} cannot be reached when one node is down"
        yield ValidationIssue(("quorum",), f"{message}, so no failover is possible; {remedy}")
    elif (needed, count) == (1, 2):  # with more servers, a minority is an unsafe set-up
        message = (
            f"{needed} of {count} is not a majority, so both sides of a partition could take over"
            f" all resources (split brain); use {count // 2 + 1}"
        )
        yield ValidationIssue(("quorum",), message)


def witness(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of a witness that has no tie to break."""
    count = len(config.servers)
    if config.witness is None or config.joining:
        return
    if count == 1:
        yield ValidationIssue(("witness",), "a single-node cluster needs no witness; remove it")
    elif not config.witness_counts:
        message = (
            f"a witness only breaks a tie, and {quantity(count, 'server')} with a quorum of"
            f" {config.quorum} cannot have one; remove it"
        )
        yield ValidationIssue(("witness",), message)


def voters(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of an even number of lease voters."""
    for name, system in config.systems.items():
        count = len(system.voters)
        if system.exclusive and count % 2 == 0:
            limit = "no failure" if count == 2 else f"no more failures than {count - 1} voters"
            message = f"an even number of voters ({count}) tolerates {limit}; use {count + 1}"
            yield ValidationIssue(("cluster", "system", name, "voters"), message)


def exclusive_count(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of more exclusive systems than are tested.

    The whole cluster counts, because a server also votes on systems that it does not list.
    """
    count = sum(system.exclusive for system in config.systems.values())
    if count > TESTED_EXCLUSIVE:
        message = (
            f"{count} systems are exclusive, but flip is tested with at most {TESTED_EXCLUSIVE}."
            " On a busy host, lease renewals may fall behind, which interrupts working resources;"
            " put data points with the same settings into one system, or split the cluster"
        )
        yield ValidationIssue(("cluster", "system"), message)


def local_recipients(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of a recipient such as root, if a remote mail server would take it for its own."""
    if config.alert and (names := relay_mailboxes(config.alert)):
        message = (
            f"mail to {', '.join(names)} ends in a mailbox on the mail server"
            f" {config.alert.smtp[0]}, not on this host; write the address with its domain, such as"
            " ops@example.org"
        )
        yield ValidationIssue(("alert", "mail"), message)


def mail_port(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of port 465 without TLS. That is no default, because a tunnel may listen there."""
    if config.alert and lacks_tls(config.alert):
        message = 'a server on this port usually answers only with "smtp_tls": "tls"'
        yield ValidationIssue(("alert", "smtp"), message)


def interfaces(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn once per system of each configured interface that this host lacks."""
    for name in config.me.systems:
        system = config.systems[name]
        path: JsonPath = ("cluster", "system", name)
        places = [(system.config, local_path(config, name, "interface"))]
        places += [
            (system.special[id].config, (*path, "data", at, "config", "interface"))
            for at, id in enumerate(system.data)
            if id in system.special
        ]
        reported = set()
        for settings, where in places:
            interface = settings.get("interface")
            if isinstance(interface, str) and host.lacks(interface) and interface not in reported:
                reported.add(interface)
                message = _no_interface(interface, host)
                if system.provider is not None:
                    message += ". This node is ineligible for the system until the interface exists"
                yield ValidationIssue(where, message)


def routes(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of routes and rules that name an interface which does not exist on this host."""
    # Most entries share one set of addresses, which may be large.
    vip_interfaces = cache(lambda addresses: {interface for interface, _ in addresses})
    for path, entry in local_entries(config):
        # The rule `interfaces` reports those of the VIPs.
        for name in filter(None, map(entry.words.get, ("dev", "iif", "oif"))):
            if host.lacks(name) and name not in vip_interfaces(entry.addresses):
                yield ValidationIssue(path, _no_interface(name, host))


def lasting_routes(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of routes that outlive a lease and keep using a source address that has moved."""
    for name, system in config.systems.items():
        addressing = system.addressing
        if addressing is not None and (addressing.kernel_lease or system.exclusive):
            for at in outliving(addressing.routes_and_rules):
                yield ValidationIssue(
                    ("cluster", "system", name, "config", "routes", at),
                    "Linux removes a route with its src address only from table main. If flip is"
                    " killed, this route outlives the lease and the host keeps sending from that"
                    ' address: use table main, or only rules "from" an address of the system',
                )


def _no_interface(name: str, host: Host) -> str:
    known = ", ".join(host.interfaces) or "none"
    return f"this host has no interface {shown(name)}; available: {known}"


def loopback(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of loopback addresses, unless all servers have one and thus share a host."""
    inside = [id for id, server in config.servers.items() if ip_address(server.ip).is_loopback]
    if inside and len(inside) < len(config.servers):
        for id in inside:
            message = f"{config.servers[id].ip} is a loopback address, which nodes on other hosts"
            yield ValidationIssue(("servers", id, "ip"), f"{message} cannot reach")


def single_servers(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of a cluster without systems, and of a system that cannot fail over."""
    if not (config.systems or config.joining):
        yield ValidationIssue(
            ("cluster", "system"), "no systems are defined, so this cluster manages no resources"
        )
    if len(config.servers) == 1:
        return
    for name, system in config.systems.items():
        servers = config.servers_of(name)
        if system.type in ONE_OWNER and len(servers) == 1:
            message = f"only server {servers[0]} lists this system, so no failover is possible"
            yield ValidationIssue(("cluster", "system", name), message)


def groups(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of a `hook_timeout` that is too short once a group's hooks share it."""
    for name, system in config.systems.items():
        is_reported = system.hook_timeout < SHORT_HOOK  # by `duration_warnings`
        if system.provider is None and system.special and not is_reported:
            yield from _short_group_hooks(system, ("cluster", "system", name))


def _short_group_hooks(system: System, path: JsonPath) -> Iterator[ValidationIssue]:
    """Warn of each group whose members get too small a share of the `hook_timeout`."""
    for at, id in enumerate(system.data):
        point = system.special.get(id)
        count = 1 if point is None else len(point.members)
        each = system.hook_timeout / count
        if count > 1 and each < SHORT_HOOK:
            message = f"each of the {count} hooks of group {id} gets only {each * 1000:.0f} ms"
            advice = hook_timeout_advice(system, count * SHORT_HOOK)
            yield ValidationIssue((*path, "data", at), f"{message}; {advice}")


def preferences(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn if more data points prefer a server than its weight entitles it to."""
    for name, system in config.systems.items():
        counts = Counter(point.prefer for point in system.special.values() if point.prefer)
        weights = {id: config.servers[id].weight for id in config.servers_of(name)}
        for id, count in counts.items():
            share = math.ceil(len(system.data) * weights[id] / sum(weights.values()))
            if count > share:
                message = f"{count} of {len(system.data)} data points prefer {id}, whose fair share"
                message += f" is {share}, so placement will be uneven"
                yield ValidationIssue(("cluster", "system", name, "data"), message)


def checks(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of health checks that always fail, and of role checks that a hung service passes."""
    for check, path in _placed_checks(config):
        if check.kind == "link" and host.lacks(check.target):
            _, _, system_name, *_ = path
            if system_name in config.me.systems:
                yield ValidationIssue((*path, "link"), _no_interface(check.target, host))
        elif check.kind == "http" and (check.expect < FIRST_FINAL or check.expect == NOT_MODIFIED):
            message = f"a plain GET never has the final status {check.expect}, so this check always"
            yield ValidationIssue((*path, "expect"), f"{message} fails; the usual status is 200")
        elif check.kind == "tcp" and check.answer is None and check.role:
            message = (
                "a hung service passes this role check, because the kernel still accepts"
                ' connections; set "expect" to part of the response ("" accepts any), or use an'
                " http check"
            )
            yield ValidationIssue((*path, "tcp"), message)
        elif check.send and not check.send.endswith((b"\n", b"\0")) and check.send.isascii():
            message = r"most services respond only to a complete line; is \r\n missing?"
            yield ValidationIssue((*path, "send"), message)


def check_hosts(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of a check whose host is invalid. An error would reject revisions that nodes store."""
    for system in config.systems.values():
        for check in system.probed:
            name = host_of(check)
            if name and not (is_address(name) or is_host_name(name)):
                message = f"{public_address(check.target)}: {INVALID_HOST}"
                path = (*system.place_of(check), check.kind)
                yield ValidationIssue(path, f"{message}, so this check always fails")


def _placed_checks(config: Config) -> Iterator[tuple[Check, JsonPath]]:
    """Yield each health check with its path, which begins with "cluster", "system" and the name."""
    for system in config.systems.values():
        for check in system.checks:
            yield check, system.place_of(check)


def roles(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of settings that conflict with a role check."""
    for name, system in config.systems.items():
        can_make_unfit = any(check.pausable and not check.penalty for check in system.checks)
        if system.role_check and can_make_unfit and system.all_unfit == "release":
            message = (
                "lets a health check take the resources from a primary that is only slow; remove it"
            )
            yield ValidationIssue(("cluster", "system", name, "all_unfit"), message)
        if system.role_check and system.failback:
            message = "has no effect, because the role check decides the owner; remove it"
            yield ValidationIssue(("cluster", "system", name, "failback"), message)


def paths(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of paths with shell or systemd expansions, which flip does not perform."""
    node_paths = ("hook_dir", "state_dir", "control")
    given: list[tuple[JsonPath, str]] = [
        ((name,), str(getattr(config, name) or "")) for name in node_paths
    ]
    # `_EXPANDED` expects a slash before each component.
    given += [
        (path, f"/{public_program(executable(program))}") for path, program in _programs(config)
    ]
    for path, text in given:
        expansion = _EXPANDED.search(text)
        if expansion:
            remedy = "write the full path"
            if path[0] in node_paths:
                remedy += ", or begin it with ~/"
            yield ValidationIssue(path, f"{shown(expansion['what'])} is not expanded; {remedy}")


def arguments(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of arguments that are one of flip's variables, which only a shell would expand."""
    for path, program in _programs(config):
        if isinstance(program, str):
            continue
        for at, word in enumerate(program):
            if _VARIABLE.fullmatch(word):
                message = f'{shown(word)} is not expanded; use a shell: ["sh", "-c", "COMMAND"]'
                yield ValidationIssue((*path, at), message)


def _programs(config: Config) -> Iterator[tuple[JsonPath, Program]]:
    """Yield the JSON path and the value of each program that this node runs."""
    if config.notify is not None:
        yield ("notify",), config.notify
    if config.alert and config.alert.run:
        yield ("alert", "run"), config.alert.run
    for name in config.me.systems:
        system = config.systems[name]
        path = ("cluster", "system", name)
        for setting in ("alive", "down", "verify", "notify", "on_acquire", "on_release"):
            if program := getattr(system, setting):
                yield (*path, setting), program
        for check in system.checks:
            if check.kind == "run":
                yield (*system.place_of(check), "run"), check.program
        for _, inner, program in programs_of(system, config.id):
            yield (*path, *inner), program


def encoding(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn once if this host's locale would change the bytes that hooks receive."""
    if host.encoding == "utf-8":
        return
    for name in config.me.systems:
        system = config.systems[name]
        for at, id in enumerate(system.data):
            if not id.isascii():
                message = (
                    f"hooks receive {shown(id)} in {host.encoding} on this node, but in UTF-8 on"
                    " others; set LC_ALL=C.UTF-8 or PYTHONUTF8=1"
                )
                yield ValidationIssue(("cluster", "system", name, "data", at), message)
                return


def timing(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of a `ping_timeout` that leaves too little time for each ping."""
    each = config.ping_timeout / _PINGS_PER_PROBE
    if each < SHORT_PING:
        message = (
            f"each of the six pings of a probe gets only {each * 1000:.1f} ms, which a busy host"
            " can easily exceed; increase it (durations are in milliseconds)"
        )
        yield ValidationIssue(("ping_timeout",), message)


def leases(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of leases that are too short for the number of addresses, or cannot be shared."""
    by_lease: dict[tuple[bool, float], list[_LeasedSystem]] = {}
    for name in config.me.systems:
        system = config.systems[name]
        if system.addressing is None:
            continue
        shared = system.addressing.shared_lease
        obstacle = _sharing_obstacle(system, host) if shared else None
        if obstacle:
            yield ValidationIssue(
                ("cluster", "system", name, "config", "shared_lease"),
                f"has no effect on this host, so each address has its own lifetime: {obstacle}",
            )
        vips = [datum for datum in system.data if datum not in system.special]
        vips += (member for point in system.special.values() for member in point.members)
        ipv4, ipv6 = count_by_version(vips)
        if shared and not obstacle:
            ipv4 = 0  # only these can share a lease
        lease = system.lease if system.exclusive else system.addressing.kernel_lease
        leased = _LeasedSystem(name, len(vips), ipv4, ipv6, shared)
        by_lease.setdefault((system.exclusive, lease), []).append(leased)
    for (exclusive, lease), systems in by_lease.items():
        yield from _lease_warnings(systems, lease, exclusive=exclusive)


class _LeasedSystem(NamedTuple):
    """How many addresses a system has, and how many of them need a renewal of their own."""

    name: str
    addresses: int
    renewed_ipv4: int
    renewed_ipv6: int
    shared_lease: bool


def _lease_warnings(
    systems: list[_LeasedSystem], lease: float, *, exclusive: bool
) -> Iterator[ValidationIssue]:
    """Warn once, at the largest, about systems that are renewed and expire together."""
    largest = max(systems, key=lambda system: system.addresses)
    setting = ("lease",) if exclusive else ("config", "kernel_lease")
    path: JsonPath = ("cluster", "system", largest.name, *setting)
    scope = f" ({len(systems)} systems have this lease)" if len(systems) > 1 else ""
    addresses = sum(system.addresses for system in systems)
    if exclusive and (problem := _slow_removal(addresses, lease)):
        yield ValidationIssue(path, f"{problem}{scope}")
    ipv4 = sum(system.renewed_ipv4 for system in systems)
    ipv6 = sum(system.renewed_ipv6 for system in systems)
    if lease and (problem := _slow_renewal(ipv4, ipv6, lease)):
        sharing_helps = not (largest.shared_lease or _slow_renewal(0, ipv6, lease))
        alternative = ", or set shared_lease" if sharing_helps else ""
        yield ValidationIssue(path, f"{problem}{alternative}{scope}")


def _slow_removal(count: int, lease: float) -> str | None:
    """Return a warning if removing `count` addresses takes too much of a lease, or else None."""
    seconds = sweep(count)
    if seconds <= SWEEPING * lease:
        return None
    least = math.ceil(seconds / SWEEPING)
    return (
        f"the kernel needs {seconds:.1f} s to remove {count} addresses, which"
        f" is deducted from the lease; use at least {1000 * least}"
    )


def _slow_renewal(ipv4: int, ipv6: int, lease: float) -> str | None:
    """Return a warning if renewing the addresses takes too much of a lease, or else None."""
    seconds = renewal_seconds(ipv4, ipv6)
    if RENEWALS * seconds <= BUSY * lease:
        return None
    least = math.ceil(RENEWALS * seconds / BUSY)
    return (
        f"the kernel needs {seconds:.1f} s for each renewal of {ipv4 + ipv6} addresses, so they"
        f" may expire while this node is running; use at least {1000 * least}"
    )


def _sharing_obstacle(system: System, host: Host) -> str | None:
    """Return why a lease cannot be shared: Linux would keep addresses without their anchor."""
    for config in (system.config, *(point.config for point in system.special.values())):
        for name in ("all", config.get("interface", "all")):
            if name in host.promoting:
                remedy = sysctl_command(name, "promote_secondaries", 0)
                return f"promote_secondaries is on; run {remedy}"
    return None


def record_size(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn if a node's record would fit in no datagram when it is ineligible for all systems."""
    needed = needed_packet_size(config)
    if needed <= LARGEST_PACKET:
        return
    message = (
        f"a server's systems require packets of up to {needed} bytes, but the limit is"
        f" {LARGEST_PACKET}. Peers may learn of a drain, a failing check or the state of a"
        " returning node only over TCP, and do not take over while that is blocked. Shorten the"
        " systems' names, or merge systems"
    )
    yield ValidationIssue(("cluster", "system"), message)


def is_in_memory(directory: Path, mounts: Mapping[str, str]) -> bool:
    """Return whether a directory is on an in-memory file system, given `Host.mounts`."""
    real = Path(os.path.realpath(directory))
    enclosing = [mount for mount in mounts if real.is_relative_to(mount)]
    return bool(enclosing) and mounts[max(enclosing, key=len)] in IN_MEMORY


def memory(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn if the state directory would not survive a reboot or a power failure."""
    if is_in_memory(config.state_dir, host.mounts):
        message = (
            f"{config.state_dir} is on an in-memory file system and is lost on reboot. If all hosts"
            " reboot at once, the nodes revert to their files and lose the changes made with"
            " 'flip apply'; use persistent storage"
        )
        yield ValidationIssue(("state_dir",), message)


RULES: tuple[WarningRule, ...] = (
    quorum,
    witness,
    voters,
    exclusive_count,
    local_recipients,
    mail_port,
    interfaces,
    routes,
    lasting_routes,
    loopback,
    single_servers,
    lambda config, host: data_warnings.faults(config),
    lambda config, host: data_warnings.names(config),
    checks,
    check_hosts,
    roles,
    paths,
    arguments,
    encoding,
    groups,
    preferences,
    timing,
    lambda config, host: duration_warnings.in_seconds(config),
    leases,
    record_size,
    memory,
    lambda config, host: container_warnings.faults(config) if host.is_known else iter(()),
)
FILE_RULES = (parameter_warnings.misplaced, effect_warnings.ineffective)

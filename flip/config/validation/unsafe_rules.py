"""Finds the unsafe set-ups that a file shows; see `flip.config.unsafe`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from flip.base.abbreviation import few
from flip.config.hosts import host
from flip.config.locations import ValidationIssue, place
from flip.config.resources import linked_resource, resource_of, sets_addresses
from flip.config.unsafe import UnsafeKind, UnsafeSetup
from flip.config.validation.data_warnings import tested_server, tests_owner
from flip.config.validation.parameter_warnings import layers, systems_without_safeguard
from flip.config.validation.partial import PartialDocument
from flip.config.values import Config, System

_STANDBY_EXAMPLES = {
    "tcp": '"expect": "role:master", "standby": "role:slave" for Redis',
    "http": r'"standby": "\"role\": \"replica\"" for Patroni',
    "run": '"standby": 10 for a program that exits with 10 only on a standby',
}


def unsafe_setups(config: Config, parts: PartialDocument) -> tuple[UnsafeSetup, ...]:
    """Return the unsafe set-ups of a valid configuration that it does not accept.

    :param parts: the document from which `config` was built.
    """
    setups = [setup for rule in RULES for setup in rule(config)]
    setups += misplaced_safeguards(config, parts)
    return unaccepted(setups, config)


def unaccepted(setups: Iterable[UnsafeSetup], config: Config) -> tuple[UnsafeSetup, ...]:
    """Return the set-ups that `accept_unsafe` does not list in their system, or in the cluster."""

    def is_accepted(setup: UnsafeSetup) -> bool:
        scope = config.systems[setup.system] if setup.system else config
        return setup.kind in scope.accept_unsafe

    return tuple(setup for setup in setups if not is_accepted(setup))


def issue_of(setup: UnsafeSetup) -> ValidationIssue:
    """Return a set-up as it is reported, with its place in the file."""
    return ValidationIssue(setup.path, setup.text)


def roles(config: Config) -> Iterator[UnsafeSetup]:
    """Yield each role check that takes any failure for the answer of a standby."""
    for system in config.systems.values():
        check = system.role_check
        if check and check.standby is None:
            message = (
                f"the {check.title} cannot tell a standby from a primary that is stopped, starting"
                " or full, so a stale primary can get the resources; add a standby's answer to the"
                f" check, such as {_STANDBY_EXAMPLES[check.kind]}"
            )
            yield UnsafeSetup(UnsafeKind.ROLE_WITHOUT_STANDBY, system.place_of(check), message)


def shared_vips(config: Config) -> Iterator[UnsafeSetup]:
    """Yield each system that has a VIP in common with others.

    One that accepts this has no VIPs. Nor has a replicated one, which chooses no owner.
    """
    kind = UnsafeKind.VIP_IN_TWO_SYSTEMS
    systems = [
        system
        for system in config.systems.values()
        if system.type != "replicate" and kind not in system.accept_unsafe
    ]
    if len(systems) < 2:
        return
    vips = {system.name: _vips(system) for system in systems}
    listers: dict[str, list[str]] = {}  # the systems of each VIP
    for name, own in vips.items():
        for vip in own:
            listers.setdefault(vip, []).append(name)
    for name, own in vips.items():
        if shared := tuple(vip for vip in own if len(listers[vip]) > 1):
            others = sorted({other for vip in shared for other in listers[vip]} - {name})
            message = (
                f"this system shares {few([own[vip] for vip in shared])} with {few(others)}. Each"
                " system chooses its own owner, so two hosts can have the address at once; list it"
                " in only one system"
            )
            yield UnsafeSetup(kind, ("cluster", "system", name, "data"), message, members=shared)


def vips_of_servers(config: Config) -> Iterator[UnsafeSetup]:
    """Yield each VIP that is also the address of a server."""
    servers = {resource_of(server.ip): id for id, server in config.servers.items()}
    for system in filter(sets_addresses, config.systems.values()):
        for vip, notation in _vips(system).items():
            if vip in servers:
                message = (
                    f"{notation} is the address of the server {servers[vip]}. A peer that acquires"
                    " it can no longer reach that node, which partitions the cluster; use a"
                    " different address"
                )
                path = ("cluster", "system", system.name, "data")
                yield UnsafeSetup(UnsafeKind.VIP_OF_A_SERVER, path, message, members=(vip,))


def _vips(system: System) -> dict[str, str]:
    """Return the notation of each address in a system's data points, by its identity."""
    vips = {}
    for datum in system.data:
        point = system.special.get(datum)
        members = (datum,) if point is None else point.members
        config = system.config if point is None else point.config
        for member in members:
            if host(member) is not None:
                vips[linked_resource(member, config)] = member
    return vips


def misplaced_safeguards(config: Config, parts: PartialDocument) -> Iterable[UnsafeSetup]:
    """Return a set-up for each system whose `exclusive` or `fence` is only inside a `config`."""
    setups: dict[tuple[str, str], UnsafeSetup] = {}
    for layer in layers(config, parts):
        for setting in layer.values:
            for system in systems_without_safeguard(layer, setting):
                message = (
                    f'{place((*layer.path, setting))} has no effect inside a "config", so two'
                    f' hosts can own a resource at once; move "{setting}" into the system, beside'
                    ' "type"'
                )
                path = ("cluster", "system", system.name)
                setup = UnsafeSetup(UnsafeKind.SAFEGUARD_IN_CONFIG, path, message, setting)
                setups.setdefault((system.name, setting), setup)
    return setups.values()


def checks_of_one_server(config: Config) -> Iterator[UnsafeSetup]:
    """Yield each check with which all servers of a system test the same one of them."""
    for system in config.systems.values():
        for check in system.probed:
            tested = tested_server(config, system, check)
            if tests_owner(config, system, check):
                tested = "the owner of the VIP"
            if tested:
                message = (
                    f"every node tests {tested} instead of itself, so a failure there makes all of"
                    " them unhealthy, and one elsewhere goes unnoticed; use 127.0.0.1"
                )
                path = (*system.place_of(check), check.kind)
                subject = "verify" if check is system.verify_check else check.name
                yield UnsafeSetup(UnsafeKind.CHECK_OF_ONE_SERVER, path, message, subject)


def witness(config: Config) -> Iterator[UnsafeSetup]:
    """Yield a witness that gives quorum to both halves of more than two servers."""
    count = len(config.servers)
    if count > 2 and config.witness_counts and not config.joining:
        message = (
            f"with the witness, {count // 2} of {count} nodes form a quorum, so both sides of a"
            " partition can take over all resources if both reach it (split brain); remove"
            ' "witness" on every host, or add an arbiter (one more server without systems)'
        )
        yield UnsafeSetup(UnsafeKind.WITNESS_FOR_BOTH_HALVES, ("witness",), message)


def minority_quorum(config: Config) -> Iterator[UnsafeSetup]:
    """Yield a quorum below a majority of more than two servers. A pair may have no other choice."""
    count = len(config.servers)
    if count > 2 and 2 * config.quorum <= count and not config.joining:
        message = (
            f"{config.quorum} of {count} is not a majority, so both sides of a partition can take"
            f' over all resources (split brain); remove "quorum", or use {count // 2 + 1}'
        )
        yield UnsafeSetup(UnsafeKind.MINORITY_QUORUM, ("quorum",), message)


RULES = (roles, shared_vips, vips_of_servers, checks_of_one_server, witness, minority_quorum)

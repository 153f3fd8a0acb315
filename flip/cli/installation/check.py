"""``flip check``: validate a configuration before starting a node with it.

The `_validate_*` functions raise `ConfigError` for what makes the file invalid. Everything else is
a warning, which does not affect the exit status.
"""

from __future__ import annotations

import argparse
import json
import os
import socket
import sys
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from ipaddress import ip_address
from socket import AF_INET, AF_INET6
from typing import Any

from flip.base.abbreviation import few
from flip.base.container import Remedy
from flip.base.plurals import portion
from flip.cli.arguments import add_config
from flip.cli.help_text import add_command
from flip.cli.page import Cell, Page
from flip.config import Config, Problem, System, load
from flip.config.identity import is_host_name, is_local
from flip.config.locations import ValidationIssue
from flip.config.lost_address import lost_address_advice
from flip.config.sections.routes import unknown_sources, unknown_tables
from flip.config.validation.warnings import abridged
from flip.errors import BAD_CONFIGURATION, AddressError, ConfigError, SystemdUnavailable
from flip.node.service_check import missing_permissions, tls_warnings, unit_faults
from flip.process import realtime
from flip.units.systemd import Systemd
lazy from flip.addresses.diagnosis.draining_obstacles import draining_obstacles, draining_warnings
lazy from flip.addresses.diagnosis.exposed_routes import exposed_routes
lazy from flip.addresses.diagnosis.witness_routes import witness_warnings
lazy from flip.addresses.neighbours.unmanaged import is_identical, unmanaged_here, unmanaged_warning
lazy from flip.addresses.vips.view import data_of
lazy from flip.cli.installation import cloud_review
lazy from flip.cli.installation.address_warnings import address_warnings
lazy from flip.cli.installation.alert_secrets import validate_urls
lazy from flip.cli.installation.keygen import new_key
lazy from flip.cli.installation.subnet_warnings import subnet_warnings
lazy from flip.cli.installation.unsafe_review import reviewed
lazy from flip.cluster.consensus.active_config import starting, stored
lazy from flip.cluster.consensus.host import LocalHost
lazy from flip.cluster.consensus.provided_hooks import reasons_to_keep_hooks, with_provided_hooks
lazy from flip.cluster.consensus.revision import decode
lazy from flip.config.any_host import load_servers
lazy from flip.config.build import layout
lazy from flip.config.resources import sets_addresses
lazy from flip.config.unsafe import without_repeats
lazy from flip.config.validation.unsafe_rules import issue_of
lazy from flip.hooks.failure import HookError
lazy from flip.hooks.request import read_interface
lazy from flip.kernel.blocking import listed
lazy from flip.kernel.fib.table_names import table_number
lazy from flip.migration.cutover.daemons import PROGRAMS, runs_here
lazy from flip.node.reconfiguration.inspection import detected_systems, rejections, with_units
lazy from flip.process.programs.call import Hook
lazy from flip.process.programs.hooks import alert_warnings, find_hooks
lazy from flip.units.hazards import hazards
lazy from flip.units.kills import denied_kills
lazy from flip.units.mount_guard.coverage import exclusive_mounts, installed
lazy from flip.units.service_trial import testable_service, try_service

ELSEWHERE = "To check the file without its key, or on a host that is no server, add --file-only."


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "check",
        help="validate a configuration file and its hooks",
        description="Validate a configuration file, and check that the hooks of one node are"
        " executable. As root, with the file of the installed service, also load it and run its"
        " health checks as that service would. With the setting cloud, try its API.",
        notes=["exit status: 0 valid, possibly with warnings; 2 invalid or unsafe"],
        examples=["flip check -c etc/flip.json --id flip1", "flip check --file-only"],
    )
    add_config(parser)
    parser.add_argument(
        "--file-only",
        action="store_true",
        help="validate the file for all servers, without the key and without testing this host",
    )
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    if args.file_only:
        return _check_file(args)
    config = None  # stays None if the file cannot be loaded
    try:
        config = load(args.config, id=args.id)
        path = os.environ.get("PATH", os.defpath)
        hooks = find_hooks(config, path)
        kept = reasons_to_keep_hooks(config, path)
        config = with_provided_hooks(config, path)
        tls_warnings(config)  # raises for an invalid TLS file; `_host_warnings` has the warnings
        _validate_tables(config)
        _validate_units(config)
        validate_urls(config)
        _validate_start(args.config, config)
        config = reviewed(config)
        config, about_cloud = cloud_review.checked(config)
    except ConfigError as error:
        if args.json:
            _print_json(args.config, config, hooks={}, error=error)
        else:
            if config:
                _print_warnings(_warnings(config, valid=False), Page(sys.stderr))
            print(error, file=sys.stderr)
            places = {problem.place for problem in error.problems}
            if config is None and places & {"id", "key_file"}:
                print(ELSEWHERE, file=sys.stderr)
        return BAD_CONFIGURATION
    if args.json:
        _print_json(args.config, config, hooks, error=None, kept=kept)
        return 0
    page = Page()
    _print_warnings(_warnings(config, valid=True), page)
    for note in _address_hook_notes(config, kept):
        page.line(f"note: {note}")
    page.line(
        Cell(f"{args.config} is valid", "bold green"), f" for {_purpose(config)}{about_cloud}"
    )
    return 0


def _check_file(args: argparse.Namespace) -> int:
    """Run ``flip check --file-only``."""
    try:
        configs = load_servers(args.config, new_key(), args.id)
        validate_urls(configs[0])
        setups = without_repeats(setup for config in configs for setup in config.unsafe)
        if problems := tuple(dict.fromkeys(issue_of(setup).problem for setup in setups)):
            raise ConfigError(args.config, problems)
    except ConfigError as error:
        if args.json:
            _print_json(args.config, None, hooks={}, error=error)
        else:
            print(error, file=sys.stderr)
        return BAD_CONFIGURATION
    ids = [config.id for config in configs]
    warnings = [*dict.fromkeys(warning for config in configs for warning in config.warnings)]
    if args.json:
        answer = {"ok": True, "file": args.config, "problems": [], "ids": ids}
        print(json.dumps(answer | {"warnings": [*map(_described, warnings)]}, indent=2))
        return 0
    page = Page()
    _print_warnings(warnings, page)
    untested = "the key, programs, units and interfaces were not tested"
    page.line(Cell(f"{args.config} is valid", "bold green"), f" for {few(ids)}; {untested}")
    return 0


def _purpose(config: Config) -> str:
    """Describe the node that a valid file configures."""
    if config.joining:
        others = few([id for id in config.servers if id != config.id])
        return f"joining: node {config.id} fetches the cluster configuration from {others}"
    served = len(config.me.systems)
    configured = len(config.systems)
    return (
        f"node {config.id}: {portion(served, configured, 'system')},"
        f" quorum {config.quorum} of {len(config.servers)}, digest {config.digest.hex()}"
    )


def _address_hook_notes(config: Config, kept: Mapping[str, str | None]) -> Iterator[str]:
    """Yield how this node runs its systems with `ip_up`, given why each keeps its hooks."""
    by_reason: dict[str | None, list[str]] = {}
    for name in config.me.systems:
        if name in kept:
            by_reason.setdefault(kept[name], []).append(name)
    for reason, names in by_reason.items():
        if reason is None:
            yield (
                f"{few(names)}: the address provider manages the VIPs, because the hooks are the"
                " built-in ip_up and ip_down"
            )
        else:
            yield f"{few(names)}: the hooks run, not the address provider, because {reason}"


def _warnings(config: Config, *, valid: bool) -> list[Problem]:
    """Return all warnings; only a `valid` file is also tested as the service would run it."""
    warnings = [*config.warnings, *(issue.problem for issue in _host_warnings(config))]
    return [*warnings, *service_warnings(config, warnings)] if valid else warnings


def _host_warnings(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each thing that this host lacks to run the node."""
    address = config.bind or config.me.ip
    try:
        with socket.socket(AF_INET6 if ":" in address else AF_INET) as probe:
            probe.bind((address, 0))
    except OSError as error:
        where = ("bind",) if config.bind else ("servers", config.id, "ip")
        message = f"cannot bind {address} here ({error.strerror}); the node's host must have it"
        message += str(Remedy.HOST_NETWORK)
        if is_host_name(config.id):  # this is that host
            message += f". {lost_address_advice(len(config.servers))}".removesuffix(".")
        yield ValidationIssue(where, message)
    else:  # this is the node's host, so its interfaces and routes matter
        yield from abridged(address_warnings(config))
        yield from _vip_problems(config)
        yield from abridged(subnet_warnings(config))
        yield from abridged(_exposed_routes(config))
        yield from abridged(draining_problems(config))
        yield from witness_warnings(config)
        yield from abridged(unknown_sources(config, is_local))
    yield from missing_permissions(config)
    if missing := realtime.problem(config.realtime):
        yield ValidationIssue(("realtime",), f"not permitted here: {missing}")
    yield from alert_warnings(config, os.environ.get("PATH", os.defpath))
    yield from abridged(_ip_up_problems(config))
    yield from abridged(_watchdog_problems(config))
    yield from abridged(unit_warnings(config))
    with suppress(ConfigError):  # `run` reports it as an error
        yield from tls_warnings(config)


def _validate_tables(config: Config) -> None:
    """Look up the table names in routes and rules.

    :raises ConfigError: this host does not define one of them.
    """
    if problems := tuple(issue.problem for issue in unknown_tables(config, table_number)):
        raise ConfigError(str(config.path), problems)


def _validate_units(config: Config) -> None:
    """Look up the node's units.

    :raises ConfigError: one is missing, masked or invalid.
    """
    faults = unit_faults(config, Systemd(), permissions=False)
    if problems := tuple(issue.problem for issue, fault in faults if fault.absent):
        raise ConfigError(str(config.path), problems)


def _validate_start(path: str, config: Config) -> None:
    """Combine the file with the node's stored revision, if this host has it, as a start does.

    :raises ConfigError: the node could not start.
    """
    # The file is read again below, which is not possible with a pipe.
    if not (os.path.lexists(config.state_dir) and config.path.is_file()):
        return
    try:
        # `fresh` makes the ID of a new state. That is never written here, so "" will do.
        state = stored(path, config.state_dir, fresh=str)
    except ConfigError:
        return  # unreadable state says nothing about the file
    if not state.number:
        return  # the node has no revision
    stored_servers = layout(decode(state.document).file).servers.values()
    stored_addresses = {(server.ip, server.port) for server in stored_servers}
    if (config.me.ip, config.me.port) not in stored_addresses:
        return  # the state may be that of a different cluster
    host = LocalHost(path)
    try:
        starting(host, host.read(), config.id, state)  # as the daemon does
    except ConfigError as error:
        context = f"with revision {state.number}, which {config.id} would start from"
        problems = (
            Problem(problem.place, f"{context}: {problem.message}") for problem in error.problems
        )
        raise ConfigError(error.path, tuple(problems), error.omitted) from None


def unit_warnings(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each unit that the service may not control, or that is unsafe to use."""
    systems = with_units(config)  # this node's systems that have units
    systemd = Systemd()  # permissions are tested as the service's user, if this is root
    if systems:
        with suppress(SystemdUnavailable):  # `unit_faults` reports it
            systemd = systemd.as_service()
    faults = list(unit_faults(config, systemd, permissions=True))
    # For an absent unit, `_validate_units` raises an error instead.
    yield from (issue for issue, fault in faults if not fault.absent)
    warnings = hazards(Systemd(), systems)  # as this user, not as the service's
    if not faults:  # their remedies also grant the permission to kill
        with suppress(SystemdUnavailable):
            warnings += denied_kills(systemd, systems)
    for name, text in warnings:
        yield ValidationIssue(("cluster", "system", name, "units"), f"on {config.id}, {text}")
    if is_local(config.me.ip) and not config.joining:
        for mount in sorted(installed() - exclusive_mounts(systems)):
            text = f"{mount} is guarded, but no exclusive system lists it; run 'flip allow'"
            yield ValidationIssue(("cluster",), f"on {config.id}, {text}")


def service_warnings(config: Config, reported: Collection[Problem]) -> Iterator[Problem]:
    """Yield what else the installed service would find, if it uses this file. Needs root."""
    unit = testable_service(config.path, config.id) if is_local(config.me.ip) else None
    if unit is None:
        return
    # flip@ID.service is told its ID, whereas flip.service must find it by itself.
    given_id = config.id if "@" in unit else None
    try:
        trial = try_service(unit, config.path, given_id)
    except SystemdUnavailable as error:
        yield Problem("", f"cannot be tested as {unit}: {error.details}")
        return
    context = trial.context(unit)
    for problem in trial.problems:
        if problem not in reported:
            yield Problem(problem.place, f"{context}: {problem.message}")
    for system, name, reason in trial.failures:
        check = f"check {name}" if name else "check"
        message = f"{context}, the {check} fails: {reason}"
        yield ValidationIssue(("cluster", "system", system, "check"), message).problem


def _ip_up_problems(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each system whose config gives ``ip_up`` no valid interface."""
    for name in config.me.systems:
        system = config.systems[name]
        if system.alive != "ip_up":
            continue
        # `special` has the data points that are written as lists or objects.
        configs = [point.config for point in system.special.values()]
        if len(configs) < len(system.data):  # the other data points use the system's config
            configs.append(system.config)
        for hook_config in configs:
            try:
                read_interface(json.dumps(dict(hook_config)))
            except HookError as failure:
                where = ("cluster", "system", name, "config")
                yield ValidationIssue(where, f"ip_up will fail: {failure}")
                break


def _watchdog_problems(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each fenced system that this host's watchdog device cannot protect."""
    if config.fenced_leases:
        host = LocalHost(str(config.path))
        problems = host.watchdog_problems(config)
        for name, problem in problems.items():
            message = f"this node will never be an owner, because {problem}"
            yield ValidationIssue(("cluster", "system", name, "fence"), message)
        for name, reason in host.short_leases(config).items():
            if name not in problems:
                message = (
                    f"too short, because {reason}; this node will never be an owner, unless it"
                    " already used this lease before an upgrade"
                )
                yield ValidationIssue(("cluster", "system", name, "lease"), message)


def _vip_problems(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each host setting, interface or address that keeps VIPs from working."""
    host = LocalHost(str(config.path))
    detected = detected_systems(host, config)
    ineligible = "This node is ineligible until that changes"
    yield from abridged(
        ValidationIssue(
            ("cluster", "system", name, "config", "interface"),
            f"cannot be detected: {problem}. {ineligible}",
        )
        for name, (_, problem) in detected.items()
        if problem is not None
    )
    systems = [system for system, _ in detected.values()]  # with their detected interfaces
    yield from abridged(_unmanaged_addresses(list(filter(sets_addresses, systems))))
    # The addresses that the kernel would reject; no change is under review, so before is after.
    yield from abridged(
        ValidationIssue(
            ("cluster", "system", rejection.system, "data"),
            f"this host cannot serve {few(rejection.data)}: {rejection.reason}",
        )
        for rejection in rejections(host, before=config, after=config, systems=systems)
    )


def _unmanaged_addresses(systems: Collection[System]) -> Iterator[ValidationIssue]:
    """Yield a warning for configured VIPs that are on this host but were not added by flip."""
    if not systems:
        return
    try:
        table = listed()
        found = [(system, unmanaged_here(system, table)) for system in systems]
    except AddressError:
        return  # the node reports this error when it starts
    affected = [(system, unmanaged) for system, unmanaged in found if unmanaged]
    if not affected:
        return
    daemon = next(filter(runs_here, PROGRAMS), None)
    for system, unmanaged in affected:
        configured = dict(data_of(system))
        identical = {
            address for address in unmanaged if is_identical(address, configured[address.ip])
        }
        message = unmanaged_warning(unmanaged, identical=identical, daemon=daemon)
        yield ValidationIssue(("cluster", "system", system.name, "data"), message)


def _exposed_routes(config: Config) -> list[ValidationIssue]:
    """Return a warning for each interface that would lose its routes when a lease expires."""
    systems = [config.systems[name] for name in config.me.systems]
    try:
        exposed = (
            list(exposed_routes(systems)) if any(system.provider for system in systems) else []
        )
    except AddressError:
        return []  # the node reports this error when it starts
    return [ValidationIssue(("cluster", "system", name), text) for name, text in exposed]


def draining_problems(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each reason why connections could not drain on this host."""
    # With a wildcard or `ip_nonlocal_bind`, binding succeeds on any host.
    ips = (ip for ip in (config.me.ip, config.bind) if ip and not ip_address(ip).is_unspecified)
    if not any(map(is_local, ips)):
        return
    host = LocalHost(str(config.path))
    systems = [system for system, _ in detected_systems(host, config).values()]
    obstacles = draining_obstacles(host.draining_snapshot, config, systems)
    for name, text in draining_warnings(obstacles):
        yield ValidationIssue(("cluster", "system", name, "config", "connection_draining"), text)


def _print_warnings(warnings: list[Problem], page: Page) -> None:
    for warning in warnings:
        page.line(Cell("warning:", "yellow"), f" {warning}")


def _print_json(
    file: str,
    config: Config | None,
    hooks: dict[str, dict[str, Hook]],
    error: ConfigError | None,
    kept: Mapping[str, str | None] = frozendict(),
) -> None:
    """Print the result for ``--json``; `config` is None if the file could not be loaded.

    :param kept: why each system with `ip_up` keeps its hooks, or None if it does not.
    """
    problems = error.problems if error else ()
    answer: dict[str, Any] = {
        "ok": not problems,
        "file": file,
        "problems": [_described(problem) for problem in problems],
    }
    if error and error.omitted:
        answer["omitted_problems"] = error.omitted
    if config:
        answer |= {
            "id": config.id,
            "systems": list(config.me.systems),
            "quorum": config.quorum,
            "digest": config.digest.hex(),
            "state_dir": str(config.state_dir),
            "control": str(config.control),
            "hooks": {
                system: {
                    event: [] if hook.units else list(hook.argv) for event, hook in by_event.items()
                }
                for system, by_event in hooks.items()
            },
            "address_hooks": {
                name: {"provider": reason is None, "reason": reason}
                for name, reason in kept.items()
                if name in config.me.systems
            },
            "units": {name: config.systems[name].units for name in config.me.systems},
            "warnings": [_described(warning) for warning in _warnings(config, valid=not problems)],
        }
    print(json.dumps(answer, indent=2))


def _described(problem: Problem) -> dict[str, str]:
    return {"place": problem.place, "message": problem.message}

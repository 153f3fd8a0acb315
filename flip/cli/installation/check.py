"""``flip check``: validate a configuration before starting a node with it."""

from __future__ import annotations

import argparse
import json
import os
import socket
import sys
from contextlib import suppress
from socket import AF_INET, AF_INET6
from typing import TYPE_CHECKING, Any

from flip.cli.arguments import add_config
from flip.cli.help_text import add_command
from flip.cli.page import Cell, Page
from flip.config import Config, Problem, load
from flip.config.identity import is_local
from flip.config.locations import ValidationIssue
from flip.config.sections.routes import unknown_sources, unknown_tables
from flip.errors import BAD_CONFIGURATION, ConfigError, TlsFileInvalid, TlsFileUnreadable
from flip.process import preflight, realtime

if TYPE_CHECKING:
    from flip.programs.hooks import Hook


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "check",
        help="validate a configuration file and its hooks",
        description="Validate a configuration file, and check that the hooks of one node are"
        " executable.",
        notes=["exit status: 0 valid, possibly with warnings; 2 invalid"],
        examples=["flip check -c etc/flip.json --id flip1"],
    )
    add_config(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    from flip.programs.hooks import find_hooks

    config = None
    try:
        config = load(args.config, id=args.id)
        hooks = find_hooks(config, os.environ.get("PATH", os.defpath))
        _validate_tls(config)
        _validate_tables(config)
    except ConfigError as error:
        if args.json:
            _print_json(args.config, config, {}, error.problems)
        else:
            if config:
                _print_warnings(config, Page(sys.stderr))
            print(error, file=sys.stderr)
        return BAD_CONFIGURATION
    if args.json:
        _print_json(args.config, config, hooks, ())
    else:
        page = Page()
        _print_warnings(config, page)
        if config.joining:
            from flip.log import few

            others = few([id for id in config.servers if id != config.id])
            page.line(
                Cell(f"{args.config} is valid", "bold green"),
                f" for joining: node {config.id} fetches the cluster configuration from {others}",
            )
            return 0
        own, all = len(config.me.systems), len(config.systems)
        page.line(
            Cell(f"{args.config} is valid", "bold green"),
            f" for node {config.id}: {own} of {all} system{'s' if all != 1 else ''},"
            f" quorum {config.quorum} of {len(config.servers)}, digest {config.digest.hex()}",
        )
    return 0


def _warnings(config: Config) -> list[Problem]:
    warnings = [*config.warnings]
    address = config.bind or config.me.ip
    try:
        with socket.socket(AF_INET6 if ":" in address else AF_INET) as probe:
            probe.bind((address, 0))
    except OSError as error:
        where = ("bind",) if config.bind else ("servers", config.id, "ip")
        message = f"cannot bind {address} here ({error.strerror}); the node's host must have it"
        warnings.append(ValidationIssue(where, message).problem)
    else:
        warnings += _unmanaged_addresses(config)
        warnings += _host_obstacles(config)
        warnings += _exposed_routes(config)
        warnings += (one.problem for one in unknown_sources(config, is_local))
    warnings += _not_permitted(config)
    warnings += _ip_up_problems(config)
    with suppress(ConfigError):  # `run` reports it as an error
        warnings += _validate_tls(config)
    return warnings


def _validate_tables(config: Config) -> None:
    """Look up the table names in routes and rules.

    :raises ConfigError: this host does not define one of them.
    """
    from flip.kernel.fib.table_names import table_number

    if problems := tuple(one.problem for one in unknown_tables(config, table_number)):
        raise ConfigError(str(config.path), problems)


def _validate_tls(config: Config) -> list[Problem]:
    """Load the TLS files as the daemon does, and return warnings.

    An unreadable file is only a warning: the daemon may run on a different host or as root.

    :raises ConfigError: the content of a file is invalid.
    """
    if config.http is None or config.http.tls is None:
        return []
    try:
        from flip.web.tls import Credentials
    except ModuleNotFoundError:
        return [
            ValidationIssue(("http", "certificate"), "TLS needs: pip install pyOpenSSL").problem
        ]
    try:
        problem = Credentials(config.http.tls).problem()
    except TlsFileUnreadable as error:
        return [
            ValidationIssue(
                ("http", error.setting), f"cannot be read here: {error.details}"
            ).problem
        ]
    except TlsFileInvalid as error:
        invalid = ValidationIssue(("http", error.setting), error.details).problem
        raise ConfigError(str(config.path), (invalid,)) from error
    return [] if problem is None else [ValidationIssue(("http", "certificate"), problem).problem]


def _ip_up_problems(config: Config) -> list[Problem]:
    """Return a warning for each system whose config gives ``ip_up`` no valid interface."""
    from flip.hooks.failure import HookError
    from flip.hooks.request import read_interface

    found = []
    for name in config.me.systems:
        system = config.systems[name]
        configs = [point.config for point in system.special.values()]
        if len(configs) < len(system.data):
            configs.append(system.config)
        for one in configs if system.alive == "ip_up" else ():
            try:
                read_interface(json.dumps(dict(one)))
            except HookError as failure:
                where = ("cluster", "system", name, "config")
                found.append(ValidationIssue(where, f"ip_up will fail: {failure}").problem)
                break
    return found


def _unmanaged_addresses(config: Config) -> list[Problem]:
    """Return warnings for configured VIPs that are on this host but were not added by flip.

    A VIP whose interface cannot be detected gets a warning as well.
    """
    from flip.addresses.unmanaged import data_of, is_identical, unmanaged_here
    from flip.consensus.host import LocalHost
    from flip.cutover.daemons import PROGRAMS, runs_here
    from flip.errors import AddressError
    from flip.kernel.unmanaged import complaint
    from flip.reconfiguration.inspection import detected_systems

    found = []
    for name, (system, problem) in detected_systems(LocalHost(str(config.path)), config).items():
        if problem is not None:
            message = f"cannot be detected: {problem}. This node is ineligible until that changes"
            path = ("cluster", "system", name, "config", "interface")
            found.append(ValidationIssue(path, message).problem)
        if system.provider is None and system.alive != "ip_up":
            continue
        try:
            unmanaged = unmanaged_here(system)
        except AddressError:
            continue  # the node reports this error when it starts
        if unmanaged:
            named = dict(data_of(system))
            identical = {one for one in unmanaged if is_identical(one, named[one.ip])}
            daemon = next(filter(runs_here, PROGRAMS), None)
            message = complaint(unmanaged, identical=identical, daemon=daemon)
            found.append(ValidationIssue(("cluster", "system", name, "data"), message).problem)
    return found


def _host_obstacles(config: Config) -> list[Problem]:
    """Return a warning for each host setting or interface that keeps VIPs from working."""
    from flip.consensus.host import LocalHost
    from flip.log import few
    from flip.reconfiguration.inspection import detected_systems, rejections

    host = LocalHost(str(config.path))
    systems = [system for system, _ in detected_systems(host, config).values()]
    return [
        ValidationIssue(
            ("cluster", "system", one.system, "data"),
            f"this host cannot serve {few(one.data)}: {one.reason}",
        ).problem
        for one in rejections(host, config, config, systems)
    ]


def _exposed_routes(config: Config) -> list[Problem]:
    """Return a warning for each interface that would lose its routes when a lease expires."""
    from flip.addresses.exposed_routes import exposed_routes
    from flip.errors import AddressError

    systems = [config.systems[name] for name in config.me.systems]
    try:
        found = list(exposed_routes(systems)) if any(one.provider for one in systems) else []
    except AddressError:
        return []  # the node reports this error when it starts
    return [ValidationIssue(("cluster", "system", name), text).problem for name, text in found]


def _not_permitted(config: Config) -> list[Problem]:
    """Return warnings for permissions that this user lacks; the node's user may have them."""
    from flip.membership import ping

    unusable = preflight.problems(config.state_dir, config.control)
    found = [
        ValidationIssue((name,), f"cannot be used: {why}").problem for name, why in unusable.items()
    ]
    provided = [name for name in config.me.systems if config.systems[name].provider is not None]
    if provided:
        from flip.kernel import capabilities

        missing = capabilities.problem(capabilities.missing())
        if missing is not None:
            where = ("cluster", "system", provided[0], "provider")
            found.append(ValidationIssue(where, f"not permitted here: {missing}").problem)
    if config.witness is not None:
        addresses = config.witness.addresses
        families = [AF_INET6 if ":" in address else AF_INET for address in addresses]
        missing = ping.complaint(families)
        if missing is not None:
            found.append(ValidationIssue(("witness",), f"cannot be pinged here: {missing}").problem)
    missing = realtime.problem(config.realtime)
    if missing is not None:
        found.append(ValidationIssue(("realtime",), f"not permitted here: {missing}").problem)
    return found


def _print_warnings(config: Config, page: Page) -> None:
    for warning in _warnings(config):
        page.line(Cell("warning:", "yellow"), f" {warning}")


def _print_json(
    file: str,
    config: Config | None,
    hooks: dict[str, dict[str, Hook]],
    problems: tuple[Problem, ...],
) -> None:
    answer: dict[str, Any] = {
        "ok": not problems,
        "file": file,
        "problems": [_described(problem) for problem in problems],
    }
    if config:
        answer |= {
            "id": config.id,
            "systems": list(config.me.systems),
            "quorum": config.quorum,
            "digest": config.digest.hex(),
            "state_dir": str(config.state_dir),
            "control": str(config.control),
            "hooks": {
                system: {event: list(hook.argv) for event, hook in pair.items()}
                for system, pair in hooks.items()
            },
            "warnings": [_described(warning) for warning in _warnings(config)],
        }
    print(json.dumps(answer, indent=2))


def _described(problem: Problem) -> dict[str, str]:
    return {"place": problem.place, "message": problem.message}

"""The validated settings of a new cluster, from the files and options of ``flip import``.

`flip.migration.importer` converts the files. This module adds the servers and the witness, and
checks the result on this host. An `ImportObstacle` is a reason to refuse the import.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import flip.migration.importer.keepalived.conversion
from flip.cli.installation.init_settings import (
    KEY_FILE,
    TOP_COMMENTS,
    Comments,
    read_nodes,
)
from flip.cli.installation.keygen import new_key
from flip.cli.installation.private_files import service_group
from flip.cli.installation.unsafe_review import unsafe_problems
from flip.config import Config, Problem, paths
from flip.config.hosts import host
from flip.config.identity import UnidentifiedHost, identify, is_local
from flip.config.loading import assemble
from flip.config.locations import place, shown
from flip.config.sections.points import members_at, written_points
from flip.config.sections.routes import unknown_tables
from flip.config.settings import PORT
from flip.errors import ConfigError, HookNotFound, UnusableOption
from flip.kernel.capabilities import marks
from flip.kernel.fib.table_names import table_number
from flip.migration.importer import vippy
from flip.migration.importer.keepalived.scripts import COST
from flip.migration.importer.model import Conversion, ImportedSystem, ImportOptions, ReportNote
from flip.migration.importer.script_effects import why_closed
from flip.migration.importer.source import (
    FileFormat,
    ImportObstacle,
    ImportRefused,
    Location,
    importable_format,
)
from flip.process.programs.hooks import find_hook

BY_HAND = "To change such a setting, save the file that --dry-run prints, and edit it"
CONVERTERS = {
    FileFormat.KEEPALIVED: flip.migration.importer.keepalived.conversion.convert,
    FileFormat.VIPPY: vippy.convert,
}


@dataclass(frozen=True, slots=True)
class ImportedCluster:
    """The result of an import.

    :ivar settings: the JSON value of the configuration file.
    :ivar here: the ID of this host, if it is a node.
    :ivar config: the configuration of this host, or else of the first node.
    :ivar unsafe: its unsafe set-ups, with which it may be shown, but not written.
    """

    conversion: Conversion
    settings: Mapping[str, Any]
    comments: Comments
    here: str | None
    config: Config
    unsafe: tuple[ImportObstacle, ...]


def convert(args: argparse.Namespace, file: Path) -> ImportedCluster:
    """Convert the files, and validate the result as the content of `file`.

    :raises UnusableOption: an option is malformed.
    :raises ImportRefused: the files cannot be converted, or options are missing.
    """
    options = _options(args)
    conversion = CONVERTERS[_format(args.files)](args.files, options)
    if problem := options.witness_problem(len(conversion.nodes)):
        raise ImportRefused.at(None, problem)
    has_units = any("units" in system.settings for system in conversion.systems.values())
    if options.units and not has_units:
        raise ImportRefused.at(
            None,
            "--units converts nothing: it needs notify scripts that this host can read, that start"
            " the same units on every master, stop them on every backup and do nothing else, in an"
            " instance or group whose VIPs share one interface and label; omit it",
        )
    port = PORT if args.port is None else args.port
    if marks():
        for system in conversion.systems.values():
            _omit_default_label(system)
    settings = _settings(conversion, options, port)
    here = _this_host({**conversion.nodes, **options.arbiters})
    config = _validated(conversion, settings, here, file)
    obstacles = [*_shared_addresses(settings), *_missing_programs(conversion, here, file)]
    if here:
        tables = (issue.problem for issue in unknown_tables(config, table_number))
        obstacles += _located(tables, conversion)
    if obstacles:
        raise ImportRefused(obstacles)
    if here:
        conversion.actions += (ReportNote("warning", str(warning)) for warning in config.warnings)
    unsafe = tuple(_located(unsafe_problems(config, BY_HAND), conversion)) if here else ()
    return ImportedCluster(conversion, settings, _comments(conversion), here, config, unsafe)


def _omit_default_label(system: ImportedSystem) -> None:
    """Remove `"label": false` from a system's `config`, for a kernel on which it is the default."""
    config = system.settings.get("config", {})
    if config.get("label") is False:
        del config["label"]
    if not config:
        system.settings.pop("config", None)


def _validated(
    conversion: Conversion, settings: Mapping[str, Any], here: str | None, file: Path
) -> Config:
    """Return the configuration of this host, or else of the first node."""
    id = here or next(iter(conversion.nodes))
    try:  # any key will do for the validation; the caller chooses the real one
        return assemble(file, {**settings, "key": new_key()}, id=id, needs_socket=bool(here))
    except ConfigError as error:
        obstacles = [*_located(error.problems, conversion)]
        if error.omitted:
            obstacles.append(ImportObstacle(None, f"and {error.omitted} more"))
        raise ImportRefused(obstacles) from None


def _options(args: argparse.Namespace) -> ImportOptions:
    nodes = read_nodes(args.node or ())
    arbiters = read_nodes(args.arbiter or (), "--arbiter")
    witness = tuple(args.witness or ())
    return ImportOptions(
        nodes=nodes,
        witness=witness,
        arbiters=arbiters,
        here=_this_host(nodes),
        script_users=args.script_users,
        units=args.units,
    )


def _this_host(nodes: Mapping[str, str]) -> str | None:
    """Return the ID of the node that this host is, if any; `nodes` has the address of each."""
    try:
        id = identify({id: {"ip": ip} for id, ip in nodes.items()})
    except UnidentifiedHost:
        return None
    return id if is_local(nodes[id]) else None


def _format(files: Sequence[str]) -> FileFormat:
    """Return the format that all files have."""
    formats: dict[str, FileFormat] = {}  # by real path
    obstacles: list[ImportObstacle] = []
    for file in files:
        try:
            file_format = importable_format(file)
        except ImportRefused as error:
            obstacles += error.obstacles
            continue
        first = next(iter(formats.values()), file_format)
        if os.path.realpath(file) in formats:
            obstacles.append(
                ImportObstacle(Location(file), "is given twice; give each node's file once")
            )
        elif first is not file_format:
            problem = f"is for {file_format.value}, but the first file is for {first.value}"
            obstacles.append(ImportObstacle(Location(file), f"{problem}; import them separately"))
        formats[os.path.realpath(file)] = file_format
    if obstacles:
        raise ImportRefused(obstacles)
    return next(iter(formats.values()))


def _settings(conversion: Conversion, options: ImportOptions, port: int) -> dict[str, Any]:
    """Return the JSON value of the new configuration file."""
    if duplicates := options.arbiters.keys() & conversion.nodes.keys():
        id = next(iter(duplicates))
        raise UnusableOption(f"--arbiter {shown(id)} is also a node; each needs its own ID")
    servers: dict[str, dict[str, Any]] = {
        id: {"ip": ip, "port": port} for id, ip in {**conversion.nodes, **options.arbiters}.items()
    }
    for name, system in conversion.systems.items():
        for id in system.servers:
            servers[id].setdefault("systems", []).append(name)
        for id, config in system.overrides.items():
            servers[id].setdefault("system_config", {})[name] = config
    settings: dict[str, Any] = {"key_file": KEY_FILE, "servers": servers}
    if options.witness:
        settings["witness"] = {"ping": [*options.witness]}
    systems = {name: system.settings for name, system in conversion.systems.items()}
    return settings | conversion.settings | {"cluster": {"system": systems}}


def _comments(conversion: Conversion) -> Comments:
    """Return the comments of the new configuration file, by the path of their setting."""
    comments = dict(TOP_COMMENTS)
    for name, text in conversion.comments.items():
        comments[(name,)] = text
    for name, system in conversion.systems.items():
        for path, text in system.comments.items():
            comments["cluster", "system", name, *path] = text
    return comments


def _located(problems: Iterable[Problem], conversion: Conversion) -> Iterator[ImportObstacle]:
    """Yield the errors in the new settings, each at the origin of its system."""
    for problem in problems:
        # The final dots keep the system "a" from matching a problem of the system "ab".
        origins = (
            system.origin
            for name, system in conversion.systems.items()
            if f"{problem.place}.".startswith(f"{place(('cluster', 'system', name))}.")
        )
        lead = "" if problem.is_advice else "the configuration would be invalid: "
        yield ImportObstacle(next(origins, None), f"{lead}{problem}")


def _shared_addresses(settings: Mapping[str, Any]) -> Iterator[ImportObstacle]:
    """Yield an obstacle for each node or witness whose address serves a second purpose."""
    # Pairs of an address and its purpose.
    uses = [
        (member, "a VIP")
        for system in settings["cluster"]["system"].values()
        for _, point in written_points(system)
        for _, member in members_at(point)
    ]
    uses += ((server["ip"], f"node {id}") for id, server in settings["servers"].items())
    uses += ((ip, "the witness") for ip in settings.get("witness", {}).get("ping", ()))
    first_uses: dict[bytes, str] = {}
    for text, use in uses:
        address = host(text)
        if not address:  # not an IP address
            continue
        other = first_uses.setdefault(address.packed, use)
        if other != use:
            yield ImportObstacle(
                None, f"{text} is both {other} and {use}; each needs its own address"
            )


def _missing_programs(
    conversion: Conversion, here: str | None, file: Path
) -> Iterator[ImportObstacle]:
    """Yield an obstacle for each program for which ``flip check`` would fail on this host."""
    path = os.environ.get("PATH", os.defpath)
    base = file.absolute().parent
    is_service = file.absolute() == paths.SYSTEM_FILE and service_group() is not None
    local_programs = [program for program in conversion.programs if program.node == here]
    for program in dict.fromkeys(local_programs):
        # The reason why an unprivileged user cannot run the program, if there is one.
        access_problem = why_closed(program.name) if os.path.isabs(program.name) else None
        user = program.user if os.geteuid() == 0 else None  # only root can try another user
        can_test_as_its_user = program.user == user
        if access_problem and not can_test_as_its_user:
            continue  # only the program's own user could tell whether it runs
        try:
            find_hook(program.name, base=base, hook_dir=None, path=path, user=user)
        except HookNotFound as error:
            yield ImportObstacle(
                program.location,
                f"this host, {here}, cannot run this script. {error.details} Repair that, or"
                " remove the script from the file",
            )
        else:
            # Root has found it, but the service would run it as flip's unprivileged user.
            if access_problem and is_service and not program.user:
                yield ImportObstacle(
                    program.location,
                    f"flip's user cannot run {program.name}, because {access_problem}. Change"
                    f" that, or add --script-users; {COST}",
                )

"""``flip init``: write the configuration and key of a new cluster.

On the first host, the settings come from the options. The command prints an *invitation*, one line
with the settings and the key, from which ``--from`` writes the same files on the other hosts. `flip
import` prints such a line too, and uses the public functions here.
"""

from __future__ import annotations

import argparse
import os
import shlex
import socket
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from flip.cli.arguments import invalid
from flip.cli.help_text import add_command
from flip.cli.installation import guard_choice, invitation, open_port, private_files
from flip.cli.installation.keygen import new_key
from flip.config import Config, paths
from flip.config.identity import UnidentifiedHost, identify, is_local
from flip.config.loading import assemble
from flip.config.settings import PORT
from flip.container import START_ADVICE, Remedy, in_container
from flip.errors import BAD_CONFIGURATION, ConfigError, NotWritten, UnusableOption
from flip.escaping import escape_line

if TYPE_CHECKING:
    from flip.cli.installation.init_settings import Comments

Settings = Mapping[str, Any]  # the JSON value of a configuration file

# The options that describe the cluster, and so conflict with an invitation.
CLUSTER_OPTIONS = ("node", "vip", "interface", "witness", "port", "unit", "fence", "vip_first")
CUTOVER_ADVICE = (
    "Do not start flip beside the daemon that it replaces. Run 'flip check' on each node, then\n"
    "follow docs/guides/migration.md."
)


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "init",
        help="write the configuration and key of a new cluster",
        description="Write flip.json and flip.key for a new cluster that serves VIPs or runs"
        " systemd units, and print the command that writes the same files on the other hosts. That"
        " command contains the cluster key: keep it secret. Existing files are never"
        " overwritten.",
        notes=["exit status: 0 the files are in place; 1 they cannot be written; 2 invalid input"],
        examples=[
            "flip init --node web1=192.0.2.1 --node web2=192.0.2.2 --vip 192.0.2.10",
            "flip init --from -",
        ],
    )
    option = parser.add_argument
    option("--node", action="append", metavar="ID=IP", help="a node; repeat for each host")
    option("--vip", action="append", metavar="IP", help="a VIP; can be repeated")
    option(
        "--unit",
        action="append",
        help="a systemd unit that moves with the VIPs; repeat it in start order",
    )
    option(
        "--vip-first",
        action="store_true",
        default=None,  # like the other `CLUSTER_OPTIONS`
        help="start the units after the VIPs, for a service that binds addresses only at its start",
    )
    option(
        "--fence", choices=["watchdog"], help="reset a host that does not stop its units in time"
    )
    option("--interface", metavar="NAME", help="interface of the VIPs (default: by their subnet)")
    option(
        "--witness",
        action="append",
        metavar="IP",
        help="tiebreaker for two nodes; can be repeated (default: the default gateway)",
    )
    add_port(parser)
    option(
        "--from",
        dest="invitation",
        metavar="INVITATION",
        help="write the files of the host that printed this; '-' reads it from standard input,"
        " which keeps the key out of the process list and the shell history",
    )
    option(
        "--script-users",
        action="store_true",
        help="accept an invitation whose scripts run as other users, and allow that on this host",
    )
    add_directory(parser)
    parser.set_defaults(run=run)


def add_port(parser: argparse.ArgumentParser) -> None:
    """Add the option ``--port``."""
    parser.add_argument("--port", type=int, help=f"UDP and TCP port of the nodes (default: {PORT})")


def add_directory(parser: argparse.ArgumentParser) -> None:
    """Add the option ``--directory``."""
    parser.add_argument(
        "--directory",
        type=Path,
        default=paths.SYSTEM_FILE.parent,
        metavar="DIR",
        help=f"directory to write to (default: {paths.SYSTEM_FILE.parent})",
    )


def run(args: argparse.Namespace) -> int:
    from flip.cli.installation.init_settings import KEY_FILE, commented
    from flip.programs.hooks import find_hooks

    file = args.directory / paths.SYSTEM_FILE.name
    key_file = args.directory / KEY_FILE
    settings: Settings
    imported_comments = None  # set only by an invitation from `flip import`
    try:
        if args.invitation is None:
            settings = _requested(args, file)
            key = earlier_key(key_file, file, commented(settings)) or new_key()
        else:
            settings, key, imported_comments = _received(args)
        is_imported = imported_comments is not None
        # Every check precedes `write`, so that a refusal leaves no files behind.
        config = _validated(file, settings, key)
        remarks = _reviewed_scripts(config) if is_imported else []
        _check_interfaces(config, imported=is_imported, invited=args.invitation is not None)
        _check_script_users(config, has_flag=args.script_users)
        _check_leases(config)
        find_hooks(config, os.environ.get("PATH", os.defpath))  # raises if a program is missing
    except UnusableOption as error:
        return invalid("init", error.details)
    except ConfigError as error:
        for problem in error.problems:
            print(f"flip init: the configuration would be invalid: {problem}", file=sys.stderr)
        return BAD_CONFIGURATION
    is_new = not os.path.lexists(file)  # a repeated command does not opt an existing host in
    write(config, {file: commented(settings, imported_comments), key_file: f"{key}\n"})
    if is_new and not is_imported:  # all hosts of an import get the files of the first one
        guard_choice.set_default(file, wanted=True)
    _report(config, key_file, remarks)
    others = [id for id in config.servers if id != config.id]
    if others and args.invitation is None:
        hosts = ", ".join(others)
        print(f"\nRun this on {hosts}{Remedy.INVITED} (it contains the key):", file=sys.stderr)
        print(command(args.directory, settings, key), flush=True)
    print_port_advice(config, for_cutover=is_imported)
    allow_service(config)  # last, so that the invitation is printed even if this fails
    print(f"\n{migration_advice(file) if is_imported else start_advice(file)}", file=sys.stderr)
    return 0


def print_port_advice(config: Config, *, for_cutover: bool) -> None:
    """Print how to open the node's port, and optionally that of ``flip cutover``."""
    from flip.cli.installation.cutover import default_port

    peer_ips = [server.ip for id, server in config.servers.items() if id != config.id]
    has_cutover = for_cutover and not in_container()
    cutover_port = default_port(config.servers.values()) if has_cutover else None
    if advice := open_port.advice(config.me.ip, config.me.port, peer_ips, cutover_port):
        print(f"\n{advice}", file=sys.stderr)


def _has_script_users(config: Config) -> bool:
    from flip.programs.hooks import script_users

    return any(script_users(config.systems[name], config.id) for name in config.me.systems)


def _check_script_users(config: Config, has_flag: bool) -> None:
    """Require the flag that shows, in the command line, what an invitation would grant."""
    from flip.cli.installation.allow import SCRIPT_USERS

    if _has_script_users(config) and not has_flag:
        raise UnusableOption(
            "this configuration runs scripts as other users; add --script-users to accept that."
            f" The service may then {SCRIPT_USERS}"
        )


def _check_leases(config: Config) -> None:
    """Refuse an invitation from a host whose watchdog device is faster than this host's."""
    from flip.consensus.host import LocalHost

    reasons = LocalHost(str(config.path)).short_leases(config)  # by system
    if reasons:
        name, reason = next(iter(reasons.items()))
        raise UnusableOption(
            f"the lease of {name} is too short for this host, because {reason}; move flip.json and"
            " flip.key away on the other hosts, and repeat the first 'flip init' on this one. If"
            " they already run flip, raise 'lease' there, and use 'flip invite'"
        )


def _is_service(config: Config) -> bool:
    """Return whether root is writing the file of an installed flip.service."""
    from flip.hooks.units import BOOTED

    is_service_file = config.path.absolute() == paths.SYSTEM_FILE
    # `BOOTED` exists while systemd runs, and `service_group` is None unless this user is root.
    return is_service_file and os.path.isdir(BOOTED) and private_files.service_group() is not None


def allow_service(config: Config) -> None:
    """Give the system service the permissions that a new node needs, or print how to.

    :raises NotAllowed: some permissions are not in effect.
    """
    if in_container():
        return  # it has no service, and the configuration's warnings say so
    if _has_script_users(config):
        allow_script_users(config)
    _allow_units(config)


def allow_script_users(config: Config) -> None:
    """Let the system service run programs as their `user`, or print how to.

    :raises NotAllowed: the permission cannot be installed.
    """
    from flip.cli.installation import allow

    say = partial(print, file=sys.stderr)
    if _is_service(config):
        say("\nPermissions of flip.service:")
        allow.allow_script_users(say)
    else:
        say("\nOnce flip.service is installed, run as root: flip allow --script-users")


def _allow_units(config: Config) -> None:
    """Let the system service control the node's units, or print how to.

    :raises NotAllowed: some permissions are not in effect.
    """
    from flip.cli.installation import allow, check
    from flip.units.mount_guard import guard_files
    from flip.units.mount_guard.coverage import exclusive_mounts

    systems = [config.systems[name] for name in config.me.systems]
    units = [unit for system in systems for unit in system.units]
    if not units:
        return
    say = partial(print, file=sys.stderr)
    if len(config.servers) == 2:
        say("\nwarning: both of two nodes can run the units in a partition, or if flip dies or")
        say('stalls; shared storage needs a third node, such as an arbiter, and "exclusive": true.')
    if _is_service(config):
        say("\nPermissions of flip.service:")
        fenced = any(system.fence for system in systems)
        watchdog_device = allow.device_of(str(config.path)) if fenced else None
        guard = guard_choice.GuardRequest(guard_files.choice(), systems)
        allow.allow(units, watchdog_device, say, keep=True, guard=guard)
        for warning in check.unit_warnings(config):
            say(f"warning: {warning.problem}")
    else:
        say(f"\nOnce flip.service is installed, run as root: flip allow -c {config.path}")
        if exclusive_mounts(systems) and guard_files.choice() is None:
            say(f"To guard the mounts, then also run: flip allow -c {config.path} --guard-mounts")


def start_advice(file: Path) -> str:
    """Return the instructions for starting the node that a new file configures."""
    if in_container():
        is_default = file.absolute() == paths.SYSTEM_FILE
        mount = "" if is_default else f"\nThe node needs {file} mounted as {paths.SYSTEM_FILE}."
        return f"{START_ADVICE}{mount}"
    if file.absolute() != paths.SYSTEM_FILE:
        return f"Start the node:\n  twistd -n flip -c {shlex.quote(str(file))}"
    setup = "flip setup && " if private_files.service_group() is None else ""
    return f"Start the node:\n  {setup}systemctl enable --now flip"


def migration_advice(file: Path) -> str:
    """Return the instructions for replacing the daemon from which a new file was imported."""
    if not in_container():
        return CUTOVER_ADVICE
    return (
        "A container cannot run 'flip cutover'. First stop and disable the old daemon on all\n"
        f"hosts, which interrupts the VIPs.\n{start_advice(file)}"
    )


def _requested(args: argparse.Namespace, file: Path) -> Settings:
    """Return the settings for the options; a command that is repeated after an upgrade succeeds."""
    from flip.cli.installation.init_settings import commented, from_options, with_former_defaults

    settings = from_options(args)
    former = with_former_defaults(settings)
    with suppress(OSError):  # `write` reports files that are in the way
        if former != settings and private_files.has_content(file, commented(former)):
            print(
                f'note: {file} is from an earlier release, and keeps its "label" and "type".',
                file=sys.stderr,
            )
            return former
    return settings


def earlier_key(key_file: Path, file: Path, text: str) -> str | None:
    """Return the existing key if `file` already has the content `text`, or else None.

    A repeated command thus changes nothing, and prints the same invitation again.
    """
    with suppress(OSError, ValueError):  # `write` reports files that are in the way
        if private_files.has_content(file, text) and key_file.is_file():
            (key,) = key_file.read_text(encoding="utf-8").splitlines()
            return key
    return None


def command(
    directory: Path,
    settings: Settings,
    key: str,
    comments: Comments | None = None,
    *,
    script_users: bool = False,
) -> str:
    """Return the command line for the other hosts.

    :param comments: those of an imported configuration.
    :param script_users: whether the line allows the setting `user`.
    """
    content: dict[str, Any] = {"settings": settings, "key": key}
    if comments:
        content["comments"] = [*comments.items()]  # as pairs: a path cannot be a JSON key
    flags = ["--script-users"] if script_users else []
    words = ["flip", "init", *flags, "--from", invitation.write(content)]
    if directory.absolute() != paths.SYSTEM_FILE.parent:
        words += ["--directory", str(directory)]
    return shlex.join(words)


def _received(args: argparse.Namespace) -> tuple[Settings, str, Comments | None]:
    """Return the settings, key and comments in the invitation of ``--from``.

    The comments are None unless ``flip import`` has printed it.
    """
    for name in CLUSTER_OPTIONS:
        if getattr(args, name) is not None:
            flag = name.replace("_", "-")
            raise UnusableOption(f"--{flag} cannot be used with --from: all hosts share one file")
    lines = invitation.from_stdin() if args.invitation == "-" else [os.fsencode(args.invitation)]
    try:
        content = invitation.read(lines)
    except ValueError as error:
        raise UnusableOption(str(error)) from None
    match content:
        case {"settings": {"servers": dict(), "cluster": dict()} as settings, "key": str(key)}:
            comments = {tuple(path): text for path, text in content.get("comments", ())}
            return settings, key, comments or None
    raise UnusableOption("this invitation is for a running cluster; pass it to 'flip join'")


def _validated(file: Path, settings: Settings, key: str) -> Config:
    """Return the configuration of this host's node.

    :raises ConfigError: the settings are invalid.
    :raises UnusableOption: this host is not exactly one of the nodes.
    """
    remedy = "run this command on one of the nodes, or correct the --node options"
    remedy += str(Remedy.HOST_NETWORK)
    try:
        id = identify(settings["servers"])
    except UnidentifiedHost as error:
        raise UnusableOption(f"{error}; {remedy}") from None
    config = assemble(file, {**settings, "key": key}, id=id)
    if not is_local(config.me.ip):
        raise UnusableOption(f"this host is named {id}, but does not have {config.me.ip}; {remedy}")
    return config


def _interfaces(config: Config) -> dict[str, str]:
    """Return the interface of each of this node's VIPs, unless it is left to detection."""
    return {
        vip: point.config["interface"]
        for name in config.me.systems
        for point in config.systems[name].points.values()
        if "interface" in point.config
        for vip in point.members
    }


def _keeps_interfaces_together(config: Config) -> bool:
    """Return whether this node's VIPs are on several interfaces, and all have the same owner."""
    types = [config.systems[name].type for name in config.me.systems]
    return types == ["failover"] and len(set(_interfaces(config).values())) > 1


def _check_interfaces(config: Config, imported: bool, invited: bool = False) -> None:
    """Refuse a configuration that names an interface that this host lacks."""
    zones: set[str] = set()
    if config.witness is not None:
        # A link-local address names its interface after "%".
        zones = {ip.partition("%")[2] for ip in config.witness.addresses if "%" in ip}
    present = [name for _, name in socket.if_nameindex()]
    missing = sorted({*_interfaces(config).values(), *zones}.difference(present))
    if not missing:
        return
    if imported:
        remedy = "Import again, with the files of all nodes in the order of --node"
    elif invited:
        remedy = (
            'On the first host, delete "interface" from flip.json, so that each host uses the one'
            " in the VIP's subnet."
        )
        if not zones.isdisjoint(missing):
            remedy += " Also give the witness an address that is not link-local."
        remedy += " Then copy flip.json and flip.key to this host, with the same owner and mode"
    else:
        remedy = "Correct the name"
    raise UnusableOption(
        f"this host has no interface {', '.join(missing)}, only {', '.join(present)}. {remedy}"
    )


def _reviewed_scripts(config: Config) -> list[str]:
    """Read this host's scripts, which the import could not, and return the warnings about them.

    Under keepalived, a check script can move all VIPs by stopping that daemon. Under flip, the
    same effect needs such a check in each of the node's systems.

    :raises UnusableOption: one relies on keepalived, or would start it.
    """
    from flip.config.sections.keepalived_notify import programs_of
    from flip.importer import report, script_effects, script_review
    from flip.importer.model import ReportNote

    problems: list[str] = []
    remarks: list[ReportNote] = []
    stopping_checks: list[str] = []  # the titles of those whose scripts stop keepalived
    unmoved_systems = {*config.me.systems}  # those that no such check makes unhealthy
    for name in config.me.systems:
        system = config.systems[name]
        for check in system.checks:
            if check.kind != "run":
                continue
            argv = (check.target, *(check.arguments or ()))
            effects = script_effects.effects(argv)
            problems += (finding.message for finding in script_review.lost_failovers(argv))
            remarks += script_review.remarks(effects, notifies=False)
            if script_review.causes_failover(effects):
                stopping_checks.append(check.title)
                if not check.penalty:  # with a penalty, the node would stay healthy
                    unmoved_systems.discard(name)
        for _key, _path, program in programs_of(system, config.id):  # its notify scripts
            argv = (program,) if isinstance(program, str) else program
            problems += (finding.message for finding in script_review.unwanted_starts(argv))
            remarks += script_review.remarks(script_effects.effects(argv), notifies=True)
    if stopping_checks and unmoved_systems:
        problems.append(_lost_failover(stopping_checks[0], unmoved_systems))
    if problems:
        raise UnusableOption("; ".join(map(escape_line, dict.fromkeys(problems))))
    return [escape_line(f"{report.heading(note)}: {note.text}") for note in report.merged(remarks)]


def _lost_failover(check_title: str, systems: set[str]) -> str:
    """Describe a check that moved all VIPs under keepalived, but would not move these systems."""
    return (
        f"on this host, the {check_title} stops keepalived, which moved all VIPs, but its failure"
        f" would not make this node unhealthy for {', '.join(sorted(systems))}. Import again on"
        " this host, and replace the files on the others"
    )


def write(config: Config, files: Mapping[Path, str]) -> None:
    """Create the files of a new node, given the text of each.

    :raises NotWritten: they cannot be written, or the node would not use them.
    """
    from flip.consensus.acceptor_store import AGREEMENT

    has_cluster_state = os.path.exists(config.state_dir / AGREEMENT)
    if has_cluster_state and not os.path.lexists(config.path):
        raise NotWritten(
            f"{config.state_dir} has the state of another cluster, which would take precedence"
            " over the new files. To keep that cluster, restore its flip.json, or use 'flip join'."
            " Only to replace it, stop that node, and move the directory away. For a second"
            " cluster on this host, choose a different node ID and --port."
        )
    try:
        private_files.create(files)
    except FileExistsError as error:
        raise NotWritten(
            f"{error.filename} already exists. To start over, move it away; to add a node to a"
            " running cluster, use 'flip invite'."
        ) from error
    except OSError as error:
        raise NotWritten(
            f"Cannot write to {config.path.parent} ({error.strerror}); {Remedy.WRITE_FILE}, or"
            " choose another directory with --directory."
        ) from error


def _report(config: Config, key_file: Path, remarks: Sequence[str]) -> None:
    """Print what was written and detected; standard output is kept for the command line."""
    from flip.addresses.diagnosis.witness_routes import witness_warnings
    from flip.cli.installation.ipv6_prefixes import advertisement_note
    from flip.cli.installation.subnet_warnings import subnet_warnings

    lines = [f"{config.path} and {key_file.name} configure this host as node {config.id}."]
    lines += (f"  VIP {vip} on {interface}" for vip, interface in _interfaces(config).items())
    if _keeps_interfaces_together(config):
        lines.append("  The VIPs are on different interfaces, and stay together on one node.")
    if config.witness is not None:
        lines.append(f"  witness {', '.join(config.witness.addresses)}, which must answer pings")
    lines += (f"warning: {warning}" for warning in (*config.warnings, *remarks))
    lines += (f"warning: {issue.problem}" for issue in witness_warnings(config))
    lines += (f"warning: {issue.problem}" for issue in subnet_warnings(config))
    if note := advertisement_note(config):
        lines.append(f"note: {note}")
    print("\n".join(lines), file=sys.stderr)

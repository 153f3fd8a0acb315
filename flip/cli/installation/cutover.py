"""``flip cutover``: replace keepalived or vippy with flip, or the reverse, without an outage.

This module reads the options and reports the result; `flip.migration.cutover` has the checks and
the procedure. The command runs on all hosts at once, and its instances keep in step over UDP
(`peers`).

`config` is this node's file, and `cluster` is the same with the committed placement. `old` is the
daemon to stop, and `new` the one to start. Of the options `args.old` (``--from``) and `args.new`
(``--to``), exactly one is set, to the name of the daemon that is not flip.
"""

from __future__ import annotations

import argparse
import os
import shlex
import signal
import sys
import time
from contextlib import closing, suppress
from typing import Any
lazy from collections.abc import Callable, Iterable

from flip.base.plurals import portion
from flip.cli.arguments import add_config, load_config, load_placed, or_exit
from flip.cli.help_text import add_command
from flip.errors import (
    BAD_CONFIGURATION,
    ConfigError,
    CutoverFailed,
    FlipError,
    RollbackFailed,
    SystemdUnavailable,
)
lazy from flip.config import Config, Server
lazy from flip.config.loading import refuse_join_file
lazy from flip.migration.cutover.checklist import Checklist
lazy from flip.migration.cutover.daemons import FlipDaemon, ManagedDaemon, unit_started_by
lazy from flip.migration.cutover.firewall import remove_leftover_tables
lazy from flip.migration.cutover.host import LinuxHost
lazy from flip.migration.cutover.peers import CutoverPeers, CutoverState
lazy from flip.migration.cutover.preflight import CutoverScope
lazy from flip.migration.cutover.procedure import Cutover, vet
lazy from flip.units.service_trial import service_of

OTHERS = ("keepalived", "vippy")
TIMEOUT = 100  # seconds; more than the TimeoutStartSec of flip's unit
# Exit statuses.
REFUSED = 1
NOT_ROLLED_BACK = 3
NOT_ENABLED = 4
NOT_CLEANED_UP = NOT_ENABLED  # in both cases, the new daemon runs and the operator must act

_HIGHEST_PORT = 65535
INTERRUPTING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGTSTP)


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "cutover",
        help="switch from keepalived or vippy to flip, or back",
        description="Stop one daemon and start the other, while the VIPs keep answering and their"
        " connections stay open. Run the same command as root on every host that serves VIPs, in"
        " any order: nothing changes until all of them run. If one fails or is interrupted, all"
        " roll back. By default, systemctl also enables the new unit and disables the old one.",
        notes=[
            "A COMMAND is split into words and run without a shell. It must exit once it has"
            " started or signalled the daemon.",
            "exit status: 0 the new daemon holds the VIPs; 1 refused or rolled back; 2 invalid"
            f" input; {NOT_ROLLED_BACK} the rollback failed too; {NOT_ENABLED} like 0, but a unit"
            " could not be enabled or disabled",
        ],
        examples=["flip cutover --from keepalived", "flip cutover --to keepalived"],
    )
    direction = parser.add_mutually_exclusive_group(required=True)
    direction.add_argument("--from", dest="old", choices=OTHERS, help="replace this with flip")
    direction.add_argument("--to", dest="new", choices=OTHERS, help="replace flip with this")
    add_config(parser)
    option = parser.add_argument
    option("--check", action="store_true", help="only test this host, as flip's service would run")
    option(
        "--without",
        action="append",
        default=[],
        metavar="ID",
        help="leave out a server on which neither daemon runs; can be repeated",
    )
    option(
        "--run-scripts",
        action="store_true",
        help="accept scripts that do not skip the cutover, or may depend on keepalived",
    )
    option(
        "--unprivileged-scripts",
        action="store_true",
        help="accept notify scripts that lose the user which they had under keepalived",
    )
    option(
        "--unit",
        type=lambda name: name.removesuffix(".service"),
        help="flip's systemd unit (default: flip, or flip@ID if that is in use)",
    )
    for role, name in (("flip", "flip"), ("other", "keepalived or vippy")):
        for verb in ("start", "stop"):
            help = f"how to {verb} {name} (default: systemctl {verb})"
            option(f"--{verb}-{role}", type=_command, metavar="COMMAND", help=help)
    option(
        "--port",
        type=_positive,
        help="UDP port on which the commands meet (default: one above flip's highest)",
    )
    option(
        "--timeout",
        type=_positive,
        default=TIMEOUT,
        metavar="SECONDS",
        help=f"limit for each step (default: {TIMEOUT})",
    )
    parser.set_defaults(run=run)


def _command(text: str) -> list[str]:
    with suppress(ValueError):
        if words := shlex.split(text):
            return words
    raise argparse.ArgumentTypeError(f"expected a command with balanced quotes, not {text!r}")


def _positive(text: str) -> int:
    """Parse a port, or a timeout, for which the same range is ample."""
    if not (text.isascii() and text.isdigit() and 0 < int(text) <= _HIGHEST_PORT):
        raise argparse.ArgumentTypeError(f"expected an integer from 1 to 65535, not {text!r}")
    return int(text)


def run(args: argparse.Namespace) -> int:
    if sys.platform != "linux" or os.geteuid() != 0:
        raise CutoverFailed("It needs root on Linux. Run it with sudo.")
    config = load_config(args)
    or_exit(lambda: refuse_join_file(args.config, config))  # the checks need its systems
    args.file_only = False  # `load_placed` reads this option, which this command does not have
    cluster = or_exit(lambda: load_placed(args)).config
    scope = CutoverScope(cluster, config.id, args.without)
    unit, starts_by_unit = _flip_unit(args, config)
    old, new = _daemons(args, config, cluster, unit)
    addresses = scope.present()  # the VIPs that are on this host now
    plan = f"{old.name} to {new.name} on {', '.join(scope.hosts)}, digest {cluster.digest.hex()}"
    peers = _peers(config, cluster, scope, plan, port=args.port, has_vips=bool(addresses))
    vip_count = portion(len(addresses), len(scope.vips), "VIP")
    # The command is being repeated after a cutover that has succeeded.
    already_done = new.is_running() and not old.is_running()
    checklist = Checklist(config, scope, old, new, addresses, _report)

    def check() -> bool:
        """Check this host; return whether flip must acquire its VIPs before standbys start."""
        if already_done:
            checklist.check_finished()
            return False
        return checklist.check(
            omits=bool(args.without),
            by_unit=starts_by_unit,
            run_scripts=args.run_scripts,
            unprivileged=args.unprivileged_scripts,
        )

    with closing(peers.sock):
        host = LinuxHost(peers.sock)
        try:
            acquires_first = _run_check(check, peers, host, alone=args.check)
        except FlipError as error:
            return BAD_CONFIGURATION if isinstance(error, ConfigError) else REFUSED
        if already_done:
            _report(f"{new.name} has already replaced {old.name}, and holds {vip_count} here.")
            return 0 if args.check else max(_remove_leftovers(), _make_permanent(old, new))
        if args.check:
            _report(f"{config.id} has {vip_count}, and is ready for the cutover to {new.name}.")
            return 0
        cutover = Cutover(
            scope,
            peers,
            old,
            new,
            addresses,
            first=acquires_first,
            timeout=args.timeout,
            say=_report,
            confirm=checklist.confirm,
            host=host,
        )
        _roll_back_on_signals(cutover)
        try:
            cutover.run()
        except RollbackFailed as error:
            print(f"flip cutover: {error}", file=sys.stderr)
            return NOT_ROLLED_BACK
    vip_count = portion(len(scope.present()), len(scope.vips), "VIP")  # keepalived may move some
    _report(f"{new.name} has replaced {old.name} on {config.id}, and holds {vip_count} here.")
    status = _make_permanent(old, new)
    return NOT_CLEANED_UP if cutover.cleanup_failed else status


def _run_check(
    check: Callable[[], bool], peers: CutoverPeers, host: LinuxHost, *, alone: bool
) -> bool:
    """Return the result of `check`. If it fails, also stop the commands on the other hosts.

    :param alone: whether no other host is involved, as with ``--check``.
    :raises FlipError: the check has failed. The reason has been printed.
    """
    if not alone:
        return vet(check, peers, host, time.monotonic, refused=_refused)
    try:
        return check()
    except FlipError as error:
        _refused(error)
        raise


def _flip_unit(args: argparse.Namespace, config: Config) -> tuple[str | None, bool]:
    """Return the name of flip's systemd unit if it is known, and whether systemd starts flip."""
    unit = args.unit or unit_started_by(args.start_flip or ())
    starts_by_unit = bool(unit) or args.start_flip is None  # the default command is systemctl
    has_both_commands = args.start_flip and args.stop_flip
    if not unit and not has_both_commands:  # a default command needs the name, so look it up
        with suppress(SystemdUnavailable):  # the checks report that, with the remedy
            unit = (service_of(config.path, config.id) or "").removesuffix(".service")
    return unit, starts_by_unit


def _daemons(
    args: argparse.Namespace, config: Config, cluster: Config, unit: str | None
) -> tuple[ManagedDaemon, ManagedDaemon]:
    """Return the daemon to stop, and the one to start."""
    # The units that may keep running without flip. Those of exclusive systems need its leases.
    spared = {
        name: system.units for name, system in cluster.systems.items() if not system.exclusive
    }
    node = FlipDaemon(config.control, args.start_flip, args.stop_flip, unit, spared)
    other = ManagedDaemon(args.old or args.new, args.start_other, args.stop_other)
    return (other, node) if args.old else (node, other)


def default_port(servers: Iterable[Server]) -> int:
    """Return the UDP port on which the commands meet, unless ``--port`` is given."""
    return min(_HIGHEST_PORT, max(server.port for server in servers) + 1)


def _peers(
    config: Config,
    cluster: Config,
    scope: CutoverScope,
    plan: str,
    *,
    port: int | None,
    has_vips: bool,
) -> CutoverPeers:
    """Open the socket through which this command meets those on the other hosts.

    :param plan: a description of the cutover, which must be the same on all hosts.
    :param port: None selects the port above the highest one of the servers.
    """
    port = port or default_port(cluster.servers.values())
    own_address = (config.bind or config.me.ip, port)
    peer_ips = {id: cluster.servers[id].ip for id in scope.hosts if id != config.id}
    return CutoverPeers(CutoverState(config.id, plan, has_vips), own_address, peer_ips, config.keys)


def _roll_back_on_signals(cutover: Cutover) -> None:
    """Make signals interrupt the cutover instead of ending or suspending this process."""

    def interrupt(*_: object) -> None:
        cutover.interrupted = True

    for number in INTERRUPTING:
        signal.signal(number, interrupt)


def _refused(error: FlipError) -> None:
    """Print why the cutover does not begin; a `ConfigError` begins with the file's name."""
    prefix = "" if isinstance(error, ConfigError) else "flip cutover: "
    print(f"{prefix}{error}", file=sys.stderr, flush=True)


def _remove_leftovers() -> int:
    """Delete the nftables tables of an earlier command; return the exit status."""
    try:
        remove_leftover_tables()
    except CutoverFailed as error:
        advice = "Delete any flip_cutover table yourself, or a failover to this host can fail."
        print(f"flip cutover: {error.details} {advice}", file=sys.stderr)
        return NOT_CLEANED_UP
    return 0


def _make_permanent(old: ManagedDaemon, new: ManagedDaemon) -> int:
    """Enable the new daemon at boot and disable the old one; return the exit status."""
    status = 0
    for daemon in (new, old):
        if not daemon.uses_systemd:
            verb = "starts" if daemon is new else "does not start"
            _report(f"Make sure that {daemon.name} {verb} at boot.")
        elif daemon is old and daemon.unit_property("LoadState") == "not-found":
            continue  # it was uninstalled after an earlier cutover
        elif (failure := daemon.set_enabled(daemon is new)) is not None:
            print(f"flip cutover: {failure}", file=sys.stderr)
            status = NOT_ENABLED
    return status


def _report(line: str) -> None:
    with suppress(OSError):  # a lost terminal must not prevent the rollback
        print(line, flush=True)

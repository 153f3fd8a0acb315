"""``flip allow``: let flip's service control units, guard mounts, and more.

The service runs as an unprivileged user in a sandbox. `flip.units.permissions` generates the
polkit, udev and systemd files that grant it more; this command decides what they contain.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path
from typing import Any
lazy from collections.abc import Mapping

from flip.base.service_files import ACCOUNT
from flip.base.subprocesses import run_command
from flip.base.unit_names import LONGEST_NAME, ORDERING_TARGET
from flip.cli.arguments import add_config, invalid, or_exit
from flip.cli.help_text import add_command
from flip.cli.installation import guard_choice, systemd_programs
from flip.cli.installation.guard_choice import GuardRequest
from flip.config import Config, System, paths
from flip.config.locations import shown
from flip.config.sections.units import NAME
from flip.errors import ConfigError, NoExitStatus, NotAllowed
from flip.units.mount_guard import guard_files
lazy from flip.cli.committed import local_configs
lazy from flip.config.identity import is_local
lazy from flip.config.loading import from_document, read_document
lazy from flip.config.parsing.document import Document
lazy from flip.units import permissions, resolution
lazy from flip.units.permissions import Permissions
lazy from flip.units.systemd import Systemd, former_user_id

ROOT = Path("/")
DEFAULT_DEVICE = "/dev/watchdog"
SCRIPT_USERS = (
    "run programs as any user, without a sandbox: anyone who has the cluster key can then run"
    " commands as root on this host"
)
PATIENCE = 10.0  # seconds for polkit to notice the new rule
POLKIT_WITH_RULES = (0, 106)  # the first version that reads rules.d
ROOT_DAEMON = r"""To use units on this host, run the daemon as root. Anyone who has the cluster key
can then run commands as root here. These commands do that, and restart a running node:
  mkdir -p /etc/systemd/system/flip.service.d
  printf '[Service]\nUser=root\n' > /etc/systemd/system/flip.service.d/root.conf
  systemctl daemon-reload
  systemctl try-restart flip
Then repeat this command"""


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "allow",
        help="let the service control the configured systemd units",
        description="Let flip's service start and stop exactly the units that this host's node has"
        " in the file or in the committed configuration, and open the watchdog device if a system"
        " is fenced. With UNIT, --watchdog, --script-users or --guard-mounts, change only these;"
        " do that before the change that needs them. Run it as root on each host.",
        notes=["exit status: 0 the permissions are in effect; 1 some are not; 2 invalid input"],
        examples=["flip allow", "flip allow srv-db.mount postgresql@15-main.service"],
    )
    option = parser.add_argument
    option("units", nargs="*", metavar="UNIT", help="a unit; a template allows all its instances")
    option("--watchdog", action="store_true", help="allow the watchdog device")
    option(
        "--script-users",
        action=argparse.BooleanOptionalAction,
        help=f"allow the setting 'user', or no longer. The service may {SCRIPT_USERS}",
    )
    option(
        "--guard-mounts",
        action=argparse.BooleanOptionalAction,
        help="let only flip start the mounts of exclusive systems, and end the processes that"
        " prevent their unmount (the default), or no longer. The choice is remembered",
    )
    option("--dry-run", action="store_true", help="print the changes without making them")
    add_config(parser)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    for name in args.units:
        if not re.fullmatch(NAME, name) or len(name) > LONGEST_NAME:
            expected = 'expected a systemd unit name with its suffix, such as "nginx.service"'
            return invalid("allow", f"{shown(name)}: {expected}")
    if os.geteuid() != 0:
        raise NotAllowed("Only root can change what the service may do; use sudo.")
    # With options, only these permissions change. Without, the configuration determines them all.
    has_choice = args.script_users is not None or args.guard_mounts is not None
    is_explicit = bool(args.units or args.watchdog) or has_choice
    revokes_users = args.script_users is False
    # The configuration also shows whether a system still needs the permission that is revoked.
    reads_config = not is_explicit or (revokes_users and os.path.exists(args.config))
    configs = or_exit(lambda: _local_configs(args.config, args.id)) if reads_config else []
    if not is_explicit and all(config.joining for config in configs):
        raise NotAllowed(
            "This host has not fetched the cluster's configuration yet. Start the node and repeat"
            " this command, or name the units: flip allow UNIT..."
        )
    with_users = _systems_with_users(configs)
    if with_users and revokes_users:
        raise NotAllowed(f"The system {with_users[0]} still sets 'user'; remove that first.")
    units, needs_device = (args.units, args.watchdog) if is_explicit else _needed_by(configs)
    device = or_exit(lambda: device_of(args.config)) if needs_device else None
    after = allow(
        units,
        device,
        print,
        keep=is_explicit,
        dry_run=args.dry_run,
        script_users=args.script_users,
        guard=or_exit(lambda: _guard_request(args)),
    )
    if with_users and not after.script_users:  # a change of the configuration never grants it
        raise NotAllowed(
            f"The system {with_users[0]} sets 'user', which needs 'flip allow --script-users'. The"
            f" service may then {SCRIPT_USERS}."
        )
    return 0


def _guard_request(args: argparse.Namespace) -> GuardRequest | None:
    """Return which guards the command asks for; None to leave them as they are.

    :raises ConfigError: the option needs the configuration, and that is invalid.
    """
    wanted = guard_files.choice() if args.guard_mounts is None else args.guard_mounts
    if wanted is False:
        return GuardRequest(wanted, [])
    if args.config == str(paths.SYSTEM_FILE) and not os.path.exists(args.config):
        return GuardRequest(wanted, None)  # the host is not configured yet
    try:
        return GuardRequest(wanted, served_systems(args.config, args.id))
    except ConfigError:
        if args.guard_mounts:
            raise
        return None  # a named unit can be allowed whatever the file says


def served_systems(path: str, id: str | None) -> list[System]:
    """Return the systems of this host's nodes, by their revisions, or else by the file.

    :raises ConfigError: the file is invalid, or has no server for this host.
    """
    configs = _local_configs(path, id, effective=True)
    return [system for config in configs for system in _systems_of(config)]


def _systems_of(config: Config) -> list[System]:
    return [config.systems[name] for name in config.me.systems]


def _needed_by(configs: Iterable[Config]) -> tuple[list[str], bool]:
    """Return the units that these nodes control, and whether one needs the watchdog device."""
    systems = [system for config in configs for system in _systems_of(config)]
    units = [unit for system in systems for unit in system.units]
    return units, any(system.fence for system in systems)


def _systems_with_users(configs: Iterable[Config]) -> list[str]:
    from flip.process.programs.hooks import script_users

    served = ((config.systems[name], config.id) for config in configs for name in config.me.systems)
    return [system.name for system, id in served if script_users(system, id)]


def allow_script_users(say: Callable[[str], None]) -> None:
    """Let the service run programs as their `user`, and keep its other permissions.

    :raises NotAllowed: the permission cannot be installed.
    :raises SystemdUnavailable: systemd does not answer.
    """
    allow((), None, say, keep=True, script_users=True)


def device_of(path: str) -> str:
    """Return the watchdog device that a file names; no cluster-wide change can alter it."""
    settings = read_document(path).value if os.path.exists(path) else {}
    return str(settings.get("watchdog_device", DEFAULT_DEVICE))


def _local_configs(path: str, id: str | None, *, effective: bool = False) -> list[Config]:
    """Return the configurations of all nodes on this host, by the file and by their revisions.

    With `id`, the file contributes only that node.

    :param effective: whether a node that has a revision contributes only that.
    :raises ConfigError: the file is invalid, or has no server for this host.
    """
    document = read_document(path)
    local_ids = _local_ids(path, document, id)
    # For an ID of None, the loader identifies this host as usual, or reports that it cannot.
    ids: Iterable[str | None] = [id] if id or not local_ids else local_ids
    configs = [from_document(path, document, node, needs_socket=False) for node in ids]
    committed = list(local_configs(path, document.value))
    superseded = {config.id for config in committed if effective}
    return [*(config for config in configs if config.id not in superseded), *committed]


def _local_ids(path: str, document: Document, id: str | None) -> list[str]:
    """Return the IDs of a file's servers whose addresses this host has."""
    # The file can be loaded only as a node, but each gives the same list of servers.
    servers = document.value.get("servers")
    first_id = next(iter(servers), None) if isinstance(servers, dict) else None
    any_id = id or document.value.get("id") or first_id
    cluster = from_document(path, document, any_id, needs_socket=False)
    return [server.id for server in cluster.servers.values() if is_local(server.ip)]


def allow(
    units: Iterable[str],
    device: str | None,
    say: Callable[[str], None],
    *,
    keep: bool = False,
    dry_run: bool = False,
    script_users: bool | None = None,
    guard: GuardRequest | None = None,
) -> Permissions:
    """Install the permissions, report each change, and return them.

    :param device: the path of the watchdog device to allow, if any.
    :param say: prints a line for the operator.
    :param keep: whether the existing permissions for units and the device remain.
    :param script_users: None leaves this permission as it is.
    :param guard: None leaves the guards of the mounts that stay allowed as they are.
    :raises NotAllowed: some are not in effect; the others are.
    :raises SystemdUnavailable: systemd does not answer.
    """
    systemd = Systemd().as_service()
    _refuse_former_user(systemd)
    user = systemd.user or ACCOUNT
    try:
        before = permissions.read(ROOT)
        former_user = permissions.installed_user(ROOT)
    except (OSError, ValueError) as error:
        raise NotAllowed(f"{ROOT / permissions.POLKIT_RULE}: {error}. Delete it.") from error
    # `verbs` has the permitted systemd actions, such as "start", by unit.
    verbs, problems = resolution.resolve(systemd, units)
    verbs |= _retained(systemd, before, verbs, say, keep=keep)
    if device is not None:
        device = os.path.realpath(device)
        if not permissions.DEVICE.fullmatch(device):
            problems.append(f"{shown(device)} is not below /dev; correct watchdog_device")
            device = None
    guard = guard or GuardRequest(None, None)
    guarded, obstacles = guard.mounts(systemd, verbs, before.guarded, say)
    problems += obstacles
    after = permissions.Permissions(
        units=verbs,
        device=device or (before.device if keep else None),
        script_users=before.script_users if script_users is None else script_users,
        guarded=guarded,
    )
    changes = [*guard.changes(), *_changes(before, after)]
    if former_user not in (None, user) and (after.units or after.device):
        changes.append(f"The permissions pass from the user {former_user} to {user}.")
    for line in changes or ["No permission changes."]:
        say(line)
    unordered = resolution.after_flip(systemd, verbs)
    for name in sorted(unordered):
        say(f"warning: {name} starts after flip, so a reboot stops it before its VIPs have moved")
    if not dry_run:
        guard.remember()
        guard_choice.close_gates(systemd, before.guarded - after.guarded)  # while they are defined
        _install(before, after, user, unordered)
        guard_choice.open_gates(systemd, after.guarded - before.guarded)
        problems += _ineffective(systemd, after)
        _advise_restart(systemd, before, after, say)
    if problems:
        raise NotAllowed("; ".join(problems) + ".")
    return after


def _refuse_former_user(systemd: Systemd) -> None:
    """Raise `NotAllowed` if the permissions would pass from a running node to a different user."""
    (service,) = systemd.show(["flip.service"], "User,MainPID").values()
    if former_user_id(service) not in (None, 0):  # root needs no permissions
        raise NotAllowed(
            "flip.service still runs as its former user, who could then no longer stop its units."
            " Run 'systemctl restart flip', and repeat this command."
        )


def _retained(
    systemd: Systemd,
    before: Permissions,
    verbs: Mapping[str, tuple[str, ...]],
    say: Callable[[str], None],
    *,
    keep: bool,
) -> dict[str, tuple[str, ...]]:
    """Return the verbs of the units that were allowed before, and stay so.

    With `keep`, these are all. Otherwise, they are those that `verbs` omits but that still run,
    because flip could not stop them.
    """
    unlisted = before.units.keys() - verbs.keys()
    retained = {}
    names = before.units if keep else resolution.running(systemd, unlisted)
    for name in names:
        # Of the old and the new list of permitted verbs, the longer one allows more.
        retained[name] = max(verbs.get(name, ()), before.units[name], key=len)
        if not keep:
            say(f"  {name} stays allowed while it runs; repeat 'flip allow' after it has stopped")
    return retained


def _advise_restart(
    systemd: Systemd, before: Permissions, after: Permissions, say: Callable[[str], None]
) -> None:
    """Name the running services that must restart, if the permissions change their sandbox."""
    if (after.device, after.script_users) == (before.device, before.script_users):
        return
    for name in resolution.running(systemd, permissions.SERVICES):
        pattern = name.removesuffix(".service").replace("flip@", "'flip@*'")
        say(f"The sandbox changes at the next start; run: systemctl restart {pattern}")


def _changes(before: Permissions, after: Permissions) -> Iterator[str]:
    """Yield a line for each permission that is removed ("-") or added ("+")."""
    old = dict(_described(before))
    new = dict(_described(after))
    yield from (f"- {old[name]}" for name in sorted(old) if old[name] != new.get(name))
    yield from (f"+ {new[name]}" for name in sorted(new) if new[name] != old.get(name))


def _described(granted: Permissions) -> Iterator[tuple[str, str]]:
    """Yield the name and the description of each permission."""
    for name, verbs in granted.units.items():
        action = "start and stop" if "start" in verbs else "stop"
        is_template = "@." in name
        target = f"every instance of {name}" if is_template else name
        yield name, f"{action} {target}"
    if granted.device is not None:
        yield granted.device, f"open {granted.device}, which can reset this host"
    if granted.script_users:
        yield "--script-users", SCRIPT_USERS
    for mount in granted.guarded:
        yield f"guard {mount}", f"guard {mount}: refuse other starts, and end what keeps it busy"


def _install(before: Permissions, after: Permissions, user: str, unordered: frozenset[str]) -> None:
    """Write the permission files, give the watchdog device to `user`, and reload systemd.

    :param unordered: the units that start after flip, and so cannot be ordered before it.
    """
    umask = os.umask(0o022)
    try:
        guard_files.keep_from_boot(ROOT, after.guarded)
        permissions.install(ROOT, permissions.files(after, user, unordered))
        guard_files.return_to_boot(ROOT, after.guarded)
        # udev applies its rule only when a device appears, so set the owners now. If both
        # devices are the same, the second entry replaces the first.
        for device, owner in {before.device: "root", after.device: user}.items():
            if device is not None and (node := ROOT / device.lstrip("/")).is_char_device():
                shutil.chown(node, owner)
    except (OSError, LookupError) as error:
        raise NotAllowed(f"{error}. Correct this, and run 'flip allow' again.") from error
    finally:
        os.umask(umask)
    systemd_programs.call("systemctl", "daemon-reload")
    if after.units:
        # At shutdown, the active target makes flip stop before the units that it controls.
        systemd_programs.call("systemctl", "start", "--no-block", ORDERING_TARGET)


def _ineffective(systemd: Systemd, granted: Permissions) -> Collection[str]:
    """Wait until polkit applies the rule, and return the problem if it does not."""
    deadline = time.monotonic() + PATIENCE
    startable = (name for name, verbs in granted.units.items() if "start" in verbs)
    for name in resolution.loaded(systemd, startable):
        while not systemd.may_control(name):
            if version := _outdated_polkit():
                return [
                    f"polkit {version} is too old to let the user {systemd.user} control {name}.\n"
                    f"{ROOT_DAEMON}"
                ]
            if time.monotonic() > deadline:
                return [
                    f"the user {systemd.user} still may not control {name}; install polkit 0.106 or"
                    " later (Debian: apt install polkitd), and check its other rules"
                ]
            time.sleep(0.1)
    return ()


def _outdated_polkit() -> str | None:
    """Return the version of polkit if it is installed and ignores rules, as on Ubuntu 22.04."""
    try:
        result = run_command(["pkaction", "--version"], timeout=systemd_programs.COMMAND_TIMEOUT)
    except NoExitStatus:
        return None
    version = re.search(r"(\d+)\.(\d+)", result.stdout)  # versions from 121 have no dot
    if version and (int(version[1]), int(version[2])) < POLKIT_WITH_RULES:
        return version[0]
    return None

"""The files with which root lets flip's service do more than its unit allows.

`flip allow` installs them: a polkit rule for the units that flip may control, drop-ins that order
those units before flip and open its sandbox, and a udev rule for the watchdog device. They are also
the only record of what is allowed, so `read` parses them. `guard_files` has the parts that
guard mounts.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from flip.base.atomic_files import write_atomically
from flip.base.unit_names import LONGEST_NAME, ORDERING_TARGET
from flip.hooks.guarded_mounts import evictor_of, gate_of, is_helper
from flip.units.mount_guard import guard_files

# Relative to the root directory. debian/postrm deletes the same files.
SYSTEMD = guard_files.SYSTEMD
POLKIT_RULE = Path("etc/polkit-1/rules.d/49-flip-allow.rules")
UDEV_RULE = Path("etc/udev/rules.d/60-flip-allow.rules")
DROP_IN = guard_files.DROP_IN
_SANDBOXED_SERVICE = "flip.service"
SERVICES = (_SANDBOXED_SERVICE, "flip@.service")  # the template has no sandbox
STARTER_SERVICE = "flip-units.service"
HEADER = "Written by 'flip allow', which replaces this file."
_ORDERING = f"Before={ORDERING_TARGET}"
DEVICE = re.compile(r"/dev/[\w/.-]+", re.ASCII)

# polkit's verbs. "ref" changes nothing, and lets a node test its permission. "kill" ends a stop
# that would outlast a lease.
CONTROL = ("kill", "ref", "reset-failed", "start", "stop")
STOP = ("kill", "stop")

RULE = """\
// {header}
polkit.addRule(function (action, subject) {{
    var user = {user};
    var units = {units};

    if (action.id != "org.freedesktop.systemd1.manage-units" || subject.user != user) {{
        return polkit.Result.NOT_HANDLED;
    }}
    // A transient unit can run any command as root, under the name of an uninstalled unit. Only
    // the message, which is not yet translated and lacks the name, tells it from an ordinary start.
    if (/transient/i.test(action.lookup("polkit.message"))) {{
        return polkit.Result.NOT_HANDLED;
    }}
    var unit = String(action.lookup("unit"));
    var verb = action.lookup("verb");
    var names = [unit, unit.replace(/@.+(\\.[a-z]+)$/, "@$1")];  // also its template
    for (var i = 0; i < names.length; i++) {{
        if (units.hasOwnProperty(names[i]) && units[names[i]].indexOf(verb) >= 0) {{
            return polkit.Result.YES;
        }}
    }}
    return polkit.Result.NOT_HANDLED;
}});
"""
# The ordering goes through a target, which has no job when flip.service alone stops or starts. A
# direct one would make flip and a unit that it is stopping wait for each other.
TARGET = f"""\
# {HEADER}
[Unit]
Description=Units that flip releases before systemd stops them
RefuseManualStop=yes
Wants={STARTER_SERVICE}
"""
# systemd cannot order stops alone, so the target's start, and thus flip's, would wait for every job
# of an allowed unit. This second request merges with the waiting one, and lifts its ordering.
STARTER = f"""\
# {HEADER}
[Unit]
Description=Keep flip's start from waiting for the units that it controls
DefaultDependencies=no
StartLimitIntervalSec=0
[Service]
Type=oneshot
ExecStart=systemctl start --no-block --job-mode=ignore-dependencies {ORDERING_TARGET}
"""
# Undoes the sandbox of flip.service, which a script would inherit whatever its user is. The daemon
# keeps its own user, so that its files keep their owner. It needs CAP_KILL to end a script that
# times out, and CAP_DAC_READ_SEARCH to inspect one that only root can read.
SCRIPT_USERS = """\
[Service]
AmbientCapabilities=CAP_SETUID CAP_SETGID CAP_KILL CAP_DAC_READ_SEARCH
CapabilityBoundingSet=~
NoNewPrivileges=no
ProtectSystem=no
ProtectHome=no
PrivateTmp=no
PrivateDevices=no
ProtectProc=default
ProtectKernelTunables=no
ProtectKernelModules=no
ProtectKernelLogs=no
ProtectControlGroups=no
ProtectClock=no
ProtectHostname=no
RestrictNamespaces=no
RestrictSUIDSGID=no
LockPersonality=no
RestrictAddressFamilies=
SystemCallArchitectures=
SystemCallFilter=
SystemCallErrorNumber="""


class Permissions(NamedTuple):
    """What flip's service may do on a host.

    :ivar units: the allowed verbs, by unit or template.
    :ivar device: the path of the watchdog device, if it may be opened.
    :ivar script_users: whether programs may run as any user, without the sandbox.
    :ivar guarded: the mounts that only flip may start, and whose users it may end.
    """

    units: Mapping[str, tuple[str, ...]]
    device: str | None = None
    script_users: bool = False
    guarded: frozenset[str] = frozenset()


def read(root: Path) -> Permissions:
    """Return the permissions that are installed.

    :raises OSError: a file cannot be read.
    :raises ValueError: the polkit rule has been damaged.
    """
    units = re.search(r"var units = (\{.*?\});", _text(root / POLKIT_RULE), re.DOTALL)
    drop_in = _text(root / _drop_in_of(_SANDBOXED_SERVICE))
    device = re.search(r"^(?:# )?DeviceAllow=(\S+)", drop_in, re.MULTILINE)
    verbs = json.loads(units[1]) if units else {}
    return Permissions(
        units={name: tuple(verbs[name]) for name in verbs if not is_helper(name)},
        device=device[1] if device else None,
        script_users="CAP_SETUID" in drop_in,  # only `SCRIPT_USERS` grants it
        guarded=guard_files.guarded(root),
    )


def installed_user(root: Path) -> str | None:
    """Return the user who has the installed permissions, or None if no rule names one.

    :raises OSError: a file cannot be read.
    :raises ValueError: a rule has been damaged.
    """
    rules = _text(root / POLKIT_RULE) + _text(root / UDEV_RULE)
    named = re.search(r'(?:var user = |OWNER=)(".*")', rules)
    return str(json.loads(named[1])) if named else None


def files(permissions: Permissions, user: str, unordered: frozenset[str]) -> dict[Path, str]:
    """Return the text of each file that grants the permissions.

    :param unordered: the units that start after flip, so that ordering them would make a cycle.
    """
    units, device, script_users, guarded = permissions
    texts = _common_files(permissions, user) if units else {}
    for name in filter(_can_have_drop_in, (units.keys() - unordered) | guarded):
        text = _unit_drop_in(ordered=name not in unordered, guarded=name in guarded)
        texts[_drop_in_of(name)] = text
    if device is not None:
        match = f'KERNEL=="{Path(device).name}", SUBSYSTEM=="misc|watchdog"'
        texts[UDEV_RULE] = f'# {HEADER}\n{match}, OWNER="{user}"\n'
    if units or device or script_users:
        for service in SERVICES:
            lines = _service_lines(permissions, sandboxed=service == _SANDBOXED_SERVICE)
            texts[_drop_in_of(service)] = "\n".join((f"# {HEADER}", *lines, ""))
    return texts


def _drop_in_of(unit: str) -> Path:
    return SYSTEMD / f"{unit}.d" / DROP_IN


def _can_have_drop_in(unit: str) -> bool:
    """Return False for the longest names, such as those that systemd makes of very long paths."""
    return len(f"{unit}.d") <= LONGEST_NAME  # also the limit of a directory's name


def _unit_drop_in(*, ordered: bool, guarded: bool) -> str:
    ordering = f"{_ORDERING}\n" if ordered else ""
    guard = guard_files.guard_lines() if guarded else ""
    return f"# {HEADER}\n[Unit]\n{ordering}{guard}"


def _common_files(permissions: Permissions, user: str) -> dict[Path, str]:
    """Return the files that all units share: the polkit rule, and flip's own units."""
    units = dict(permissions.units)
    for mount in permissions.guarded:  # never the templates, which would cover every mount
        units[gate_of(mount)] = ("start", "stop")
        units[evictor_of(mount)] = ("start",)
    templates = guard_files.templates() if permissions.guarded else {}
    entries = (f"        {json.dumps(name)}: {json.dumps(units[name])}" for name in sorted(units))
    table = "{\n" + ",\n".join(entries) + "\n    }"
    without_drop_in = sorted(name for name in permissions.units if not _can_have_drop_in(name))
    ordering = "".join(f"After={name}\n" for name in without_drop_in)
    return {
        POLKIT_RULE: RULE.format(header=HEADER, user=json.dumps(user), units=table),
        SYSTEMD / STARTER_SERVICE: STARTER,
        SYSTEMD / ORDERING_TARGET: TARGET + ordering,
        **{path: f"# {HEADER}\n{text}" for path, text in templates.items()},
    }


def _service_lines(permissions: Permissions, *, sandboxed: bool) -> Iterator[str]:
    """Yield the lines of the drop-in for one of flip's own services."""
    if permissions.units:
        yield from ("[Unit]", f"Wants={ORDERING_TARGET}", f"After={ORDERING_TARGET}")
    if permissions.script_users:
        yield SCRIPT_USERS
    if permissions.device is not None and sandboxed:
        allowed = f"DeviceAllow={permissions.device} rw"
        if permissions.script_users:
            yield f"# {allowed}"  # only a record for `read`: in effect, it would deny all others
        else:
            yield from ("[Service]", "PrivateDevices=no", "DevicePolicy=closed", allowed)


def install(root: Path, wanted: Mapping[Path, str]) -> None:
    """Write the files, and delete those of earlier runs.

    :raises OSError: a file cannot be written.
    """
    own_units = (SYSTEMD / ORDERING_TARGET, SYSTEMD / STARTER_SERVICE, *guard_files.templates())
    fixed = (root / path for path in (POLKIT_RULE, UDEV_RULE, *own_units))
    present = {*filter(Path.exists, fixed), *(root / SYSTEMD).glob(f"*.d/{DROP_IN}")}
    obsolete = present - {root / path for path in wanted}
    _write(root, wanted)  # first, because a guard that is still installed needs its templates
    for path in sorted(obsolete, key=lambda path: path.name != DROP_IN):
        path.unlink()
        if path.parent.match(f"{SYSTEMD}/*.d") and not any(path.parent.iterdir()):
            path.parent.rmdir()


def rewrite(root: Path) -> bool:
    """Write the installed permissions for units as this version does; return True if that differs.

    :raises OSError: a file cannot be read or written.
    :raises ValueError: the polkit rule has been damaged.
    """
    rule = _text(root / POLKIT_RULE)
    if not rule:
        return False
    permissions = read(root)
    user = re.search(r'var user = (".*");', rule)
    if user is None or not permissions.units:
        raise ValueError("the polkit rule names no user or no units")
    units = {name: _current(verbs) for name, verbs in permissions.units.items()}
    texts = _common_files(permissions._replace(units=units), json.loads(user[1]))
    for path in map(_drop_in_of, permissions.guarded):  # each names a file of the installation
        is_ordered = _ORDERING in _text(root / path).splitlines()
        texts[path] = _unit_drop_in(ordered=is_ordered, guarded=True)
    return _write(root, texts)


def _current(verbs: tuple[str, ...]) -> tuple[str, ...]:
    """Complete an earlier version's verbs: a unit that flip may stop gets all of `STOP`."""
    return tuple(sorted({*verbs, *STOP})) if "stop" in verbs else verbs


def _write(root: Path, wanted: Mapping[Path, str]) -> bool:
    """Replace the files whose text differs, and return whether there were any."""
    changed = {root / path: text for path, text in wanted.items() if _text(root / path) != text}
    for path, text in changed.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(path, text.encode())
    return bool(changed)


def _text(path: Path) -> str:
    return path.read_text(encoding="utf-8") if path.exists() else ""

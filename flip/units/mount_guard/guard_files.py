"""The files that guard a host's mounts, and the record of whether its operator wants that.

The lines that guard a mount are in the same drop-in as its other permissions. If a version without
the guard rewrites the polkit rule, and drops the right to open the gate, it thus drops them too.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from flip.base.atomic_files import write_atomically
from flip.config import paths
from flip.hooks import guarded_mounts
from flip.hooks.guarded_mounts import EVICTOR, GATE

ROOT = Path("/")
# Relative to the root directory. debian/postrm deletes the same files.
SYSTEMD = Path("etc/systemd/system")
DROP_IN = "50-flip-allow.conf"
# A line in /etc/fstab without "noauto" makes one of these require the mount.
FSTAB_TARGETS = ("local-fs.target", "remote-fs.target")
GENERATED = Path("run/systemd/generator")  # has the links that say so

CHOICE = "guard-mounts"  # beside the configuration of the service
PACKAGE = Path("/usr/lib/flip-ha")
_ASSERTION = "AssertPathExists=|/run/flip-mount/%N"
_CHOICES = {"yes": True, "no": False}

# With a condition instead of an assertion, the units that need the mount would run without it.
_GUARD = f"""\
# "Assertion failed" means that flip has not started this mount here. A different host may have it.
# If no system lists it any more, run: flip allow
# Only if you are sure that no host has it: systemctl start {GATE}NAME.service NAME.mount
After={GATE}%N.service
Before={EVICTOR}%N.service
{_ASSERTION}
# The guard ends when this version of flip is removed or downgraded.
{{lifting}}
"""
# PartOf= closes the gate with every stop job, and StopPropagatedFrom= also after a plain `umount`.
# The record of an incomplete release stays, or what that has left would pass for an earlier mount.
_GATE = """\
[Unit]
Description=Permission for this host to mount %f
DefaultDependencies=no
StartLimitIntervalSec=0
CollectMode=inactive-or-failed
PartOf=%i.mount
StopPropagatedFrom=%i.mount
[Service]
Type=oneshot
Slice=system.slice
RemainAfterExit=yes
ExecStart=sh -c 'test -e "$$0" || install -Dm 644 /proc/self/mountinfo "$$0"' /run/flip-unmount/%i
"""
# RuntimeDirectory= cannot make this directory: systemd 255 to 260 fails on the backslash that most
# characters of a mount point put into %i. The drop-in also overrides that setting in a template
# that 0.4.0 has written.
_GATE_DIRECTORY = """\
[Service]
RuntimeDirectory=
ExecStart=mkdir -p /run/flip-mount/%i
ExecStopPost=rm -df /run/flip-mount/%i
"""
# Nothing may pull this unit in: beside the stop of a database, it would end that too early. The
# colon keeps a "$" in the path literal, and the extra field adds the output to flip's log. It has
# no timeout, because a release must wait for as long as the disk is being flushed.
_EVICTOR = """\
[Unit]
Description=End the processes that keep %f busy
DefaultDependencies=no
StartLimitIntervalSec=0
CollectMode=inactive-or-failed
[Service]
Type=oneshot
Slice=system.slice
LimitNOFILE=65536
SyslogIdentifier=flip
SyslogLevel=warning
LogExtraFields=OBJECT_SYSTEMD_UNIT=flip.service
ExecStart=:"{python}" -IBm flip.units.mount_guard.evictor %f
"""


def _is_packaged() -> bool:
    """Return whether this is the package, whose fixed paths always lead to its current runtime."""
    return Path(__file__).is_relative_to(PACKAGE)


def _literal(path: Path) -> str:
    return str(path).replace("%", "%%")


def _lifting_assertion() -> str:
    hook = Path(guarded_mounts.__file__)
    if _is_packaged():
        hook = PACKAGE / "runtimes/library/flip/hooks" / hook.name
    return f"AssertPathExists=|!{_literal(hook)}"


def guard_lines() -> str:
    """Return the lines that guard a mount, for the section [Unit] of its drop-in."""
    return _GUARD.format(lifting=_lifting_assertion())


def templates() -> dict[Path, str]:
    """Return the text of the gates and of the evictors."""
    python = PACKAGE / "bin/python3" if _is_packaged() else Path(sys.executable)
    return {
        SYSTEMD / f"{GATE}.service": _GATE,
        SYSTEMD / f"{GATE}.service.d/50-flip-gate.conf": _GATE_DIRECTORY,
        SYSTEMD / f"{EVICTOR}.service": _EVICTOR.format(python=_literal(python)),
    }


def guarded(root: Path) -> frozenset[str]:
    """Return the mounts whose drop-in has a guard.

    :raises OSError: a drop-in cannot be read.
    """
    return _mounts_with(root, _ASSERTION)


def intact(root: Path) -> frozenset[str]:
    """Return the guarded mounts whose guard belongs to this installation, and is complete.

    :raises OSError: a drop-in cannot be read.
    """
    own = _mounts_with(root, _lifting_assertion())
    return frozenset(name for name in own if _is_kept_from_boot(root, name))


def _mounts_with(root: Path, line: str) -> frozenset[str]:
    return frozenset(
        path.parent.name.removesuffix(".d")
        for path in (root / SYSTEMD).glob(f"*.mount.d/{DROP_IN}")
        if line in path.read_text(encoding="utf-8", errors="replace").splitlines()
    )


def _masks(root: Path, mount: str) -> list[Path]:
    return [root / SYSTEMD / f"{target}.requires" / mount for target in FSTAB_TARGETS]


def _is_mask(path: Path) -> bool:
    """Recognize an empty file. Unlike a link to /dev/null, `systemctl disable` leaves it alone."""
    return not path.is_symlink() and path.is_file() and path.stat().st_size == 0


def _is_kept_from_boot(root: Path, mount: str) -> bool:
    return all(map(_is_mask, _masks(root, mount)))


def is_automatic(root: Path, mount: str) -> bool:
    """Return whether /etc/fstab requires a mount, which its masks hide from systemd."""
    links = (root / GENERATED / f"{target}.requires" / mount for target in FSTAB_TARGETS)
    return any(link.is_symlink() for link in links)


def keep_from_boot(root: Path, mounts: Collection[str]) -> None:
    """Mask the requirements of `FSTAB_TARGETS`; a refused mount would end the boot otherwise.

    :raises OSError: a file cannot be made.
    """
    for mount in mounts:
        for mask in _masks(root, mount):
            if not _is_mask(mask):
                mask.parent.mkdir(parents=True, exist_ok=True)
                mask.unlink(missing_ok=True)
                mask.touch()


def return_to_boot(root: Path, still_guarded: Collection[str]) -> None:
    """Undo `keep_from_boot` for all other mounts. A single mask is the administrator's, and stays.

    :raises OSError: a file cannot be deleted.
    """
    masked = {mask.name for mask in (root / SYSTEMD).glob("*.requires/*.mount")}
    for mount in masked.difference(still_guarded):
        if _is_kept_from_boot(root, mount):
            for mask in _masks(root, mount):
                mask.unlink()
                if not any(mask.parent.iterdir()):
                    mask.parent.rmdir()


def choice() -> bool | None:
    """Return the operator's choice, or None. The host guards its mounts unless that is False."""
    with suppress(OSError, ValueError):
        text = paths.SYSTEM_FILE.with_name(CHOICE).read_text(encoding="utf-8")
        return _CHOICES.get(text.strip())
    return None


def remember(*, wanted: bool) -> None:
    """Record the choice, where flip's user can read it.

    :raises OSError: the file cannot be written.
    """
    path = paths.SYSTEM_FILE.with_name(CHOICE)
    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(path, b"yes\n" if wanted else b"no\n", opener=_open_readable)


def _open_readable(path: str, flags: int) -> int:
    """Open a file that every user can read, whatever the umask."""
    descriptor = os.open(path, flags, 0o644)
    os.fchmod(descriptor, 0o644)
    return descriptor

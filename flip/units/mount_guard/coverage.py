"""Which mounts a configuration needs guarded, and where this host differs from that. It blocks."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress

from flip.base.unit_names import LONGEST_NAME, instance
from flip.config import System
from flip.errors import SystemdUnavailable
from flip.hooks.guarded_mounts import evictor_of
from flip.units.dependencies import STARTS, pulled_in
from flip.units.findings import UnitFault
from flip.units.mount_guard import guard_files
from flip.units.mounts import INSTANCE_LIMIT
from flip.units.systemd import Systemd

REQUIRERS = ("RequiredBy", "BoundBy")  # the properties that list the units which fail with a unit
# If one of these fails, the host does not finish its boot.
VITAL_TARGETS = frozenset(("local-fs.target", "sysinit.target", "basic.target"))


def exclusive_mounts(systems: Iterable[System]) -> set[str]:
    """Return the mounts that the exclusive ones of some systems list."""
    listed = (unit for system in systems if system.exclusive for unit in system.units)
    return {unit for unit in listed if unit.endswith(".mount")}


def unguarded(systemd: Systemd, systems: Sequence[System]) -> frozenset[str]:
    """Return the mounts that this host is to guard, but does not.

    One that cannot be guarded counts only if the operator has asked for the guard. Otherwise, an
    upgrade would raise an alarm that `flip allow` cannot end.
    """
    mounts = _without_guard(systems)
    if not mounts or guard_files.choice():
        return mounts
    with suppress(SystemdUnavailable):
        return frozenset(mount for mount in mounts if obstacle(systemd, mount) is None)
    return frozenset()


def _without_guard(systems: Sequence[System]) -> frozenset[str]:
    """Return the exclusive mounts that lack a complete guard, unless the operator wants none."""
    mounts = exclusive_mounts(systems)
    if not mounts or guard_files.choice() is False:
        return frozenset()
    with suppress(OSError):  # a guard that cannot be read is not known to work
        mounts -= guard_files.intact(guard_files.ROOT)
    return frozenset(mounts)


def installed() -> frozenset[str]:
    """Return the mounts that this host guards, as far as this process can tell."""
    try:
        return guard_files.guarded(guard_files.ROOT)
    except OSError:
        return frozenset()


def guard_warnings(system: System) -> Iterator[str]:
    """Yield a warning for each mount whose guard is missing, unless by choice, or has a gap."""
    for mount in sorted(_without_guard([system])):
        yield f"{mount} is not guarded yet; run 'flip allow' once the committed system lists it"
    for mount in sorted(installed().intersection(system.units)):
        if guard_files.is_automatic(guard_files.ROOT, mount):
            yield (
                f"'mount -a' mounts {mount} despite its guard; add noauto to its options in"
                " /etc/fstab, and run: systemctl daemon-reload"
            )


def blocked_units(systemd: Systemd, systems: Sequence[System]) -> Iterator[tuple[str, UnitFault]]:
    """Yield each unit that starts a guarded mount whose gate no system would open.

    :param systems: all those of this node that have units.
    """
    listed = {unit for system in systems for unit in system.units}
    unlisted = installed() - listed
    if not unlisted:
        return
    for system in systems:
        for name in system.units:
            instances = (instance(name, datum) for datum in system.data[:INSTANCE_LIMIT])
            units = systemd.show(instances, ",".join(STARTS)).values()
            if mounts := unlisted.intersection(pulled_in(systemd, units)):
                message = f'{name} starts {min(mounts)}, which is guarded, but not in "units"'
                remedy = "List it, or run as root: flip allow --no-guard-mounts"
                yield name, UnitFault(message, remedy)


def obstacle(systemd: Systemd, mount: str) -> str | None:
    """Return why a guard would do harm or could not work, with the remedy; None if it can."""
    if len(evictor_of(mount)) >= LONGEST_NAME:  # journald drops the output of the longest name
        return (
            "its name is too long for systemd to guard it; mount the disk at a shorter path, and"
            " make this path a symbolic link to that"
        )
    if requirer := _boot_requirer(systemd, mount):
        return (
            f"the boot would fail without it, because of {requirer}; keep that from starting at"
            " boot (in /etc/fstab: noauto), and run 'systemctl daemon-reload' and 'flip allow'"
        )
    return None


def _boot_requirer(systemd: Systemd, mount: str) -> str | None:
    """Return a unit through which the boot requires a mount, other than by its own fstab line."""
    for direct in sorted(_requirers(systemd, [mount]).difference(guard_files.FSTAB_TARGETS)):
        seen: set[str] = set()
        pending = {direct}
        while pending:
            if not VITAL_TARGETS.isdisjoint(pending):
                return direct
            seen |= pending
            pending = _requirers(systemd, pending) - seen
    return None


def _requirers(systemd: Systemd, names: Collection[str]) -> set[str]:
    units = systemd.show(names, ",".join(REQUIRERS)).values()
    return {name for unit in units for kind in REQUIRERS for name in unit.names(kind)}

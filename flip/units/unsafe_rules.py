"""Finds the unsafe set-ups that only systemd shows; see `flip.config.unsafe`. It blocks."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence

from flip.base.unit_names import instance
from flip.config import System
from flip.config.unsafe import UnsafeKind, UnsafeSetup
from flip.hooks.units import Unit
from flip.units.dependencies import STARTERS, STARTS, boot_starter, related
from flip.units.mount_guard import coverage
from flip.units.mounts import kept_mounts, listed_disks, place_for_mounts
from flip.units.systemd import Systemd, as_configured

PROPERTIES = ",".join(
    (
        *STARTERS,
        *STARTS,
        "LoadState,UnitFileState,SourcePath,Type,RemainAfterExit,ExecStart",
        "BindsTo,Triggers,ConsistsOf",
    )
)

Units = dict[str, Unit]  # the listed ones, and the loaded instances of templates
UnitMessages = Iterator[tuple[str, str]]  # each a unit and a message


def unsafe_units(systemd: Systemd, systems: Sequence[System]) -> list[UnsafeSetup]:
    """Return the unsafe set-ups of some systems' units, whether or not they are accepted.

    :raises SystemdUnavailable: systemd does not answer.
    """
    names = (name for system in systems for name in system.units)
    units = systemd.show(names, PROPERTIES, instances=True)
    return [
        UnsafeSetup(kind, ("cluster", "system", system.name, "units"), message, unit)
        for system in systems
        for kind, rule in RULES.items()
        for unit, message in rule(systemd, system, units)
    ]


def _unfenced_disks(systemd: Systemd, system: System, units: Units) -> UnitMessages:
    if system.type == "replicate" or system.fence is not None:
        return
    for name in listed_disks(systemd, system):
        if system.exclusive:
            cause = "if its release fails or hangs"
            remedy = 'add "fence": "watchdog" to the system'
        else:
            cause = "in a partition, or if flip dies"
            remedy = (
                'add "exclusive": true, "fence": "watchdog" to the system, and remove any'
                " kernel_lease or witness; a pair also needs an arbiter"
            )
        yield name, f"two hosts can mount {name} at once {cause}, which corrupts the disk; {remedy}"


def _unlisted_mounts(systemd: Systemd, system: System, units: Units) -> UnitMessages:
    if system.type == "replicate":
        return
    for name, starter in kept_mounts(systemd, system).items():
        message = (
            f'{starter} starts {name}, which is not in "units", so a former owner keeps it'
            f' mounted, which corrupts a shared disk; put "{name}" first in'
            f" {place_for_mounts(system)}"
        )
        if system.fence is None:
            message += ', and for a block device add "exclusive": true, "fence": "watchdog"'
        if name in coverage.installed():
            message += ". If a different system lists it, append these units to that one instead"
        yield name, message


def _unlisted_triggers(systemd: Systemd, system: System, units: Units) -> UnitMessages:
    """Yield each trigger that its own service starts, but a release does not stop."""
    if system.type == "replicate":
        return
    installed = _installed(system, units)
    released = {name for unit in installed for name in (unit["Id"], *unit.parts)}
    for unit in installed:
        triggers = set(unit.names("TriggeredBy")).intersection(related(unit, STARTS))
        unlisted = systemd.show(sorted(triggers - released), "LoadState,StopWhenUnneeded")
        for name, properties in unlisted.items():
            if properties["LoadState"] != "loaded" or properties["StopWhenUnneeded"] == "yes":
                continue
            trigger = as_configured(name)
            message = (
                f'{unit.name} starts {trigger}, which is not in "units", so that can start a'
                " second instance on a former owner; list it before the service"
            )
            yield trigger, message


def _installed(system: System, units: Units) -> list[Unit]:
    return [units[name] for name in system.units if units[name]["LoadState"] == "loaded"]


def _boot_starts(systemd: Systemd, system: System, units: Units) -> UnitMessages:
    if system.type == "replicate":
        return
    names = (instance(name, datum) for name in system.units for datum in system.data)
    # An instance that starts at boot is in systemd's memory, and so among the loaded units.
    listed = {name: units[name] for name in names if name in units}
    workers = (name for unit in listed.values() for name in _workers(unit) if name not in listed)
    for unit in (listed | systemd.show(workers, PROPERTIES)).values():
        # A start through a listed unit is reported for that unit.
        starter = boot_starter(systemd, unit, listed) if unit["LoadState"] == "loaded" else None
        if starter is None:
            continue
        danger = f"{unit.name} starts at boot, even while a different host runs it"
        if unit.name in coverage.installed():
            danger = f"{starter} needs {unit.name} at boot, when the guard refuses to start it"
        yield unit.name, f"{danger}; {_boot_remedy(unit, starter)}"


def _workers(unit: Unit) -> list[str]:
    """Return the units that do the work of a socket, timer, path, automount or target."""
    return unit.names("ConsistsOf" if unit.name.endswith(".target") else "Triggers")


def _boot_remedy(unit: Unit, starter: str) -> str:
    if unit["UnitFileState"] == "enabled" or unit["SourcePath"].startswith("/etc/init.d/"):
        command = f"run: systemctl disable {shlex.quote(unit['Id'])}"
        if unit["Id"] != unit.name:  # the command deletes the alias
            return f"list {unit['Id']} instead of this alias, and {command}"
        return command
    if postgresql := re.fullmatch(r"postgresql@([^-]+)-(.+)\.service", unit.name):
        version, cluster = postgresql.groups()
        return (
            f"write 'manual' to /etc/postgresql/{version}/{cluster}/start.conf, and run:"
            " systemctl daemon-reload"
        )
    if unit["SourcePath"] == "/etc/fstab" and starter.endswith("-fs.target"):
        return "add noauto to its options in /etc/fstab, and run: systemctl daemon-reload"
    if starter.endswith((".socket", ".timer", ".path")):
        return f"list {starter} too, and run: systemctl disable {shlex.quote(starter)}"
    return f"keep {starter} from starting it"


def _wrappers(systemd: Systemd, system: System, units: Units) -> UnitMessages:
    """Yield the units that stay active when their service crashes, unless a test notices that."""
    if system.verify or system.verify_check:
        return
    test = 'or test the service, as in "verify": {"tcp": "127.0.0.1:PORT"}'
    installed = _installed(system, units)
    yield from _sockets_of_unlisted_services(systemd, installed)
    for unit in installed:
        name = unit.name
        is_oneshot = unit["Type"] == "oneshot"
        remains = unit["RemainAfterExit"] == "yes"
        # ExecStart is empty, or runs `true`.
        runs_nothing = re.match(r"$|\{ path=(/usr)?(/bin/)?true ", unit["ExecStart"])
        is_unbound_target = name.endswith(".target") and not unit["BindsTo"]
        if is_unbound_target or (remains and is_oneshot and runs_nothing):
            danger = f"{name} is only a wrapper, and stays active when the service crashes"
            yield name, f"{danger}; list the units that do the work instead, {test}"
        elif remains and not is_oneshot:
            danger = f"{name} stays active when its process crashes (RemainAfterExit=yes)"
            yield name, f"{danger}; unset that, {test}"


def _sockets_of_unlisted_services(systemd: Systemd, units: list[Unit]) -> UnitMessages:
    """Yield each socket that stays active while its unlisted service keeps crashing."""
    listed = {unit["Id"] for unit in units}
    sockets = {
        service: unit.name
        for unit in units
        for service in unit.names("Triggers")
        if unit.name.endswith(".socket") and service not in listed
    }
    for name, service in systemd.show(sockets, "Restart").items():
        if service["Restart"] not in ("", "no"):
            message = (
                f'{sockets[name]} starts {as_configured(name)}, which is not in "units", so its'
                ' crashes cause no failover; list it after the socket, or test it with "verify"'
            )
            yield sockets[name], message


RULES = {
    UnsafeKind.UNFENCED_DISK: _unfenced_disks,
    UnsafeKind.UNLISTED_MOUNT: _unlisted_mounts,
    UnsafeKind.UNLISTED_TRIGGER: _unlisted_triggers,
    UnsafeKind.STARTS_AT_BOOT: _boot_starts,
    UnsafeKind.WRAPPER_WITHOUT_VERIFY: _wrappers,
}

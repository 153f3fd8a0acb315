"""The precautions that keep a host of the lab from resetting the machine that runs it.

Pacemaker and corosync reset a host that they consider lost: through sbd, a watchdog device, the
SysRq trigger or reboot(2). The lab's hosts share this machine's kernel, so they get none of these.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

UNITS = ("corosync", "pacemaker")
CONFIGURATION = "/etc/corosync/corosync.conf"
DROP_IN = "[Service]\nCapabilityBoundingSet=~CAP_SYS_BOOT\n"
SETTINGS = """\
system {
  sched_rr: no
  move_to_root_cgroup: no
}
resources {
  watchdog_device: off
}
"""
# Debian enables both units with a sample configuration. This runs before a file tree first boots.
DISARM = (
    f"rm {CONFIGURATION}; systemctl disable {' '.join(UNITS)}; systemctl mask {' '.join(UNITS)}"
)

CONTAINER = "systemd-detect-virt --container || true"
RESET_PATHS = """
for path in /usr/sbin/sbd /usr/bin/sbd /dev/watchdog*; do
    if test -e $path; then echo $path; fi
done
if test -w /proc/sysrq-trigger; then echo /proc/sysrq-trigger; fi
"""
CAPABILITIES = "systemctl show --property=LoadState,CapabilityBoundingSet {unit}"


class Unsafe(Exception):
    """A precaution is missing, so the lab refuses to start corosync and Pacemaker."""


def verify_tree(tree: Path) -> None:
    """Check that a host can boot from a file tree without starting the daemons.

    :raises Unsafe: a unit is not masked, or the tree has a configuration.
    """
    hazards = []
    for unit in UNITS:
        link = tree / f"etc/systemd/system/{unit}.service"
        if link.resolve() != Path("/dev/null"):
            hazards.append(f"{unit}.service is not masked")
    if (tree / CONFIGURATION.lstrip("/")).exists():
        hazards.append(f"{CONFIGURATION} exists")
    _refuse(str(tree), hazards)


def verify_host(name: str, run: Callable[[str], str]) -> None:
    """Check that the daemons would find no way to reset this machine.

    :param run: runs a shell command on the host and returns its output, or raises an exception.
    :raises Unsafe: a precaution is missing.
    """
    hazards = [f"{path} is available" for path in run(RESET_PATHS).split()]
    if run(CONTAINER) != "systemd-nspawn":
        hazards.append("it is not a container of systemd-nspawn")
    if SETTINGS.strip() not in run(f"cat {CONFIGURATION}"):
        hazards.append(f"{CONFIGURATION} lacks the lab's settings")
    for unit in UNITS:
        if _may_reboot(run(CAPABILITIES.format(unit=unit))):
            hazards.append(f"{unit}.service may have CAP_SYS_BOOT")
    _refuse(name, hazards)


def _may_reboot(properties: str) -> bool:
    """Return True unless the output of `CAPABILITIES` proves that a unit lacks CAP_SYS_BOOT."""
    words = properties.replace("CapabilityBoundingSet=", "CapabilityBoundingSet ").split()
    is_known = "LoadState=loaded" in words and "CapabilityBoundingSet" in words
    return not is_known or "cap_sys_boot" in words


def _refuse(place: str, hazards: list[str]) -> None:
    if hazards:
        raise Unsafe(
            f"{place}: {'; '.join(hazards)}. A host might reset this machine, so corosync and "
            "Pacemaker were not started."
        )

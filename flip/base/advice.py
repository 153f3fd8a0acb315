"""Advice for messages; sysctl names and shell commands are correct for every interface name."""

from __future__ import annotations

import shlex
from collections.abc import Iterable

from flip.base.abbreviation import few

# For a peer that responds over UDP. Probes are small, so they also pass an MTU black hole.
CHECK_TCP = "that firewalls allow TCP to the gossip port, and that large packets pass (path MTU)"


def suspect_firewall(ports: Iterable[int]) -> str:
    """Return the possible cause to name for peers that this run has not seen."""
    return f"a firewall may block port {few(sorted(set(ports)), 5)} (UDP and TCP)"


def sysctl_name(interface: str, setting: str, *, version: int = 4) -> str:
    """Return the name of an interface's sysctl, as sysctl(8) and sysctl.d(5) spell it.

    Dots separate the parts of the name, so a dot in `bond0.100` becomes a slash.

    :param interface: an interface name, "all" or "default".
    """
    return f"net.ipv{version}.conf.{interface.replace('.', '/')}.{setting}"


def sysctl_command(interface: str, setting: str, value: int, *, version: int = 4) -> str:
    """Return the shell command that sets an interface's sysctl."""
    return command("sysctl", "-w", f"{sysctl_name(interface, setting, version=version)}={value}")


def command(*words: str) -> str:
    """Return a command that can be pasted into a shell; interface names may contain `$` or `;`."""
    return shlex.join(words)

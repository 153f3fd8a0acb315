"""The macvlan settings under their released names; see `flip.kernel.host_settings`."""

from __future__ import annotations

from flip.kernel.addressing.scope import sysctl
from flip.kernel.host_settings import for_parent

SETTINGS = {"arp_ignore": 1, "rp_filter": 2}


def lacking_for_macvlan(parent: str) -> dict[str, int]:
    """Return the ARP sysctls to set so that an interface leaves a macvlan's addresses alone."""
    changes = for_parent(sysctl, parent, 0)
    return {name: value for name, value in changes.items() if name.startswith("arp_")}

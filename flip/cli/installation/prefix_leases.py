"""The `kernel_lease` that a new file needs for IPv6 VIPs with a prefix.

The default leaves such a VIP without a lease, because that would change how an existing one
appears on its host. A new cluster has no such VIP yet.
"""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_interface
from typing import Any

from flip.config.default_lease import lease_seconds, vips_of
from flip.config.validation.partial import Section


def with_prefix_leases(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return new settings in which each system with such a VIP has the usual lease."""
    systems = settings["cluster"]["system"]
    provided = {name: system for name, system in systems.items() if "provider" in system}
    lease = {"kernel_lease": 1000 * lease_seconds(settings, provided.values())}
    leased = {
        name: system | {"config": system.get("config", {}) | lease}
        for name, system in provided.items()
        if not system.get("exclusive") and _has_prefix(system)
    }
    return {**settings, "cluster": settings["cluster"] | {"system": systems | leased}}


def _has_prefix(system: Section) -> bool:
    for vip in vips_of(system):
        try:
            address = ip_interface(vip)
        except ValueError:
            continue  # the validation reports it
        if address.version == 6 and address.network.prefixlen < 128 and not address.is_link_local:
            return True
    return False

"""The `kernel_lease` that a new file needs for IPv6 VIPs with a prefix.

The default leaves such a VIP without a lease, because that would change how an existing one
appears on its host. A new cluster has no such VIP yet.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from itertools import product
from typing import Any

from flip.addresses.vips.managed import placed
from flip.config.default_lease import lease_seconds
from flip.config.sections import per_server
from flip.config.sections.points import members_at
from flip.config.validation.partial import PartialDocument
from flip.errors import HookFailed
from flip.kernel.addressing.narrowing import is_advertisable


def with_prefix_leases(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return new settings in which each system with such a VIP has the usual lease."""
    systems = settings["cluster"]["system"]
    provided = {name: system for name, system in systems.items() if "provider" in system}
    lease = {"kernel_lease": 1000 * lease_seconds(settings, provided.values())}
    leased = {
        name: system | {"config": system.get("config", {}) | lease}
        for name, system in provided.items()
        if not system.get("exclusive") and _has_advertisable_vip(PartialDocument(settings), name)
    }
    return {**settings, "cluster": settings["cluster"] | {"system": systems | leased}}


def _has_advertisable_vip(parts: PartialDocument, name: str) -> bool:
    """Return whether a system has such a VIP on any server, however its prefix is given."""
    configs = [config for config, _, _ in per_server.variants(parts, name)]
    for config, written in product(configs, parts.systems[name]["data"]):
        own = written.get("config", {}) if isinstance(written, Mapping) else {}
        prefix = own.get("prefix", config.get("prefix"))
        for _, member in members_at(written):
            with suppress(HookFailed):  # the validation reports it
                if is_advertisable(placed(member, "", prefix)):
                    return True
    return False

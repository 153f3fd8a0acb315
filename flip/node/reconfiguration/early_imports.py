"""The optional modules that a node imports as soon as its configuration calls for them.

``lazy import`` alone would load some of them only in a failover. That takes time, and pip may have
replaced their files by then.
"""

from __future__ import annotations

from collections.abc import Iterable
from importlib import import_module

from flip.addresses.vips.managed import with_addresses
from flip.config import Config
from flip.config.address_hooks import names_address_hook
from flip.config.sections.cloud import uses_cloud


def optional_modules(config: Config) -> set[str]:
    """Return the optional modules that this node needs under a configuration."""
    systems = [config.systems[name] for name in config.me.systems]
    modules: set[str] = set()
    if with_addresses(config, config.me.systems):
        modules |= {"flip.addresses.host_addresses", "flip.addresses.service", "flip.kernel.linux"}
    if any(map(names_address_hook, systems)):
        modules |= {"flip.addresses.presence"}
    if any(check.kind == "link" for system in systems for check in system.checks):
        modules |= {"flip.kernel.addressing.watch"}
    if any(check.uses_tls for system in systems for check in system.probed):
        modules |= {"flip.reconciler.checks.tls"}
    if any(system.units for system in systems):
        modules |= {"flip.units.crashes", "flip.units.query"}
    if uses_cloud(config):
        modules |= {"flip.cloud.link", "flip.cloud.service"}
    if config.alert is not None:
        modules |= {
            "flip.monitoring.alerts.destinations.addresses",
            "flip.monitoring.alerts.service",
        }
    return modules


def import_modules(names: Iterable[str]) -> None:
    """Import modules, always in the same order."""
    for name in sorted(names):
        import_module(name)

"""Finds the held VIPs on an `unwatched_links` interface that is down; they stay, but are dead."""

from __future__ import annotations

from collections.abc import Iterator

from flip.addresses.networks.link_verdicts import SilentLink
from flip.addresses.vips.managed import ManagedAddresses
from flip.addresses.vips.view import ViewHolder
from flip.kernel.interface import Kernel


def unwatched_losses(
    kernel: Kernel, holder: ViewHolder, managed: ManagedAddresses
) -> Iterator[SilentLink]:
    """Yield a finding for each such interface of each system that has peer probes."""
    view = holder.current
    links = kernel.links()
    down = {
        (name, interface)
        for name in view.verifiers
        for interface in view.systems[name].config.get("unwatched_links", ())
        if interface in links and not links[interface].up
    }
    if not down:
        return
    for held in managed:
        system, _ = held.point
        interface = held.assignment.interface
        if (system, interface) in down:
            down.remove((system, interface))
            message = f"{view.config.id} holds VIPs on {interface}, which is down"
            yield SilentLink(held.point, message, is_cut=False)

"""Finds the links that the link watch tests."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from flip.addresses.diagnosis.links import interfaces, is_unwatched
from flip.addresses.vips.view import AddressView
from flip.config import System


@dataclass(slots=True)
class VipLink:
    """The VIPs on one link.

    :ivar places: by system, the index of a data point on the link. It names the link to a peer,
        whose interface may have a different name.
    :ivar versions: the IP versions of the VIPs.
    """

    places: dict[str, int] = field(default_factory=dict)
    versions: set[int] = field(default_factory=set)
    has_virtual_mac: bool = False


def watched_links(view: AddressView, gossip: str) -> dict[str, VipLink]:
    """Return the links to test, by interface; none if gossip already tests the only one.

    Otherwise they include the interface of gossip, because the second path hides its failure.

    :param view: has the detected interfaces.
    """
    systems = [view.systems[name] for name in view.verifiers if name in view.single_owner]
    names = {
        name for system in systems for name in interfaces(system) if not is_unwatched(system, name)
    }
    if names <= {gossip}:
        return {}
    links: dict[str, VipLink] = {}
    for system in systems:
        for place, config, member in _vips(system):
            interface = config["interface"]
            if not is_unwatched(system, interface):
                link = links.get(interface) or links.setdefault(interface, VipLink())
                link.places.setdefault(system.name, place)
                link.versions.add(6 if ":" in member else 4)
                link.has_virtual_mac |= bool(config.get("virtual_mac"))
    return links


def _vips(system: System) -> Iterator[tuple[int, Mapping[str, Any], str]]:
    """Yield each VIP whose interface is known, after its data point's index and config."""
    for place, datum in enumerate(system.data):
        special = system.special.get(datum)
        config = system.config if special is None else special.config
        if "interface" in config:
            members = (datum,) if special is None else special.members
            for member in members:
                yield place, config, member

"""The virtual MAC that tests use, and the macvlans of a host."""

import json
from typing import Any

from flip.kernel.interface import Macvlan
from tests.real.network.namespaces import Host

MAC = "00:00:5e:00:01:33"
MACVLAN = Macvlan("eth0", bytes.fromhex(MAC.replace(":", "")))
NAME = MACVLAN.name
VIPS = ("10.77.0.101", "fd77::101")
FOUR, SIX = [NAME, VIPS[0], 32], [NAME, VIPS[1], 128]


def macvlans(host: Host) -> dict[str, Any]:
    """Return a host's macvlans by name, as iproute2 lists them."""
    shown = host.run("ip", "-j", "-s", "link", "show", "type", "macvlan").stdout
    return {link["ifname"]: link for link in json.loads(shown) if link}

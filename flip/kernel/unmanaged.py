"""Addresses on this host that somebody else put there, and that the cluster gives to one server.

flip adds `192.0.2.10/32`; a network file may have brought `192.0.2.10/24`. To the kernel these are
two addresses, and it answers for both: also when another server has the address.
"""

from __future__ import annotations

from collections.abc import Sequence

from flip.kernel.interface import Address, Assigned
from flip.kernel.scope import answers_elsewhere
from flip.log import few

LISTED = 3  # addresses in a sentence; the others are counted


def is_strange(address: Address, assigned: Assigned, interface: str, label: str | None) -> bool:
    """Whether neighbours get an answer for an address that is here and not flip's.

    :param interface: where flip would put it, with this `label`.
    """
    if assigned.marked or (assigned.label is not None and assigned.label == label):
        return False
    if address.interface == interface:
        return True
    if address.version == 6:
        return address.interface != "lo"  # IPv6 answers for what is on the same interface only
    return answers_elsewhere(interface)


def complaint(strangers: Sequence[Address]) -> str:
    """What to tell the operator about them."""
    first = strangers[0]
    return (
        f"{few(strangers, LISTED)}: not put there by flip, which leaves it alone, so this host"
        " answers for it although another server may have it. Take it out of the network's"
        " configuration, and"
        f" remove it: ip addr del {first.ip}/{first.prefix} dev {first.interface}"
    )

"""Detection of VIPs that something other than flip has added to this host.

flip adds `192.0.2.10/32`, but the host's network configuration may have added `192.0.2.10/24`. The
kernel treats these as two addresses, so the host keeps answering for the VIP while a different node
owns it.
"""

from __future__ import annotations

from collections.abc import Container, Sequence

from flip.advice import command
from flip.kernel.addressing.scope import answers_elsewhere
from flip.kernel.addressing.sources import CUTOVER_LABEL
from flip.kernel.interface import Address, Assigned, is_macvlan
from flip.log import few

CUTOVER_INTERFACE = "flip-cutover"  # has a copy of each VIP while `flip cutover` runs
LISTED = 3  # addresses named in a message; the rest are counted


def is_strange(address: Address, assigned: Assigned, interface: str, label: str | None) -> bool:
    """Return whether a present address is not flip's, and this host answers neighbours for it.

    :param interface: the interface on which flip would add the address, with this `label`.
    """
    if assigned.marked or (assigned.label is not None and assigned.label == label):
        return False
    if address.interface == CUTOVER_INTERFACE or is_macvlan(address.interface):
        return False  # flip deletes these interfaces with all their addresses
    if (address.interface, assigned.label) == ("lo", CUTOVER_LABEL):
        return False
    if address.interface == interface:
        return True
    if address.version == 6:
        return address.interface != "lo"  # IPv6 only answers on the address's own interface
    return answers_elsewhere(interface)


def complaint(
    strangers: Sequence[Address],
    *,
    identical: Container[Address] = (),
    daemon: str | None = None,
) -> str:
    """Return the warning about unmanaged addresses: what flip does with them, and the remedy.

    :param identical: those of them that are exactly as flip would add them.
    :param daemon: a program on this host that probably serves them, such as keepalived.
    """
    adopted = [one for one in strangers if one in identical]
    others = [one for one in strangers if one not in identical]
    parts = []
    if adopted:
        parts.append(
            f"{few(adopted, LISTED)}: not added by flip. If this node acquires it, flip adopts it"
            " and removes it at the next handover; until then, this host answers for it even when"
            " another node owns it."
        )
    if others:
        parts.append(
            f"{few(others, LISTED)}: not added by flip and left in place, so this host answers for"
            " it even when another node owns it."
        )
    if daemon is not None:
        parts.append(
            f"{daemon} runs here and probably serves it: do not delete it, and do not start flip"
            f" yourself. Switch with: flip cutover --from {daemon}"
        )
    else:
        interface, ip, prefix = strangers[0]
        parts.append(
            "Unless another daemon serves it, delete it from the host's network configuration, then"
            f" run: {command('ip', 'addr', 'del', f'{ip}/{prefix}', 'dev', interface)}"
        )
    return " ".join(parts)

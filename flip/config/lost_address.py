"""Advice for a host that lacks the address of its server, or may come to lack it."""

from __future__ import annotations

KEEP_ADDRESS = (
    "Use the hosts' LAN addresses as the servers' ip, or keep the address without a carrier"
    " (systemd-networkd: ConfigureWithoutCarrier=yes; NetworkManager: ignore-carrier)"
)


def lost_address_advice(servers: int) -> str:
    """Return the usual causes of a missing address in a cluster of this size, with remedies."""
    advice = "If the address came from DHCP, make a reservation for it."
    if servers != 2:
        return advice
    return f"{advice} On a direct cable, it can vanish while the peer is off. {KEEP_ADDRESS}."

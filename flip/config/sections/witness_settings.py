"""Declarations of the `witness` settings."""

from __future__ import annotations

from flip.config.declarations import ADDRESS, REQUIRED, Setting, milliseconds

MOST_WITNESSES = 8  # each address is pinged continuously

WITNESS = (
    Setting(
        "ping",
        {
            "type": "array",
            "items": ADDRESS,
            "uniqueItems": True,
            "minItems": 1,
            "maxItems": MOST_WITNESSES,
            "description": f"a list of 1 to {MOST_WITNESSES} unique IP addresses",
        },
        REQUIRED,
        "Lists the addresses to ping (ICMP echo). A reply from any of them is sufficient. Requires"
        " a group in `net.ipv4.ping_group_range`, or CAP_NET_RAW; `flip check` reports missing"
        " privileges.",
    ),
    Setting(
        "interval",
        milliseconds(50),
        None,
        "Sets the interval between pings to each address.",
        "a third of `ping_timeout`, at least 50",
    ),
    Setting(
        "timeout",
        milliseconds(100),
        None,
        "Sets how long the witness counts as reachable after a ping that was answered. Must be at"
        " least twice `interval`, so that a single lost ping is tolerated.",
        "twice `ping_timeout`, at least twice `interval`",
    ),
)

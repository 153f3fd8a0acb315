"""Declarations of the `"provider": "address"` settings in a system's `config`.

The arguments of a `Setting` are the name, the schema, the default (None if it is computed or there
is none), the text for the reference and, optionally, the default as the reference shows it.
"""

from __future__ import annotations

from flip.config.declarations import FLAG, Setting, milliseconds, one_of, structure, whole

PROVIDERS = ("address",)
LONGEST_LABEL = 15  # Linux's limit for "INTERFACE:LABEL", in bytes
DEFAULT_LABEL = "flip"
MACVLAN_LABEL = 4  # bytes that the name of a virtual MAC's interface leaves for a label
UNDETECTED = ""  # stands for an omitted interface until the host has detected it
KERNEL_DELAY = 1100  # milliseconds that the minimum lease reserves for a late expiry
WHOLE_SECOND = 1000  # milliseconds; the kernel counts lifetimes in seconds
SHORTEST_EXCLUSIVE_LEASE = 4000  # milliseconds
PRIORITY = 32765  # default priority of a routing rule: just before the lookup in table main
PAUSES = 4  # factor by which the pause between announcements grows

_WORD = r"^[^\s/\u0000-\u001f\u007f]+$"
INTERFACE = {
    "type": "string",
    "minLength": 1,
    "maxLength": LONGEST_LABEL,
    "pattern": _WORD,
    "not": {"pattern": r"^\.{1,2}$"},
    "description": "an interface name of 1 to 15 characters, without whitespace or slashes",
}
# The schema of `false`, which turns a setting off.
NEVER = {"enum": [False]}
LABEL = {
    "anyOf": [
        NEVER,
        # The shortest interface name and the colon take two bytes.
        {"type": "string", "minLength": 1, "maxLength": LONGEST_LABEL - 2, "pattern": _WORD},
    ],
    "description": "false, or a string of 1 to 13 characters, without whitespace or slashes",
}
KERNEL_LEASE = {
    "anyOf": [NEVER, milliseconds(2000)],
    "description": "false, or a number of milliseconds from 2000 to 86400000",
}
CONNECTION_DRAINING = {
    "anyOf": [NEVER, milliseconds(1000, 3_600_000)],
    "description": "false, or a number of milliseconds from 1000 to 3600000",
}
VIRTUAL_MAC = {
    "anyOf": [
        NEVER,
        {"type": "string", "maxLength": 17, "pattern": "^[0-9A-Fa-f]{2}(:[0-9A-Fa-f]{2}){5}$"},
    ],
    "description": 'false, or a MAC address such as "00:00:5e:00:01:33"',
}
TEXTS = {"type": "array", "items": {"type": "string"}, "description": "a list of strings"}
ANNOUNCE = (
    Setting(
        "count",
        whole(1, 10),
        3,
        "The number of initial announcements. The first is immediate, and"
        f" each pause is {PAUSES} times the previous one: by default at 0, 1 and 5 s.",
    ),
    Setting(
        "interval",
        milliseconds(100),
        1000,
        "The pause between the first and the second announcement.",
    ),
    Setting(
        "repeat",
        {
            "anyOf": [NEVER, milliseconds(1000)],
            "description": "false, or a number of milliseconds from 1000 to 86400000",
        },
        False,
        "The interval at which all held addresses are announced again; false disables this.",
    ),
)
# OWN settings can be overridden per data point. SHARED settings apply to the whole system.
OWN = (
    Setting(
        "interface",
        INTERFACE,
        None,
        "The interface to which flip adds the VIPs. By default, it is the only interface with"
        " an address in their subnet.",
        "detected",
    ),
    Setting(
        "prefix",
        whole(1, 128),
        None,
        "The prefix length, unless the data point has one (`192.0.2.1/24`).",
        "`32` for IPv4, `128` for IPv6",
    ),
    Setting(
        "label",
        LABEL,
        None,
        "Gives IPv4 VIPs the label `INTERFACE:LABEL`, of at most 15 bytes in total, or none if it"
        " is false. Programs such as dnsmasq mistake labels for interfaces.",
        f"none; before Linux 5.18 `{DEFAULT_LABEL}`, truncated if the interface name is long",
    ),
    Setting(
        "virtual_mac",
        VIRTUAL_MAC,
        False,
        "A MAC address that moves with the VIPs, like `use_vmac` in keepalived, for clients"
        " that ignore gratuitous ARP. Several data points can share one only within a `failover`"
        " system.",
    ),
)
SHARED = (
    Setting(
        "kernel_lease",
        KERNEL_LEASE,
        None,
        "Gives the VIPs a lifetime that flip keeps renewing, so that the kernel removes them if"
        " the daemon dies or stalls. It must be a multiple of 1000; false turns it off. Not"
        " allowed with `exclusive`, where the lifetime follows from `lease`.",
        "`3000`, with [exceptions](../guides/virtual-ips.md#the-default-kernel-lease)",
    ),
    Setting(
        "wait_for_lease",
        FLAG,
        False,
        "Delays a takeover until the failed node's `kernel_lease` has expired. Requires that"
        " setting.",
    ),
    Setting(
        "shared_lease",
        FLAG,
        False,
        "Lets all IPv4 VIPs without a prefix length [share one"
        " lifetime](../guides/virtual-ips.md#shared-lease), which is faster to renew if there"
        " are many. Requires the setting `kernel_lease` or `exclusive`.",
    ),
    Setting(
        "announce",
        structure("an object with count, interval and repeat", ANNOUNCE),
        None,
        "Controls the gratuitous ARP and unsolicited neighbour advertisements for an address."
        " `count` (1 to 10) is the number of initial announcements. `interval`"
        f" is the pause after the first one; each further pause is {PAUSES} times as long, so the"
        " default starts at 0, 1 and 5 s. Unless `count` is 1, more follow for the rest of the"
        " first minute. `repeat` is the interval of announcements after that, or false.",
        '`{"count": 3, "interval": 1000, "repeat": false}`',
    ),
    Setting(
        "on_conflict",
        one_of("take", "wait"),
        "take",
        "What to do if a host still answers for a VIP that no node claims, such as an owner"
        " whose daemon was killed. `take` adds the VIP anyway, and `wait` waits until that host"
        " stops answering.",
    ),
    Setting(
        "peer_probes",
        FLAG,
        True,
        "Whether a different node [tests](../guides/virtual-ips.md#peer-probes) that each VIP"
        " answers on the network.",
    ),
    Setting(
        "reset_connections",
        FLAG,
        True,
        "Whether flip resets a VIP's TCP connections at a planned move, so that clients"
        " reconnect immediately. Forwarded connections, as with DNAT, are not reset.",
    ),
    Setting(
        "connection_draining",
        CONNECTION_DRAINING,
        False,
        "How long established TCP connections may finish on the old owner after a planned move,"
        " while new ones go to the new owner. Those that remain are then reset. Not allowed with"
        " `exclusive`, `replicate`, a role check, `units`, `alive` and `down`, `wait_for_lease`,"
        ' `routes`, `rules`, `"reset_connections": false`, link-local VIPs, VIPs on `lo`, or'
        " IPv6 VIPs with a prefix length below 128.",
    ),
    Setting(
        "unwatched_links",
        TEXTS,
        [],
        "Interfaces that may lose their link without moving the VIPs. They must still exist.",
    ),
    Setting(
        "routes",
        TEXTS,
        [],
        "[Routes](../guides/virtual-ips.md#routes-and-rules) in `ip route` syntax, like"
        " `virtual_routes` in keepalived. A route whose `src` is a VIP moves with that VIP. Any"
        " other is installed on every node that holds one of the system's VIPs.",
    ),
    Setting(
        "rules",
        TEXTS,
        [],
        "Rules in `ip rule` syntax, like `virtual_rules`. A rule whose `from` or `to` is a VIP"
        " moves with that VIP. Any other is installed on every node that holds one of the"
        " system's VIPs.",
    ),
)
CONFIG = (*OWN, *SHARED)
# Peers and clients rely on these being the same on every node, so a server cannot override them.
UNIFORM = ("kernel_lease", "wait_for_lease", "virtual_mac", "connection_draining")
# Settings that a system with the provider can have only if it also has hooks or units.
NEEDLESS = ("alive", "down", "hook_timeout", "hook_concurrency")
SWEEP = 15e-9  # seconds that the kernel spends per remaining address when it removes one


def sweep(count: int) -> float:
    """Estimate the seconds that the kernel needs to remove `count` addresses from an interface.

    It scans the remaining addresses for each one, so the time is quadratic.
    """
    return round(SWEEP * count**2, 2)

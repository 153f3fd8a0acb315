"""Declarations of the `"provider": "address"` settings in a system's `config`."""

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
NEVER = {"enum": [False]}
LABEL = {
    "anyOf": [
        NEVER,
        {"type": "string", "minLength": 1, "maxLength": LONGEST_LABEL - 2, "pattern": _WORD},
    ],
    "description": "false, or a string of 1 to 13 characters, without whitespace or slashes",
}
KERNEL_LEASE = {
    "anyOf": [NEVER, milliseconds(2000)],
    "description": "false, or a number of milliseconds from 2000 to 86400000",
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
        "Sets the number of announcements after an address is added. The first is immediate, and"
        f" each pause is {PAUSES} times the previous one: by default at 0, 1 and 5 s.",
    ),
    Setting(
        "interval",
        milliseconds(100),
        1000,
        "Sets the pause between the first and the second announcement.",
    ),
    Setting(
        "repeat",
        {
            "anyOf": [NEVER, milliseconds(1000)],
            "description": "false, or a number of milliseconds from 1000 to 86400000",
        },
        False,
        "Sets the interval at which all held addresses are announced again; false disables this.",
    ),
)
# OWN settings can be overridden per data point. SHARED settings apply to the whole system.
OWN = (
    Setting(
        "interface",
        INTERFACE,
        None,
        "Specifies the network interface to which the addresses are added. If it is omitted, each"
        " host uses the one interface that has an address in the same subnet; a host with none or"
        " several raises an alarm and is ineligible.",
        "detected",
    ),
    Setting(
        "prefix",
        whole(1, 128),
        None,
        "Sets the prefix length of the addresses. A length written in the data point"
        " (`192.0.2.1/24`) takes precedence.",
        "`32` for IPv4, `128` for IPv6",
    ),
    Setting(
        "label",
        LABEL,
        DEFAULT_LABEL,
        "Sets the label of IPv4 addresses to `INTERFACE:LABEL`, which must not exceed 15 bytes in"
        " total. With false they have none, for programs such as dnsmasq that take a label for a"
        " different interface. IPv6 addresses have no labels.",
        f"`{DEFAULT_LABEL}`, truncated if the interface name is long",
    ),
    Setting(
        "virtual_mac",
        VIRTUAL_MAC,
        False,
        "Sets a MAC address that moves with the addresses, for clients that ignore gratuitous ARP."
        " The owner adds the addresses to a macvlan on `interface`. Only the data points of one"
        " `failover` system can share a MAC address.",
    ),
)
SHARED = (
    Setting(
        "kernel_lease",
        KERNEL_LEASE,
        False,
        "Sets the kernel lifetime of the addresses, as a multiple of 1000. flip renews the lifetime"
        " while it runs; if flip is killed or stalls, the kernel removes the addresses when it"
        " expires. Not allowed with `exclusive`, where the lifetime is derived from `lease`.",
    ),
    Setting(
        "wait_for_lease",
        FLAG,
        False,
        "Delays the takeover of an address from a node that is down until that node's kernel lease"
        " must have expired. Requires `kernel_lease`.",
    ),
    Setting(
        "shared_lease",
        FLAG,
        False,
        "Makes all IPv4 addresses without a prefix length share one kernel lifetime, so that"
        " renewing thousands costs the same as renewing one. Requires `kernel_lease` or"
        " `exclusive`, and the `promote_secondaries` sysctl must be off.",
    ),
    Setting(
        "announce",
        structure("an object with count, interval and repeat", ANNOUNCE),
        None,
        "Controls the gratuitous ARP and unsolicited neighbour advertisements for an address."
        " `count` (1 to 10) is the number of announcements after the address is added. `interval`"
        f" is the pause after the first one; each further pause is {PAUSES} times as long, so the"
        " default announces at 0, 1 and 5 s. `repeat` is the interval at which held addresses are"
        " announced again, or false.",
        '`{"count": 3, "interval": 1000, "repeat": false}`',
    ),
    Setting(
        "on_conflict",
        one_of("take", "wait"),
        "take",
        "Determines what happens if a host other than the previous owner answers for an address:"
        " `take` acquires the address anyway, and `wait` waits until that host stops answering.",
    ),
    Setting(
        "peer_probes",
        FLAG,
        True,
        "Has a peer ask for each held address by ARP or neighbour discovery, and raises"
        " `address-unanswered` if the owner's host answers on that link but the address does not."
        " It never moves an address.",
    ),
    Setting(
        "reset_connections",
        FLAG,
        True,
        "Resets the TCP connections to an address when this node hands it over, so that clients"
        " reconnect to the next owner immediately. If false, a client that is only waiting to"
        " receive does not notice the handover.",
    ),
    Setting(
        "unwatched_links",
        TEXTS,
        [],
        "Lists interfaces of the addresses that may go down or lose their carrier without a"
        " handover. An interface that does not exist still makes the node ineligible.",
    ),
    Setting(
        "routes",
        TEXTS,
        [],
        "Lists routes that move with the addresses, in `ip route` syntax:"
        " `default via 192.0.2.1 src 192.0.2.10`. A route whose `src` is an address of the system"
        " follows that address. Any other route is installed on each node that holds at least one"
        " of the addresses.",
    ),
    Setting(
        "rules",
        TEXTS,
        [],
        "Lists routing policy rules that move with the addresses, in `ip rule` syntax:"
        " `from 192.0.2.10 table 100`. Rules are placed like routes, by the address in `from` or"
        " `to`.",
    ),
)
CONFIG = (*OWN, *SHARED)
# Peers and clients rely on these being the same on every node, so a server cannot override them.
UNIFORM = ("kernel_lease", "wait_for_lease", "virtual_mac")
NEEDLESS = ("alive", "down", "hook_timeout", "hook_concurrency")  # need a service, with a provider
SWEEP = 15e-9  # seconds that the kernel spends per remaining address when it removes one


def sweep(count: int) -> float:
    """Estimate the seconds that the kernel needs to remove `count` addresses from an interface."""
    return round(SWEEP * count**2, 2)

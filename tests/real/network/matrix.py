"""Combinations of VIP and host settings in which every pair of values occurs.

Each pair occurs both with and without a virtual MAC.
"""

import itertools

SCOPES = ("all", "default", "eth0")  # in the order in which they are set
SYSCTLS = {
    "rp_filter": (0, 1, 2),
    "arp_filter": (0, 1),
    "arp_ignore": (0, 1, 2, 3),
    "forwarding": (0, 1),
}
FACTORS = {
    "prefix": (False, True),
    "lease": (False, True),
    **{f"{scope}.{name}": values for name, values in SYSCTLS.items() for scope in SCOPES},
}


def obstacles(case):
    """Return, by system, the setting under which its virtual MAC cannot work in this case.

    An IPv4 value of `all` is a lower limit for every interface, and flip cannot set IPv6 sysctls.
    """
    found = {}
    if not case["virtual_mac"]:
        return found
    # Linux answers ARP only on the interface that routes to the client, which is the parent.
    if case.get("all.arp_filter") == 1 and not warnings(case):
        found["four"] = "all.arp_filter"
    if case.get("all.arp_ignore") == 2 and case.get("prefix") is False:  # the client is outside
        found["four"] = "all.arp_ignore"
    # The host is a router, but a new macvlan would tell its clients that it is not.
    if [case.get(f"{scope}.forwarding") for scope in SCOPES] == [1, 0, 1]:
        found["local"] = ".forwarding"
    return found


def warnings(case):
    """Return, by system, the setting under which its VIP answers from the host's own MAC too."""
    both = case["virtual_mac"] and case.get("all.arp_ignore") == 3
    return {"four": "all.arp_ignore"} if both else {}


def _count_problems(case):
    return len(obstacles(case)) + len(warnings(case))


def pairs(case):
    """Return the pairs of values that a case covers."""
    return set(itertools.combinations(sorted(case.items()), 2))


def all_pairs():
    """Return every pair of values of two different factors."""
    return {
        ((one, first), (other, second))
        for one, other in itertools.combinations(sorted(FACTORS), 2)
        for first in FACTORS[one]
        for second in FACTORS[other]
    }


def covering(virtual_mac):
    """Return cases that cover all pairs, each in a case without an obstacle if there is one."""
    cases, left = [], all_pairs()
    starts = [{"virtual_mac": virtual_mac, **dict(pair)} for pair in sorted(left)]
    for start in sorted(starts, key=_count_problems):
        if pairs(start) & left:
            cases.append(_completed(start, left))
            left -= pairs(cases[-1])
    return cases


def _completed(case, left):
    """Add the other factors, each with the value that adds no obstacle and the most new pairs."""
    for name, values in FACTORS.items():
        if name not in case:
            options = [case | {name: value} for value in values]
            case = min(options, key=lambda one: (_count_problems(one), -len(pairs(one) & left)))
    return case

"""Describes data points to programs: their IDs, their members, and the IP addresses among them."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address

LONGEST = 65536  # the most bytes put into one environment variable; Linux allows 131,071


def address_of(member: str) -> str | None:
    """Return a member's IP address without its prefix length, or None if it is not an address."""
    try:
        return str(ip_address(member.partition("/")[0]))
    except ValueError:
        return None


def describe(data: Iterable[str], members: Iterable[str]) -> dict[str, list[str]]:
    """Return the lists that a program receives as JSON."""
    members = list(members)
    addresses = list(filter(None, map(address_of, members)))
    return {"data": list(dict.fromkeys(data)), "members": members, "addresses": addresses}


def as_variables(lists: dict[str, list[str]]) -> dict[str, str]:
    """Convert the lists from `describe` to environment variables; oversized ones are empty."""
    texts = {f"FLIP_{name.upper()}": "\n".join(items) for name, items in lists.items()}
    return {
        name: text if len(text.encode(errors="replace")) <= LONGEST else ""
        for name, text in texts.items()
    }

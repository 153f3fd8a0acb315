"""Parses a hook's arguments: the address from the data point, the interface from the config."""

from __future__ import annotations

import ipaddress
import json

from flip.base.plurals import quantity
from flip.hooks.failure import REFUSED, HookError

Address = ipaddress.IPv4Interface | ipaddress.IPv6Interface


def read_request(arguments: list[str]) -> tuple[Address, str]:
    """Return the address (by default a /32 or /128) and the interface name.

    :param arguments: the data point, and the config as JSON.
    :raises HookError: an argument is missing or invalid.
    """
    if len(arguments) != 2:
        raise HookError(
            f"expected an address and a config, got {quantity(len(arguments), 'argument')}", REFUSED
        )
    return read_address(arguments[0]), read_interface(arguments[1])


def read_address(datum: str) -> Address:
    """Parse a data point as an IP address with an optional prefix length.

    :raises HookError: the data point is not a valid host address.
    """
    try:
        if "%" in datum:
            raise ValueError("set the interface in the system's config, not after a '%'")
        address = ipaddress.ip_interface(datum)
        if address.ip.is_multicast or address.ip.is_unspecified:
            raise ValueError("multicast and unspecified addresses cannot be assigned")
    except ValueError as error:
        raise HookError(
            f"data point {datum!r} is not an address like 192.0.2.1 or 2001:db8::1/64: {error}",
            REFUSED,
        ) from None
    return address


def read_interface(config: str) -> str:
    """Return the interface name from a JSON config.

    :raises HookError: the config does not contain a valid interface name.
    """
    try:
        values = json.loads(config)
    except ValueError as error:
        raise HookError(f"the config is not valid JSON ({error}): {config!r}", REFUSED) from None
    name = values.get("interface") if isinstance(values, dict) else None
    if name is None:
        raise HookError(
            'the config lacks "interface": set it in the system\'s config or in cluster.config',
            REFUSED,
        )
    if not isinstance(name, str) or not name or name[0] == "-" or not name.isprintable():
        raise HookError(f'the config\'s "interface" is not a valid name: {name!r}', REFUSED)
    if "/" in name or " " in name:
        raise HookError(f'the config\'s "interface" contains a slash or a space: {name!r}', REFUSED)
    return name

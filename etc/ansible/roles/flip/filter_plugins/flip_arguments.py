"""Filters that convert the role's arguments.

An INI inventory and ``-e NAME=VALUE`` pass strings. Ansible validates that they could be converted
to the declared types, but leaves them strings, and "false" counts as true in a condition.
"""

from __future__ import annotations

from collections.abc import Callable

# What the validation takes for true. Ansible's `bool` filter takes some of these for false.
TRUE = {"true", "t", "yes", "y", "on", "1", "1.0"}


def as_boolean(value: object) -> bool:
    """Return the value of an argument of the type bool."""
    return str(value).strip().lower() in TRUE


def as_list(value: str | list[str]) -> list[str]:
    """Return the value of an argument of the type list; commas separate the items of a string."""
    if isinstance(value, str):
        return [item.strip() for item in value.split(",") if item.strip()]
    return value


class FilterModule:
    """The class that Ansible looks for."""

    def filters(self) -> dict[str, Callable[..., object]]:
        """Return the filters by name."""
        return {"flip_as_boolean": as_boolean, "flip_as_list": as_list}

"""The cluster-wide settings and values that the last release cannot read."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from flip.config.locations import JsonPath
from flip.config.sections.secret_files import PREFIX

# Each is the path of a setting, or that path and a fixed value. "*" stands for any name, and a list
# for each of its items. The next version's settings need a list and a feature bit of their own.
ADDITIONS = (
    "alert.proxy",
    "alert.send",
    "alert.smtp_password_file",
    "alert.smtp_tls",
    "alert.smtp_user",
    "cluster.accept_unsafe",
    "cluster.system.*.accept_unsafe",
    "cluster.system.*.cloud",
)


def additions_in(file: Mapping[str, Any]) -> Iterator[JsonPath]:
    """Yield each place at which a valid file uses one of `ADDITIONS`, or a new combination."""
    for addition in ADDITIONS:
        yield from _matches(file, addition.split("."), ())
    if file.get("alert", {}).get("webhook", "").startswith(PREFIX):
        yield "alert", "webhook"
    systems = file["cluster"]["system"] if "cluster" in file else {}  # a joining node has none
    for name, system in systems.items():
        if "units" in system and system.get("remove_on_start") is False:
            yield "cluster", "system", name, "remove_on_start"


def _matches(value: object, steps: Sequence[str], path: JsonPath) -> Iterator[JsonPath]:
    if not steps or [value] == steps:
        yield path
    elif isinstance(value, list):
        for at, item in enumerate(value):
            yield from _matches(item, steps, (*path, at))
    elif isinstance(value, dict):
        for name, inner in value.items():
            if steps[0] in ("*", name):
                yield from _matches(inner, steps[1:], (*path, name))

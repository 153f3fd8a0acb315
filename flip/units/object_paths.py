"""The D-Bus object paths of units, in which ``_2e`` stands for a dot."""

from __future__ import annotations

import re

UNITS = "/org/freedesktop/systemd1/unit"


def unit_path(name: str) -> str:
    """Return the object path of a unit."""
    label = re.sub(r"^\d|[^A-Za-z\d]", lambda match: f"_{ord(match[0]):02x}", name)
    return f"{UNITS}/{label}"


def unit_name(path: str) -> str:
    """Return the name of the unit at an object path."""
    label = path.removeprefix(f"{UNITS}/")
    return re.sub(r"_([0-9a-f]{2})", lambda match: chr(int(match[1], 16)), label)
